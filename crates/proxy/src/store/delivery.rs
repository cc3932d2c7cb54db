//! Sees one signed bundle through to its end.

use super::ledger::{Fate, Ledger};
use super::{Error, REQUEST_TIMEOUT, Shared, lock};
use crate::judge::{Bar, Ticket};
use quorate_types::TransactionId;
use quorate_types::coord::{Code, decode_bundle, encode_requests};
use std::sync::{Arc, Mutex};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// Submits `bundle`, and fails its flight if no block answers it. `has_landed` ends with the flight.
/// `lost` limits for how many bundles at once the store tries to use up their numbers.
pub(super) async fn deliver<L: Ledger>(
    shared: Arc<Shared>,
    ledger: L,
    (id, mut bundle, ticket): (TransactionId, L::Signed, Ticket),
    has_landed: oneshot::Receiver<()>,
    lost: Arc<Semaphore>,
) {
    let (flights, judge, current) = (&shared.flights, &shared.judge, Mutex::new(id));
    let fail = |error| flights.fail(*lock(&current), error);
    let expire = async {
        if timeout(REQUEST_TIMEOUT, has_landed).await.is_err() {
            fail(Error::Timeout);
        }
    };
    let submit = async {
        loop {
            let old = *lock(&current);
            let payload = match ledger.send(&bundle).await {
                Fate::Executed(height) => {
                    judge.pulse.committed(ticket);
                    return judge.note_proven(height);
                }
                Fate::Void => L::payload(&bundle).to_vec(),
                Fate::Forbidden(forbidden) => {
                    // An empty transaction has used up the number.
                    judge.pulse.committed(ticket);
                    judge.standing.doubt();
                    // The rest goes by itself, so that new forbidden requests cannot hold it up again.
                    match without(L::payload(&bundle), &forbidden) {
                        Some(rest) if flights.deny(old, &forbidden) => rest,
                        _ => return fail(Error::Refused(Code::Unknown)),
                    }
                }
                Fate::Unregistered => {
                    judge.standing.doubt();
                    let bar = ledger.standing(Some(&shared.scope)).await.ok().and_then(|verdict| verdict.bar);
                    if matches!(bar, Some(Bar::Removed | Bar::Suspended)) {
                        judge.pulse.excused(ticket);
                    }
                    // After the removal no block can execute the bundle, and the barrier shows all before.
                    let is_final =
                        bar == Some(Bar::Removed) && timeout(REQUEST_TIMEOUT, shared.barrier()).await.is_ok();
                    fail(if is_final { Error::Refused(Code::Denied) } else { Error::Timeout });
                    break;
                }
                Fate::Refused(error) => {
                    if matches!(error, Error::Throttled | Error::NoBudget) {
                        judge.standing.doubt();
                        judge.pulse.excused(ticket);
                    }
                    fail(error);
                    break;
                }
                Fate::Unknown => break,
            };
            // A write that has timed out must not get a new period of validity.
            if !flights.is_awaited(old) {
                return fail(Error::Timeout);
            }
            let Ok((id, again)) = ledger.sign_bundle(payload).await else { return fail(Error::Unsigned) };
            (*lock(&current), bundle) = (id, again);
            if !flights.rename(old, id) {
                break;
            }
        }
        if let Ok(_place) = lost.try_acquire() {
            ledger.give_up(&bundle).await;
        }
    };
    tokio::join!(expire, submit);
}

/// The bundle `payload` without its `forbidden` requests. It keeps its length, which pays for the others' work.
/// `None` if the flags do not fit the bundle.
fn without(payload: &[u8], forbidden: &[bool]) -> Option<Vec<u8>> {
    let mut requests = decode_bundle(payload).ok().filter(|requests| requests.len() == forbidden.len())?;
    let mut flags = forbidden.iter();
    requests.retain(|_| flags.next() == Some(&false));
    (!*forbidden.first()? && forbidden.contains(&true)).then(|| encode_requests(&requests, payload.len()))
}
