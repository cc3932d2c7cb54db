//! Chooses the gateways that a download asks.
//!
//! Each request goes first to the gateway that has taken the least time so far. All gateways thus get
//! equal shares of the time, and one that is slow on purpose wastes only its own share.

use crate::client::state::STATE_TIMEOUT;
use crate::error::ClientError;
use crate::failures::{Failures, GatewayError};
use crate::gateways::{Api, Gateway, Pool};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_api::v1;
use quorate_codec::Caps;
use quorate_types::Message;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::{Code, Response, Status};

/// The client also asks the next gateway after twice the time of the last answer, within these limits.
const MIN_HEDGE_DELAY: Duration = Duration::from_millis(200);
const MAX_HEDGE_DELAY: Duration = Duration::from_secs(2);
/// A gateway that fails is charged this much time, so that it is not asked again at once.
const PENALTY: Duration = Duration::from_secs(1);

/// Why one gateway has not given a valid answer.
#[derive(Debug)]
pub(super) enum Miss {
    Lacks,
    Denied(GatewayError),
    TooLarge(GatewayError),
    Failed(GatewayError),
    Invalid(String),
}

impl Miss {
    pub(super) fn invalid() -> Self {
        Self::Invalid("its answer does not verify".to_owned())
    }
}

/// Sends a request for a part of the state, and decodes the answer.
pub(super) async fn ask<F>(
    pool: &Pool,
    gateway: &Gateway,
    request: impl Fn(Api) -> F,
) -> Result<Message, Miss>
where
    F: Future<Output = Result<Response<v1::StateMessage>, Status>>,
{
    let answer = gateway.ask(STATE_TIMEOUT, request).await.map_err(|why| match why.code {
        Code::Unauthenticated => Miss::Denied(why),
        Code::OutOfRange => Miss::TooLarge(why),
        _ => Miss::Failed(why),
    })?;
    if answer.message.is_empty() {
        return Err(Miss::Lacks);
    }
    let trust = pool.root();
    quorate_codec::decode_message(&answer.message, &Caps::new(trust.members(), &trust.genesis().parameters))
        .map_err(|error| Miss::Invalid(format!("its answer cannot be read: {error}")))
}

/// Why no gateway has given a valid answer.
#[derive(Default)]
pub(super) struct Misses {
    lacking: usize,
    denying: usize,
    /// The address of a gateway whose answer was false, and what was wrong with it.
    lie: Option<(String, String)>,
    reasons: Vec<Failures>,
}

impl Misses {
    fn add(&mut self, gateway: &Gateway, miss: &Miss) {
        self.lacking += usize::from(matches!(miss, Miss::Lacks));
        self.denying += usize::from(matches!(miss, Miss::Denied(_)));
        let why = match miss {
            Miss::Lacks => "it has removed the requested state, or never had it".into(),
            Miss::Denied(why) | Miss::TooLarge(why) | Miss::Failed(why) => why.clone(),
            Miss::Invalid(why) => {
                self.lie = Some((gateway.url.clone(), why.clone()));
                why.clone().into()
            }
        };
        self.reasons.push(Failures::of(&gateway.url, why));
    }

    /// The state counts as not found if at least `lacking` gateways say so. A lie does not change that,
    /// since callers then go on with a later state, or with the blocks.
    pub(super) fn error(&self, pool: &Pool, lacking: usize) -> ClientError {
        let all: Failures = self.reasons.iter().cloned().collect();
        let why = all.worded(|why| format!("no gateway sends the state: {why}"));
        if self.denying >= pool.witnesses() {
            ClientError::MayNotRead(why)
        } else if self.lacking >= lacking {
            ClientError::NotFound(why)
        } else if let Some((endpoint, why)) = self.lie.clone() {
            ClientError::bad_answer(endpoint, why)
        } else {
            ClientError::Unreachable(why)
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Sources {
    gateways: Arc<[Gateway]>,
    /// How much time each gateway has taken, by index.
    spent: Vec<Duration>,
    hedge_delay: Duration,
}

impl Sources {
    pub(super) fn new(pool: &Pool) -> Self {
        let gateways = pool.gateways();
        let spent = gateways.iter().map(|gateway| PENALTY * gateway.invalid_answers().min(1));
        Self { spent: spent.collect(), gateways, hedge_delay: MIN_HEDGE_DELAY }
    }

    /// Returns the first success of `fetch`, with the address of its gateway. Asks one more gateway
    /// whenever an answer is slow or invalid, but none in `except`. Gives up early once
    /// `enough_lacking` gateways lack the state.
    pub(super) async fn race<T, F: Future<Output = Result<T, Miss>>>(
        &mut self,
        pool: &Pool,
        except: &[String],
        enough_lacking: usize,
        fetch: impl Fn(Gateway) -> F,
    ) -> Result<(String, T), Misses> {
        if !Arc::ptr_eq(&self.gateways, &pool.gateways()) {
            *self = Self::new(pool);
        }
        let (count, preferred) = (self.spent.len(), pool.preferred());
        let mut order: Vec<usize> = (0..count).map(|step| (preferred + step) % count).collect();
        order.retain(|at| !except.contains(&self.gateways[*at].url));
        order.sort_by_key(|at| self.spent[*at]);
        let (mut order, mut asked) = (order.into_iter(), FuturesUnordered::new());
        let (mut began, mut misses) = (vec![None; count], Misses::default());
        while misses.lacking < enough_lacking {
            if let Some(at) = order.next() {
                let answer = fetch(self.gateways[at].clone());
                began[at] = Some(Instant::now());
                asked.push(async move { (at, answer.await) });
            }
            let Ok(answer) = tokio::time::timeout(self.hedge_delay, asked.next()).await else { continue };
            let Some((at, answer)) = answer else { break };
            let took = began[at].take().map_or(Duration::ZERO, |began| began.elapsed());
            self.spent[at] += took;
            match answer {
                Ok(found) => {
                    for (spent, began) in self.spent.iter_mut().zip(began) {
                        *spent += began.map_or(Duration::ZERO, |began| began.elapsed() + PENALTY);
                    }
                    self.hedge_delay = (2 * took).clamp(MIN_HEDGE_DELAY, MAX_HEDGE_DELAY);
                    return Ok((self.gateways[at].url.clone(), found));
                }
                Err(miss) => {
                    self.spent[at] += PENALTY;
                    misses.add(&self.gateways[at], &miss);
                }
            }
        }
        Err(misses)
    }
}
