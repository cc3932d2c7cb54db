use super::*;
use crate::api::auth::{Denied, Need};
use crate::pipeline::history::{Fork, KeptAhead};
use quorate_api::condition::{Condition, alarm, why};
use quorate_api::v1;
use quorate_types::StateKey;

/// Also checks that a client finds the same cause in the sentence alone, as it must for an old node.
#[test]
fn released_clients_find_the_sentences_that_they_read() {
    let (two, nine) = (Seq::new(2), Seq::new(9));
    let pruned = &["has removed block 2", "it has the blocks from 9 on"][..];
    let private = "only registered clients may read this ledger";
    let lacks = |need| Status::from(Denied::Right(need));
    let errors: [(Status, &[&str]); 13] = [
        (block_pruned(Code::NotFound, two, nine, None), pruned),
        (block_pruned(Code::OutOfRange, two, nine, Some(nine)), pruned),
        (entry_pruned(3, Some(57), nine), &["lacks entry 3", "has removed", "it has the entries from 57 on"]),
        (Denied::Token(String::new()).into(), &[private]),
        (lacks(Need::Everything), &[private, "roles lack the right to read all applications"]),
        (lacks(Need::key(StateKey::Kv(b"a"))), &["roles lack the right to read the key \"a\""]),
        (lacks(Need::prefix(StateKey::Kv(b"a"))), &["roles lack the right to read the keys \"a*\""]),
        (damaged(""), &["a block is damaged on this replica and is being fetched from its peers"]),
        (stopping(), &["this node is stopping"]),
        (refuse(Reason::WaitsToJoin, WAITS_TO_JOIN), &["this node waits to join the ledger"]),
        (not_next_version("the ledger", 1), &["can only be raised to"]),
        (bad_deadline(), &["must end at a time"]),
        (cannot_declare(), &["does not vote"]),
    ];
    for (status, sentences) in errors {
        assert!(sentences.iter().all(|words| status.message().contains(words)), "{status}");
        let old = Cause::of(&Status::new(status.code(), status.message())).unwrap();
        let new = Cause::of(&status).unwrap();
        assert_eq!(old.reason, new.reason);
        assert!(old.figures.iter().all(|(name, value)| new.figures[name] == *value), "{old:?} {new:?}");
    }

    let plain = [
        (alarm::SLOW_DISK, crate::SLOW_DISK),
        (alarm::HISTORY_GAP, crate::HISTORY_GAP),
        (alarm::OLD_ENTRIES_DAMAGED, crate::OLD_ENTRIES_DAMAGED),
        (alarm::OLD_ENTRIES_MISSING, crate::OLD_ENTRIES_MISSING),
        (alarm::PRIMARY_CLOCK, crate::PRIMARY_CLOCK),
        (alarm::CLOCK_LEAP, crate::CLOCK_LEAP),
    ];
    let mut typed = plain.map(|(kind, text)| v1::Alarm::new(kind, text.to_owned())).to_vec();
    typed.extend([KeptAhead { from: 2, to: 9 }.alarm(), Fork { height: 2, peer: "bob".to_owned() }.alarm()]);
    for (kind, text) in [
        (why::LACKS_OPENING, crate::LACKS_OPENING),
        (why::NOT_ADMITTED, crate::NOT_ADMITTED),
        (why::ADMITTED, crate::VOTES_FROM),
    ] {
        let alarms = typed.iter().map(|alarm| alarm.text.clone()).collect();
        let read = Condition::of(&v1::Status { alarms, why: text.to_owned(), ..Default::default() });
        assert_eq!((&*read.why, &read.alarms), (kind, &typed));
    }
    assert_eq!(crate::TO_ADMIT, "; to admit it, run: ");
}

#[test]
fn an_error_of_the_library_gains_details_and_keeps_its_code() {
    let response = detailed(Status::internal("é".repeat(9_000)).into_http());
    let status = Status::from_header_map(response.headers()).unwrap();
    assert_eq!((status.code(), Cause::of(&status)), (Code::Internal, Some(Reason::BadRequest.into())));
}
