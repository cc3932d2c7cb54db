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
        assert_eq!(Cause::of(&status).unwrap().first_kept(), Some(9));
    }
}

#[test]
fn a_tag_keeps_any_figure_and_a_quoted_key_is_no_tag() {
    let cause = Cause::from(Reason::MissingRight).with("right", Some("é [STOPPING]|a=%5B; http"));
    let one = cause.tagged("key [STOPPING] [::1]");
    let text = format!("{one}; {one}");
    assert_eq!(Vec::from_iter(Cause::all_in(&text)), [cause.clone(), cause]);
    assert_eq!(Cause::untagged(&one), "key [ STOPPING] [::1]");
    assert_eq!(Cause::all_in(&Cause::defused("key [BUSY| [BUSY]]")).count(), 0);
}

#[test]
fn the_manual_lists_every_reason() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/formats.md");
    let page = std::fs::read_to_string(page).unwrap();
    for reason in Reason::ALL {
        assert!(page.contains(&format!("| `{}` | {} |", reason.name(), reason.code())), "{reason:?}");
    }
}
