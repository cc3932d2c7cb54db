//! Fuzz targets for the decoders of peer frames, log records, stored values and fixed layouts. Each
//! decoder must terminate without panicking on every input, use memory in proportion to the input,
//! and accept only the canonical encoding.

use crate::member::{Ledger, ledger};
use crate::memory::bounded;
use quorate_codec::{decode, decode_message, decode_record, encode, encode_message, encode_record};
use quorate_crypto::{Cache, verify_one};
use quorate_storage::StoredBlock;
use quorate_storage::blocks::OldBlock;
use quorate_test_signer::TestVerifier;
use quorate_types::contracts::{ContractRecord, Reserve, Totals};
use quorate_types::coord::{Entry, Head, LeaseRecord, Output};
use quorate_types::layout::LayoutError;
use quorate_types::operation::{OperationOutput, StoredValue};
use quorate_types::roles::{Grant, LedgerChange, PendingChanges, Permission, RoleNames, RoleRecord, Usage};
use quorate_types::state::{SessionLeaf, StateKey, TopicLeaf};
use quorate_types::{
    AccessRequest, Batch, Block, BlockCertificate, CertifiedBlock, Governance, Header, KeyRecord, Operations,
    OperatorRecord, Raise, SignedStatement, SignedTransaction, Transaction, TransactionResult, ViewTimeouts,
};
use std::fmt::Debug;

/// Treats `bytes` as a frame from a peer. Decodes and verifies the frame as a replica would, with
/// the same size limits and the members' keys. Verification must not change the message.
pub fn message(bytes: &[u8]) {
    let Ledger { members, caps, .. } = ledger();
    let Ok(message) = bounded(bytes, |bytes| decode_message(bytes, caps)) else { return };
    let again = encode_message(&message);
    assert_eq!(again, bytes, "a frame has one encoding");
    assert_eq!(decode_message(&again, caps).as_ref(), Ok(&message));
    let cache = Cache::new(64);
    if let Ok(verified) = verify_one(members, &TestVerifier, &cache, message.clone()) {
        assert_eq!(verified.to_message(), message, "verification changes nothing");
    }
}

/// Decodes `bytes` as a log record and verifies it with the members' keys, as a replica does at
/// startup.
pub fn record(bytes: &[u8]) {
    let Ok(record) = bounded(bytes, decode_record) else { return };
    let again = encode_record(&record);
    assert_eq!(again, bytes, "a record has one encoding");
    assert_eq!(decode_record(&again).as_ref(), Ok(&record));
    let cache = Cache::new(64);
    let _ = verify_one(&ledger().members, &TestVerifier, &cache, record);
}

/// Fuzzes the decoders of the values found in stores and messages. The first byte of the input
/// selects the type to decode.
pub fn vocabulary(bytes: &[u8]) {
    macro_rules! one {
        ($kind:ty, $bytes:expr) => {{
            if let Ok(value) = bounded($bytes, decode::<$kind>) {
                let again = encode(&value);
                assert_eq!(again, $bytes, "a value has one encoding");
                assert_eq!(decode::<$kind>(&again).as_ref(), Ok(&value));
            }
        }};
    }
    let Some((kind, bytes)) = bytes.split_first() else { return };
    match kind % 9 {
        0 => one!(StoredBlock, bytes),
        1 => one!(Block, bytes),
        2 => one!(Header, bytes),
        3 => one!(BlockCertificate, bytes),
        4 => one!(CertifiedBlock, bytes),
        5 => one!(SignedStatement, bytes),
        6 => one!(SignedTransaction, bytes),
        7 => one!(Batch, bytes),
        _ => one!(Vec<OldBlock>, bytes),
    }
}

pub(crate) fn canonical<T: PartialEq + Debug>(
    bytes: &[u8],
    read: impl Fn(&[u8]) -> Result<T, LayoutError>,
    write: impl Fn(&T) -> Vec<u8>,
) {
    if let Ok(value) = bounded(bytes, &read) {
        let again = write(&value);
        assert_eq!(again, bytes, "{value:?} has one layout");
        assert_eq!(read(&again), Ok(value));
    }
}

/// Fuzzes the decoders for signed or hashed values. The first byte of the input selects the type to
/// decode.
pub fn layouts(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    match kind % 29 {
        0 => canonical(bytes, Transaction::from_signed_bytes, Transaction::signed_bytes),
        1 => canonical(bytes, Operations::from_payload, Operations::to_payload),
        2 => canonical(bytes, OperationOutput::list_from_bytes, |list| OperationOutput::list_to_bytes(list)),
        3 => canonical(bytes, StoredValue::from_bytes, StoredValue::to_bytes),
        4 => canonical(bytes, SessionLeaf::from_bytes, SessionLeaf::to_bytes),
        5 => canonical(bytes, TopicLeaf::from_bytes, TopicLeaf::to_bytes),
        6 => canonical(bytes, TransactionResult::from_leaf_bytes, |(id, result)| result.leaf_bytes(id)),
        7 => canonical(bytes, StateKey::review_from_bytes, |(due, sender, session)| {
            StateKey::Review(*due, *sender, *session).to_bytes()
        }),
        8 => canonical(bytes, AccessRequest::from_payload, AccessRequest::to_payload),
        9 => canonical(bytes, KeyRecord::from_bytes, KeyRecord::to_bytes),
        10 => canonical(bytes, OperatorRecord::from_bytes, OperatorRecord::to_bytes),
        11 | 17 => canonical(bytes, PendingChanges::from_bytes, PendingChanges::to_bytes),
        12 => canonical(bytes, ViewTimeouts::from_bytes, |timeouts| timeouts.to_bytes()),
        13 => canonical(bytes, StateKey::key_end_from_bytes, |(ends, key)| {
            StateKey::KeyEnd(*ends, *key).to_bytes()
        }),
        14 => canonical(bytes, Governance::from_payload, Governance::to_payload),
        15 => canonical(bytes, Raise::from_payload, Raise::to_payload),
        16 => canonical(bytes, LedgerChange::from_payload, |changes| LedgerChange::to_payload(changes)),
        18 => grant(bytes),
        19 => canonical(bytes, RoleRecord::from_bytes, |record| record.to_bytes()),
        20 => canonical(bytes, RoleNames::from_bytes, RoleNames::to_bytes),
        21 => canonical(bytes, Usage::from_bytes, |usage| usage.to_bytes()),
        22 => canonical(bytes, ContractRecord::from_bytes, ContractRecord::to_bytes),
        23 => canonical(bytes, Totals::from_bytes, |totals| totals.to_bytes()),
        24 => canonical(bytes, Reserve::from_bytes, |reserve| reserve.to_bytes()),
        25 => canonical(bytes, Head::from_bytes, Head::to_bytes),
        26 => canonical(bytes, LeaseRecord::from_bytes, LeaseRecord::to_bytes),
        // All unknown codes read as one, so an output has several layouts.
        27 => {
            if let Ok(output) = bounded(bytes, Output::from_bytes) {
                assert_eq!(Output::from_bytes(&output.to_bytes()), Ok(output));
            }
        }
        _ => assert!(Entry::from_bytes(bytes).ok().is_none_or(|entry| entry.to_bytes() == bytes)),
    }
}

/// Clients put any grant into words, so that must neither panic nor change the grant.
fn grant(bytes: &[u8]) {
    canonical(bytes, Grant::from_bytes, Grant::to_bytes);
    let Ok(grant) = Grant::from_bytes(bytes) else { return };
    let (permissions, mut again) = Permission::of(std::slice::from_ref(&grant));
    again.extend(permissions.iter().filter_map(Permission::grants).flatten());
    assert_eq!(again, [grant]);
}
