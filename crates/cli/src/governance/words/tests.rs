use super::*;
use quorate_types::Seq;

const KEY: PublicKey = PublicKey([1; 32]);

fn client(name: &str) -> LedgerChange {
    AccessChange::AddClient(NamedKey { name: name.to_owned(), key: KEY }).into()
}

/// Operators read a change's description before they approve it. A crafted client name must not
/// make the description misleading.
#[test]
fn a_name_cannot_pass_for_another_change() {
    let text = changes(&[client("shop (qpk1x) may write; operator eve joins")], &KeyNames::default(), &[]);
    assert!(text.starts_with(r#"client "shop (qpk1x) may write; operator eve joins" (qpk1"#), "{text}");
    let address = AccessChange::SetMemberAddress {
        member: "dave".to_owned(),
        peer: Some("10.0.0.1:7238, clients reach it at x".to_owned()),
        api: None,
    };
    let text = change(&address, &KeyNames::default());
    assert!(text.ends_with(r#"members reach it at "10.0.0.1:7238, clients reach it at x""#), "{text}");
}

#[test]
fn only_a_run_of_new_clients_is_abbreviated() {
    let all = vec![client("shop"); 1_000];
    let told = |all: &[LedgerChange]| changes(all, &KeyNames::default(), &[]);
    assert_eq!(told(&all), "1000 clients are registered");
    let mixed = [&all[..4], &[AccessChange::SetApprovals(1).into()], &all[..5]].concat();
    assert_eq!(
        told(&mixed),
        "4 clients are registered; one operator must approve each change; 5 clients are registered"
    );
    let short = [&all[..3], &[AccessChange::SetApprovals(1).into()]].concat();
    assert!(told(&short).ends_with("is registered; one operator must approve each change"));
    assert!(is_abbreviated(&mixed) && !is_abbreviated(&short));
    assert_eq!(told(&vec![AccessChange::FreezeClient(KEY).into(); 9]).matches("is frozen").count(), 9);
}

#[test]
fn the_state_of_a_key_names_the_block_and_the_time() {
    let record = |change: &dyn Fn(&mut KeyRecord)| {
        let mut record = KeyRecord { changed: Seq::new(7), ..KeyRecord::of_first(KEY) };
        change(&mut record);
        of_record(&record, LedgerTime(50)).map(|standing| standing.text).unwrap_or_default()
    };
    assert_eq!(record(&|_| {}), "");
    assert_eq!(record(&|record| (record.removed, record.frozen) = (true, true)), "removed in block 7");
    assert_eq!(record(&|record| record.frozen = true), "frozen since block 7");
    let ends = |at| record(&|record: &mut KeyRecord| record.ends = Some(LedgerTime(at)));
    assert!(
        ends(50).starts_with("replaced in block 7 or earlier, ended 1970")
            && ends(51).contains(", ends 1970")
    );
}

#[test]
fn a_role_is_abbreviated_only_if_exactly_the_new_clients_get_it() {
    let new =
        |id| AccessChange::AddClient(NamedKey { name: "till".to_owned(), key: PublicKey([id; 32]) }).into();
    let give = |id| LedgerChange::GiveRole { role: "shop".to_owned(), client: PublicKey([id; 32]) };
    let told = |holders: [u8; 4]| {
        changes(&[[1, 2, 3, 4].map(new), holders.map(give)].concat(), &KeyNames::default(), &[])
    };
    assert_eq!(told([1, 2, 3, 4]), "4 clients are registered; each new client gets the role shop");
    assert!(told([1, 2, 3, 9]).contains(&public_key_to_text(&PublicKey([9; 32]))));
}
