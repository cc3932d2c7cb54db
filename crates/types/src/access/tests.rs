use super::*;
use crate::roles::PendingChanges;

fn key(id: u8) -> PublicKey {
    PublicKey([id; 32])
}

fn named(id: u8) -> NamedKey {
    NamedKey { name: format!("client {id}"), key: key(id) }
}

fn all_changes() -> Vec<AccessChange> {
    vec![
        AccessChange::AddClient(named(1)),
        AccessChange::RemoveClient(key(2)),
        AccessChange::FreezeClient(key(3)),
        AccessChange::UnfreezeClient(key(4)),
        AccessChange::AddOperator { operator: named(5), spare_of: None },
        AccessChange::AddOperator { operator: named(6), spare_of: Some(key(5)) },
        AccessChange::RemoveOperator(key(7)),
        AccessChange::SetApprovals(3),
        AccessChange::SetRegistry(RegistryMode::Private),
        AccessChange::SetMemberAddress {
            member: "alice".to_owned(),
            peer: Some("a:1".to_owned()),
            api: None,
        },
        AccessChange::SetMemberAddress {
            member: "bob".to_owned(),
            peer: None,
            api: Some("https://b".to_owned()),
        },
        AccessChange::SetViewTimeouts { first_ms: 1_000, longest_ms: 8_000 },
        AccessChange::EndLease(b"job".to_vec()),
    ]
}

/// Checks that `read` rejects both truncated input and input with trailing bytes.
fn only_whole<T>(bytes: &[u8], read: impl Fn(&[u8]) -> Result<T, LayoutError>) {
    for end in 0..bytes.len() {
        assert!(read(&bytes[..end]).is_err(), "{end} bytes of {bytes:?}");
    }
    assert!(read(&[bytes, &[0]].concat()).is_err());
}

#[test]
fn payloads_round_trip_and_other_bytes_are_errors() {
    let rotate = |at_once| AccessRequest::Rotate { new: key(8), proof: Signature([9; 64]), at_once };
    for asked in [AccessRequest::Propose { changes: all_changes() }, rotate(true), rotate(false)] {
        let bytes = asked.to_payload();
        assert_eq!(AccessRequest::from_payload(&bytes), Ok(asked));
        only_whole(&bytes, AccessRequest::from_payload);
        assert!(crate::Governance::from_payload(&bytes).is_err());
        assert!(crate::Raise::from_payload(&bytes).is_err());
    }
}

#[test]
fn leaves_round_trip_and_other_bytes_are_errors() {
    let first = KeyRecord { name: "client 1".to_owned(), ..KeyRecord::of_first(key(1)) };
    let replaced = KeyRecord {
        newest: key(2),
        previous: Some(key(3)),
        changed: Seq::new(7),
        since: LedgerTime(8),
        ends: Some(LedgerTime(9)),
        frozen: true,
        removed: true,
        ..first.clone()
    };
    for record in [first, replaced] {
        assert_eq!(KeyRecord::from_bytes(&record.to_bytes()), Ok(record.clone()));
        only_whole(&record.to_bytes(), KeyRecord::from_bytes);
    }
    for left in [None, Some(Seq::new(4))] {
        let record = OperatorRecord { person: key(1), left, name: "operator 1".to_owned() };
        assert_eq!(OperatorRecord::from_bytes(&record.to_bytes()), Ok(record.clone()));
        only_whole(&record.to_bytes(), OperatorRecord::from_bytes);
    }
    let pending = PendingChanges {
        changes: all_changes().into_iter().map(Into::into).collect(),
        proposer: key(1),
        until: LedgerTime(5),
        approvals: vec![key(1), key(2)],
    };
    assert_eq!(PendingChanges::from_bytes(&pending.to_bytes()), Ok(pending.clone()));
    only_whole(&pending.to_bytes(), PendingChanges::from_bytes);
    let begun = PendingChanges::without_changes(&pending.to_bytes());
    assert_eq!(begun, Ok(PendingChanges { changes: vec![], ..pending }));
    let timeouts = ViewTimeouts { first_ms: 1, longest_ms: 2 };
    assert_eq!(ViewTimeouts::from_bytes(&timeouts.to_bytes()), Ok(timeouts));
    only_whole(&timeouts.to_bytes(), ViewTimeouts::from_bytes);
}

#[test]
fn view_timeouts_have_the_range_of_the_genesis() {
    let allowed = |first_ms, longest_ms| ViewTimeouts { first_ms, longest_ms }.are_allowed();
    assert!(allowed(1, 2) && allowed(1_000, 8_000) && allowed(300_000, 600_000));
    assert!(!allowed(0, 8_000) && !allowed(1_000, 1_999) && !allowed(1_000, 600_001));
    assert!(!allowed(u64::MAX, u64::MAX));
}

#[test]
fn a_replaced_key_ends_with_its_time() {
    let at = LedgerTime;
    let record = KeyRecord { ends: Some(at(10)), ..KeyRecord::of_first(key(1)) };
    assert_eq!([9, 10, 11].map(|time| record.may_send_at(at(time))), [true, false, false]);
    assert!(KeyRecord::of_first(key(1)).may_send_at(at(u64::MAX)));
    assert!(!KeyRecord { frozen: true, ..record.clone() }.may_send_at(at(0)));
    assert!(!KeyRecord { removed: true, ..record }.may_send_at(at(0)));
}

#[test]
fn a_rotation_is_signed_for_one_ledger_and_pair_of_keys() {
    let bytes = |ledger, old, new| rotation_bytes(&LedgerId([ledger; 32]), &key(old), &key(new));
    let one = bytes(1, 2, 3);
    assert!(
        [bytes(9, 2, 3), bytes(1, 9, 3), bytes(1, 2, 9), bytes(1, 3, 2)].iter().all(|other| *other != one)
    );
}
