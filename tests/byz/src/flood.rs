//! Byzantine clients that flood a gateway with transactions (behaviours 50 to 53 and 56). Each
//! client reads every answer, and opens a new gRPC stream whenever its stream ends.

use crate::client::Place;
use crate::report::Report;
use quorate_api::v1::{Outcome, SubmitRequest, ledger_client::LedgerClient, outcome};
use quorate_api::{MAX_MESSAGE_BYTES, transaction_to};
use quorate_crypto::transaction_id;
use quorate_simulator::Random;
use quorate_types::SignedTransaction;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The number of invalid transactions that a flood signs in advance and then repeats. Signing each
/// transaction afresh would cost the client as much CPU time as the attack costs the gateway.
const SIGNED_IN_ADVANCE: u64 = 1_024;
/// The number of sessions in one flood. An attack runs four floods at each of four gateways, so it
/// uses 1,024 sessions in total. That total is the session limit for one client.
const SESSIONS: u64 = 64;
/// The size of a huge value, in bytes. The ledger still accepts values of this size.
const HUGE_BYTES: usize = 200_000;
/// A transaction number so far ahead that no session accepts it.
const FAR_NUMBER: u64 = 1 << 40;

/// The kind of transactions in a flood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flood {
    /// Behaviour 50: invalid signatures.
    Junk,
    /// Behaviour 51: valid transactions from many sessions. The ledger executes every one.
    Good,
    /// Behaviour 52: half of the transactions have an invalid signature.
    Half,
    /// Behaviour 53: valid transactions of almost the maximum size.
    Huge,
    /// Behaviour 56: valid signatures, but transaction numbers that the ledger refuses.
    Hopeless,
}

impl Flood {
    pub(crate) fn of(way: u16) -> Option<Self> {
        match way {
            50 => Some(Self::Junk),
            51 => Some(Self::Good),
            52 => Some(Self::Half),
            53 => Some(Self::Huge),
            56 => Some(Self::Hopeless),
            _ => None,
        }
    }

    /// Submits until the process ends, and opens a new stream whenever one ends.
    pub(crate) async fn submit(
        self,
        way: u16,
        place: Place,
        endpoint: String,
        mut random: Random,
        report: Arc<Report>,
    ) {
        let supply = Supply::new(self, place, random.any());
        loop {
            // Keep the queue short for huge transactions. Signing enough of them to fill a long
            // queue would use seconds of CPU time that the replicas on this machine need, and the
            // gateway would read them no faster.
            let (sender, receiver) = mpsc::channel(if self == Self::Huge { 4 } else { 256 });
            let stream = async {
                let client = LedgerClient::connect(format!("http://{endpoint}")).await.ok()?;
                let mut client = client.max_decoding_message_size(MAX_MESSAGE_BYTES);
                let answers = client.submit_stream(ReceiverStream::new(receiver)).await.ok()?;
                let mut answers = answers.into_inner();
                while let Ok(Some(answer)) = answers.message().await {
                    supply.answered(&answer);
                }
                Some(())
            };
            let talk = async {
                loop {
                    let tx = Some(transaction_to(&supply.next()));
                    if sender.send(SubmitRequest { tx }).await.is_err() {
                        return;
                    }
                    report.lied(way);
                }
            };
            tokio::select! { _ = stream => {}, () = talk => {} }
            supply.unanswered();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Generates the transactions of a flood. Resends refused transactions, because a refusal leaves a
/// gap in the session's transaction numbers, and a gap would stall the session.
struct Supply {
    flood: Flood,
    place: Place,
    first_session: u64,
    /// Invalid transactions, which the flood repeats. The gateway has to verify each repetition
    /// anew.
    junk: Vec<SignedTransaction>,
    state: Mutex<Submitted>,
}

#[derive(Default)]
struct Submitted {
    count: u64,
    good: u64,
    waiting: HashMap<Vec<u8>, SignedTransaction>,
    again: Vec<SignedTransaction>,
}

impl Supply {
    fn new(flood: Flood, place: Place, first_session: u64) -> Self {
        let made = if matches!(flood, Flood::Junk | Flood::Half) { SIGNED_IN_ADVANCE } else { 0 };
        let junk = |count| {
            let mut transaction = place.transaction(first_session, count, 128);
            transaction.signature.0[5] ^= 1;
            transaction
        };
        Self { flood, first_session, junk: (0..made).map(junk).collect(), place, state: Mutex::default() }
    }

    fn state(&self) -> std::sync::MutexGuard<'_, Submitted> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn next(&self) -> SignedTransaction {
        let mut state = self.state();
        state.count += 1;
        if self.flood == Flood::Junk || self.flood == Flood::Half && state.count % 2 == 1 {
            return self.junk[usize::try_from(state.count % SIGNED_IN_ADVANCE).unwrap_or(0)].clone();
        }
        let transaction = state.again.pop().unwrap_or_else(|| {
            let size = if self.flood == Flood::Huge { HUGE_BYTES } else { 128 };
            let first = if self.flood == Flood::Hopeless { FAR_NUMBER } else { 0 };
            let (number, session) = (first + state.good / SESSIONS, state.good % SESSIONS);
            state.good += 1;
            self.place.transaction(self.first_session.wrapping_add(session), number, size)
        });
        if self.flood != Flood::Hopeless {
            state.waiting.insert(transaction_id(&transaction.transaction).0.to_vec(), transaction.clone());
        }
        transaction
    }

    fn answered(&self, answer: &Outcome) {
        let mut state = self.state();
        if let Some(transaction) = state.waiting.remove(&answer.txid)
            && matches!(answer.result, Some(outcome::Result::Refused(_) | outcome::Result::Unknown(_)))
        {
            state.again.push(transaction);
        }
    }

    /// Queues all unanswered transactions for resending after a stream has ended.
    fn unanswered(&self) {
        let mut state = self.state();
        let waiting = std::mem::take(&mut state.waiting);
        state.again.extend(waiting.into_values());
    }
}
