//! A10 to A17: applications, roles, budgets and the limit on `expire`.

mod budgets;

use super::*;
use crate::testing::{append, get, outputs, program_of};
use crate::{Application, Execution, Namespace, TransactionContext};
use quorate_types::roles::{
    self, Budget, DEFAULT, Grant, KeyRange, LedgerChange, Permission, Rights, RoleKey, RoleRefusal, Verb,
};
use quorate_types::{OperationOutput, Operations};

fn grant(app: &str, rights: Rights, range: KeyRange) -> Grant {
    Grant { app: Some(app.to_owned()), range, rights }
}

fn add(role: &str, grant: Grant) -> LedgerChange {
    LedgerChange::AddGrant { role: role.to_owned(), grant }
}

fn remove(role: &str, grant: Grant) -> LedgerChange {
    LedgerChange::RemoveGrant { role: role.to_owned(), grant }
}

fn allow(role: &str, verb: Verb, range: &str) -> Vec<LedgerChange> {
    let permission = Permission { app: Some("kv".into()), verb, range: KeyRange::parse(range).ok() };
    permission.grants().unwrap().into_iter().map(|grant| add(role, grant)).collect()
}

fn give(role: &str, client: u8) -> LedgerChange {
    LedgerChange::GiveRole { role: role.to_owned(), client: key(client) }
}

fn take(role: &str, client: u8) -> LedgerChange {
    LedgerChange::TakeRole { role: role.to_owned(), client: key(client) }
}

fn failure(reason: FailReason, operation: u32, output: &[u8]) -> TransactionResult {
    TransactionResult::Failed { reason, operation, output: output.to_vec() }
}

fn denied(operation: u32) -> TransactionResult {
    failure(FailReason::Application, operation, &[0; 4])
}

fn acquire(name: &str) -> Operation {
    Operation::Acquire { name: name.into(), holder: [1; 16], lasts_ms: 5_000, about: Vec::new() }
}

impl Council {
    /// A ledger whose role `default` allows nothing.
    fn without_default() -> Self {
        let mut council = Self::with_rules(1, 4);
        council.make([remove(DEFAULT, Grant::EVERYTHING)]);
        council
    }

    fn call(&mut self, sender: u8, app: &str, payload: Vec<u8>) -> TransactionResult {
        let signed = self.transaction(sender, app, payload);
        self.ledger.block(self.ledger.time(), vec![signed]).results[0].clone()
    }

    fn kv(&mut self, sender: u8, operations: impl Into<Vec<Operation>>) -> TransactionResult {
        self.call(sender, "kv", Operations(operations.into()).to_payload())
    }

    fn try_make(&mut self, changes: impl Into<Vec<LedgerChange>>) -> TransactionResult {
        self.call(10, governance::APP, LedgerChange::to_payload(&changes.into()))
    }

    fn make(&mut self, changes: impl Into<Vec<LedgerChange>>) {
        assert_eq!(self.try_make(changes), TransactionResult::Committed { output: Vec::new() });
    }

    fn refuses(&mut self, change: LedgerChange, code: u8) {
        assert_eq!(
            self.try_make([change.clone()]),
            failure(FailReason::Application, 0, &[code]),
            "{change:?}"
        );
    }
}

/// Compares the index of grants with a search of all grants, for all short keys and ranges. Half of
/// the rounds put a long prefix before the keys, which the index compares in another way.
#[test]
fn the_range_check_agrees_with_enumerated_keys() {
    let mut seed = quorate_crypto::sha256(b"ranges");
    let mut below = |count: usize| {
        seed = quorate_crypto::sha256(&seed.0);
        usize::from(seed.0[0]) % count
    };
    let (mut council, mut held, mut seen) = (Council::without_default(), Vec::new(), BTreeSet::new());
    council.make([give("a", 1), give("b", 1)]);
    for round in 0..200 {
        let prefix = &[0xff; 7][..round % 2 * 7];
        let bytes = || [&[][..], &[0], &[1], &[0xff]].into_iter();
        let keys = bytes().flat_map(|one| bytes().map(move |two| [prefix, one, two].concat()));
        let keys: Vec<_> = keys.collect::<BTreeSet<_>>().into_iter().collect();
        // A range from one key to another, as positions. The position after the last stands for no end.
        let spans: Vec<_> =
            (0..keys.len()).flat_map(|from| (from + 1..=keys.len()).map(move |to| from..to)).collect();
        let range = |span: &std::ops::Range<usize>| KeyRange {
            from: keys[span.start].clone(),
            to: keys.get(span.end).cloned(),
        };
        let mut changes: Vec<_> = held.drain(..).map(|(role, grant)| remove(role, grant)).collect();
        let mut granted = Vec::new();
        for _ in 0..=below(8) {
            let (role, span) = ([DEFAULT, "a", "b", "other"][below(4)], spans[below(spans.len())].clone());
            let rights = [Rights::Read, Rights::Write, Rights::ReadWrite][below(3)];
            let made = (role, grant("kv", rights, range(&span)));
            changes.push(add(role, made.1.clone()));
            held.extend((!held.contains(&made)).then_some(made));
            granted.extend((role != "other").then_some((rights, span)));
        }
        council.make(changes);
        let state = council.machine().state();
        let (rights, elsewhere) = (state.rights(&key(1), "kv"), state.rights(&key(1), "tokens"));
        for span in &spans {
            let has = |right, span: &std::ops::Range<usize>| {
                granted
                    .iter()
                    .any(|(rights, held)| rights.include(right) && span.clone().all(|at| held.contains(&at)))
            };
            let expected = |span| {
                let (reads, writes) = (has(Rights::Read, span), has(Rights::Write, span));
                [reads, writes, reads && writes]
            };
            let asked = [Rights::Read, Rights::Write, Rights::ReadWrite];
            let first = span.start..span.start + 1;
            assert_eq!(
                asked.map(|asked| rights.may(asked, &range(span))),
                expected(span),
                "{held:?} {span:?}"
            );
            assert_eq!(
                asked.map(|asked| rights.may_key(asked, &keys[span.start])),
                expected(&first),
                "{held:?} {span:?}"
            );
            let needs: Vec<_> =
                span.clone().rev().chain(span.clone()).map(|at| (asked[at % 3], keys[at].clone())).collect();
            let lacked = needs.iter().position(|(asked, key)| !rights.may_key(*asked, key));
            assert_eq!(rights.first_lacked(&needs), lacked, "{held:?} {span:?}");
            assert!(!elsewhere.may_key(Rights::Read, &keys[span.start]));
            seen.insert(expected(span));
        }
    }
    assert_eq!(seen.len(), 4);
}

#[test]
fn version_3_finds_the_new_changes_malformed_before_any_other_check() {
    let mut council = Council::new(1);
    let payload = LedgerChange::to_payload(&[add_client(20).into(), give("a", 1)]);
    for sender in [1, 10] {
        assert_eq!(
            council.call(sender, governance::APP, payload.clone()),
            failure(FailReason::Malformed, 0, &[])
        );
    }
    let asked = council.transaction(10, governance::APP, payload).transaction;
    assert!(council.machine().state().admission_control().needs_later_rules(&asked));
    assert!(!Council::with_rules(1, 4).machine().state().admission_control().needs_later_rules(&asked));
}

#[test]
fn each_operation_needs_its_right_and_all_are_checked_first() {
    let operations = [
        put("a", "v"),
        get("a"),
        Operation::Cas { key: b"a".into(), expected: None, value: Vec::new() },
        Operation::PutIfAbsent { key: b"a".into(), value: Vec::new() },
        Operation::Expire { key: b"a".into(), lasts_ms: 1_000 },
        Operation::Delete { key: b"a".into() },
        append("a", "e"),
        acquire("a"),
        Operation::Release { name: b"a".into(), holder: [1; 16] },
        Operation::Guard { name: b"a".into(), fence: 0 },
        Operation::Holds { name: b"a".into() },
    ];
    let mut council = Council::without_default();
    for (client, verb) in (1..).zip([Verb::Read, Verb::Write, Verb::Append, Verb::Lock]) {
        council.make([allow(verb.name(), verb, "a"), vec![give(verb.name(), client)]].concat());
    }
    council.make([add("call", grant("kv", Rights::Write, KeyRange::ALL)), give("call", 5)]);
    let allowed = [1, 2, 3, 4, 5, 6].map(|client| {
        let mark = |operation: &Operation| {
            if council.kv(client, [operation.clone()]) == denied(0) { '-' } else { 'x' }
        };
        operations.iter().map(mark).collect::<String>()
    });
    assert_eq!(
        allowed,
        ["-x-------xx", "xxxxxx-----", "------x----", "-------xxxx", "x---xxxxx--", "-----------"]
    );
    let mismatch = Operation::Cas { key: b"a".into(), expected: Some(b"other".into()), value: Vec::new() };
    assert_eq!(council.kv(2, [put("a", "new"), mismatch, put("a\0", "v")]), denied(2));
    assert_eq!(council.ledger.snapshot().kv_get(b"a").unwrap(), None);
    assert_eq!(outputs(&council.kv(6, [])), []);
}

#[test]
fn only_a_reader_learns_who_holds_a_lease() {
    let mut council = Council::without_default();
    council.make([allow("lock", Verb::Lock, "*"), vec![give("lock", 1), give("lock", 2)]].concat());
    council.make([add("call", grant("kv", Rights::Write, KeyRange::ALL)), give("call", 3)]);
    let held = OperationOutput::list_to_bytes(&outputs(&council.kv(1, [acquire("l")])));
    assert_eq!(council.kv(2, [acquire("l")]), failure(FailReason::LeaseHeld, 0, &held));
    assert_eq!(council.kv(3, [acquire("l")]), failure(FailReason::LeaseHeld, 0, &[0; 4]));
}

#[test]
fn roles_apply_from_the_next_block_and_survive_a_rotation_and_a_restart() {
    let mut council = Council::without_default();
    let (write, changes) = (Operations(vec![put("k", "v")]).to_payload(), allow("a", Verb::Write, "k"));
    council.make(changes);
    let with_change = |council: &mut Council, change, sender| {
        let change = council.transaction(10, governance::APP, LedgerChange::to_payload(&[change]));
        let block = vec![change, council.transaction(sender, "kv", write.clone())];
        council.ledger.block(council.ledger.time(), block)
    };
    assert_eq!(with_change(&mut council, give("a", 1), 1).results[1], denied(0));
    council.rotate(1, 21, false).unwrap();
    assert!(council.writes(1) && council.writes(21));
    let header = council.ledger.block(council.ledger.time(), Vec::new()).header.clone();
    let (height, header_hash) = (header.height, quorate_crypto::header_hash(&header));
    let stored = crate::StoredState { height, header_hash, tree: council.ledger.snapshot().tree };
    council.ledger.machine.install(stored, &header).unwrap();
    assert_ne!(with_change(&mut council, take("a", 21), 21).results[1], denied(0));
    assert_eq!([1, 21].map(|sender| council.kv(sender, [put("k", "v")])), [denied(0), denied(0)]);
    council.make([give("a", 21), give("a", 11)]);
    council.make([AccessChange::RemoveClient(key(21)).into(), AccessChange::RemoveOperator(key(11)).into()]);
    assert_eq!(council.machine().state().of_kind(&RoleKey::CLIENT_ROLES, &[]).count(), 0);
    council.refuses(give("a", 1), Refusal::NoSuchClient.code());
}

#[test]
fn the_first_change_of_default_writes_out_its_rights() {
    let mut council = Council::with_rules(1, 4);
    council.make([
        LedgerChange::SetBudget { role: DEFAULT.into(), budget: Budget(1 << 20) },
        give("z", 1),
        give("a", 1),
    ]);
    assert_eq!(council.machine().state().role(DEFAULT).grants, [Grant::EVERYTHING]);
    assert!(council.writes(1) && council.machine().state().reads_everything(&key(1)));
    council.make([remove(DEFAULT, Grant::EVERYTHING), add("a", grant("kv", Rights::Read, KeyRange::ALL))]);
    assert_eq!(council.kv(1, [put("k", "v")]), denied(0));
    let state = council.machine().state();
    assert!(!state.reads_everything(&key(1)));
    assert_eq!(state.role_names("").collect::<Vec<_>>(), ["a", DEFAULT, "z"]);
    assert_eq!(state.role_names(DEFAULT).collect::<Vec<_>>(), ["z"]);
}

#[test]
fn impossible_changes_are_refused() {
    let mut council = Council::with_rules(1, 4);
    let read = |range| grant("kv", Rights::Read, range);
    let numbered = |number: u16| add("full", read(KeyRange::key(&number.to_be_bytes())));
    council.make(
        (0..256).map(numbered).chain((0..64).map(|number| give(&number.to_string(), 1))).collect::<Vec<_>>(),
    );
    council.make([numbered(0), give("0", 1), add(&"n".repeat(64), read(KeyRange::key(&[7; 256])))]);
    for (change, refusal) in [
        (LedgerChange::AddApplication("kv".into()), RoleRefusal::ApplicationExists),
        (LedgerChange::AddApplication("members".into()), RoleRefusal::NotBuiltIn),
        (add("a", grant("members", Rights::Read, KeyRange::ALL)), RoleRefusal::NoSuchApplication),
        (add("", Grant::EVERYTHING), RoleRefusal::BadRoleName),
        (give(&"n".repeat(65), 2), RoleRefusal::BadRoleName),
        (give("a\n", 2), RoleRefusal::BadRoleName),
        (add("a", read(KeyRange { from: vec![1], to: Some(vec![1]) })), RoleRefusal::BadRange),
        (add("a", read(KeyRange::key(&[7; 257]))), RoleRefusal::BadRange),
        (add("a", Grant { app: None, ..read(KeyRange::key(b"a")) }), RoleRefusal::BadRange),
        (numbered(256), RoleRefusal::TooManyGrants),
        (remove(DEFAULT, Grant::READ_EVERYTHING), RoleRefusal::NoSuchGrant),
        (give("64", 1), RoleRefusal::TooManyRoles),
        (take("0", 2), RoleRefusal::RoleNotHeld),
        (give(DEFAULT, 2), RoleRefusal::DefaultRole),
        (take(DEFAULT, 2), RoleRefusal::DefaultRole),
    ] {
        council.refuses(change, refusal.code());
    }
    council.refuses(give("a", 99), Refusal::NoSuchClient.code());
    assert_eq!(council.machine().state().role("full").grants.len(), 256);
}

#[test]
fn a_late_approval_restores_no_other_right() {
    let mut council = Council::with_rules(2, 4);
    let propose = |council: &mut Council, change| council.ask(10, LedgerChange::to_payload(&[change])).0;
    let late = propose(&mut council, add(DEFAULT, Grant::READ_EVERYTHING));
    let revocation = propose(&mut council, remove(DEFAULT, Grant::EVERYTHING));
    assert_eq!(council.machine().state().access_proposals().count(), 2);
    assert!(council.writes(1));
    assert_eq!((council.approve(11, revocation), council.approve(11, late)), (Ok(()), Ok(())));
    assert_eq!(council.kv(1, [get("k"), put("k", "v")]), denied(1));
}

/// Reports who calls it, and passes the payload on to `kv`.
struct Custom;

impl Application for Custom {
    fn name(&self) -> &str {
        "custom"
    }

    fn execute(&self, context: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        match crate::kv::Kv.execute(context, payload, state) {
            Execution::Committed { .. } => {
                Execution::committed([state.client().0[0], state.has_role("mint").into()])
            }
            failed => failed,
        }
    }
}

fn custom_ledger() -> Council {
    let genesis = Genesis { app: "custom".into(), ..genesis() };
    let mut ledger = Ledger::of(genesis, program_of(Custom));
    for (number, version) in (0..).zip(2..=4) {
        ledger.ask_to_raise(number, &ledger.raise_to(raise::LEDGER, version));
    }
    Council { ledger, numbers: BTreeMap::new() }
}

#[test]
fn a_custom_application_needs_the_right_to_call_and_decides_the_rest() {
    let (mut council, payload) = (custom_ledger(), Operations(vec![put("k", "v"), get("k")]).to_payload());
    let call = |role| add(role, grant("custom", Rights::Write, KeyRange::ALL));
    let part = add("part", grant("custom", Rights::ReadWrite, KeyRange::prefix(&[1])));
    council.make([remove(DEFAULT, Grant::EVERYTHING), call("mint"), call("pay"), part]);
    council.make([give("mint", 1), give("pay", 2), give("part", 3)]);
    council.rotate(1, 21, true).unwrap();
    let committed = |output: [u8; 2]| TransactionResult::Committed { output: output.into() };
    assert_eq!(
        [21, 2, 3].map(|sender| council.call(sender, "custom", payload.clone())),
        [committed([1, 1]), committed([2, 0]), failure(FailReason::Application, 0, roles::NO_CALL_OUTPUT)]
    );
}

#[test]
fn an_added_kv_runs_from_the_next_block_with_its_own_keys_and_obligations() {
    let (mut council, write) = (custom_ledger(), Operations(vec![put("k", "v")]).to_payload());
    let added = LedgerChange::to_payload(&[LedgerChange::AddApplication("kv".into())]);
    let block =
        vec![council.transaction(10, governance::APP, added), council.transaction(1, "kv", write.clone())];
    let results = council.ledger.block(council.ledger.time(), block).results.clone();
    assert_eq!(results[1], failure(FailReason::Malformed, 0, &[]));
    assert_eq!(council.machine().state().applications(), ["custom", "kv"]);
    council.call(1, "custom", write);
    let expire = Operation::Expire { key: b"k".into(), lasts_ms: 4 };
    let existed = |existed| OperationOutput::Done { existed };
    assert_eq!(outputs(&council.kv(1, [put("k", "1")])), [existed(false)]);
    assert_eq!(outputs(&council.kv(1, [put("k", "2"), expire])), [existed(true), existed(true)]);
    let due = council.ledger.time() + 4;
    assert_eq!(council.machine().pending_work().obligation, Some(LedgerTime(due)));
    council.ledger.block(due, Vec::new());
    outputs(&council.kv(1, [put("other", "v")]));
    let has = |key| council.ledger.snapshot().get(&key).unwrap().is_some();
    assert_eq!((has(StateKey::Kv(b"k")), has(StateKey::Of("custom", b"\x01k"))), (false, true));
}

#[test]
fn the_expires_of_a_block_share_a_limit_from_version_4() {
    let expire = |key: &str, times| vec![Operation::Expire { key: key.into(), lasts_ms: HOUR }; times];
    let large = |key: &str, bytes| Operation::Put { key: key.into(), value: vec![7; bytes] };
    let too_much = |operation| Some((FailReason::LimitExceeded, operation));
    for (version, expected) in [
        (3, [Some((FailReason::LeaseLost, 400)), None, None, None, None]),
        (4, [Some((FailReason::LeaseLost, 400)), too_much(112), None, too_much(1), None]),
    ] {
        let mut council = Council::with_rules(1, version);
        council.kv(1, [large("large", 128 << 10), large("small", 10 << 10)]);
        let block = [
            [expire("large", 400), vec![Operation::Guard { name: Vec::new(), fence: 0 }]].concat(),
            expire("large", 113),
            [expire("small", 1), expire("absent", 9)].concat(),
            expire("small", 2),
            [vec![large("own", 200_000)], expire("own", 1)].concat(),
        ];
        let block = block.map(|operations| council.transaction(1, "kv", Operations(operations).to_payload()));
        let results = council.ledger.block(council.ledger.time(), block.into()).results.clone();
        let failures = results.iter().map(|result| match result {
            TransactionResult::Failed { reason, operation, .. } => Some((*reason, *operation)),
            _ => None,
        });
        assert_eq!(failures.collect::<Vec<_>>(), expected);
        outputs(&council.kv(1, expire("large", 512)));
    }
}

#[test]
fn the_new_requests_of_coord_fail_until_operators_upgrade_it() {
    use quorate_types::coord::{self, Request};
    let upgrade = |name: &str| LedgerChange::UpgradeApplication(name.into());
    let advance = coord::encode_requests(&[Request::Advance(9)], 0);
    let malformed = failure(FailReason::Malformed, 0, &[]);

    let mut older = Council::with_rules(1, 6);
    older.make([LedgerChange::AddApplication(coord::APP.into())]);
    assert_eq!(older.try_make([upgrade("coord")]), malformed);
    assert_eq!(older.call(1, coord::APP, advance.clone()), malformed);

    let mut council = Council::with_rules(1, 7);
    council.refuses(upgrade("coord"), RoleRefusal::NoSuchApplication.code());
    council.refuses(upgrade("kv"), RoleRefusal::NoUpgrade.code());
    council.make([LedgerChange::AddApplication(coord::APP.into())]);
    assert_eq!(council.call(1, coord::APP, advance.clone()), malformed);
    council.make([upgrade("coord")]);
    council.refuses(upgrade("coord"), RoleRefusal::NoUpgrade.code());
    let TransactionResult::Committed { output } = council.call(1, coord::APP, advance) else { panic!() };
    assert_eq!(coord::Output::from_bytes(&output).unwrap().head.revision, 9);
}

#[test]
fn coord_keeps_its_first_prices_and_limits_until_version_7() {
    use quorate_types::coord::{self, Code, Ending, LeaseGrant, Op, Put, Request};
    let put =
        |key: u8| Op::Put(Put { key: vec![key], value: Some(vec![7; 200 << 10]), lease: Some(1) }).into();
    let lease =
        LeaseGrant { id: 1, ttl_s: 5, scope: KeyRange::ALL, ending: Ending::Delete, note: Vec::new() };
    for (version, expected) in [(6, [Code::LeaseFull, Code::Short]), (7, [Code::Done; 2])] {
        let mut council = Council::with_rules(1, version);
        council.make([LedgerChange::AddApplication(coord::APP.into())]);
        let mut code = |request: Request, length| {
            let result = council.call(1, coord::APP, coord::encode_requests(&[request], length));
            let TransactionResult::Committed { output } = result else { panic!("{result:?}") };
            coord::Output::from_bytes(&output).unwrap().outcomes[0].code
        };
        assert_eq!(code(Request::Grant(lease.clone()), 64), Code::Done);
        (0..10).for_each(|key| assert_eq!(code(put(key), 0), Code::Done));
        let found = [code(put(10), 0), code(Op::Delete(KeyRange::ALL).into(), 50_000)];
        assert_eq!(found, expected, "version {version}");
    }
}
