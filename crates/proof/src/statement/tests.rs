use super::*;
use crate::changes::{By, Changes, Event, Row, Selector};
use crate::page::Leaves;
use crate::receipt::tests::{member, trust};
use quorate_crypto::Signer;
use quorate_types::layout::Writer;
use quorate_types::operation::StoredValue;
use quorate_types::{Digest, LedgerTime, PublicKey, Seq, StateKey, TransactionId};

const KEY: StateKey<'static> = StateKey::Kv(b"k");

/// Block `height` has the time `10 * height`.
fn signed(question: Question, height: u64, pages: Vec<Page>) -> Answer {
    let anchor =
        Anchor { height: Seq::new(height), time: LedgerTime(10 * height), header_hash: Digest::ZERO };
    let mut open = Some(question.clone());
    let pages = pages.into_iter().map(|page| {
        let asked = open.take().unwrap();
        let bytes = page.signed_bytes(&trust(), &anchor, &asked.to_bytes());
        open = asked.after(&page);
        let votes = [0, 1, 3].map(|id| (ReplicaId::new(id), member(id + 100).sign(&bytes))).into();
        SignedPage { page, epoch: Epoch::ZERO, votes }
    });
    Answer { pages: pages.collect(), question, anchor }
}

fn leaf(name: &[u8], height: u64, next: &[u8]) -> Page {
    let stored = StoredValue { value: b"leaf".to_vec(), height, index: 0, expires: None };
    let rows = Writer::untagged().long(&StateKey::Kv(name).to_bytes()).long(&stored.to_bytes()).finish();
    Page { rows, next: if next.is_empty() { Vec::new() } else { StateKey::Kv(next).to_bytes() } }
}

fn changes(selector: Selector, (from, to): (u64, u64), anchor: u64, events: &[Event]) -> Answer {
    let mut rows = Writer::untagged();
    for event in events {
        let by = Some(By { index: 0, id: TransactionId([1; 32]), sender: PublicKey([2; 32]) });
        Row { key: KEY.to_bytes(), height: from, time: LedgerTime(10 * from), by, event: event.clone() }
            .write(&mut rows);
    }
    let question = Question::Changes(Changes { selectors: vec![selector], from, skip: 0, to });
    signed(question, anchor, vec![Page { rows: rows.finish(), next: Vec::new() }])
}

fn statement(is_past_value: bool, answers: Vec<Answer>) -> Statement {
    Statement { ledger: trust().ledger(), is_past_value, answers, handovers: Vec::new() }
}

#[test]
fn x10_a_list_needs_every_row_page_and_signer() {
    let question = Question::Leaves(Leaves { prefix: StateKey::Kv(b"").to_bytes(), ..Leaves::default() });
    let whole = statement(false, vec![signed(question, 5, vec![leaf(b"a", 1, b"b"), leaf(b"b", 2, b"")])]);
    let verified = Statement::from_json(&whole.to_json()).unwrap().verify(&trust()).unwrap();
    assert_eq!((verified.stated.kind, verified.stated.rows.len(), verified.needed), ("keys", 2, 3));
    let spoil: [(fn(&mut Answer), _); 6] = [
        (|answer| answer.pages[1].page.rows.clear(), StatementError::Unsigned(2)),
        (|answer| drop(answer.pages.pop()), StatementError::Incomplete),
        (|answer| drop(answer.pages.remove(0)), StatementError::Unsigned(1)),
        (|answer| answer.pages.clear(), StatementError::Incomplete),
        (|answer| answer.pages[1].votes.truncate(2), StatementError::Unsigned(2)),
        (|answer| answer.pages[0].votes[2] = answer.pages[0].votes[1], StatementError::Unsigned(1)),
    ];
    for (spoil, error) in spoil {
        let mut spoilt = whole.clone();
        spoil(&mut spoilt.answers[0]);
        assert_eq!(spoilt.verify(&trust()), Err(error));
    }
}

#[test]
fn x10_a_past_value_needs_every_block_between_it_and_a_write_or_a_leaf() {
    let back = |blocks, events: &[Event]| changes(Selector::history(KEY), blocks, 5, events);
    let forth = |blocks, events: &[Event]| changes(Selector::key(KEY), blocks, 9, events);
    let later = |page| signed(Question::Leaves(Leaves::exactly(KEY.to_bytes())), 9, vec![page]);
    let (put, deleted) = (Event::of_contract(Some(b"put".to_vec())), Event::of_contract(None));
    let lasting = |time| [put.clone(), Event::Lifetime(LedgerTime(time))];
    for (others, expected) in [
        (vec![back((3, 5), &[]), back((2, 2), &lasting(51))], Some(Some("put"))),
        (vec![back((2, 5), &lasting(50))], Some(None)),
        (vec![back((2, 5), &[put.clone(), deleted.clone()])], Some(None)),
        (vec![back((1, 5), &[])], Some(None)),
        (vec![later(leaf(b"k", 5, b""))], Some(Some("leaf"))),
        (vec![later(Page::default()), forth((6, 9), &[])], Some(None)),
        (vec![back((2, 5), &[])], None),
        (vec![back((4, 5), &[]), back((2, 2), &lasting(99))], None),
        (vec![later(leaf(b"k", 6, b""))], None),
        (vec![later(Page::default()), forth((6, 8), &[])], None),
        (vec![later(Page::default()), forth((7, 9), &[])], None),
        (vec![later(Page::default()), forth((6, 9), &[deleted])], None),
    ] {
        let file = statement(true, [vec![back((6, 5), &[])], others].concat());
        let value =
            file.verify(&trust()).ok().map(|mut found| found.stated.rows.pop().and_then(|row| row.value));
        assert_eq!(value, expected.map(|value| value.map(Vec::from)), "{:?}", file.answers);
    }
}
