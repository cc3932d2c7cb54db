use super::*;

#[test]
fn a_malformed_answer_is_an_error() {
    let short = v1::AccessClient { key: vec![1], ..v1::AccessClient::default() };
    assert!(claims::entries_in(v1::Access { clients: vec![short], ..v1::Access::default() }).is_err());
    assert!(client_key(Entry { id: [1; 32], name: String::new(), data: vec![1] }, false).is_err());
    assert!(read_settings(&v1::Access { registry: "secret".to_owned(), ..v1::Access::default() }).is_err());
}

#[test]
fn one_gateway_with_a_great_height_does_not_outvote_two() {
    assert_eq!(agreed(vec![(99, "lie"), (5, "new"), (6, "new")], 2), Some((5, "new")));
    assert_eq!(agreed(vec![(99, "old"), (3, "old"), (5, "new"), (6, "new")], 2), Some((5, "new")));
    assert_eq!(agreed(vec![(99, "lie"), (5, "new")], 2), None);
}
