use super::*;
use crate::page::{Page, Question};
use quorate_types::{LedgerId, Number, Operation, OperationOutput, Operations, SessionId};

fn events(operations: Vec<(Operation, OperationOutput)>) -> Vec<(Vec<u8>, Event)> {
    let (operations, outputs): (Vec<_>, Vec<_>) = operations.into_iter().unzip();
    let transaction = Transaction {
        ledger: LedgerId([0; 32]),
        sender: PublicKey([1; 32]),
        session: SessionId::ZERO,
        number: Number::ZERO,
        valid_until: LedgerTime(0),
        app: "kv".to_owned(),
        payload: Operations(operations).to_payload(),
    };
    let result = TransactionResult::Committed { output: OperationOutput::list_to_bytes(&outputs) };
    events_of(&transaction, &result, LedgerTime(1_000))
}

#[test]
fn only_the_last_write_has_a_row_and_it_knows_whether_the_first_created_the_key() {
    let done = |existed| OperationOutput::Done { existed };
    let put = |value: &str| Operation::Put { key: b"a".to_vec(), value: value.into() };
    let expire = |lasts_ms| Operation::Expire { key: b"a".to_vec(), lasts_ms };
    let found = events(vec![
        (put("1"), done(false)),
        (expire(1), done(true)),
        (put("2"), done(true)),
        (expire(5), done(true)),
        (Operation::Delete { key: b"absent".to_vec() }, done(false)),
    ]);
    let (key, value) = (StateKey::Kv(b"a").to_bytes(), b"2".to_vec());
    let set = Event::Set { setter: Setter::Put, created: true, value };
    assert_eq!(found, [(key.clone(), set), (key, Event::Lifetime(LedgerTime(1_005)))]);
}

#[test]
fn rows_and_questions_have_one_encoding() {
    let events = [
        Event::Set { setter: Setter::Cas, created: true, value: b"v".to_vec() },
        Event::Deleted { created: false },
        Event::Appended { index: 3, entry: b"e".to_vec() },
        Event::Called {
            failure: Some(FailReason::Application),
            payload: b"p".to_vec(),
            output: b"o".to_vec(),
        },
        Event::Lifetime(LedgerTime(9)),
        Event::Expired,
    ];
    for event in events {
        let by = By { index: 2, id: TransactionId([3; 32]), sender: PublicKey([4; 32]) };
        let by = Some(by).filter(|_| event != Event::Expired);
        let (row, mut rows) =
            (Row { key: b"k".to_vec(), height: 7, time: LedgerTime(8), by, event }, Writer::untagged());
        let (length, page) = (row.write(&mut rows), Page { rows: rows.finish(), next: Vec::new() });
        assert_eq!((page.changes(), length), (Ok(vec![row]), page.rows.len()));
    }
    let asked = Changes { selectors: vec![Selector::calls("c", true)], from: 4, skip: 1, to: 9 };
    let question = Question::Changes(asked.clone());
    assert_eq!(Question::from_bytes(&question.to_bytes()), Ok(question));
    assert_eq!(asked.after(&Changes::next_at(4, 2)), Some(Changes { skip: 2, ..asked.clone() }));
    assert_eq!(asked.after(&Changes::next_at(4, 1)), None, "a page must make progress");
}

#[test]
fn x9_no_selector_gets_an_empty_answer_for_changes_that_members_do_not_keep() {
    let kv = Selector::prefix(StateKey::Kv(b""));
    for key in [StateKey::Kv(b"k"), StateKey::Topic(b"t"), StateKey::Of("tokens", b"")] {
        assert!(Selector::key(key).is_answerable());
    }
    for key in [StateKey::Lease(b""), StateKey::Of("coord", b""), StateKey::Of("kv", b""), StateKey::Registry]
    {
        assert!(!Selector::prefix(key).is_answerable(), "{key:?}");
    }
    assert!(Selector::calls("coord", false).is_answerable() && !Selector::calls("kv", false).is_answerable());
    assert!(!Selector { key: Vec::new(), ..kv }.is_answerable());
}
