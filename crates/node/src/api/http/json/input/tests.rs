use super::*;

#[test]
fn the_next_page_keeps_the_prefix() {
    assert_eq!(first_page("/v1/kv", b"a/7 x", 100), "/v1/kv?limit=100&prefix=a%2F7%20x");
    assert_eq!(first_page("/v1/kv", b"", 5), "/v1/kv?limit=5");
    assert_eq!(next_entries("ü".as_bytes(), 100, 7), "/v1/topics/%C3%BC?from=100&limit=7");
}

#[test]
fn keys_that_are_no_text_are_written_in_hex() {
    assert_eq!(first_page("/v1/kv", b"a\xff", 1), "/v1/kv?limit=1&prefix=61ff&encoding=hex");
    assert_eq!(Encoding::Hex.read("61fF".to_owned()).unwrap(), b"a\xff");
    assert!(Encoding::Hex.read("6".to_owned()).is_err());
    assert_eq!(next_entries(b"\xff", 3, 9), "/v1/topics/ff?from=3&limit=9&encoding=hex");
}
