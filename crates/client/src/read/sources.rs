//! Chooses the gateway for a read of many requests, and says why if none can serve it.

use crate::error::ClientError;
use crate::gateways::{Api, Gateway, Lacking, Limit, Pool, READ_TIMEOUT, Wait};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tonic::{Response, Status};

/// The pause before the client asks a gateway again that was behind.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Why a gateway, or all of them, did not serve a read.
#[derive(Debug)]
pub(crate) enum Lack {
    /// The entries of a topic are there, but those below the index `until` have no proof that this
    /// client can get.
    NoProof { until: u64, why: ClientError },
    /// Anything else. [`ClientError::TooOld`] means that the gateway may catch up.
    Failed(ClientError),
    /// Gateways say that they have pruned the block, but so few that all may lie.
    Doubtful(ClientError),
}

impl From<ClientError> for Lack {
    fn from(error: ClientError) -> Self {
        Self::Failed(error)
    }
}

impl Lack {
    fn error(&self) -> &ClientError {
        let (Self::NoProof { why, .. } | Self::Failed(why) | Self::Doubtful(why)) = self;
        why
    }

    pub(crate) fn into_error(self) -> ClientError {
        let (Self::NoProof { why, .. } | Self::Failed(why) | Self::Doubtful(why)) = self;
        why
    }
}

/// Sends one request, whose answer may take as long as it keeps arriving.
pub(super) async fn ask<T, F>(gateway: &Gateway, request: impl Fn(Api) -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let answer = gateway.ask(Limit::Stall(READ_TIMEOUT), request).await;
    answer.map_err(|error| ClientError::of_gateway(&gateway.url, error))
}

/// Records that `gateway` has lied, and returns the error for that.
pub(super) fn forged(gateway: &Gateway, why: impl Into<String>) -> ClientError {
    gateway.record_invalid_answer();
    ClientError::bad_answer(&gateway.url, why)
}

/// Lets a read tell [`from_any`] that its gateway delivers.
#[derive(Debug, Default)]
pub(super) struct Progress(AtomicBool);

impl Progress {
    pub(super) fn note(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `read` on the first of `gateways` that can serve it. Waits for a block that is on its way.
pub(super) async fn from_any<'p, T, F: Future<Output = Result<T, Lack>>>(
    pool: &Pool,
    gateways: impl IntoIterator<Item = &'p Gateway>,
    progress: &Progress,
    read: impl Fn(&'p Gateway) -> F,
) -> Result<T, Lack> {
    let (gateways, mut wait) = (Vec::from_iter(gateways), Wait::up_to(pool.patience));
    loop {
        let lack = match ask_in_turn(pool, &gateways, progress, &read).await {
            Ok(found) => return Ok(found),
            Err(lack) => lack,
        };
        if !wait.outlasts(lack.error()).await {
            return Err(lack);
        }
    }
}

/// The client interrupts no gateway. It asks another one too after a wait without `progress`, and
/// these waits double.
async fn ask_in_turn<'p, T, F: Future<Output = Result<T, Lack>>>(
    pool: &Pool,
    gateways: &[&'p Gateway],
    progress: &Progress,
    read: &impl Fn(&'p Gateway) -> F,
) -> Result<T, Lack> {
    let mut waiting: VecDeque<_> = gateways.iter().map(|gateway| (*gateway, Duration::ZERO)).collect();
    let (mut asked, mut patience) = (FuturesUnordered::new(), READ_TIMEOUT);
    let (mut behind_since, mut lacks, mut refusals) = (None, Vec::new(), [0; 2]);
    while !refusals.contains(&pool.witnesses()) {
        if let Some((gateway, pause)) = waiting.pop_front() {
            let answer = read(gateway);
            asked.push(async move {
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
                (gateway, answer.await)
            });
        }
        let answer = loop {
            let answer = tokio::time::timeout(patience, asked.next()).await;
            if answer.is_ok() || !progress.0.swap(false, Ordering::Relaxed) {
                break answer;
            }
        };
        match answer {
            Ok(Some((_, Ok(answer)))) => return Ok(answer),
            Ok(Some((gateway, Err(Lack::Failed(ClientError::TooOld(_))))))
                if behind_since.get_or_insert_with(Instant::now).elapsed() < READ_TIMEOUT =>
            {
                waiting.push_back((gateway, RETRY_DELAY));
            }
            Ok(Some((_, Err(lack)))) => {
                refusals[0] += usize::from(matches!(lack, Lack::NoProof { .. }));
                refusals[1] += usize::from(matches!(lack, Lack::Failed(ClientError::MayNotRead(_))));
                lacks.push(lack);
            }
            Ok(None) => break,
            Err(_) => patience *= 2,
        }
    }
    Err(verdict(pool, lacks))
}

/// Picks the reason to report.
pub(super) fn verdict(pool: &Pool, lacks: Vec<Lack>) -> Lack {
    let mut lacking = Lacking::default();
    lacks.iter().for_each(|lack| lacking.count(lack.error()));
    weigh(lacks, pool.witnesses(), lacking.on_its_way(pool))
}

/// It takes `witnesses` gateways to include an honest one. `on_its_way` is the error if a block may still come.
fn weigh(lacks: Vec<Lack>, witnesses: usize, on_its_way: Option<ClientError>) -> Lack {
    use ClientError::{BadAnswer, MayNotRead, NotFound, Pruned, TooOld, Unreachable};
    let agree = |says: fn(&Lack) -> bool| lacks.iter().filter(|lack| says(lack)).count() >= witnesses;
    let has_no_proof = agree(|lack| matches!(lack, Lack::NoProof { .. }));
    let is_forbidden = agree(|lack| matches!(lack, Lack::Failed(MayNotRead(_))));
    let is_missing = agree(|lack| matches!(lack, Lack::Failed(NotFound(_) | Pruned(_))));
    // A gateway that lists an entry has its block, unless a reopening has removed it. Then no proof will come.
    let is_listed = lacks.iter().any(|lack| matches!(lack, Lack::NoProof { .. }));
    if let Some(error) = on_its_way.filter(|_| !is_listed && !is_forbidden) {
        return error.into();
    }
    let rank = |lack: &Lack| match lack {
        // The read goes on in another way, which a single liar must not prevent.
        Lack::NoProof { until, .. } if has_no_proof => Some((0, *until)),
        Lack::Failed(BadAnswer { .. }) => Some((1, 0)),
        Lack::Failed(MayNotRead(_)) if is_forbidden => Some((2, 0)),
        Lack::NoProof { until, .. } => Some((3, *until)),
        Lack::Failed(TooOld(_)) if !is_missing => Some((4, 0)),
        Lack::Failed(Pruned(why)) => Some((5, why.first_kept().unwrap_or(0))),
        Lack::Failed(_) | Lack::Doubtful(_) => None,
    };
    let (telling, others): (Vec<_>, Vec<_>) = lacks.into_iter().partition(|lack| rank(lack).is_some());
    let doubted = |lack| match lack {
        Lack::Failed(error @ Pruned(_)) if !is_missing => Lack::Doubtful(error),
        other => other,
    };
    telling.into_iter().min_by_key(rank).map(doubted).unwrap_or_else(|| {
        let why = |lack: Lack| match lack.into_error() {
            Unreachable(why) => why,
            other => other.into(),
        };
        Unreachable(others.into_iter().map(why).collect()).into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_liar_neither_hides_its_lie_nor_widens_what_is_unproven() {
        let lie = || ClientError::bad_answer("", "").into();
        let no_proof = |until| Lack::NoProof { until, why: ClientError::Pruned("".into()) };
        let pruned = || ClientError::Pruned("".into()).into();
        let found = weigh(vec![pruned(), lie(), no_proof(5), pruned()], 2, None);
        assert!(matches!(found, Lack::Failed(ClientError::BadAnswer { .. })), "{found:?}");
        let found = weigh(vec![lie(), no_proof(u64::MAX), no_proof(5)], 2, None);
        assert!(matches!(found, Lack::NoProof { until: 5, .. }), "{found:?}");
        assert!(matches!(weigh(vec![pruned()], 2, None), Lack::Doubtful(_)));
        assert!(matches!(weigh(vec![pruned(), pruned()], 2, None), Lack::Failed(ClientError::Pruned(_))));
        let found = weigh(vec![ClientError::MayNotRead("".into()).into()], 2, None);
        assert!(matches!(found, Lack::Failed(ClientError::Unreachable(_))), "{found:?}");
    }
}
