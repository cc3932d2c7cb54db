//! Tests section W: the deployment of contracts, their calls, and the reserves of fuel.

mod messages;
mod uploads;

use super::{Council, HOUR};
use crate::contracts::is_engine_failure;
use crate::testing::{TestVerifier, batch, key};
use crate::{Execution, Machine, Program, built_in_applications};
use ContractRefusal as Why;
use quorate_crypto::{sha256, transaction_id};
use quorate_state::testing::MemoryLog;
use quorate_state::tree::TreeSizes;
use quorate_types::contracts::{
    ContractChange, ContractKey, ContractRefusal, Module, PART_BYTES, upload_payload,
};
use quorate_types::roles::{DEFAULT, Grant, KeyRange, LedgerChange, NO_CALL_OUTPUT, Rights};
use quorate_types::{
    AccessChange, FailReason, Governance, LedgerTime, Refusal, RegistryMode, TransactionResult, governance,
    raise,
};
use std::sync::Arc;

const DONE: TransactionResult = TransactionResult::Committed { output: Vec::new() };

fn counter(step: u32) -> Vec<u8> {
    let text = include_str!("../../../../../simulator/src/counter.wat");
    wat::parse_str(text.replace("(i64.const 1)", &format!("(i64.const {step})"))).unwrap()
}

/// The counter, with a custom section that brings it to `bytes`.
fn padded(bytes: usize) -> Vec<u8> {
    let mut wasm = counter(1);
    let length = bytes - wasm.len() - 4;
    wasm.extend([0, length | 0x80, length >> 7 | 0x80, length >> 14].map(|byte| byte.to_le_bytes()[0]));
    wasm.resize(bytes, 0);
    wasm
}

fn deploy(name: &str, module: &Module, replaces: Option<&Module>) -> LedgerChange {
    ContractChange::Deploy {
        name: name.into(),
        module: module.clone(),
        replaces: replaces.map(|old| old.hash),
    }
    .into()
}

fn pause(name: &str) -> LedgerChange {
    ContractChange::Pause { name: name.into() }.into()
}

fn resume(name: &str, module: &Module) -> LedgerChange {
    ContractChange::Resume { name: name.into(), hash: module.hash }.into()
}

fn failed(reason: FailReason, output: &[u8]) -> TransactionResult {
    TransactionResult::Failed { reason, operation: 0, output: output.into() }
}

fn refused(why: Why) -> TransactionResult {
    failed(FailReason::Application, &[why.code()])
}

/// The output. That of a failure follows its reason.
fn text(result: TransactionResult) -> String {
    match result {
        TransactionResult::Committed { output } => String::from_utf8(output).unwrap(),
        TransactionResult::Failed { reason, output, .. } => {
            format!("{}:{}", reason.code(), String::from_utf8(output).unwrap())
        }
        void => panic!("{void:?}"),
    }
}

impl Council {
    fn with_counter() -> (Self, Module) {
        Self::with_counter_under(6)
    }

    fn with_counter_under(rules: u32) -> (Self, Module) {
        let mut council = Self::with_rules(1, rules);
        let module = council.upload(&counter(1));
        assert_eq!(council.enact(&[deploy("count", &module, None)]), DONE);
        (council, module)
    }

    fn one_block(&mut self, sent: &[(u8, &str, &[u8])]) -> Vec<TransactionResult> {
        let signed = sent
            .iter()
            .map(|(sender, app, payload)| self.transaction(*sender, app, payload.to_vec()))
            .collect();
        self.ledger.block(self.ledger.time(), signed).results.clone()
    }

    fn tell(&mut self, sender: u8, payload: &[u8]) -> TransactionResult {
        self.one_block(&[(sender, governance::APP, payload)]).remove(0)
    }

    fn enact(&mut self, changes: &[LedgerChange]) -> TransactionResult {
        self.tell(10, &LedgerChange::to_payload(changes))
    }

    fn upload(&mut self, wasm: &[u8]) -> Module {
        wasm.chunks(PART_BYTES).for_each(|part| assert_eq!(self.tell(10, &upload_payload(part)), DONE));
        let parts = wasm.chunks(PART_BYTES).map(sha256).collect();
        Module { hash: sha256(wasm), bytes: wasm.len().try_into().unwrap(), parts }
    }

    /// The outputs of one block with a call for each byte of `orders`.
    fn calls(&mut self, sender: u8, orders: &str) -> Vec<String> {
        let sent: Vec<_> = orders.as_bytes().chunks(1).map(|order| (sender, "count", order)).collect();
        self.one_block(&sent).into_iter().map(text).collect()
    }

    fn idle(&mut self, ms: u64) {
        self.ledger.block(self.ledger.time() + ms, Vec::new());
    }
}

#[test]
fn w1_older_rules_know_neither_uploads_nor_changes() {
    let mut council = Council::with_rules(1, 5);
    for payload in
        [upload_payload(b"a"), upload_payload(&[0; PART_BYTES + 1]), LedgerChange::to_payload(&[pause("a")])]
    {
        for sender in [1, 10] {
            assert_eq!(council.tell(sender, &payload), failed(FailReason::Malformed, b""));
        }
    }
}

#[test]
fn w1_only_operators_upload_and_only_parts() {
    let mut council = Council::with_rules(2, 6);
    assert_eq!(
        council.tell(1, &upload_payload(b"a")),
        failed(FailReason::Application, &[Refusal::NotAnOperator.code()])
    );
    assert_eq!(council.tell(10, &upload_payload(b"")), failed(FailReason::Malformed, b""));
    assert_eq!(
        council.tell(10, &upload_payload(&[0; PART_BYTES + 1])),
        failed(FailReason::LimitExceeded, b"")
    );
    assert_eq!(council.tell(10, &upload_payload(&[0; PART_BYTES])), DONE);
}

#[test]
fn w2_names_of_the_ledger_are_refused() {
    let (mut council, module) = Council::with_counter();
    for name in ["kv", "coord", "members", "quorate-", "quorate-a"] {
        assert_eq!(council.enact(&[deploy(name, &module, None)]), refused(Why::ReservedName), "{name}");
    }
    for name in ["", "A", "a.b", "-a", "1", "é", &"a".repeat(33)] {
        assert_eq!(council.enact(&[deploy(name, &module, None)]), refused(Why::BadName), "{name}");
    }
    assert_eq!(council.enact(&[deploy(&"a-1b".repeat(8), &module, None)]), DONE);
}

#[test]
fn w2_an_upgrade_runs_from_the_next_block_with_the_old_data_and_the_old_pause() {
    let (mut council, first) = Council::with_counter();
    let second = council.upload(&counter(10));
    let upgrade = LedgerChange::to_payload(&[deploy("count", &second, Some(&first))]);
    let results = council.one_block(&[
        (10, governance::APP, &upgrade),
        (1, "count", b"a"),
        (11, governance::APP, &upgrade),
    ]);
    assert_eq!(
        results,
        [DONE, TransactionResult::Committed { output: b"1".into() }, refused(Why::OtherModule)]
    );
    assert_eq!(council.calls(1, "a"), ["11"]);
    assert!(council.machine().state().modules.held().keys().eq([&second.hash]));

    assert_eq!(council.enact(&[pause("count"), deploy("count", &first, Some(&second))]), DONE);
    assert_eq!(council.calls(1, "a"), ["5:the contract is paused"]);
    assert!(council.machine().state().modules.held().is_empty());
    assert_eq!(council.enact(&[resume("count", &second)]), refused(Why::OtherModule));
    assert_eq!(council.enact(&[resume("count", &first)]), DONE);
    assert_eq!(council.calls(1, "a"), ["12"]);
}

#[test]
fn w2_code_and_contracts_end_at_their_limits() {
    let mut council = Council::with_rules(1, 6);
    let [small, largest, beyond] =
        [counter(1), padded(1 << 20), padded((1 << 20) + 1)].map(|wasm| council.upload(&wasm));
    assert_eq!(council.enact(&[deploy("a", &beyond, None)]), refused(Why::BadModule));
    (0..8).for_each(|at| assert_eq!(council.enact(&[deploy(&format!("c{at}"), &largest, None)]), DONE));
    assert_eq!(council.enact(&[deploy("a", &small, None)]), refused(Why::TooMuchCode));
    assert_eq!(council.enact(&[pause("c0")]), DONE);
    (8..1_000).for_each(|at| assert_eq!(council.enact(&[deploy(&format!("c{at}"), &small, None)]), DONE));
    assert_eq!(council.enact(&[deploy("a", &small, None)]), refused(Why::TooManyContracts));
    assert_eq!(council.enact(&[resume("c0", &largest)]), refused(Why::TooMuchCode));
}

/// A block has four checks. If proposals or repeated approvals used any, none would be left for the good module.
#[test]
fn w3_a_bad_module_is_checked_once_and_ends_its_proposal() {
    let mut council = Council::with_rules(2, 6);
    let (good, bad) = (council.upload(&counter(1)), council.upload(&counter(1)[..100]));
    let cases = [
        (bad.clone(), vec![Why::BadModule.code()]),
        (Module { parts: vec![sha256(b"")], ..good.clone() }, vec![Why::MissingPart.code()]),
        (Module { hash: bad.hash, ..good.clone() }, vec![Why::WrongParts.code()]),
        (good, vec![]),
    ];
    let (mut block, mut expected) = (Vec::new(), Vec::new());
    for (client, (module, output)) in (1..).zip(cases) {
        let give = LedgerChange::GiveRole { role: "shop".into(), client: key(client) };
        let proposal = council.transaction(
            10,
            governance::APP,
            LedgerChange::to_payload(&[deploy("count", &module, None), give]),
        );
        let approval =
            Governance::Approve { proposal: transaction_id(&proposal.transaction), ready: None }.to_payload();
        block.push(proposal);
        block.extend(
            [11, 11, 12].map(|operator| council.transaction(operator, governance::APP, approval.clone())),
        );
        let gone = failed(FailReason::Application, &[Refusal::NoSuchProposal.code()]);
        expected.extend([DONE, TransactionResult::Committed { output }, gone.clone(), gone]);
    }
    assert_eq!(council.ledger.block(council.ledger.time(), block).results, expected);
    assert_eq!(
        [1, 2, 3, 4].map(|client| council.calls(client, "p").remove(0)),
        ["5:no", "5:no", "5:no", "1"]
    );
}

#[test]
fn w3_a_block_checks_four_modules() {
    let mut council = Council::with_rules(1, 6);
    let proposal = LedgerChange::to_payload(&[deploy("a", &council.upload(b"junk"), None)]);
    let results = council.one_block(&[(10, governance::APP, &proposal[..]); 5]);
    assert_eq!(results[3..], [refused(Why::BadModule), refused(Why::TooManyChecks)]);
    assert_eq!(council.tell(10, &proposal), refused(Why::BadModule));
}

#[test]
fn w4_each_failure_has_its_reason_and_keeps_no_write() {
    let (mut council, _) = Council::with_counter();
    assert_eq!(council.calls(1, "artl\0a"), ["1", "5:no", "5:trap: unreachable", "4:out of fuel", "1:", "2"]);
    assert_eq!(council.one_block(&[(1, "unknown", b"a")]), [failed(FailReason::Malformed, b"")]);
}

#[test]
fn w4_the_context_names_the_first_key_beside_the_sender() {
    let (mut council, _) = Council::with_counter();
    council.rotate(1, 21, false).unwrap();
    let block =
        vec![council.transaction(1, "count", b"a".into()), council.transaction(21, "count", b"i!".into())];
    let (id, time) = (transaction_id(&block[1].transaction), council.ledger.time() + 7);
    let block = council.ledger.block(time, block);
    let height = block.header.height.get().to_be_bytes();
    let input = [
        &b"count"[..],
        &[0; 27],
        &[1; 32],
        &[21; 32],
        &height,
        &[0, 0, 0, 1],
        &time.to_be_bytes(),
        &id.0,
        b"i!",
    ];
    assert_eq!(block.results[1], TransactionResult::Committed { output: input.concat() });
}

#[test]
fn w4_fuel_is_the_same_with_a_cold_and_a_warm_cache() {
    let (mut council, _) = Council::with_counter();
    let block = [1, 2].map(|sender| council.transaction(sender, "count", b"a".into()));
    let calls = council.ledger.block(council.ledger.time(), block.into()).contract_calls.clone();
    assert_eq!(Vec::from_iter(calls.iter().map(|call| (call.index, call.fuel))), [(0, 23_921), (1, 23_921)]);
}

#[test]
fn w5_a_client_in_debt_keeps_the_guarantee_and_holds_up_nobody() {
    let (mut council, _) = Council::with_counter();
    assert_eq!(council.calls(1, "eeeha"), ["4:out of fuel", "4:out of fuel", "4:busy", "4:busy", "1"]);
    assert_eq!(council.calls(2, "h"), ["1"]);
    council.rotate(1, 21, false).unwrap();
    // The client has taken 99 million, which is 49 million or 980 ms too much.
    council.idle(979);
    assert_eq!(council.calls(21, "h"), ["4:busy"]);
    council.idle(1);
    assert_eq!(council.calls(21, "hh"), ["2", "4:busy"]);
}

#[test]
fn w5_clients_share_the_ledgers_reserve_and_full_reserves_leave_the_state() {
    let (mut council, _) = Council::with_counter();
    (1..=5).for_each(|client| assert_eq!(council.calls(client, "e"), ["4:out of fuel"]));
    council.idle(237);
    assert_eq!(council.calls(6, "ha"), ["4:busy", "1"]);
    council.idle(1);
    assert_eq!(council.calls(6, "h"), ["2"]);
    let reserves = |council: &Council| council.machine().state().of_kind(&ContractKey::RESERVES, &[]).count();
    assert_eq!(reserves(&council), 7);
    council.idle(752);
    council.calls(7, "h");
    assert_eq!(reserves(&council), 2);
}

/// Each flooder runs out of fuel four times in each tenth of a second.
#[test]
fn w5_a_modest_client_is_served_beside_24_flooders() {
    for (rules, is_served) in [(6, false), (7, true)] {
        let (mut council, _) = Council::with_counter_under(rules);
        assert_eq!(council.enact(&[AccessChange::SetRegistry(RegistryMode::Open).into()]), DONE);
        let flood = Vec::from_iter((30..54).cycle().take(96).map(|sender| (sender, "count", &b"e"[..])));
        let (mut used, mut modest) = (0, Vec::new());
        for round in 0..100 {
            let block = flood
                .iter()
                .map(|(sender, app, order)| council.transaction(*sender, app, order.to_vec()))
                .collect();
            let calls = &council.ledger.block(council.ledger.time() + 100, block).contract_calls;
            used += calls.iter().map(|call| call.fuel - 500_000).sum::<u64>();
            modest.extend((round % 5 == 0).then(|| council.calls(1, "h").remove(0)));
        }
        assert_eq!(modest.iter().all(|output| output != "4:busy"), is_served, "{rules}: {modest:?}");
        // Ten seconds give 2,000 million. Both reserves of the ledger begin full, and may end in debt.
        assert!((2_000_000_000..2_400_000_000).contains(&used), "{rules}: {used}");
    }
}

#[test]
fn w5_the_small_reserves_serve_a_client_until_its_own_is_in_debt() {
    let (mut council, _) = Council::with_counter_under(7);
    assert_eq!(
        council.calls(1, "eeeeha"),
        ["4:out of fuel", "4:out of fuel", "4:busy", "4:busy", "4:busy", "1"]
    );
    // Two calls have taken 4 million from the small reserve, which is 2 million or a second too much. The large
    // one lacks those too.
    council.idle(999);
    assert_eq!(council.calls(1, "h"), ["4:busy"]);
    council.idle(1);
    assert_eq!(council.calls(1, "hh"), ["2", "4:busy"]);
    council.idle(10_000);
    council.calls(2, "h");
    assert_eq!(council.machine().state().of_kind(&ContractKey::SMALL_RESERVES, &[]).count(), 0);
}

#[test]
fn w4_an_output_that_only_its_block_has_no_room_for_is_busy() {
    let returning = |bytes: u32| {
        let text = format!(
            r#"(module (import "quorate" "finish" (func (param i32 i32 i32))) (memory (export "memory") 5)
               (func (export "call") (call 0 (i32.const 1) (i32.const 0) (i32.const {bytes}))))"#
        );
        wat::parse_str(text).unwrap()
    };
    for (rules, crowded) in [(6, "4:output too long"), (7, "4:busy")] {
        let mut council = Council::with_rules(1, rules);
        for (name, bytes) in [("most", 257 << 10), ("more", (257 << 10) + 1), ("least", 10 << 10)] {
            let module = council.upload(&returning(bytes));
            assert_eq!(council.enact(&[deploy(name, &module, None)]), DONE);
        }
        let names = [&["more"][..], &["most"; 32], &["more", "least"]].concat();
        let results = council.one_block(&Vec::from_iter(names.into_iter().map(|name| (1, name, &b""[..]))));
        let ends = [0, 31, 32, 33, 34].map(|at| text(results[at].clone()).replace('\0', ""));
        assert_eq!(ends, ["4:output too long", "", crowded, "4:output too long", ""]);
    }
}

#[test]
fn w6_a_failed_engine_makes_no_block() {
    let (mut council, _) = Council::with_counter();
    let call = batch(council.ledger.time(), vec![council.transaction(1, "count", b"a".into())]);
    let (machine, now) = (&mut council.ledger.machine, LedgerTime(0));
    let height = machine.height();
    machine.break_engine();
    assert!(is_engine_failure(
        &machine.state().keep().query("count", key(1)).unwrap().unwrap().run(b"a", now).unwrap_err()
    ));
    assert!(is_engine_failure(&machine.try_execute(height.next(), Some(call)).unwrap_err()));
    assert_eq!(machine.height(), height);
}

/// Each read fails once: those of an upgrade's check, of the translation, and of the contract's `get`.
#[test]
fn w6_a_page_that_cannot_be_read_makes_no_block() {
    let run = |failing_reads| {
        let (log, mut council) = (MemoryLog::default(), Council::with_rules(1, 1));
        let program = Program { verifier: Arc::new(TestVerifier), ..built_in_applications().into() };
        let (ledger, uncached) =
            (&mut council.ledger, log.tree(TreeSizes { cache_bytes: 0, ..TreeSizes::TINY }));
        ledger.machine = Machine::genesis_in(&ledger.genesis, program, &uncached).unwrap();
        for (number, version) in (0..).zip(2..=6) {
            ledger.ask_to_raise(number, &ledger.raise_to(raise::LEDGER, version));
        }
        let module = council.upload(&counter(1));
        council.enact(&[deploy("count", &module, None)]);
        council.calls(1, "a");
        council.machine().state().modules.held().clear();
        let upgrade = LedgerChange::to_payload(&[deploy("count", &module, Some(&module))]);
        let block = vec![
            council.transaction(10, governance::APP, upgrade),
            council.transaction(1, "count", b"a".into()),
        ];
        let (block, machine) = (batch(council.ledger.time(), block), &mut council.ledger.machine);
        log.disk().reads = 0;
        log.disk().failing_reads = failing_reads;
        (machine.try_execute(machine.height().next(), Some(block)), log.disk().reads)
    };
    let (block, reads) = run(0..0);
    assert_eq!(block.unwrap().results, [DONE, TransactionResult::Committed { output: b"2".into() }]);
    assert!(reads > 3);
    for at in 0..reads {
        assert_eq!(run(at..at + 1).0.unwrap_err().kind(), std::io::ErrorKind::TimedOut, "read {at}");
    }
}

#[test]
fn w7_a_query_needs_the_right_to_call_or_to_read_and_changes_nothing() {
    let (mut council, _) = Council::with_counter();
    let changes = [
        LedgerChange::RemoveGrant { role: DEFAULT.into(), grant: Grant::EVERYTHING },
        LedgerChange::AddGrant {
            role: "shop".into(),
            grant: Grant { app: Some("count".into()), ..Grant::EVERYTHING },
        },
        LedgerChange::GiveRole { role: "shop".into(), client: key(1) },
        AccessChange::SetRegistry(RegistryMode::Private).into(),
    ];
    assert_eq!(council.enact(&changes), DONE);
    assert_eq!(council.calls(1, "aee")[0], "1");
    council.rotate(1, 21, false).unwrap();
    let query = |sender, payload| {
        let query = council.machine().state().keep().query("count", key(sender)).unwrap().unwrap();
        query.run(payload, LedgerTime(HOUR)).unwrap().execution
    };
    assert_eq!([query(21, b"p"), query(21, b"h")], [Execution::committed("2"), Execution::committed("2")]);
    assert_eq!(query(2, b"a"), Execution::failed(NO_CALL_OUTPUT));
    assert_eq!(council.one_block(&[(2, "count", b"a")]), [failed(FailReason::Application, NO_CALL_OUTPUT)]);
    assert!(council.machine().state().keep().query("kv", key(1)).unwrap().is_none());

    let reads = |range| LedgerChange::AddGrant {
        role: DEFAULT.into(),
        grant: Grant { app: Some("count".into()), range, rights: Rights::Read },
    };
    let mut query_after = |change, sender| {
        assert_eq!(council.enact(&[change]), DONE);
        let query = council.machine().state().keep().query("count", key(sender)).unwrap().unwrap();
        query.run(b"a", LedgerTime(HOUR)).unwrap().execution
    };
    assert_eq!(query_after(reads(KeyRange::prefix(b"some")), 2), Execution::failed(NO_CALL_OUTPUT));
    assert_eq!(
        query_after(AccessChange::SetRegistry(RegistryMode::Closed).into(), 99),
        Execution::committed("1")
    );
    assert_eq!(
        query_after(AccessChange::SetRegistry(RegistryMode::Private).into(), 2),
        Execution::failed(NO_CALL_OUTPUT)
    );
    assert_eq!(query_after(reads(KeyRange::ALL), 2), Execution::committed("1"));
}
