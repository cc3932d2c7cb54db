use super::*;

fn example() -> Transaction {
    Transaction {
        ledger: LedgerId([1; 32]),
        sender: PublicKey([2; 32]),
        session: SessionId::new(3),
        number: Number::new(4),
        valid_until: LedgerTime(5),
        app: "kv".into(),
        payload: vec![6, 7],
    }
}

#[test]
fn m6_signed_bytes_round_trip_and_have_the_stated_length() {
    let bytes = example().signed_bytes();
    assert_eq!(bytes.len(), example().signed_len());
    assert_eq!(Transaction::from_signed_bytes(&bytes), Ok(example()));
}

/// M4: decoding a transaction must fail if the input is truncated or has extra bytes at the end.
#[test]
fn m4_trailing_and_missing_bytes_are_refused() {
    let mut bytes = example().signed_bytes();
    for len in 0..bytes.len() {
        assert!(Transaction::from_signed_bytes(&bytes[..len]).is_err(), "{len} bytes");
    }
    bytes.push(0);
    assert_eq!(Transaction::from_signed_bytes(&bytes), Err(LayoutError::Trailing));
}

#[test]
fn limits_count_the_signature() {
    let exact = u32::try_from(example().signed_len() + Signature::LEN).expect("small");
    assert!(example().within_limits(exact));
    assert!(!example().within_limits(exact - 1));
}

#[test]
fn payloads_of_other_applications_are_no_operations() {
    let put = Operations(vec![crate::Operation::Get { key: b"a".to_vec() }]);
    let for_kv = Transaction { payload: put.to_payload(), ..example() };
    assert_eq!(for_kv.operations(), Some(put));
    assert_eq!(Transaction { app: "tokens".into(), ..for_kv }.operations(), None);
    assert_eq!(example().operations(), None, "the payload is malformed");
}
