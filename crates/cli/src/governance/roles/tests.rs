use super::outlook::{Outlook, wider};
use super::*;
use crate::governance::words;
use crate::key_names::KeyNames;
use quorate_types::RegistryMode;
use quorate_types::roles::{DEFAULT, Rights, Role};

const SHOP: PublicKey = PublicKey([1; 32]);

fn right(verb: Verb, range: &str) -> Right {
    let range = Some(KeyRange::parse(range).unwrap());
    Right::stated(Permission { app: Some("kv".to_owned()), verb, range }).unwrap()
}

fn allow(role: &str, grants: &[Grant]) -> Vec<LedgerChange> {
    grants
        .iter()
        .map(|grant| LedgerChange::AddGrant { role: role.to_owned(), grant: grant.clone() })
        .collect()
}

/// A private ledger on which the shop has the role `acme`, which may write `acme/*`.
fn outlook(default: Role) -> Outlook {
    let acme = Role::new("acme", Budget(0), right(Verb::Write, "acme/*").grants);
    let roles = [default, acme, Role::unchanged("amce")];
    Outlook {
        registry: RegistryMode::Private,
        built_ins: &["kv"],
        applications: vec!["tokens".to_owned(), "kv".to_owned()],
        is_upgraded: false,
        contracts: [].into(),
        roles: roles.into_iter().map(|role| (role.name.clone(), role)).collect(),
        first: [(SHOP, SHOP)].into(),
        held: [(SHOP, ["acme".to_owned()].into())].into(),
    }
}

fn narrowed() -> Outlook {
    outlook(Role::new(DEFAULT, Budget(9), Vec::new()))
}

fn warnings(outlook: &Outlook, steps: &[Step<'_>]) -> String {
    let findings = outlook.findings(steps, &KeyNames::default());
    findings.into_iter().flat_map(|finding| finding.warnings).collect::<Vec<_>>().join("\n")
}

/// An operator approves these words, so a program must not be able to hide a grant among others.
#[test]
fn every_grant_of_a_proposal_is_told() {
    let odd =
        Grant { app: Some("kv".to_owned()), range: KeyRange::prefix(b"\x01a b"), rights: Rights::Write };
    let read = right(Verb::Read, "a*").grants;
    let all = [allow("x", &read), allow("x", &[odd, Grant::EVERYTHING]), allow("y; z", &read[..1])].concat();
    assert_eq!(
        words::changes(&all, &KeyNames::default(), &[]),
        "role x may read and write all applications; role x may read a* in kv; role x may write the \
         state keys \\x01a\\x20b* in kv; role \"y; z\" may read the state keys \\x01a* in kv"
    );
}

#[test]
fn a_suggested_command_survives_the_shell_and_the_option_parser() {
    let told = |range| arguments(&right(Verb::Lock, range).permission.unwrap());
    assert_eq!(told("a/*"), "lock 'a/*' --app kv");
    assert_eq!(told("--all-apps"), "lock --app kv -- --all-apps");
}

#[test]
fn a_wider_grant_is_one_that_keeps_what_is_revoked() {
    let keeps = |held: (Verb, &str), revoked: (Verb, &str)| {
        !wider(&right(held.0, held.1).grants, &right(revoked.0, revoked.1)).is_empty()
    };
    assert!(keeps((Verb::Write, "a*"), (Verb::Write, "ab")));
    assert!(keeps((Verb::Write, "a*"), (Verb::Read, "a*")), "a writer reads the keys");
    assert!(!keeps((Verb::Read, "*"), (Verb::Write, "a*")));
    assert!(!keeps((Verb::Write, "ab"), (Verb::Write, "a*")));
    assert!(!keeps((Verb::Write, "*"), (Verb::Append, "a")));
}

#[test]
fn a_step_that_does_less_than_it_seems_to_gets_a_warning() {
    let (wide, narrow) = (outlook(Role::unchanged(DEFAULT)), narrowed());
    for (step, warning) in [
        (Step::Allow("acme", right(Verb::Read, "b*")), "default already allows this"),
        (Step::Revoke("acme", right(Verb::Write, "acme/*")), "every key may still read and write all"),
        (Step::Give("acme", SHOP), "default already gives every key"),
        (Step::Take("acme", SHOP), "the role default still lets"),
        (Step::SetBudget("acme", Budget(10)), "that of the role default is unlimited"),
    ] {
        let steps = [step];
        assert!(warnings(&wide, &steps).contains(warning), "{}", warnings(&wide, &steps));
        assert_eq!(warnings(&narrow, &steps), "");
    }
    let open = Outlook { registry: RegistryMode::Open, ..narrowed() };
    assert!(warnings(&open, &[Step::Allow("acme", right(Verb::Read, "b*"))]).contains("not private"));
    assert!(warnings(&open, &[Step::SetBudget(DEFAULT, Budget(1))]).contains("the ledger is open"));
    assert!(warnings(&narrow, &[Step::Give("amce", SHOP)]).contains("no grants and no budget"));
    let in_tokens =
        Permission { app: Some("tokens".to_owned()), ..right(Verb::Write, "a").permission.unwrap() };
    let in_tokens = Step::Allow("acme", Right::stated(in_tokens).unwrap());
    assert!(warnings(&narrow, &[in_tokens]).contains("call --app tokens"));
}

#[test]
fn a_step_that_leaves_a_client_without_budget_gets_a_warning() {
    let steps = [Step::SetBudget(DEFAULT, Budget(0)), Step::Take("acme", SHOP)];
    assert_eq!(warnings(&narrowed(), &steps).matches("a client cannot write").count(), 2);
}

#[test]
fn a_role_cannot_pass_for_another() {
    assert_eq!(word("default\u{3164}"), r#""default\u{3164}""#);
}

#[test]
fn the_steps_of_one_proposal_count_together() {
    let write = || right(Verb::Write, "acme/*");
    assert_eq!(warnings(&narrowed(), &[Step::Give("amce", SHOP), Step::Allow("amce", write())]), "");
    let widened = [Step::Revoke("acme", write()), Step::Allow("acme", right(Verb::Write, "*"))];
    assert_eq!(warnings(&narrowed(), &widened), "role acme may still write * in kv");
    let twice = [Step::Take("acme", SHOP), Step::Take("acme", SHOP)];
    let findings = narrowed().findings(&twice, &KeyNames::default());
    assert!(findings[0].obstacle.is_none() && findings[1].obstacle.is_some());
}

#[test]
fn what_default_still_gives_is_named() {
    let partly = outlook(Role::new(DEFAULT, Budget(9), right(Verb::Write, "acme/open/*").grants));
    for step in [Step::Take("acme", SHOP), Step::Revoke("acme", right(Verb::Write, "acme/*"))] {
        let steps = [step];
        assert_eq!(partly.kept_by_default(&steps), [right(Verb::Write, "acme/open/*")]);
        assert_eq!(narrowed().kept_by_default(&steps), []);
    }
    assert_eq!(partly.kept_by_default(&[Step::Revoke(DEFAULT, right(Verb::Write, "acme/open/*"))]), []);
}
