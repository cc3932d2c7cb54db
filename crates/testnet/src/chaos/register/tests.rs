use super::*;

fn seen(access: Access, asked: u64, answered: Option<u64>) -> Seen {
    let millis = Duration::from_millis;
    Seen { key: b"a".to_vec(), access, asked: millis(asked), answered: answered.map(millis) }
}

fn write(value: &str, asked: u64, answered: impl Into<Option<u64>>) -> Seen {
    seen(Access::Write(Some(value.into())), asked, answered.into())
}

fn read(value: &str, asked: u64, answered: u64) -> Seen {
    seen(Access::Read(Some(value.into())), asked, Some(answered))
}

fn holds(history: &[Seen]) -> bool {
    linearizable(history).is_ok()
}

#[test]
fn only_overlapping_operations_may_be_reordered() {
    assert!(holds(&[write("1", 0, 10), write("2", 0, 10), read("1", 11, 12), read("1", 13, 14)]));
    assert!(!holds(&[write("1", 0, 10), write("2", 0, 10), read("1", 11, 12), read("2", 13, 14)]));
    assert!(!holds(&[write("1", 0, 1), write("2", 2, 3), read("1", 4, 5)]), "the read returns an old value");
    assert!(holds(&[write("1", 0, 1), write("2", 2, 9), read("1", 4, 5), read("2", 6, 7)]));
    assert!(
        !holds(&[write("1", 0, 1), write("2", 2, 9), read("2", 4, 5), read("1", 6, 7)]),
        "reads go back in time"
    );
}

#[test]
fn a_write_without_an_answer_takes_effect_at_any_time_or_never() {
    let lost = || write("2", 2, None);
    assert!(holds(&[write("1", 0, 1), lost(), read("1", 50, 51)]));
    assert!(holds(&[write("1", 0, 1), lost(), read("1", 50, 51), read("2", 60, 61)]));
    assert!(!holds(&[write("1", 0, 1), lost(), read("2", 50, 51), read("1", 60, 61)]), "but only once");
    assert!(!holds(&[read("0", 0, 1), write("1", 5, 6), read("1", 2, 4)]), "but not before it was sent");
}

#[test]
fn a_key_can_be_deleted_and_its_first_value_is_unknown() {
    let removed = |asked, answered| seen(Access::Write(None), asked, Some(answered));
    let nothing = |asked, answered| seen(Access::Read(None), asked, Some(answered));
    assert!(holds(&[read("0", 0, 1), removed(2, 3), nothing(4, 5)]));
    assert!(!holds(&[read("0", 0, 1), read("9", 2, 3)]), "no client wrote this value");
    assert!(!holds(&[removed(2, 3), read("0", 4, 5)]));
    let other = Seen { key: b"b".to_vec(), ..read("7", 0, 1) };
    assert!(holds(&[read("0", 0, 1), other, read("0", 2, 3)]), "keys are independent");
}
