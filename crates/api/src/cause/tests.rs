use super::*;

const PRUNED: &str = "this node has removed block 2; it has the blocks from 9 on";

#[test]
fn details_outrank_the_sentence() {
    for reason in Reason::ALL {
        let cause = Cause::from(*reason).with("first_kept", Some(7));
        assert_eq!(Cause::of(&cause.clone().into_status(Code::NotFound, PRUNED.to_owned())), Some(cause));
    }
}

#[test]
fn malformed_or_long_details_count_as_none() {
    let long = Cause::from(Reason::Busy).into_status(Code::NotFound, "a".repeat(MAX_DETAILS_BYTES));
    for details in [&[][..], &[0xff; 3], long.details()] {
        let status = Status::with_details(Code::NotFound, PRUNED, details.to_vec().into());
        assert_eq!(Cause::of(&status), None);
    }
}

#[test]
fn a_bare_code_keeps_its_meaning_whatever_the_sentence() {
    let of = |code| Cause::of(&Status::new(code, "the client's roles lack the right to read"));
    assert_eq!(of(Code::Unauthenticated), Some(Reason::NotRegistered.into()));
    assert_eq!(of(Code::Unimplemented), Some(Reason::Unsupported.into()));
    assert_eq!(of(Code::Unavailable), None);
}

#[test]
fn the_manual_lists_every_reason() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/formats.md");
    let page = std::fs::read_to_string(page).unwrap();
    for reason in Reason::ALL {
        assert!(page.contains(&format!("| `{}` | {} |", reason.name(), reason.code())), "{reason:?}");
    }
}
