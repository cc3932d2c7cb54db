use crate::testing::{Ledger, genesis, key, program_of, put, sign};
use crate::{Application, Execution, Machine, Namespace, Program, StoredState, TransactionContext, Versions};
use quorate_types::{
    Approval, FailReason, LedgerTime, NamedKey, Raise, Signature, TransactionResult, raise, rules,
};

fn malformed() -> TransactionResult {
    TransactionResult::Failed { reason: FailReason::Malformed, operation: 0, output: vec![] }
}

fn committed() -> TransactionResult {
    TransactionResult::Committed { output: vec![] }
}

fn version(ledger: &Ledger) -> u32 {
    ledger.machine.versions().ledger
}

#[test]
fn a_ledger_follows_the_first_rules_until_they_are_raised() {
    let mut ledger = Ledger::new();
    assert_eq!(version(&ledger), rules::FIRST);
    assert_eq!(ledger.ask_to_raise(1, &ledger.raise_to(raise::LEDGER, 2)), committed());
    assert_eq!(version(&ledger), 2);
    // Repeating the raise has no effect, since the ledger already follows version 2.
    assert_eq!(ledger.ask_to_raise(2, &ledger.raise_to(raise::LEDGER, 2)), malformed());
}

/// Old programs do not know requests to raise the rules, and reject them as malformed. A newer
/// program must give an invalid request that same result, or old and new replicas would compute
/// different blocks.
#[test]
fn an_invalid_raise_has_the_result_of_a_malformed_payload() {
    let mut genesis = genesis();
    genesis.operators = [10, 11].map(|id| NamedKey { name: format!("o{id}"), key: key(id) }).into();
    genesis.approvals = 2;
    let mut ledger = Ledger::of(genesis, crate::built_in_applications());
    let good = ledger.raise_to(raise::LEDGER, 2);
    let changed = |change: &dyn Fn(&mut Raise)| {
        let mut asked = good.clone();
        change(&mut asked);
        asked
    };
    let by_a_client = {
        let signature =
            sign(&key(1), &good.target.approved_bytes(&quorate_crypto::genesis_ledger_id(&ledger.genesis)));
        Approval { key: key(1), signature }
    };
    let early = [
        changed(&|asked| asked.target.version = 3),
        changed(&|asked| asked.target.application = "tokens".to_owned()),
        changed(&|asked| asked.target.until = LedgerTime(1)),
        changed(&|asked| asked.approvals.truncate(1)),
        changed(&|asked| asked.approvals[1] = asked.approvals[0]),
        changed(&|asked| asked.approvals[1] = by_a_client),
        changed(&|asked| asked.approvals[0].signature = Signature([7; 64])),
        changed(&|asked| asked.declarations.truncate(3)),
        changed(&|asked| asked.declarations.clear()),
        changed(&|asked| asked.declarations[3] = asked.declarations[0]),
        changed(&|asked| asked.declarations[2].signature = Signature([7; 64])),
    ];
    for (number, asked) in (0..).zip(&early) {
        assert_eq!(ledger.ask_to_raise(number, asked), malformed(), "{number}: {asked:?}");
        assert_eq!(version(&ledger), rules::FIRST);
    }
    assert_eq!(ledger.ask_to_raise(15, &good), committed());
}

#[test]
fn a_raise_has_no_effect_after_its_time() {
    let mut ledger = Ledger::new();
    let asked = ledger.raise_to(raise::LEDGER, 2);
    ledger.block(asked.target.until.0 + 1, vec![]);
    assert_eq!(ledger.ask_to_raise(1, &asked), malformed());
}

#[test]
fn the_block_of_the_raise_follows_the_old_rules_and_the_next_one_the_new() {
    let mut genesis = genesis();
    genesis.parameters.evict_after_ms = 1_000_000;
    let mut ledger = Ledger::of(genesis, crate::built_in_applications());
    for session in 0..3 {
        ledger.run((1, session, 0), vec![]);
    }
    let mut raise = ledger.transaction((9, 0, 0), vec![]);
    raise.transaction.app = quorate_types::governance::APP.to_owned();
    raise.transaction.payload = ledger.raise_to(raise::LEDGER, 2).to_payload();
    let extra = ledger.transaction((1, 3, 0), vec![]);
    let block = ledger.block(ledger.time(), vec![raise, extra.clone()]);
    assert_eq!([true, false], [block.results[0].is_outcome(), block.results[1].is_outcome()]);
    assert!(ledger.block(ledger.time(), vec![extra]).results[0].is_outcome());
}

/// An application that counts steps. Each transaction adds 1 to the count under version 1 of the
/// rules, and 2 under later versions.
struct Steps;

impl Application for Steps {
    fn name(&self) -> &str {
        "steps"
    }

    fn newest_rules(&self) -> u32 {
        2
    }

    fn execute(&self, _: &TransactionContext, _: &[u8], state: &mut Namespace<'_>) -> Execution {
        let held = state.get(b"steps").map_or(0, |held| held[0]);
        let step = if state.rules_version() >= 2 { 2 } else { 1 };
        state.put(b"steps", vec![held + step]);
        Execution::Committed { output: vec![held + step] }
    }
}

#[test]
fn an_application_sees_the_version_of_its_own_rules() {
    let mut genesis = genesis();
    genesis.app = "steps".to_owned();
    let mut ledger = Ledger::of(genesis, program_of(Steps));
    let step = |ledger: &mut Ledger, session| {
        let mut signed = ledger.transaction((1, session, 0), vec![]);
        signed.transaction.app = "steps".to_owned();
        ledger.block(ledger.time(), vec![signed]).results[0].clone()
    };
    assert_eq!(step(&mut ledger, 0), TransactionResult::Committed { output: vec![1] });
    assert_eq!(ledger.ask_to_raise(1, &ledger.raise_to("steps", 2)), committed());
    assert_eq!(ledger.machine.versions(), Versions { ledger: 1, application: 2 });
    assert_eq!(step(&mut ledger, 1), TransactionResult::Committed { output: vec![3] });
}

#[test]
fn a_program_that_is_too_old_returns_an_error_and_changes_nothing() {
    let mut ledger = Ledger::new();
    let old = || Program { newest_rules: 1, ..crate::built_in_applications().into() };
    let mut behind = Ledger::of(ledger.genesis.clone(), old());
    ledger.ask_to_raise(1, &ledger.raise_to(raise::LEDGER, 2));
    let signed = ledger.transaction((1, 0, 0), vec![put("a", "1")]);
    let header = ledger.block(ledger.time(), vec![signed]).header.clone();
    let state = ledger.machine.state();
    let tree = state.snapshot().tree;
    let stored = StoredState { height: state.height(), header_hash: state.header_hash(), tree };
    let unknown = Machine::restore(&ledger.genesis, old(), stored.clone(), &header).unwrap_err();
    let why = "the ledger follows version 2 of its rules, and this program knows version 1 at most";
    assert_eq!(unknown.to_string(), why);
    assert_eq!(behind.machine.check_rules_of(&stored).unwrap_err().to_string(), why);
    assert_eq!(behind.machine.install(stored, &header).unwrap_err(), unknown);
    assert_eq!((behind.machine.height().get(), behind.machine.check_rules()), (0, Ok(())));
    // The old program executes the block that contains the raise, but cannot execute the next
    // block.
    behind.ask_to_raise(1, &behind.raise_to(raise::LEDGER, 2));
    assert_eq!(behind.machine.check_rules().unwrap_err().to_string(), why);
}
