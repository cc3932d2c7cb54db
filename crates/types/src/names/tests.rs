use super::*;

/// The state can name a key's owner in four kinds of leaves. Builds these leaves for one key, and
/// returns the name that `name_in` picks from them. `client` is the name in the `Client` leaf, and
/// `operator` is the name in the `Operator` leaf. `records` holds the names in the `KeyRecord` and
/// `OperatorRecord` leaves, in that order. `None` stands for an absent leaf.
fn name(client: Option<&str>, operator: Option<&str>, records: [Option<&str>; 2]) -> Option<String> {
    let key = PublicKey([1; 32]);
    let [record, operator_record] = records.map(|name| name.map(str::to_owned));
    let record = record.map(|name| KeyRecord { name, ..KeyRecord::of_first(key) }.to_bytes());
    let operator_record =
        operator_record.map(|name| OperatorRecord { person: key, left: None, name }.to_bytes());
    let text = |name: Option<&str>| name.map(|name| name.as_bytes().to_vec());
    name_in(&[text(client), text(operator), record, operator_record])
}

#[test]
fn a_key_keeps_its_name_when_it_ends() {
    let named = |name: &str| Some(name.to_owned());
    assert_eq!(name(Some("shop"), None, [None, None]), named("shop"));
    assert_eq!(name(None, Some("olga"), [None, Some("olga")]), named("olga"));
    assert_eq!(name(None, None, [Some("shop"), None]), named("shop"), "a removed client");
    assert_eq!(name(None, None, [None, Some("olga")]), named("olga"), "an operator who left");
    assert_eq!(name(None, None, [Some(""), None]), None, "a frozen key of an open ledger");
    assert_eq!(name(None, None, [None, None]), None);
}
