use super::*;
use quorate_types::Digest;
use std::collections::BTreeMap;

fn versions() -> Versions {
    let of_a = [((Seq::new(2), 0), Some(b"x".to_vec())), ((Seq::new(5), 1), None)];
    Versions(BTreeMap::from([(b"a".to_vec(), BTreeMap::from(of_a))]))
}

fn read(promise: Promise, asked: u64, height: u64, found: Option<(u64, &str)>) -> Read {
    Read {
        by: None,
        promise,
        asked: Duration::from_millis(asked),
        answered: Duration::from_millis(asked + 1),
        key: b"a".to_vec(),
        height: Seq::new(height),
        found: found.map(|(height, value)| ((Seq::new(height), 0), value.as_bytes().to_vec())),
    }
}

#[test]
fn an_answer_must_match_the_ledger_at_its_block() {
    let judge = |one: Read| check_against_ledger(&[one], &versions(), &[]);
    for promise in [Promise::Local, Promise::Current, Promise::Proven { at_least: Seq::new(1) }] {
        assert_eq!(judge(read(promise, 0, 1, None)), Ok(()));
        assert_eq!(judge(read(promise, 0, 4, Some((2, "x")))), Ok(()));
        assert_eq!(judge(read(promise, 0, 5, None)), Ok(()), "the key was deleted");
        assert!(judge(read(promise, 0, 5, Some((2, "x")))).is_err());
        assert!(judge(read(promise, 0, 4, None)).is_err());
        assert!(judge(read(promise, 0, 4, Some((2, "y")))).is_err());
        assert!(
            judge(read(promise, 0, 4, Some((3, "x")))).is_err(),
            "the value was written in another block"
        );
    }
    assert!(judge(read(Promise::Proven { at_least: Seq::new(5) }, 0, 4, Some((2, "x")))).is_err());
}

#[test]
fn a_current_read_is_as_new_as_every_earlier_answer() {
    let done = |answered: u64, height: u64| Acknowledged {
        asked: Duration::ZERO,
        answered: Duration::from_millis(answered),
        height: Seq::new(height),
        index: 0,
        header: Digest([0; 32]),
    };
    let history = [done(10, 7), done(20, 3)];
    let judge = |reads: &[Read]| check_against_ledger(reads, &versions(), &history);
    let old = |promise, asked| read(promise, asked, 4, Some((2, "x")));
    assert_eq!(
        judge(&[old(Promise::Current, 10)]),
        Ok(()),
        "the newer answer came only when this read began"
    );
    assert!(judge(&[old(Promise::Current, 11)]).is_err());
    assert!(judge(&[old(Promise::Current, 25)]).is_err(), "the highest block counts, not the last answer");
    assert_eq!(judge(&[old(Promise::Local, 25)]), Ok(()), "one replica may be behind");
    let fresh = |asked| old(Promise::Fresh { max_age: Duration::from_secs(1) }, asked);
    assert_eq!(
        judge(&[fresh(2_010)]),
        Ok(()),
        "the other answer came less than max_age and the tolerance before"
    );
    assert!(judge(&[fresh(2_011)]).is_err());
    let newer = read(Promise::Current, 30, 9, None);
    assert!(
        judge(&[newer, read(Promise::Current, 40, 8, None)]).is_err(),
        "a current read must not be older than an earlier current read"
    );
}
