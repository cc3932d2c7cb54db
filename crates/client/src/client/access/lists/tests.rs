use super::*;

#[test]
fn a_malformed_answer_is_an_error() {
    let key = PublicKey([1; 32]);
    let leaves = [(StateKey::KeyRecord(key).to_bytes(), vec![1])].into();
    assert!(client_key(&Rows { height: 1, time: quorate_types::LedgerTime(0), leaves }, key).is_err());
    assert!(operator_key(key, b"ann", Some(&[1])).is_err());
    assert!(read_settings(&v1::Access { registry: "secret".to_owned(), ..v1::Access::default() }).is_err());
}

#[test]
fn one_gateway_with_a_great_height_does_not_outvote_two() {
    assert_eq!(agreed(vec![(99, "lie"), (5, "new"), (6, "new")], 2), Some((5, "new")));
    assert_eq!(agreed(vec![(99, "old"), (3, "old"), (5, "new"), (6, "new")], 2), Some((5, "new")));
    assert_eq!(agreed(vec![(99, "lie"), (5, "new")], 2), None);
}
