//! All gateways of a client: which one to ask next, and which answer to accept.

use super::auth::Api;
use super::awaiting::{Lacking, Wait};
use super::clock::Clock;
use super::follower::Known;
use super::gateway::{Gateway, Limit};
use super::hedging::HedgeDelay;
use super::trust::Trust;
use crate::error::ClientError;
use crate::failures::{Failures, GatewayError};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_api::v1;
use quorate_proof::TrustRoot;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How long one gateway may take to answer a read. An answer that can be large may take longer, as
/// long as it keeps arriving.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// How long `ask_all` waits for the gateways. If no gateway answers in time, `ask_all` keeps
/// waiting for the first answer, up to [`READ_TIMEOUT`].
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The gateways of one ledger, and what is needed to check their answers.
#[derive(Debug)]
pub(crate) struct Pool {
    /// The addresses that the caller gave, in their order.
    pub(crate) given: Vec<String>,
    pub(crate) known: watch::Receiver<Known>,
    /// The index of the gateway that is asked first.
    preferred: AtomicUsize,
    /// Whether a gateway has ever relayed a valid mark. Until then, a read with too few gateways fails quickly.
    pub(crate) has_relay: AtomicBool,
    pub(crate) trust: Arc<Trust>,
    pub(crate) clock: Clock,
    /// How long a read waits for a block that is on its way: the client's timeout.
    pub(crate) patience: Duration,
    /// The response times of local reads, which a gateway answers at once from its own state.
    pub(crate) local_delay: HedgeDelay,
    /// The response times of reads whose answer needs the signatures of a quorum.
    pub(crate) proven_delay: HedgeDelay,
    /// The response times of queries of contracts.
    pub(crate) query_delay: HedgeDelay,
    /// The response times of pages. They vary with the size of a list, so the shortest say little.
    pub(crate) pages_delay: HedgeDelay,
}

impl Pool {
    pub(crate) fn new(
        gateways: Vec<Gateway>,
        preferred: usize,
        trust: impl Into<Arc<Trust>>,
        clock: Clock,
    ) -> Self {
        Self {
            given: gateways.iter().map(|gateway| gateway.url.clone()).collect(),
            known: Known::fixed(gateways),
            preferred: preferred.into(),
            has_relay: AtomicBool::new(false),
            trust: trust.into(),
            clock,
            patience: Duration::ZERO,
            local_delay: HedgeDelay::default(),
            proven_delay: HedgeDelay::default(),
            query_delay: HedgeDelay::default(),
            pages_delay: HedgeDelay::at_least(Duration::from_millis(500)),
        }
    }

    /// The gateways for reads and writes. An index is valid only in the list that it came from.
    pub(crate) fn gateways(&self) -> Arc<[Gateway]> {
        self.known.borrow().gateways.clone()
    }

    /// The gateways to ask for marks.
    pub(crate) fn signers(&self) -> Arc<[Gateway]> {
        self.known.borrow().signers.clone()
    }

    /// Waits until `holds` is true. Returns false if it never will be.
    pub(crate) async fn until(&self, holds: impl FnMut(&Known) -> bool) -> bool {
        self.known.clone().wait_for(holds).await.is_ok()
    }

    /// Returns the trust root, which holds the genesis and the members of every known epoch.
    pub(crate) fn root(&self) -> Arc<TrustRoot> {
        self.trust.root()
    }

    /// The index of the gateway that is asked first.
    pub(crate) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed) % self.gateways().len().max(1)
    }

    pub(crate) fn prefer(&self, url: &str) {
        if let Some(at) = self.gateways().iter().position(|gateway| gateway.url == url) {
            self.preferred.store(at, Ordering::Relaxed);
        }
    }

    /// Whether the members are a primary and a standby (P1).
    pub(crate) fn is_pair(&self) -> bool {
        self.root().members().is_pair()
    }

    /// Whether the client's only gateway says that it is a standby, which signs no marks (P3).
    pub(crate) async fn knows_only_a_standby(&self) -> bool {
        let Known { signers, may_grow, .. } = self.known.borrow().clone();
        let ([only], true) = (&signers[..], !may_grow && self.root().genesis().standby) else {
            return false;
        };
        let ask = |mut api: Api| async move { api.get_status(v1::GetStatusRequest {}).await };
        let pair = only.ask(REPORT_TIMEOUT, ask).await.ok().and_then(|status| status.pair);
        pair.is_some_and(|pair| matches!(&pair.state[..], "following" | "primary-away"))
    }

    /// How many members a quorum has.
    pub(crate) fn quorum(&self) -> usize {
        self.root().members().quorums().strong()
    }

    /// How many gateways include at least one correct one: f + 1.
    pub(crate) fn weak_quorum(&self) -> usize {
        self.root().members().quorums().weak()
    }

    /// How many gateways must say the same before the client believes it: f + 1, or all that it has.
    pub(crate) fn witnesses(&self) -> usize {
        self.weak_quorum().min(self.gateways().len())
    }

    /// Whether the ledger was replaced, if `strays` gateways report another one, and `own` gateways this one.
    /// A member that was left out of a reopening may still serve the old ledger.
    pub(crate) fn is_replaced(&self, strays: usize, own: usize) -> bool {
        strays >= self.witnesses() && strays > own
    }

    /// All gateways: the preferred one first, and those that sent invalid answers last.
    pub(crate) fn in_order<'a>(&self, all: &'a [Gateway]) -> std::vec::IntoIter<&'a Gateway> {
        let (count, preferred) = (all.len(), self.preferred());
        let mut gateways: Vec<&Gateway> = (0..count).map(|step| &all[(preferred + step) % count]).collect();
        gateways.sort_by_key(|gateway| gateway.invalid_answers());
        gateways.into_iter()
    }

    /// Sends a hedged request. Starts with one gateway, and asks another whenever an answer is slow
    /// or invalid. Returns the first valid answer with the address of the gateway that sent it.
    /// Waits for a block that is on its way.
    pub(crate) async fn first_valid<W, T, F>(
        &self,
        delay: &HedgeDelay,
        ask: impl Fn(Api) -> F,
        header: impl Fn(&W) -> Option<&v1::Header>,
        check: impl Fn(W) -> Result<T, String>,
    ) -> Result<(String, T), ClientError>
    where
        F: Future<Output = Result<tonic::Response<W>, tonic::Status>>,
    {
        self.first_valid_from((None, 1), delay, ask, header, check).await
    }

    /// Like [`Pool::first_valid`], but begins with the gateway at `first`, unless others have lied less.
    /// Believes that the client may not read the answer, or that its blocks are pruned, only if `witnesses` gateways say so.
    pub(crate) async fn first_valid_from<W, T, F>(
        &self,
        (first, witnesses): (Option<&str>, usize),
        delay: &HedgeDelay,
        ask: impl Fn(Api) -> F,
        header: impl Fn(&W) -> Option<&v1::Header>,
        check: impl Fn(W) -> Result<T, String>,
    ) -> Result<(String, T), ClientError>
    where
        F: Future<Output = Result<tonic::Response<W>, tonic::Status>>,
    {
        let mut wait = Wait::up_to(self.patience);
        loop {
            let mut lacking = Lacking::default();
            let error = match self.ask_in_turn((first, delay), &ask, &header, &check, &mut lacking).await {
                Ok(found) => return Ok(found),
                Err(ClientError::MayNotRead(why)) if lacking.forbidding < witnesses => {
                    ClientError::Unreachable(why)
                }
                Err(ClientError::Pruned(why)) if lacking.pruning < witnesses => {
                    lacking.on_its_way(self).unwrap_or(ClientError::Unreachable(why))
                }
                // Callers have other ways to read after these two.
                Err(error @ (ClientError::TooOld(_) | ClientError::MayNotRead(_))) => return Err(error),
                Err(error) => lacking.on_its_way(self).unwrap_or(error),
            };
            if !wait.outlasts(&error).await {
                return Err(error);
            }
        }
    }

    /// Asks each gateway once at most, and counts those that are `lacking` the answer.
    ///
    /// Once all gateways have been asked and f + 1 have refused, the rest have [`READ_TIMEOUT`] to
    /// finish. Otherwise a gateway that sends an endless answer could hold back the refusal.
    async fn ask_in_turn<W, T, F>(
        &self,
        (first, delay): (Option<&str>, &HedgeDelay),
        ask: &impl Fn(Api) -> F,
        header: &impl Fn(&W) -> Option<&v1::Header>,
        check: &impl Fn(W) -> Result<T, String>,
        lacking: &mut Lacking,
    ) -> Result<(String, T), ClientError>
    where
        F: Future<Output = Result<tonic::Response<W>, tonic::Status>>,
    {
        let gateways = self.gateways();
        let mut others = self.in_order(&gateways);
        others.as_mut_slice().sort_by_key(|gateway| (gateway.invalid_answers(), first != Some(&gateway.url)));
        let mut asked = FuturesUnordered::new();
        let mut last = ClientError::Unreachable(Failures::default());
        let (mut refusals, mut end) = (0, None);
        // Of the gateways that lack the data, how many more say that they have pruned it than not.
        let mut pruned_lead = 0;
        loop {
            if asked.is_empty() {
                let Some(next) = others.next() else { return Err(last) };
                asked.push(self.ask_one(next, delay, ask, header, check));
            }
            if end.is_none() && refusals > 0 && others.len() == 0 && refusals >= self.weak_quorum() {
                end = Some(Instant::now() + READ_TIMEOUT);
            }
            let pause = end.map_or_else(|| delay.get(), |end| end.saturating_duration_since(Instant::now()));
            tokio::select! {
                Some(answer) = asked.next() => match answer {
                    Ok(found) => return Ok(found),
                    Err(why) => {
                        refusals += usize::from(is_refusal(&why));
                        lacking.count(&why);
                        let mut is_outvoted = false;
                        if matches!(why, ClientError::NotFound(_) | ClientError::Pruned(_)) {
                            pruned_lead += if why.is_pruned() { 1 } else { -1 };
                            is_outvoted = why.is_pruned() != (pruned_lead >= 0);
                        }
                        if !is_outvoted && is_more_useful(&why, &last) {
                            last = joined(last, why);
                        }
                    }
                },
                () = tokio::time::sleep(pause), if others.len() > 0 || end.is_some() => {
                    let Some(next) = others.next() else { return Err(last) };
                    asked.push(self.ask_one(next, delay, ask, header, check));
                }
            }
        }
    }

    async fn ask_one<W, T, F>(
        &self,
        gateway: &Gateway,
        delay: &HedgeDelay,
        ask: &impl Fn(Api) -> F,
        header: &impl Fn(&W) -> Option<&v1::Header>,
        check: &impl Fn(W) -> Result<T, String>,
    ) -> Result<(String, T), ClientError>
    where
        F: Future<Output = Result<tonic::Response<W>, tonic::Status>>,
    {
        let (endpoint, start) = (gateway.url.clone(), Instant::now());
        match gateway.call(Limit::Stall(READ_TIMEOUT), ask).await {
            Some(Ok(answer)) => {
                let wire = answer.into_inner();
                let epoch = header(&wire).map_or(0, |header| header.epoch);
                self.trust.learn(&mut gateway.api(), epoch).await;
                match check(wire) {
                    Ok(checked) => {
                        delay.record(start.elapsed());
                        Ok((endpoint, checked))
                    }
                    Err(why) => {
                        gateway.record_invalid_answer();
                        Err(ClientError::bad_answer(endpoint, why))
                    }
                }
            }
            Some(Err(status)) => Err(ClientError::of_status(&endpoint, &status)),
            None => Err(ClientError::of_gateway(&endpoint, gateway.silence(None))),
        }
    }

    /// Asks all gateways at the same time. Returns their answers in the order of the gateway list,
    /// without verifying them.
    pub(crate) async fn ask_all<T, F>(&self, ask: impl Fn(Api) -> F) -> Vec<(String, Result<T, GatewayError>)>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let (ask, gateways) = (&ask, self.gateways());
        let mut answers: Vec<Option<Result<T, GatewayError>>> = gateways.iter().map(|_| None).collect();
        let asked = gateways.iter().enumerate();
        let mut asked: FuturesUnordered<_> =
            asked.map(|(at, gateway)| async move { (at, gateway.ask(READ_TIMEOUT, ask).await) }).collect();
        let end = tokio::time::Instant::now() + REPORT_TIMEOUT;
        while let Ok(Some((at, answer))) = tokio::time::timeout_at(end, asked.next()).await {
            answers[at] = Some(answer);
        }
        while answers.iter().flatten().all(Result::is_err)
            && let Some((at, answer)) = asked.next().await
        {
            answers[at] = Some(answer);
        }
        let named = |(gateway, answer): (&Gateway, Option<_>)| {
            (gateway.url.clone(), answer.unwrap_or_else(|| Err(gateway.silence(Some(REPORT_TIMEOUT)))))
        };
        gateways.iter().zip(answers).map(named).collect()
    }

    /// The status that each gateway reports.
    pub(crate) async fn statuses(&self) -> Vec<(String, Result<v1::Status, GatewayError>)> {
        self.ask_all(|mut api: Api| async move { api.get_status(v1::GetStatusRequest {}).await }).await
    }
}

/// Whether a gateway has said that it cannot or will not give the answer.
fn is_refusal(error: &ClientError) -> bool {
    use ClientError::{MayNotRead, NotFound, Pruned, TooOld};
    matches!(error, TooOld(_) | NotFound(_) | Pruned(_) | MayNotRead(_)) || error.is_on_its_way()
}

/// The error that replaces `last`. If no gateway answers, it names them all.
fn joined(last: ClientError, error: ClientError) -> ClientError {
    match (last, error) {
        (ClientError::Unreachable(earlier), ClientError::Unreachable(why)) => {
            ClientError::Unreachable(Failures::from_iter([earlier, why]))
        }
        (_, error) => error,
    }
}

/// Whether the new `error` should replace the earlier error `last` as the one to report.
fn is_more_useful(error: &ClientError, last: &ClientError) -> bool {
    match (error, last) {
        // Never replace `TooOld` with a later error. Callers handle `TooOld` specially, for example
        // by falling back to a linearizable read.
        (_, ClientError::TooOld(_)) => false,
        // Any answer is more informative than no answer.
        (ClientError::Unreachable(_), last) => matches!(last, ClientError::Unreachable(_)),
        // Callers have other ways to read for a key that lacks a right, and a liar must not bar those.
        (ClientError::BadAnswer { .. }, ClientError::MayNotRead(_)) => false,
        // A caught lie must not pass for missing data.
        (
            ClientError::NotFound(_) | ClientError::Pruned(_) | ClientError::StateGone(_),
            ClientError::BadAnswer { .. },
        ) => false,
        _ => true,
    }
}
