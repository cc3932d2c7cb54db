//! Tests what version 7 of the rules gives contracts: messages (W8), and what they learn about keys (W9).

use super::{Council, DONE, HOUR, Why, deploy, pause, refused, text};
use crate::Execution;
use crate::testing::key;
use quorate_types::roles::{DEFAULT, Grant, LedgerChange};
use quorate_types::{AccessChange, LedgerTime, RegistryMode, StateKey, TransactionResult};

/// A call or a message is a script, of which the contract takes the first step. It also appends the second byte
/// of its sender and that step to its key `l`. It returns its name, unless the step says otherwise.
///
/// - `.` ends; `!` refuses with the rest; `t` traps; `h` works for 600,000 units; `i` uses the other entry's import;
///   `r` asks for a role; `w` stores its input; `d` returns the ledger's id
/// - a digit sends the rest to the contract `cDIGIT`; `+` does so for the next digit, and then for the one after it
/// - `@` sends the whole script to `c1`
/// - `k` returns how the key of the next byte stands, whether it has `shop`, and a byte of its first key
const SCRIPT: &str = r#"(module
  (import "quorate" "input" (func $input (param i32 i32) (result i32)))
  (import "quorate" "message" (func $message (param i32 i32) (result i32)))
  (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
  (import "quorate" "put" (func $put (param i32 i32 i32 i32)))
  (import "quorate" "send" (func $send (param i32 i32 i32 i32)))
  (import "quorate" "has_role" (func $has_role (param i32 i32) (result i32)))
  (import "quorate" "client_of" (func $client_of (param i32 i32) (result i32)))
  (import "quorate" "key_has_role" (func $key_has_role (param i32 i32 i32) (result i32)))
  (import "quorate" "ledger_id" (func $ledger_id (param i32)))
  (import "quorate" "finish" (func $finish (param i32 i32 i32)))
  (memory (export "memory") 1)
  (data (i32.const 30000) "c?lshop")
  (func $is (param i32) (result i32) (i32.eq (i32.load8_u (i32.const 148)) (local.get 0)))
  (func $pass (param $digit i32) (param $from i32) (param $end i32)
    (i32.store8 (i32.const 30001) (local.get $digit))
    (call $send (i32.const 30000) (i32.const 2) (local.get $from) (i32.sub (local.get $end) (local.get $from))))
  (func $step (param $end i32) (local $at i32)
    (local.set $at (call $get (i32.const 30002) (i32.const 1) (i32.const 31000) (i32.const 100)))
    (local.set $at (select (local.get $at) (i32.const 0) (i32.gt_s (local.get $at) (i32.const 0))))
    (i32.store8 offset=31000 (local.get $at) (i32.load8_u (i32.const 33)))
    (i32.store8 offset=31001 (local.get $at) (i32.load8_u (i32.const 148)))
    (call $put (i32.const 30002) (i32.const 1) (i32.const 31000) (i32.add (local.get $at) (i32.const 2)))
    (if (call $is (i32.const 0x21)) (then (call $finish (i32.const 0) (i32.const 149) (i32.sub (local.get $end) (i32.const 149)))))
    (if (call $is (i32.const 0x74)) (then unreachable))
    (if (call $is (i32.const 0x68)) (then (loop
      (memory.fill (i32.const 40000) (i32.const 0) (i32.const 24000))
      (br_if 0 (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 1))) (i32.const 200))))))
    (if (call $is (i32.const 0x69)) (then (drop (call $input (i32.const 0) (i32.const 0))) (drop (call $message (i32.const 0) (i32.const 0)))))
    (if (call $is (i32.const 0x72)) (then (drop (call $has_role (i32.const 30003) (i32.const 4)))))
    (if (call $is (i32.const 0x77)) (then (call $put (i32.const 148) (i32.const 1) (i32.const 0) (local.get $end))))
    (if (call $is (i32.const 0x64)) (then (call $ledger_id (i32.const 0)) (call $finish (i32.const 1) (i32.const 0) (i32.const 32))))
    (if (call $is (i32.const 0x40)) (then (call $pass (i32.const 0x31) (i32.const 148) (local.get $end))))
    (if (call $is (i32.const 0x2b)) (then
      (call $pass (i32.load8_u (i32.const 149)) (i32.const 151) (local.get $end))
      (call $pass (i32.load8_u (i32.const 150)) (i32.const 151) (local.get $end))))
    (if (i32.lt_u (i32.sub (i32.load8_u (i32.const 148)) (i32.const 0x30)) (i32.const 10))
      (then (call $pass (i32.load8_u (i32.const 148)) (i32.const 149) (local.get $end))))
    (if (call $is (i32.const 0x6b)) (then
      (memory.fill (i32.const 200) (i32.load8_u (i32.const 149)) (i32.const 32))
      (i32.store8 (i32.const 299) (call $key_has_role (i32.const 200) (i32.const 30003) (i32.const 4)))
      (i32.store8 (i32.const 298) (call $client_of (i32.const 200) (i32.const 300)))
      (call $finish (i32.const 1) (i32.const 298) (i32.const 3))))
    (call $finish (i32.const 1) (i32.const 0) (i32.const 2)))
  (func (export "call") (call $step (call $input (i32.const 0) (i32.const 30000))))
  (func (export "receive") (call $step (call $message (i32.const 0) (i32.const 30000)))))"#;

impl Council {
    fn with_scripts() -> Self {
        let mut council = Self::with_rules(1, 7);
        // Elsewhere a query needs no right.
        assert_eq!(council.enact(&[AccessChange::SetRegistry(RegistryMode::Private).into()]), DONE);
        ["c1", "c2", "c3"].into_iter().for_each(|name| assert_eq!(council.run_as(name, SCRIPT), DONE));
        council
    }

    fn run_as(&mut self, name: &str, wat: &str) -> TransactionResult {
        let module = self.upload(&wat::parse_str(wat).unwrap());
        self.enact(&[deploy(name, &module, None)])
    }

    /// Calls `c1`, and checks that a query just before gives the same result and fuel.
    fn result(&mut self, sender: u8, script: &[u8]) -> TransactionResult {
        // The reserves fill meanwhile.
        self.idle(2_000);
        let query = self.machine().state().keep().query("c1", key(sender)).unwrap().unwrap();
        let call = self.transaction(sender, "c1", script.into());
        let block = self.ledger.block(self.ledger.time(), vec![call]);
        let answer = query.run(script, block.header.time).unwrap();
        let expected = match answer.execution {
            Execution::Committed { output } => TransactionResult::Committed { output },
            Execution::Failed { reason, operation, output } => {
                TransactionResult::Failed { reason, operation, output }
            }
        };
        assert_eq!((&expected, answer.fuel), (&block.results[0], block.contract_calls[0].fuel));
        expected
    }

    fn script(&mut self, script: &str) -> String {
        text(self.result(1, script.as_bytes()))
    }

    fn stored(&self, name: &str, key: &[u8]) -> Vec<u8> {
        self.machine().state().snapshot().get(&StateKey::Of(name, key)).unwrap().unwrap_or_default().to_vec()
    }

    fn logs(&self) -> [String; 3] {
        ["c1", "c2", "c3"].map(|name| String::from_utf8(self.stored(name, b"l")).unwrap())
    }
}

#[test]
fn w8_messages_run_in_the_order_of_sending_and_see_earlier_writes() {
    let mut council = Council::with_scripts();
    // If each message ran at once, c3 would first hear from c2.
    assert_eq!(council.script("+233."), "c1");
    assert_eq!(council.logs(), ["\u{1}+", "13", "132.3."]);
}

#[test]
fn w8_a_receiver_sees_its_sender_but_never_the_signer() {
    let mut council = Council::with_scripts();
    council.script("2w");
    let seen = council.stored("c2", b"w");
    assert_eq!(
        (&seen[..96], &seen[148..]),
        (&[&b"c2"[..], &[0; 30], b"c1", &[0; 62]].concat()[..], &b"w"[..])
    );
    assert_eq!(council.script("i"), "5:trap: a call has no message");
    for script in ["2i", "2r"] {
        assert_eq!(council.script(script), "5:c2: trap: a message has no caller");
    }
    let curious =
        r#"(func (export "_initialize") (drop (call $input (i32.const 0) (i32.const 148)))) (func $is"#;
    assert_eq!(council.run_as("c4", &SCRIPT.replace("(func $is", curious)), DONE);
    assert_eq!(council.script("4."), "5:c4: trap: a message has no caller");
}

#[test]
fn w8_any_failure_of_any_step_keeps_no_write() {
    let mut council = Council::with_scripts();
    let only_export =
        r#"(module (memory (export "memory") 1) (func (export "call")) (func (export "receive")))"#;
    assert_eq!(
        [council.run_as("c4", only_export), council.run_as("c5", SCRIPT), council.run_as("c6", SCRIPT)],
        [DONE; 3]
    );
    let call = |app: &str| LedgerChange::AddGrant {
        role: DEFAULT.into(),
        grant: Grant { app: Some(app.into()), ..Grant::EVERYTHING },
    };
    let narrow = [LedgerChange::RemoveGrant { role: DEFAULT.into(), grant: Grant::EVERYTHING }, pause("c5")];
    assert_eq!(council.enact(&[&["c1", "c2", "c3", "c4", "c5"].map(call)[..], &narrow].concat()), DONE);
    let (long, cut) = (format!("23!a{}", "é".repeat(600)), format!("5:c3: a{}", "é".repeat(511)));
    for (script, failure) in [
        ("23!no", "5:c3: no"),
        (&long, &cut),
        ("23t", "5:c3: trap: unreachable"),
        ("24.", "5:c4: the contract takes no messages"),
        ("25.", "5:c5: the contract is paused"),
        ("26.", "5:c6: the sender's roles lack the right to call this application"),
        ("27.", "5:c7: the ledger has no such contract"),
        (&format!("2.{}", " ".repeat(16 << 10)), "4:message too long"),
        (&format!("{}.", "2".repeat(17)), "4:too many messages"),
        ("@", "4:too many messages"),
    ] {
        assert_eq!(council.script(script), failure);
        assert_eq!(council.logs(), [""; 3], "{failure}");
    }
    assert_eq!(council.script(&format!("{}.", "2".repeat(16))), "c1");
    assert_eq!(council.script(&format!("2{}", ".".repeat(16 << 10))), "c1");
}

#[test]
fn w8_all_steps_share_one_supply_of_fuel() {
    let mut council = Council::with_scripts();
    let burn = r#"(module (memory (export "memory") 1) (func (export "call") (memory.fill (i32.const 0) (i32.const 0) (i32.const -1))))"#;
    assert_eq!(council.run_as("burn", burn), DONE);
    // The large reserve is in debt after two calls. Two heavy steps fit into a small one's fuel, and four do not.
    let calls: [(_, _, &[u8]); 4] =
        [(1, "burn", b""), (1, "burn", b""), (1, "c1", b"+23+23h"), (1, "c1", b"+23h")];
    let results = Vec::from_iter(council.one_block(&calls).into_iter().map(text));
    assert_eq!(results[2..], ["4:busy", "c1"]);
    assert_eq!(council.logs(), ["\u{1}+", "1h", "1h"]);
}

#[test]
fn w8_version_6_refuses_the_new_imports() {
    let mut council = Council::with_rules(1, 6);
    assert_eq!(council.run_as("c1", SCRIPT), refused(Why::BadModule));
    let deaf = SCRIPT.replace(r#"(export "receive")"#, "");
    assert_eq!(Council::with_rules(1, 7).run_as("c1", &deaf), refused(Why::BadModule));
}

#[test]
fn w9_a_contract_learns_the_client_of_any_key() {
    let mut council = Council::with_scripts();
    assert_eq!(council.enact(&[LedgerChange::GiveRole { role: "shop".into(), client: key(2) }]), DONE);
    council.rotate(2, 22, true).unwrap();
    council.idle(HOUR);
    council.rotate(22, 23, false).unwrap();
    let known = |council: &mut Council| {
        [2, 22, 23, 3, 99].map(|of| match council.result(1, &[b'k', of]) {
            TransactionResult::Committed { output } => output,
            failed => panic!("{failed:?}"),
        })
    };
    // How the key stands, whether its client has the role, and its first key.
    assert_eq!(known(&mut council), [[2, 1, 2], [1, 1, 2], [1, 1, 2], [1, 0, 3], [0, 0, 99]]);
    council.idle(HOUR);
    council.numbers.clear();
    assert_eq!(known(&mut council)[..3], [[2, 1, 2], [2, 1, 2], [1, 1, 2]]);
    for (change, standing) in
        [(AccessChange::FreezeClient(key(2)), 3), (AccessChange::RemoveClient(key(2)), 4)]
    {
        assert_eq!(council.enact(&[change.into()]), DONE);
        assert_eq!(known(&mut council)[..3], [[standing, 0, 2]; 3]);
    }
    assert_eq!(council.enact(&[AccessChange::RemoveOperator(key(12)).into()]), DONE);
    assert_eq!(
        [b"k\x0b", b"k\x0c"].map(|script| text(council.result(1, script))),
        ["\x01\0\x0b", "\x04\0\x0c"]
    );
    let id = quorate_crypto::genesis_ledger_id(&council.ledger.genesis);
    assert_eq!(council.result(1, b"d"), TransactionResult::Committed { output: id.0.into() });
}

#[test]
fn w7_a_query_sees_contracts_and_rights_as_its_snapshot_has_them() {
    let mut council = Council::with_scripts();
    let query = council.machine().state().keep().query("c1", key(1)).unwrap().unwrap();
    let narrow = LedgerChange::RemoveGrant { role: DEFAULT.into(), grant: Grant::EVERYTHING };
    assert_eq!(council.enact(&[pause("c2"), narrow]), DONE);
    assert_eq!(query.run(b"2.", LedgerTime(0)).unwrap().execution, Execution::committed("c1"));
}
