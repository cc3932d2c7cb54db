//! Checks `docs/reference/vectors/contracts.json`, the test vectors for the layouts of contracts.
//! With QUORATE_REWRITE=1, the test first writes the file.

use quorate_crypto::sha256;
use quorate_types::contracts::{
    BUSY_OUTPUT, CallContext, ContractChange, ContractKey, ContractRecord, ContractRefusal, Module,
    PAUSED_OUTPUT, Pruned, Pruning, Reserve, Totals, check_name, upload_payload,
};
use quorate_types::roles::{LedgerChange, PendingChanges, RoleKey};
use quorate_types::{Digest, LedgerTime, PublicKey, Seq, TransactionId};
use serde_json::{Value, json};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/vectors/contracts.json");
const NAME: &str = "tokens";
const CLIENT: PublicKey = PublicKey([0xe1; 32]);
const REPLACED: Digest = Digest([0xe4; 32]);
/// The empty module.
const PARTS: [&[u8]; 2] = [b"\0asm", &[1, 0, 0, 0]];

fn module() -> Module {
    Module { hash: sha256(&PARTS.concat()), bytes: 8, parts: PARTS.map(sha256).to_vec() }
}

fn changes() -> [(&'static str, LedgerChange); 4] {
    let deploy = |replaces| ContractChange::Deploy { name: NAME.into(), module: module(), replaces };
    [
        ("deploy tokens", deploy(None).into()),
        ("upgrade tokens from `replaced`", deploy(Some(REPLACED)).into()),
        ("pause tokens", ContractChange::Pause { name: NAME.into() }.into()),
        ("resume tokens", ContractChange::Resume { name: NAME.into(), hash: module().hash }.into()),
    ]
}

fn pending() -> Value {
    let changes = changes().map(|(_, change)| change).to_vec();
    let leaf = PendingChanges { proposer: CLIENT, until: LedgerTime(99), approvals: vec![CLIENT], changes };
    json!({ "what": "all of `changes`; until 99", "bytes": hex::encode(leaf.to_bytes()) })
}

fn names() -> Vec<Value> {
    let (longest, too_long) = ("a".repeat(32), "a".repeat(33));
    let good = ["a", "tokens-2", "quorate", longest.as_str()];
    let bad = ["", "2a", "-a", "Tokens", "a_b", "a.b", "a\n", too_long.as_str()];
    let names = good.into_iter().chain(bad).chain(["members", "kv", "coord", "quorate-a"]);
    let refusal = |name: &str| check_name(name).err().map(ContractRefusal::code);
    names.map(|name| json!({ "name": name, "refusal": refusal(name) })).collect()
}

fn leaves() -> [Value; 6] {
    let application = || RoleKey::Application(NAME).to_bytes();
    let record = |paused| ContractRecord { paused, deployed: Seq::new(258), module: module() }.to_bytes();
    let totals = Totals { contracts: 2, running_bytes: 8 }.to_bytes();
    let reserve = || Reserve { taken: 1_500, time: LedgerTime(99) }.to_bytes();
    let leaves = [
        ("tokens, deployed in block 258", application(), record(false)),
        ("the same, paused", application(), record(true)),
        ("two contracts, and 8 bytes that run", ContractKey::Totals.to_bytes(), totals),
        ("the ledger's reserve lacks 1,500 at time 99", ContractKey::Reserve(None).to_bytes(), reserve()),
        ("so does the client's", ContractKey::Reserve(Some(CLIENT)).to_bytes(), reserve()),
        ("the first part", ContractKey::Part(sha256(PARTS[0])).to_bytes(), PARTS[0].to_vec()),
    ];
    leaves
        .map(|(what, key, leaf)| json!({ "what": what, "key": hex::encode(key), "value": hex::encode(leaf) }))
}

fn input() -> Value {
    let payload = br#"{"balance":{}}"#;
    let context = CallContext {
        contract: NAME,
        client: CLIENT,
        sender: PublicKey([0xe2; 32]),
        height: Seq::new(259),
        index: 3,
        time: LedgerTime(1_700_000_000_000),
        id: TransactionId([0xe3; 32]),
    };
    json!({
        "contract": context.contract,
        "client": hex::encode(context.client.0),
        "sender": hex::encode(context.sender.0),
        "height": context.height.get(),
        "index": context.index,
        "time_ms": context.time.0,
        "id": hex::encode(context.id.0),
        "payload": hex::encode(payload),
        "bytes": hex::encode(context.input(payload)),
        "message_to_escrow": hex::encode(context.message((NAME, "escrow"), payload)),
    })
}

/// Both name the hash `replaced`.
fn pruning() -> Value {
    let pruning = Pruning { from: REPLACED };
    let outputs = [None, Some(pruning)].map(|next| hex::encode(Pruned { parts: 3, next }.to_bytes()));
    json!({ "payload": hex::encode(pruning.to_payload()), "outputs_for_3_parts": outputs })
}

#[test]
fn the_vectors_of_contracts_are_current() {
    let upload =
        |part: &[u8]| json!({ "part": hex::encode(part), "payload": hex::encode(upload_payload(part)) });
    let change = |(what, change): (&str, LedgerChange)| {
        let payload = LedgerChange::to_payload(&[change]);
        json!({ "what": what, "payload": hex::encode(payload) })
    };
    let refusal = |refusal: ContractRefusal| json!({ "code": refusal.code(), "text": refusal.to_string() });
    let refusals: Vec<_> = (0..=u8::MAX).filter_map(ContractRefusal::from_code).map(refusal).collect();
    let small_reserves =
        [None, Some(CLIENT)].map(|owner| hex::encode(ContractKey::SmallReserve(owner).to_bytes()));
    let vectors = json!({
        "client": hex::encode(CLIENT.0),
        "replaced": hex::encode(REPLACED.0),
        "uploads": PARTS.map(upload),
        "changes": changes().map(change),
        "pending": pending(),
        "names": names(),
        "refusals": refusals,
        "leaves": leaves(),
        "input": input(),
        "pruning": pruning(),
        "small_reserves": small_reserves,
        "outputs": { "busy": hex::encode(BUSY_OUTPUT), "paused": hex::encode(PAUSED_OUTPUT) },
    });
    let text = serde_json::to_string_pretty(&vectors).unwrap() + "\n";
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(FILE, &text).unwrap();
    }
    assert!(std::fs::read_to_string(FILE).unwrap() == text, "contracts.json differs: a format changed");
}
