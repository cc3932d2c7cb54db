//! Behaviour 54: a member floods its peers with FORWARD messages. The transactions in them have
//! invalid signatures.

use crate::report::Report;
use bytes::Bytes;
use quorate_codec::encode_message;
use quorate_network::{Network, Stream};
use quorate_simulator::Random;
use quorate_types::{
    LedgerId, LedgerTime, Message, Number, PublicKey, ReplicaId, SessionId, Signature, SignedTransaction,
    Transaction,
};
use std::sync::Arc;
use std::time::Duration;

/// The number of transactions in a FORWARD.
const TRANSACTIONS: u64 = 64;
/// The number of FORWARDs that each peer gets in every [`TICK`].
const FORWARDS_PER_TICK: usize = 4;
const TICK: Duration = Duration::from_millis(5);

fn junk(ledger: LedgerId, random: &mut Random) -> SignedTransaction {
    let transaction = Transaction {
        ledger,
        sender: PublicKey(
            [random.any().to_be_bytes(); 4].concat().try_into().expect("a public key must have 32 bytes"),
        ),
        session: SessionId::new(1),
        number: Number::new(random.any()),
        valid_until: LedgerTime(u64::MAX / 2),
        app: "kv".to_owned(),
        payload: vec![0; 128],
    };
    SignedTransaction { transaction, signature: Signature([7; 64]) }
}

/// Sends FORWARDs to all peers until the process ends.
pub(crate) async fn flood(
    network: Network,
    peers: Vec<ReplicaId>,
    ledger: LedgerId,
    mut random: Random,
    report: Arc<Report>,
) {
    let mut ticks = tokio::time::interval(TICK);
    loop {
        ticks.tick().await;
        for _ in 0..FORWARDS_PER_TICK {
            let forward = Message::Forward((0..TRANSACTIONS).map(|_| junk(ledger, &mut random)).collect());
            let frame = Bytes::from(encode_message(&forward));
            for peer in &peers {
                network.send(*peer, Stream::Proposals, frame.clone());
            }
            report.lied(54);
        }
    }
}
