use super::*;
use crate::layout::LayoutError;
use crate::{AccessChange, AccessRequest, LedgerTime, Operation, PublicKey, Refusal, rules};

fn range(text: &str) -> KeyRange {
    KeyRange::parse(text).unwrap()
}

/// All strings of up to three of these bytes.
fn short_keys(bytes: &[u8]) -> Vec<Vec<u8>> {
    let longer = |keys: &[Vec<u8>]| -> Vec<Vec<u8>> {
        let longer = keys.iter().flat_map(|key| bytes.iter().map(|byte| [&key[..], &[*byte]].concat()));
        longer.chain([Vec::new()]).collect()
    };
    longer(&longer(&longer(&[Vec::new()])))
}

#[test]
fn ranges_have_the_keys_that_they_name() {
    let keys = short_keys(&[0, 1, 0xfe, 0xff]);
    for named in &keys {
        for key in &keys {
            assert_eq!(KeyRange::key(named).contains(key), key == named);
            assert_eq!(KeyRange::prefix(named).contains(key), key.starts_with(named));
            let behind = KeyRange::prefix(named).behind(1);
            assert_eq!(behind.contains(key), key.starts_with(&[&[1], &named[..]].concat()));
            assert_eq!(behind.split_kind(), Some((1, KeyRange::prefix(named))));
        }
    }
}

#[test]
fn a_range_reads_back_from_its_text() {
    let keys = short_keys(b".*a\\\xff");
    for from in &keys {
        let ends = keys.iter().cloned().map(Some).chain([None]);
        let between = ends.map(|to| KeyRange { from: from.clone(), to });
        for range in between.chain([KeyRange::key(from), KeyRange::prefix(from)]) {
            assert!(range.is_empty() || KeyRange::parse(&range.to_string()) == Ok(range.clone()), "{range}");
        }
    }
    for text in ["acme/*", "*", "a..m", "m..", "..m", "a.b", "größe/*", r"a\x20b\x00"] {
        assert_eq!(range(text).to_string(), text);
    }
    assert_eq!(KeyRange::key("a\u{202e}\n".as_bytes()).to_string(), r"a\xe2\x80\xae\x0a");
}

#[test]
fn unclear_ranges_are_refused() {
    for text in
        ["", "b..a", "a..a", "a*b", "a*..b", "a..b*", "a...b", "a..b..c", r"a\b", r"\x1", r"\x+1", r"\xé"]
    {
        assert!(KeyRange::parse(text).is_err(), "{text}");
    }
}

#[test]
fn permissions_come_back_from_their_grants() {
    let of = |app: Option<&str>, verb, text: Option<&str>| Permission {
        app: app.map(str::to_owned),
        verb,
        range: text.map(range),
    };
    let permissions = vec![
        of(None, Verb::Read, None),
        of(Some("kv"), Verb::Read, Some("*")),
        of(Some("kv"), Verb::Write, None),
        of(Some("kv"), Verb::Write, Some("acme/*")),
        of(Some("kv"), Verb::Append, Some("orders")),
        of(Some("kv"), Verb::Lock, Some("a..m")),
        of(Some("tokens"), Verb::Read, Some("a*")),
        of(Some("tokens"), Verb::Call, None),
    ];
    let mut grants: Vec<_> = permissions.iter().flat_map(|one| one.grants().unwrap()).collect();
    assert_eq!(grants.len(), permissions.len() + 2);
    assert_eq!(grants[5].range, KeyRange { from: b"\x01acme/".into(), to: Some(b"\x01acme0".into()) });
    let only_keys = Grant { app: Some("kv".into()), range: range("x").behind(1), rights: Rights::Read };
    grants.push(only_keys.clone());
    assert_eq!(Permission::of(&grants), (permissions, vec![only_keys]));
    for misfit in [
        of(None, Verb::Read, Some("a")),
        of(Some("kv"), Verb::Call, Some("a")),
        of(Some("kv"), Verb::Lock, None),
        of(Some("tokens"), Verb::Append, Some("a")),
    ] {
        assert_eq!(misfit.grants(), None, "{misfit:?}");
    }
}

#[test]
fn a_need_names_the_right_and_the_key() {
    let append = Operation::Append { topic: b"orders".into(), entry: Vec::new() };
    assert_eq!(append.need().to_string(), r#"append to the topic "orders""#);
    assert_eq!(Operation::Holds { name: b"a\n".into() }.need().to_string(), r#"read the lease "a\x0a""#);
}

#[test]
fn proposals_keep_the_layout_of_version_3() {
    let (role, client, old) = ("r".to_owned(), PublicKey([1; 32]), AccessChange::SetApprovals(2));
    let payload = AccessRequest::Propose { changes: vec![old.clone()] }.to_payload();
    assert_eq!(LedgerChange::to_payload(&[old.clone().into()]), payload);
    let (until, approvals) = (LedgerTime(5), vec![client]);
    let pending = PendingChanges { proposer: client, until, approvals, changes: vec![old.clone().into()] };
    let head = [&client.0[..], &5_u64.to_be_bytes(), &1_u32.to_be_bytes(), &client.0].concat();
    assert_eq!(pending.to_bytes(), [&head, &payload[1..]].concat());
    let grant = Grant { app: Some("kv".into()), range: range("a*"), rights: Rights::Write };
    let changes = vec![
        old.into(),
        LedgerChange::AddApplication("kv".into()),
        LedgerChange::AddGrant { role: role.clone(), grant },
        LedgerChange::RemoveGrant { role: role.clone(), grant: Grant::EVERYTHING },
        LedgerChange::GiveRole { role: role.clone(), client },
        LedgerChange::TakeRole { role: role.clone(), client },
        LedgerChange::SetBudget { role, budget: Budget(7) },
        LedgerChange::UpgradeApplication("coord".into()),
    ];
    let known = |version| {
        let last_kind = rules::rules(version).unwrap().last_change_kind;
        changes.iter().filter(|change| change.is_known_to(last_kind)).count()
    };
    assert_eq!([2, 3, 4, 6, 7].map(known), [0, 1, 7, 7, 8]);
    let payload = LedgerChange::to_payload(&changes);
    assert_eq!(LedgerChange::from_payload(&payload), Ok(changes.clone()));
    assert_eq!(LedgerChange::from_payload(&[&payload[..], &[0]].concat()), Err(LayoutError::Trailing));
    assert!((0..payload.len()).all(|cut| LedgerChange::from_payload(&payload[..cut]).is_err()));
    let pending = PendingChanges { changes, ..pending };
    assert_eq!(PendingChanges::from_bytes(&pending.to_bytes()), Ok(pending));
}

#[test]
fn the_codes_of_refusals_do_not_overlap() {
    let codes: Vec<u8> = (0..=255).filter(|code| RoleRefusal::from_code(*code).is_some()).collect();
    assert_eq!(codes, (64..75).collect::<Vec<_>>());
    for code in 0..=u8::MAX {
        let refusal = Refusal::from_code(code);
        assert_eq!(matches!(refusal, Some(Refusal::Role(_))), codes.contains(&code));
        assert_eq!(matches!(refusal, Some(Refusal::Contract(_))), (96..109).contains(&code));
        assert!(refusal.is_none_or(|refusal| refusal.code() == code));
    }
}

#[test]
fn usage_drains_by_one_budget_a_day_without_rounding() {
    let (budget, mut usage) = (Budget(1_000), Usage::default());
    usage.charge(1_500);
    assert_eq!(usage.wait_ms(budget), Some(DAY_MS / 2 + 1));
    assert!(usage.drained(budget, LedgerTime(DAY_MS / 2)).exhausts(budget));
    assert!(!usage.drained(budget, LedgerTime(DAY_MS / 2 + 1)).exhausts(budget));
    let stepwise =
        (1..=DAY_MS / 1_000).fold(usage, |usage, step| usage.drained(budget, LedgerTime(step * 1_000)));
    assert_eq!((stepwise, stepwise.bytes()), (usage.drained(budget, LedgerTime(DAY_MS)), 500));
    assert_eq!(stepwise.drained(budget, LedgerTime(0)), stepwise);
    assert_eq!(Usage::from_bytes(&stepwise.to_bytes()), Ok(stepwise));
    assert_eq!((Usage::default().exhausts(Budget(0)), usage.wait_ms(Budget(0))), (true, None));
}
