//! Behaviour 36: an operator proposes new members with bad keys. The keys are weak, already in use,
//! or owned by someone else (G5). The ledger must refuse each proposal. If the ledger wrongly
//! accepted one, the bad member would join at once: the proposal needs no other operator's
//! approval, and includes a READY statement, which claims that the member has caught up.

use crate::b40_malformed_frames::NEUTRAL;
use crate::governance::{CallResult, GovernanceCaller};
use crate::report::Report;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{Change, Governance, Joiner, PublicKey, Ready, Signature, StoreId};
use std::sync::Arc;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(20);
/// The neutral element of the curve as a public key. Anyone can forge signatures for this key: a
/// verifier that applies only the Ed25519 rules of ZIP-215 accepts [`NEUTRAL`] as the signature of
/// any message.
const WEAK: PublicKey = {
    let mut bytes = [0; 32];
    bytes[0] = 1;
    PublicKey(bytes)
};

/// The flaw of a proposed member.
#[derive(Clone, Copy, Debug)]
enum Flaw {
    WeakVoteKey,
    WeakTransportKey,
    /// The proposed member claims another member's key, and has no proof of possession for it.
    ForeignKey,
    /// The proposed member uses a key that already belongs to the operator. Its proof of possession
    /// is valid.
    KeyInUse,
    OneKeyForBoth,
    /// Only the proof of possession of the vote key is missing.
    NoProof,
    /// Only the READY statement is wrong: it names a store that is not the proposed member's.
    OtherStore,
}

const FLAWS: [Flaw; 7] = [
    Flaw::WeakVoteKey,
    Flaw::WeakTransportKey,
    Flaw::ForeignKey,
    Flaw::KeyInUse,
    Flaw::OneKeyForBoth,
    Flaw::NoProof,
    Flaw::OtherStore,
];

/// Proposes bad members in an endless loop. Each round makes one proposal for each [`Flaw`]. If the
/// ledger refuses all of them, the round is recorded in `report` as a completed attack.
pub(crate) async fn propose(mut caller: GovernanceCaller, report: Arc<Report>) {
    for round in 0_u64.. {
        let mut refused = 0;
        for flaw in FLAWS {
            if let Some(asked) = proposal(&caller, flaw, round).await {
                match caller.ask(&asked).await {
                    CallResult::Refused => refused += 1,
                    CallResult::Done => eprintln!("quorate-byz: the ledger accepted a member with {flaw:?}"),
                    CallResult::Unknown => {}
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
        if refused == FLAWS.len() {
            report.lied(36);
        }
    }
}

async fn proposal(caller: &GovernanceCaller, flaw: Flaw, round: u64) -> Option<Governance> {
    let ledger = caller.place.ledger();
    let (mut vote, mut transport) = (Ed25519Signer::generate(), Ed25519Signer::generate());
    match flaw {
        Flaw::KeyInUse => vote = caller.place.key().clone(),
        Flaw::OneKeyForBoth => transport = vote.clone(),
        _ => {}
    }
    let unsigned = Signature([0; 64]);
    let mut joiner = Joiner {
        name: format!("mallory{round}"),
        vote: vote.public_key(),
        transport: transport.public_key(),
        store: StoreId([7; 16]),
        peer: "127.0.0.1:1".to_owned(),
        api: "http://127.0.0.1:1".to_owned(),
        vote_proof: unsigned,
        transport_proof: unsigned,
    };
    match flaw {
        Flaw::WeakVoteKey => joiner.vote = WEAK,
        Flaw::WeakTransportKey => joiner.transport = WEAK,
        Flaw::ForeignKey => joiner.vote = caller.place.member_key(),
        _ => {}
    }
    let bytes = joiner.signed_bytes(&ledger);
    joiner.vote_proof = if matches!(flaw, Flaw::WeakVoteKey) { NEUTRAL } else { vote.sign(&bytes) };
    joiner.transport_proof =
        if matches!(flaw, Flaw::WeakTransportKey) { NEUTRAL } else { transport.sign(&bytes) };
    if matches!(flaw, Flaw::NoProof) {
        joiner.vote_proof = unsigned;
    }
    let store = if matches!(flaw, Flaw::OtherStore) { StoreId([8; 16]) } else { joiner.store };
    let mut ready = caller.ready(&vote, store).await?;
    if matches!(flaw, Flaw::WeakVoteKey) {
        ready = Ready { vote: WEAK, signature: NEUTRAL, ..ready };
    }
    let change = Change { remove: None, add: Some(joiner), faults: 1 };
    Some(Governance::Propose { change, ready: Some(ready) })
}
