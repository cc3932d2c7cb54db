use super::*;
use crate::reopen::{Successor, genesis_after, has_opening};
use crate::testing::{self, Ledger, key, put};
use crate::{Machine, Program, built_in_applications};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::contracts::ContractChange;
use quorate_types::roles::{Budget, DEFAULT, Grant, LedgerChange};
use quorate_types::{
    AccessChange, GenesisMember, LedgerTime, RegistryMode, TransactionResult, coord, decisions, governance,
};

fn founded(changes: &[LedgerChange]) -> Genesis {
    Genesis { format: GenesisFormat::V3, rules: rules::RELEASED, ..testing::genesis() }.with_changes(changes)
}

fn new_operator(spare_of: Option<u8>) -> LedgerChange {
    let operator =
        NamedKey { name: "spare".to_owned(), key: Ed25519Signer::from_seed(&[1; 32]).public_key() };
    AccessChange::AddOperator { operator, spare_of: spare_of.map(key) }.into()
}

/// One change of each kind that a genesis may have. Afterwards only client 1 may write.
fn policy() -> Vec<LedgerChange> {
    let role = || "writer".to_owned();
    vec![
        LedgerChange::AddApplication(coord::APP.to_owned()),
        LedgerChange::UpgradeApplication(coord::APP.to_owned()),
        LedgerChange::RemoveGrant { role: DEFAULT.to_owned(), grant: Grant::EVERYTHING },
        LedgerChange::AddGrant { role: role(), grant: Grant::EVERYTHING },
        LedgerChange::SetBudget { role: role(), budget: Budget(1 << 20) },
        LedgerChange::GiveRole { role: role(), client: key(1) },
        LedgerChange::GiveRole { role: role(), client: key(2) },
        LedgerChange::TakeRole { role: role(), client: key(2) },
        new_operator(Some(10)),
    ]
}

#[test]
fn m9_a_genesis_gives_the_state_that_raises_and_one_proposal_give() {
    let mut raised = Ledger::new();
    for version in 2..=rules::RELEASED {
        raised.ask_to_raise(version.into(), &raised.raise_to(raise::LEDGER, version));
    }
    let mut proposal = raised.transaction((10, 0, 0), Vec::new());
    proposal.transaction.app = governance::APP.to_owned();
    proposal.transaction.payload = LedgerChange::to_payload(&policy());
    let result = raised.block(raised.time(), vec![proposal]).results[0].clone();
    assert_eq!(result, TransactionResult::Committed { output: Vec::new() });

    // Transactions also leave their senders' sessions and usage behind, and decisions their heights.
    let settings = |ledger: &Ledger| {
        let mut leaves = ledger.machine.state().leaves().clone();
        leaves.retain(|key, _| !matches!(key[1], 3..=5 | 21 | 22) && !key.starts_with(&decisions::DECIDED));
        leaves
    };
    let mut born = Ledger::of(founded(&policy()), built_in_applications());
    assert_eq!(settings(&born), settings(&raised));
    assert_eq!(born.machine.state().root(), genesis_header(&born.genesis).unwrap().state_root);
    assert!(matches!(born.run((1, 0, 0), vec![put("a", "1")]), TransactionResult::Committed { .. }));
    assert!(matches!(born.run((2, 0, 0), vec![put("a", "1")]), TransactionResult::Failed { .. }));
}

#[test]
fn m9_a_change_that_is_refused_or_out_of_place_makes_the_genesis_invalid() {
    let says = |genesis: Genesis, why: &str| {
        let error = genesis_header(&genesis).expect_err(why).to_string();
        assert!(error.contains(why), "{error}");
    };
    let stranger = LedgerChange::GiveRole { role: "writer".to_owned(), client: key(77) };
    says(founded(&[policy(), vec![stranger]].concat()), "change 10 of 10 is refused: no client has this key");
    says(founded(&[LedgerChange::AddApplication("kv".to_owned())]), "already has an application");
    says(founded(&[new_operator(Some(1))]), "not an operator");
    for change in [
        new_operator(None),
        AccessChange::RemoveClient(key(1)).into(),
        AccessChange::SetApprovals(1).into(),
        AccessChange::SetRegistry(RegistryMode::Open).into(),
        ContractChange::Pause { name: "tokens".to_owned() }.into(),
    ] {
        says(founded(&[change]), "only roles, applications and spare keys");
    }
    says(Genesis { rules: 6, ..founded(&policy()) }, "change 2 of 9 is refused: version 6 of the rules");
    says(Genesis { rules: 2, ..founded(&policy()) }, "version 2 of the rules has none");
    says(Genesis { changes: LedgerChange::to_payload(&[]), ..founded(&[]) }, "the list is empty");
    says(Genesis { changes: vec![6, 0, 0, 0, 1, 200], ..founded(&[]) }, "not a list of changes");
    says(Genesis { changes: vec![0; (256 << 10) + 1], ..founded(&[]) }, "at most 256KiB");
    says(Genesis { format: GenesisFormat::V1, ..founded(&[]) }, "need format 3");
}

#[test]
fn m9_a_program_refuses_a_genesis_whose_rules_it_lacks() {
    let newer = Genesis { rules: rules::NEWEST + 1, changes: vec![6, 0, 0, 0, 1, 200], ..founded(&[]) };
    assert!(matches!(genesis_header(&newer), Err(LedgerError::Rules(_))));
    let older = Program { newest_rules: 6, ..built_in_applications().into() };
    assert!(matches!(Machine::genesis(&founded(&[]), older), Err(LedgerError::Rules(_))));
}

#[test]
fn m9_block_1_is_due_once_and_never_in_a_reopened_ledger() {
    let is_due = |ledger: &Ledger| ledger.machine.pending_work().obligation.is_some();
    let mut ledger = Ledger::of(founded(&policy()), built_in_applications());
    assert!(is_due(&ledger) && !is_due(&Ledger::new()));
    ledger.block(ledger.time(), Vec::new());
    assert!(!is_due(&ledger));

    let member = |id: u8| GenesisMember::new(format!("r{id}"), key(120 + id), key(220 + id));
    let successor = Successor::new((0..4).map(member).collect(), LedgerTime(0));
    for old in [ledger, Ledger::new()] {
        let next = genesis_after(&old.genesis, &old.machine.state(), &successor).unwrap();
        assert_eq!((next.format, next.rules), (old.genesis.format, old.genesis.rules));
        assert!(next.changes.is_empty() && has_opening(&next));
        assert!(!is_due(&Ledger::of(next, built_in_applications())));
    }
}
