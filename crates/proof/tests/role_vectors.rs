//! Checks `docs/reference/vectors/roles.json`, the test vectors for applications, roles and budgets.
//! After a deliberate change, run the test with QUORATE_REWRITE=1 to regenerate the file.

use crate::kept;
use quorate_types::roles::{
    BUILT_IN, Budget, DAY_MS, Grant, KeyRange, LedgerChange, NO_CALL_OUTPUT, OVER_BUDGET_OUTPUT,
    PendingChanges, Permission, Rights, RoleKey, RoleNames, RoleRecord, RoleRefusal, Usage, Verb,
};
use quorate_types::{AccessChange, LedgerTime, Operation, OperationOutput, PublicKey};
use serde_json::{Value, json};

const CLIENT: PublicKey = PublicKey([0xe1; 32]);

fn range(text: &str) -> KeyRange {
    KeyRange::parse(text).unwrap()
}

fn acme() -> Grant {
    Grant { app: Some("kv".into()), range: range("acme/*").behind(1), rights: Rights::ReadWrite }
}

fn grant_json(grant: &Grant) -> Value {
    json!({
        "app": grant.app,
        "read": grant.rights.reads(),
        "write": grant.rights.writes(),
        "from": hex::encode(&grant.range.from),
        "to": grant.range.to.as_ref().map(hex::encode),
        "bytes": hex::encode(grant.to_bytes()),
    })
}

fn ranges() -> Vec<Value> {
    let texts = [
        "*",
        "acme/*",
        "orders",
        "a..m",
        "m..",
        "..m",
        "..",
        "a..b",
        "a.b",
        "größe/*",
        "a b",
        r"\x41",
        r"a\x2a",
        r"a\x5c",
        r"a\x2e.b",
        r"\x2ea\x2e..b\x2e",
        r"a\xff*",
        r"\xFF\xff*",
        r"a\x00",
        r"a..a\x00",
        r"..\x00",
        "a\u{202e}\n",
        "\u{3164}",
    ];
    let vector = |text| {
        let range = range(text);
        let to = range.to.as_ref().map(hex::encode);
        json!({ "text": text, "from": hex::encode(&range.from), "to": to, "shown": range.to_string() })
    };
    texts.map(vector).into()
}

fn bad_ranges() -> Vec<&'static str> {
    let texts =
        ["", "b..a", "a..a", "a*b", "**", "a*..b", "a..b*", "a...b", "a..b..c", r"a\b", r"\x1", r"\x+1"];
    assert!(texts.iter().all(|text| KeyRange::parse(text).is_err()));
    texts.into()
}

fn permissions() -> Vec<Value> {
    let (kv, tokens) = (Some("kv"), Some("tokens"));
    let cases = [
        (None, Verb::Read, None),
        (None, Verb::Write, None),
        (None, Verb::Call, None),
        (kv, Verb::Read, Some("*")),
        (kv, Verb::Read, Some("acme/*")),
        (kv, Verb::Write, None),
        (kv, Verb::Write, Some("acme/*")),
        (kv, Verb::Write, Some("m..")),
        (kv, Verb::Append, Some("orders")),
        (kv, Verb::Lock, Some("a..m")),
        (tokens, Verb::Read, Some("a*")),
        (tokens, Verb::Call, None),
        (None, Verb::Read, Some("a")),
        (kv, Verb::Call, Some("a")),
        (kv, Verb::Lock, None),
        (tokens, Verb::Append, Some("a")),
    ];
    let vector = |(app, verb, text): (Option<&str>, Verb, Option<&str>)| {
        let grants = Permission { app: app.map(str::to_owned), verb, range: text.map(range) }.grants();
        let grants = grants.map(|grants| grants.iter().map(grant_json).collect::<Vec<_>>());
        json!({ "app": app, "verb": verb.name(), "range": text, "grants": grants })
    };
    cases.map(vector).into()
}

/// What each operation of `transactions.json` needs.
fn needs() -> Vec<Value> {
    let (key, value, name, holder) = (|| b"k".to_vec(), || b"value".to_vec(), || b"job".to_vec(), [7; 16]);
    let operations = [
        Operation::Put { key: key(), value: value() },
        Operation::Delete { key: key() },
        Operation::Get { key: key() },
        Operation::Cas { key: key(), expected: None, value: value() },
        Operation::PutIfAbsent { key: key(), value: value() },
        Operation::Append { topic: b"t".into(), entry: b"entry".into() },
        Operation::Acquire { name: name(), holder, lasts_ms: 15_000, about: b"host-a".into() },
        Operation::Release { name: name(), holder },
        Operation::Guard { name: name(), fence: 1 << 20 },
        Operation::Holds { name: name() },
        Operation::Expire { key: key(), lasts_ms: 60_000 },
    ];
    let vector = |(operation, kind): (&Operation, u8)| {
        let need = operation.need();
        json!({
            "operation": kind,
            "read": need.rights.reads(),
            "write": need.rights.writes(),
            "key": hex::encode([&[need.kind], need.name].concat()),
            "text": need.to_string(),
        })
    };
    operations.iter().zip(1..).map(vector).collect()
}

fn changes() -> Vec<(&'static str, LedgerChange)> {
    let role = || "acme".to_owned();
    vec![
        ("add the application kv", LedgerChange::AddApplication("kv".into())),
        ("let acme write acme/*", LedgerChange::AddGrant { role: role(), grant: acme() }),
        (
            "remove the first grant of default",
            LedgerChange::RemoveGrant { role: "default".into(), grant: Grant::EVERYTHING },
        ),
        ("give acme to the client", LedgerChange::GiveRole { role: role(), client: CLIENT }),
        ("take acme from the client", LedgerChange::TakeRole { role: role(), client: CLIENT }),
        ("give acme 10 MiB a day", LedgerChange::SetBudget { role: role(), budget: Budget(10 << 20) }),
        ("give acme no limit", LedgerChange::SetBudget { role: role(), budget: Budget::UNLIMITED }),
    ]
}

fn pending() -> Value {
    let changes = changes().into_iter().map(|(_, change)| change);
    let changes = [AccessChange::SetApprovals(2).into()].into_iter().chain(changes).collect();
    let leaf = PendingChanges { proposer: CLIENT, until: LedgerTime(99), approvals: vec![CLIENT], changes };
    json!({ "what": "two required approvals, then all of `changes`; until 99", "bytes": hex::encode(leaf.to_bytes()) })
}

fn usage(time: u64, bytes: u64) -> Usage {
    let mut usage = Usage { time: LedgerTime(time), sum: 0 };
    usage.charge(bytes);
    usage
}

fn leaves() -> Vec<Value> {
    let record = RoleRecord { budget: Budget(10 << 20), grants: 1 };
    let names = RoleNames(vec!["acme".into(), "auditor".into()]);
    let leaves = [
        ("the added application kv", RoleKey::Application("kv"), BUILT_IN.to_vec()),
        ("the role acme: 10 MiB a day, one grant", RoleKey::Role("acme"), record.to_bytes()),
        ("its grant to write acme/*", RoleKey::Grant("acme", &acme()), Vec::new()),
        ("the client's roles: acme and auditor", RoleKey::Roles(CLIENT), names.to_bytes()),
        ("the client's usage: 1,500 bytes at time 99", RoleKey::Usage(CLIENT), usage(99, 1_500).to_bytes()),
    ];
    let vector = |(what, key, value): (&str, RoleKey<'_>, Vec<u8>)| json!({ "what": what, "key": hex::encode(key.to_bytes()), "value": hex::encode(value) });
    leaves.map(vector).into()
}

fn draining() -> Vec<Value> {
    let (start, huge) = (1_700_000_000_000, 1 << 52);
    let cases = [
        (1_000, 1_500, start - 1),
        (1_000, 1_500, start + DAY_MS / 2),
        (1_000, 1_500, start + DAY_MS / 2 + 1),
        (1_000, 1_500, start + 2 * DAY_MS),
        (0, 0, start + DAY_MS),
        (huge, huge + 1, start + 7),
    ];
    let vector = |(budget, bytes, time)| {
        let (before, limit) = (usage(start, bytes), Budget(budget));
        let after = before.drained(limit, LedgerTime(time));
        json!({
            "leaf": hex::encode(before.to_bytes()),
            "budget": budget,
            "time_ms": time,
            "drained": hex::encode(after.to_bytes()),
            "used": after.bytes(),
            "exhausted": after.exhausts(limit),
            "wait_ms": after.wait_ms(limit),
        })
    };
    cases.map(vector).into()
}

#[test]
fn the_vectors_of_roles_are_current() {
    let change =
        |(what, change)| json!({ "what": what, "payload": hex::encode(LedgerChange::to_payload(&[change])) });
    let refusals = (0..=u8::MAX).filter_map(RoleRefusal::from_code);
    let refusals = refusals.map(|refusal| json!({ "code": refusal.code(), "text": refusal.to_string() }));
    let vectors = json!({
        "client": hex::encode(CLIENT.0),
        "ranges": ranges(),
        "bad_ranges": bad_ranges(),
        "permissions": permissions(),
        "needs": needs(),
        "changes": changes().into_iter().map(change).collect::<Vec<_>>(),
        "pending": pending(),
        "refusals": refusals.collect::<Vec<_>>(),
        "outputs": {
            "kv": hex::encode(OperationOutput::list_to_bytes(&[])),
            "no_call": hex::encode(NO_CALL_OUTPUT),
            "over_budget": hex::encode(OVER_BUDGET_OUTPUT),
        },
        "leaves": leaves(),
        "draining": draining(),
    });
    kept::compare("roles.json", &vectors);
}
