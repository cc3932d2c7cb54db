//! Puts one question to all gateways, and compares their answers.

use crate::client::{Client, deadline_after};
use crate::error::ClientError;
use crate::failures::Failures;
use crate::gateways::{Api, Gateway, Pool, READ_TIMEOUT, straggler_wait};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Code;

/// The pause before the client asks a gateway again that was behind.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Once one gateway has sent its whole answer, the others get at least this long to finish theirs.
const PATIENCE: Duration = Duration::from_secs(15);

/// How many members may be faulty.
pub(super) fn faults(pool: &Pool) -> usize {
    usize::from(pool.root().members().quorums().faults())
}

/// Sends one request to `gateway`. The kind of the error says why the gateway refuses.
pub(super) async fn ask_one<T, F>(gateway: &Gateway, request: impl Fn(Api) -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
{
    gateway.ask(READ_TIMEOUT, request).await.map_err(|error| {
        let variant = match error.code {
            Code::FailedPrecondition => ClientError::TooOld,
            Code::Unauthenticated => ClientError::MayNotRead,
            _ => ClientError::Unreachable,
        };
        variant(Failures::of(&gateway.url, error))
    })
}

/// Repeats `ask` until the gateway's answer is not `None`, which means that it is behind `height`.
pub(super) async fn caught_up<T, F>(
    gateway: &Gateway,
    height: u64,
    ask: impl Fn() -> F,
) -> Result<T, ClientError>
where
    F: Future<Output = Result<Option<T>, ClientError>>,
{
    let begun = Instant::now();
    loop {
        if let Some(answer) = ask().await? {
            return Ok(answer);
        }
        if begun.elapsed() > READ_TIMEOUT {
            return Err(ClientError::TooOld(Failures::of(
                &gateway.url,
                format!("it has not reached block {height}"),
            )));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Awaits the gateways' answers in `asked`. Once `enough` have arrived, waits only briefly for more.
///
/// # Errors
/// If no gateway answers. Also if too few have answered while another one sends pages without end:
/// either side may be the liar. The error is [`ClientError::TooOld`] only if f + 1 gateways say so,
/// or all that the client has.
pub(super) async fn survey<T>(
    client: &Client,
    mut asked: FuturesUnordered<impl Future<Output = Result<T, ClientError>>>,
    enough: usize,
) -> Result<Vec<T>, ClientError> {
    let (begun, weak) = (Instant::now(), asked.len().min(faults(&client.pool) + 1));
    let (mut answers, mut errors, mut until) = (Vec::new(), Vec::new(), deadline_after(Duration::MAX));
    loop {
        match tokio::time::timeout_at(until, asked.next()).await {
            Ok(Some(Ok(answer))) => {
                answers.push(answer);
                if answers.len() == enough {
                    until = Instant::now() + straggler_wait(begun.elapsed());
                } else if answers.len() == 1 {
                    until = deadline_after(PATIENCE.max(client.timeout).max(begun.elapsed() * 4));
                }
            }
            Ok(Some(Err(error))) => errors.push(error),
            Err(_) if answers.len() < enough => {
                let why = "too few gateways have answered, and the answer of another one does not end";
                return Err(ClientError::Unreachable(why.into()));
            }
            Ok(None) if answers.is_empty() => return Err(summary(errors, weak)),
            Ok(None) | Err(_) => return Ok(answers),
        }
    }
}

/// Combines the errors of all gateways into one.
fn summary(errors: Vec<ClientError>, weak: usize) -> ClientError {
    let (mut behind, mut whys, mut refusal) = (0, Vec::new(), None);
    for error in errors {
        match error {
            ClientError::TooOld(why) => {
                behind += 1;
                whys.push(why);
            }
            ClientError::Unreachable(why) => whys.push(why),
            lie @ ClientError::BadAnswer { .. } => refusal = Some(lie),
            other => refusal = refusal.or(Some(other)),
        }
    }
    if behind >= weak {
        ClientError::TooOld(whys.into_iter().collect())
    } else {
        refusal.unwrap_or_else(|| ClientError::Unreachable(whys.into_iter().collect()))
    }
}

/// Returns the newest answer that `needed` gateways give alike, with a height that this many of
/// them have reached. Each of `answers` comes with the height that its gateway claims.
pub(super) fn agreed<T: PartialEq>(mut answers: Vec<(u64, T)>, needed: usize) -> Option<(u64, T)> {
    answers.sort_by_key(|(height, _)| std::cmp::Reverse(*height));
    let alike = |at: usize| answers[..=at].iter().filter(|(_, other)| *other == answers[at].1).count();
    let at = (0..answers.len()).find(|at| alike(*at) >= needed)?;
    Some(answers.swap_remove(at))
}

pub(super) fn unreadable() -> ClientError {
    unreadable_from("a gateway")
}

pub(super) fn unreadable_from(endpoint: &str) -> ClientError {
    let why =
        "its list of clients, operators or members cannot be read: it is faulty, or runs a newer program";
    ClientError::bad_answer(endpoint, why)
}

pub(super) fn is_lie(error: &ClientError) -> bool {
    matches!(error, ClientError::BadAnswer { .. })
}
