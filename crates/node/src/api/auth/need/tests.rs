use super::*;
use crate::api::access::tests::{ACME, with_roles};

fn is_met(need: &Need) -> bool {
    need.is_met(&with_roles(Vec::new()).state(), &ACME)
}

#[test]
fn a_read_must_lie_within_a_grant() {
    for (need, expected) in [
        (Need::key(StateKey::Kv(b"acme/")), true),
        (Need::key(StateKey::Kv(b"acme0")), false),
        (Need::key(StateKey::Lease(b"acme/job")), true),
        (Need::prefix(StateKey::Topic(b"acme/\xff")), true),
        (Need::prefix(StateKey::Topic(b"acme")), false),
        (Need::prefix(StateKey::Kv(b"")), false),
        (Need::key(StateKey::Of("tokens", b"\x01acme/")), false),
        (Need::key(StateKey::Of("kv", b"\x04")), false),
        (Need::key(StateKey::Registry), true),
        (Need::SentBy(ACME), true),
        (Need::SentBy(PublicKey([9; 32])), false),
        (Need::Everything, false),
    ] {
        assert_eq!(is_met(&need), expected, "{need:?}");
    }
}

#[test]
fn bytes_that_are_no_state_key_need_everything() {
    for key in [&b""[..], b"\x02k", b"\x02\xff\xff\x01acme/"] {
        let need = Need::Key(key.to_vec());
        assert!(!is_met(&need) && need.refusal().contains("all applications"), "{key:?}");
    }
}

#[test]
fn a_refusal_names_the_right_in_few_harmless_bytes() {
    let lacks = |need: Need| need.refusal().replace("the client's roles lack the right to ", "");
    assert_eq!(lacks(Need::key(StateKey::Kv(b"a*\n"))), r#"read the key "a\x2a\x0a""#);
    assert_eq!(lacks(Need::prefix(StateKey::Lease(b""))), r#"read the leases "*""#);
    assert_eq!(lacks(Need::key(StateKey::Of("t\n", b"x"))), r#"read the key "x" of the application "t\n""#);
    assert!(lacks(Need::key(StateKey::Topic(&[0; 100_000]))).len() < 600);
}
