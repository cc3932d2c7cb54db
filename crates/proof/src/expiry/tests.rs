use super::*;
use crate::receipt::tests::{certificate_of, client, receipt_with, trust};
use crate::state::ProvenLeaf;
use quorate_crypto::sparse::{Terminal, key_hash, leaf_hash};
use quorate_crypto::{Signer, SparsePath, sha256};
use quorate_types::{Digest, Number, TransactionResult};

/// Builds a proof that an example transaction with the given `number` has expired. The proof rests
/// on a block whose time is `late_ms` after the transaction's `valid_until`. The state after that
/// block contains only the sender's session, or is empty if `session` is `None`.
pub(crate) fn expiry(trust: &TrustRoot, number: u64, session: Option<&SessionLeaf>, late_ms: u64) -> Expiry {
    let receipt = receipt_with(trust, TransactionResult::Committed { output: Vec::new() });
    let (number, valid_until) = (Number::new(number), LedgerTime(10_000_000));
    let transaction = Transaction { number, valid_until, ..receipt.transaction.transaction };
    let key = key_hash(&Expiry::key_of(&transaction));
    let mut header = receipt.header;
    header.time = LedgerTime(transaction.valid_until.0 + late_ms);
    let (value, terminal) = match session.map(SessionLeaf::to_bytes) {
        None => {
            header.state_root = Digest::ZERO;
            (None, Terminal::Empty)
        }
        Some(leaf) => {
            let value_hash = sha256(&leaf);
            header.state_root = leaf_hash(&key, &value_hash);
            (Some(leaf), Terminal::Leaf { key_hash: key, value_hash })
        }
    };
    let certificate = certificate_of(trust, &header);
    let leaves = vec![ProvenLeaf { value, path: SparsePath { siblings: Vec::new(), terminal } }];
    let signature = client().sign(&transaction.signed_bytes());
    Expiry {
        transaction: SignedTransaction { transaction, signature },
        state: ProvenState { header, links: Vec::new(), certificate, leaves },
        handovers: Vec::new(),
    }
}

fn used(low: u64, used: &[u8]) -> SessionLeaf {
    SessionLeaf { low: Number::new(low), used: used.to_vec(), last_activity: LedgerTime(5) }
}

#[test]
fn c3_an_unused_number_after_the_end_proves_expiry() {
    let trust = trust();
    for session in [None, Some(used(0, &[0b10]))] {
        let expiry = expiry(&trust, 0, session.as_ref(), 1);
        let verified = expiry.verify(&trust).unwrap();
        assert_eq!(verified.id, transaction_id(&expiry.transaction.transaction));
        assert_eq!(verified.signers.len(), 3);
        assert!(expiry.to_string().ends_with(&format!("as block {} proves", verified.height)), "{expiry}");
        assert_eq!(Expiry::from_json(&expiry.to_json()), Ok(expiry));
    }
}

#[test]
fn c3_a_used_number_proves_no_expiry() {
    let trust = trust();
    let expiry = expiry(&trust, 0, Some(&used(1, &[])), 1);
    assert_eq!(expiry.verify(&trust), Err(ExpiryError::NumberUsed));
}

/// F5: a block can prove that a transaction has expired only if the block's time falls in a limited
/// period after the transaction's `valid_until`. This test checks both ends of that period, to the
/// millisecond.
#[test]
fn f5_a_block_outside_the_span_proves_no_expiry() {
    let trust = trust();
    let parameters = &trust.genesis().parameters;
    let span = parameters.evict_after_ms - parameters.max_validity_ms;
    let verify = |late_ms| expiry(&trust, 0, None, late_ms).verify(&trust).map(|_| ());
    assert_eq!(verify(0), Err(ExpiryError::StillValid));
    assert_eq!(verify(1), Ok(()));
    assert_eq!(verify(span - 1), Ok(()));
    assert_eq!(verify(span), Err(ExpiryError::TooLate));
}

#[test]
fn c3_a_changed_proof_is_refused() {
    let trust = trust();
    let good = expiry(&trust, 0, Some(&used(0, &[0b10])), 1);
    let refused = |change: &dyn Fn(&mut Expiry), what: &str| {
        let mut expiry = good.clone();
        change(&mut expiry);
        assert!(expiry.verify(&trust).is_err(), "{what}");
    };
    refused(
        &|expiry| expiry.transaction.transaction.number = Number::new(2),
        "a number that the sender did not sign",
    );
    refused(&|expiry| expiry.transaction.signature.0[3] ^= 1, "another signature");
    refused(&|expiry| expiry.state.header.time.0 += 1, "another time");
    refused(&|expiry| expiry.state.leaves[0].value = None, "an existing session shown as absent");
    refused(&|expiry| expiry.state.certificate.signatures.truncate(2), "fewer than a quorum");
}

#[test]
fn c3_a_file_with_a_flipped_bit_is_refused() {
    let trust = trust();
    let text = expiry(&trust, 0, Some(&used(0, &[0b10])), 1).to_json();
    for at in 0..text.len() {
        let mut bytes = text.clone().into_bytes();
        bytes[at] ^= 1;
        let Ok(forged) = String::from_utf8(bytes) else { continue };
        let holds = Expiry::from_json(&forged).is_ok_and(|expiry| expiry.verify(&trust).is_ok());
        assert!(!holds, "a changed byte {at} of {text} is accepted");
    }
}
