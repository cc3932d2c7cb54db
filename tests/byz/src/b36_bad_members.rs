//! Behaviour 36: an operator proposes new members with bad keys. The keys are weak, already in use,
//! or owned by someone else (G5). The ledger must refuse each proposal. A proposal needs no further
//! approval, and its READY statement claims that the new member has caught up. So if the ledger
//! accepted a proposal, the member would join at once.

use crate::b40_malformed_frames::NEUTRAL;
use crate::governance::{CallResult, GovernanceCaller};
use crate::report::Report;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{Change, Governance, Joiner, PublicKey, Ready, Signature, StoreId};
use std::sync::Arc;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(20);
/// The neutral element of the curve as a public key. Anyone can sign for this key: under the
/// Ed25519 rules of ZIP-215 alone, [`NEUTRAL`] is its valid signature on every message.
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
    /// The key belongs to another member. The proposed member has no proof of possession for this
    /// key.
    ForeignKey,
    /// The operator's own key, with a valid proof of possession.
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

/// Proposes members in rounds, with one proposal for each flaw. `report` counts a round only if the
/// ledger refused every proposal in that round.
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
