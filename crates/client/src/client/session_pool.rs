//! Signs transactions that others may submit, or never send.
//!
//! The signer cannot know which of its numbers are used, so it reads that from the ledger. It never signs a
//! number that the ledger might refuse (C1), and turns to another session instead.

mod lane;

use super::Client;
use super::signing::sign;
use crate::checks::invalid;
use crate::error::{ClientError, Error};
use crate::read::Freshness;
use futures_util::future::join_all;
use lane::Lane;
use quorate_types::{
    LedgerTime, Number, Operations, SessionId, SessionLeaf, SignedTransaction, StateKey, Transaction,
    operation,
};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::task::AbortHandle;

/// A quarter of the sessions that a key has by default.
const MAX_SESSIONS: usize = 256;
const MIN_VALIDITY_MS: u64 = 1_000;
const DEFAULT_VALIDITY_MS: u64 = 60_000;
/// How often the pool looks for work unasked, and how long it may wait for the ledger's state.
const TICK: Duration = Duration::from_millis(250);
const READ_LIMIT: Duration = Duration::from_secs(3);
/// How many cancellations may be under way. They share the gateways with other writes.
const MAX_CANCELLING: usize = 128;

/// Signs for programs that submit later, elsewhere or never. [`Client::session_pool`] makes one.
///
/// A transaction that is never sent blocks its session 1,024 numbers later. The pool then signs in another
/// session. Once such a transaction has expired, the pool [cancels](Client::cancel) it, and uses the
/// session again.
#[derive(Debug)]
pub struct SessionPool {
    shared: Arc<Shared>,
    upkeep: AbortHandle,
}

#[derive(Debug)]
struct Shared {
    client: Client,
    lanes: Mutex<Vec<Lane>>,
    /// Tells the upkeep that a lane is running out of numbers.
    is_due: Notify,
}

impl Client {
    /// Makes a pool of sessions for this client's key. They are apart from [`Client::session`].
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn session_pool(&self) -> SessionPool {
        let shared =
            Arc::new(Shared { client: self.clone(), lanes: Mutex::default(), is_due: Notify::new() });
        SessionPool { upkeep: tokio::spawn(shared.clone().keep_up()).abort_handle(), shared }
    }
}

impl SessionPool {
    /// Like [`Client::sign`]. The transaction can execute for the time `valid_for`: by default for a minute.
    ///
    /// # Errors
    /// [`Error::SessionsBlocked`] while 256 sessions are blocked. Also if `valid_for` is below a second or
    /// above the ledger's limit, and in the same cases as [`Client::sign`].
    pub async fn sign(
        &self,
        operations: &Operations,
        valid_for: Option<Duration>,
    ) -> Result<SignedTransaction, Error> {
        self.sign_payload(operation::APP, self.shared.client.payload_of(operations)?, valid_for).await
    }

    /// Like [`SessionPool::sign`], but signs an arbitrary `payload` for the application `app`.
    ///
    /// # Errors
    /// Fails in the same cases as [`SessionPool::sign`].
    pub async fn sign_payload(
        &self,
        app: &str,
        payload: Vec<u8>,
        valid_for: Option<Duration>,
    ) -> Result<SignedTransaction, Error> {
        let client = &self.shared.client;
        let (mut draft, key) = client.draft(app, payload)?;
        let valid_for = self.shared.validity_ms(valid_for)?;
        let turn = key.turn().await.map_err(ClientError::from)?;
        self.number(&mut draft, valid_for)?;
        let (session, number) = (draft.session, draft.number);
        let signed = sign(draft, turn).await.inspect_err(|_| {
            self.shared
                .lanes()
                .iter_mut()
                .filter(|lane| lane.session == session)
                .for_each(|lane| lane.give_back(number));
        });
        Ok(signed.map_err(ClientError::from)?)
    }

    /// Gives `draft` its session, its number and its validity.
    fn number(&self, draft: &mut Transaction, valid_for_ms: u64) -> Result<(), Error> {
        let (trust, now) = (self.shared.client.trust(), self.shared.client.signing_time().0);
        let parameters = &trust.genesis().parameters;
        draft.valid_until = LedgerTime(now.saturating_add(valid_for_ms));
        let mut lanes = self.shared.lanes();
        let mut at = lanes.iter().position(|lane| lane.has_room(draft.valid_until.0));
        if at.is_none() && lanes.len() < MAX_SESSIONS {
            at = Some(lanes.len());
            lanes.push(Lane::new(crate::session::random(), parameters, now));
        }
        let lane = &mut lanes[at.ok_or(Error::SessionsBlocked(MAX_SESSIONS))?];
        (draft.session, draft.number) = (lane.session, lane.take(draft.valid_until.0));
        if lane.is_due(now) {
            self.shared.is_due.notify_one();
        }
        Ok(())
    }

    /// How many sessions the pool has, and how many of them are blocked.
    pub fn sessions(&self) -> (usize, usize) {
        let (lanes, now) = (self.shared.lanes(), self.shared.client.signing_time().0);
        (lanes.len(), lanes.iter().filter(|lane| !lane.has_room(now)).count())
    }
}

impl Drop for SessionPool {
    fn drop(&mut self) {
        self.upkeep.abort();
    }
}

impl Shared {
    fn lanes(&self) -> MutexGuard<'_, Vec<Lane>> {
        self.lanes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn usual_validity_ms(&self) -> u64 {
        DEFAULT_VALIDITY_MS.min(self.client.trust().genesis().parameters.max_validity_ms)
    }

    fn validity_ms(&self, asked: Option<Duration>) -> Result<u64, ClientError> {
        let Some(asked) = asked.map(|asked| asked.as_millis()) else { return Ok(self.usual_validity_ms()) };
        let most = self.client.trust().genesis().parameters.max_validity_ms;
        u64::try_from(asked).ok().filter(|asked| (MIN_VALIDITY_MS..=most).contains(asked)).ok_or_else(|| {
            invalid("the validity", format!("it is {asked} ms; {MIN_VALIDITY_MS} to {most} ms are allowed"))
        })
    }

    async fn keep_up(self: Arc<Self>) {
        let cancelling = Arc::new(Semaphore::new(MAX_CANCELLING));
        loop {
            drop(tokio::time::timeout(TICK, self.is_due.notified()).await);
            let now = self.client.signing_time().0;
            let due: Vec<_> = {
                let mut lanes = self.lanes();
                lanes.retain(|lane| !lane.is_forgotten(now));
                lanes.iter_mut().filter(|lane| lane.is_due(now)).map(|lane| lane.look(now)).collect()
            };
            let reads = due.chunks(crate::checks::MAX_KEYS).map(|some| self.refresh(some, &cancelling));
            join_all(reads).await;
            self.lanes().retain(|lane| !(due.contains(&lane.session) && lane.was_never_used(now)));
        }
    }

    /// Learns which numbers of `sessions` are used, and cancels those that have expired unused.
    async fn refresh(&self, sessions: &[SessionId], cancelling: &Arc<Semaphore>) -> Option<()> {
        let (client, sender) = (self.client.with_timeout(READ_LIMIT), self.client.key.as_ref()?.public_key());
        let keys = Vec::from_iter(sessions.iter().map(|session| StateKey::Session(sender, *session)));
        // An old state does no harm: it only shows fewer numbers as used.
        let read = match client.read_current(&keys).await {
            Err(ClientError::NotCurrent(_)) => client.read_proven(&keys, Freshness::default()).await,
            read => read,
        };
        let (read, now) = (read.ok()?, client.signing_time().0);
        let until = now + self.usual_validity_ms();
        for lane in &mut *self.lanes() {
            let leaf =
                sessions.iter().position(|session| *session == lane.session).and_then(|at| read.leaf(at));
            let Some(leaf) = leaf.and_then(|leaf| SessionLeaf::from_bytes(leaf).ok()) else { continue };
            lane.learn(&leaf);
            while let Ok(permit) = cancelling.clone().try_acquire_owned()
                && let Some(number) = lane.take_expired(&leaf, now, until)
            {
                let cancel = self.cancel(lane.session, number, until);
                tokio::spawn(async move { drop((cancel.await, permit)) });
            }
        }
        Some(())
    }

    fn cancel(&self, session: SessionId, number: Number, until: u64) -> impl Future<Output = ()> + use<> {
        let valid_for = Duration::from_millis(until.saturating_sub(self.client.signing_time().0));
        let client = Client { valid_for, timeout: valid_for, ..self.client.clone() };
        async move {
            let outcome = client.cancel(session, number).await;
            tracing::debug!(?session, ?number, ?outcome, "cancelled a transaction that was never sent");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gateways::{Clock, Pool, Trust};
    use crate::session::Session;
    use futures_util::FutureExt;
    use quorate_crypto::Ed25519Signer;
    use quorate_proof::TrustRoot;
    use std::collections::BTreeSet;

    #[tokio::test]
    async fn a_pool_signs_no_number_beyond_a_window_and_opens_no_more_than_256_sessions() {
        let mut genesis = crate::read::trust_root().genesis().clone();
        genesis.parameters.session_window = 2;
        let pool =
            Pool::new(Vec::new(), 0, Trust::new(TrustRoot::from_genesis(genesis).unwrap()), Clock::default());
        let (key, time) = (Ed25519Signer::from_seed(&[9; 32]), Duration::from_secs(1));
        let sessions =
            Client::new(pool, Some(crate::signing::QueuedKey::new(key)), Session::random(), time, time)
                .session_pool();
        let sign = || {
            sessions
                .sign(&Operations::default(), None)
                .now_or_never()
                .unwrap()
                .map(|signed| signed.transaction.nonce())
        };
        let nonces = BTreeSet::from_iter(std::iter::from_fn(|| sign().ok()).take(600));
        assert!(nonces.len() == 512 && nonces.iter().all(|nonce| nonce.number.get() < 2));
        assert!(matches!(sign(), Err(Error::SessionsBlocked(256))) && sessions.sessions() == (256, 256));
    }
}
