//! Builds the seed inputs for the fuzz corpora. Some are messages and files from a cluster that ran
//! the real code. Others are inputs that have revealed bugs.

use crate::mutate::Random;
use crate::store::samples;
use crate::{bundle, member, receipt};
use quorate_codec::{encode, encode_message, encode_record};
use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};
use quorate_proof::genesis_file;
use quorate_types::contracts::{ContractChange, ContractRecord, Module, Reserve, Totals};
use quorate_types::operation::{OperationOutput, StoredValue};
use quorate_types::roles::{
    Budget, Grant, KeyRange, LedgerChange, PendingChanges, Rights, RoleNames, RoleRecord, Usage,
};
use quorate_types::{
    AccessChange, AccessRequest, Approval, Change, Digest, Governance, KeyRecord, LedgerTime, Message,
    NamedKey, Number, Operation, Operations, OperatorRecord, PublicKey, Raise, RaiseTarget, Record,
    RegistryMode, Seq, SessionId, SessionLeaf, Signature, StateKey, TopicLeaf, TransactionResult,
    ViewTimeouts,
};
use std::collections::BTreeMap;

/// An initial input for the fuzzer: the name of the fuzz target, a file name, and the input bytes.
pub type Seed = (&'static str, String, Vec<u8>);

/// All seeds.
pub fn all() -> Vec<Seed> {
    let mut seeds = Vec::new();
    messages_and_records(&mut seeds);
    fixed_layouts(&mut seeds);
    texts(&mut seeds);
    sequences(&mut seeds);
    seeds.extend(bundle::samples().map(|(name, payload)| ("bundle", name.to_owned(), payload)));
    seeds.extend(crate::contract::samples().map(|(name, module)| ("contract", name.to_owned(), module)));
    seeds.extend(crate::agent::samples().map(|(name, bytes)| ("agent", name.to_owned(), bytes)));
    seeds.extend(crate::sealed::samples().map(|(target, name, bytes)| (target, name.to_owned(), bytes)));
    regressions(&mut seeds);
    #[cfg(feature = "transport")]
    network_inputs(&mut seeds);
    seeds
}

fn tagged(tag: u8, bytes: &[u8]) -> Vec<u8> {
    [&[tag], bytes].concat()
}

fn messages_and_records(seeds: &mut Vec<Seed>) {
    let (messages, records, blocks) = samples();
    for (number, message) in messages.iter().enumerate() {
        seeds.push(("message", format!("sent-{number:02}"), encode_message(message)));
    }
    let mut kinds: BTreeMap<u8, &Record> = BTreeMap::new();
    for record in records {
        kinds.insert(encode_record(record)[3], record);
    }
    for (kind, record) in kinds {
        seeds.push(("record", format!("logged-{kind:02}"), encode_record(record)));
    }
    let Some(stored) = blocks.last() else { return };
    let block = &stored.block;
    let mut values = vec![encode(stored), encode(block), encode(&block.header)];
    for message in messages {
        match message {
            Message::BlockCertificate(certificate) => values.push(tagged(3, &encode(certificate))),
            Message::Block(certified) => values.push(tagged(4, &encode(certified))),
            Message::Vote(signed) => values.push(tagged(5, &encode(signed))),
            _ => {}
        }
    }
    if let Some(batch) = &block.batch {
        values.push(encode(&batch.transactions[0]));
        values.push(encode(batch));
    }
    let tags = [Some(0), Some(1), Some(2)];
    let last = values.len() - 2;
    for (number, value) in values.into_iter().enumerate() {
        let tag =
            tags.get(number).copied().flatten().or((number >= last).then_some(6 + u8::from(number > last)));
        let bytes = tag.map_or(value.clone(), |tag| tagged(tag, &value));
        seeds.push(("vocabulary", format!("stored-{number:02}"), bytes));
    }
}

/// One example of each kind of `AccessChange`.
fn changes() -> Vec<AccessChange> {
    let named = |id: u8| NamedKey { name: format!("{id}"), key: PublicKey([id; 32]) };
    vec![
        AccessChange::AddClient(named(1)),
        AccessChange::RemoveClient(PublicKey([2; 32])),
        AccessChange::FreezeClient(PublicKey([3; 32])),
        AccessChange::UnfreezeClient(PublicKey([3; 32])),
        AccessChange::AddOperator { operator: named(4), spare_of: Some(PublicKey([5; 32])) },
        AccessChange::RemoveOperator(PublicKey([5; 32])),
        AccessChange::SetApprovals(2),
        AccessChange::SetRegistry(RegistryMode::Open),
        AccessChange::SetMemberAddress { member: "bob".to_owned(), peer: Some("b:1".to_owned()), api: None },
        AccessChange::SetViewTimeouts { first_ms: 1_000, longest_ms: 8_000 },
        AccessChange::EndLease(b"job".to_vec()),
    ]
}

fn fixed_layouts(seeds: &mut Vec<Seed>) {
    let signed = member::transaction(0, 5);
    let id = quorate_crypto::transaction_id(&signed.transaction);
    let (key, value) = (b"key".to_vec(), b"value".to_vec());
    let operations = Operations(vec![
        Operation::Put { key: key.clone(), value: value.clone() },
        Operation::Delete { key: key.clone() },
        Operation::Get { key: key.clone() },
        Operation::Cas { key: key.clone(), expected: None, value: value.clone() },
        Operation::Cas { key: key.clone(), expected: Some(value.clone()), value: value.clone() },
        Operation::PutIfAbsent { key: key.clone(), value: value.clone() },
        Operation::Expire { key: key.clone(), lasts_ms: 9 },
        Operation::Append { topic: key, entry: value.clone() },
    ]);
    let stored = StoredValue { value, height: 3, index: 4, expires: None };
    let outputs = [
        OperationOutput::Done { existed: true },
        OperationOutput::Value(None),
        OperationOutput::Value(Some(stored.clone())),
        OperationOutput::Appended { index: 7 },
    ];
    let session = SessionLeaf { low: Number::new(3), last_activity: LedgerTime(4), used: vec![2, 1] };
    let topic = TopicLeaf { length: 2, running_hash: Digest([8; 32]) };
    let committed = TransactionResult::Committed { output: OperationOutput::list_to_bytes(&outputs) };
    let review = StateKey::Review(LedgerTime(9), PublicKey([1; 32]), SessionId::new(2)).to_bytes();
    let changes = changes();
    let (proposer, person) = (PublicKey([1; 32]), PublicKey([2; 32]));
    let (until, name) = (LedgerTime(5), "ann".to_owned());
    let record = KeyRecord { previous: Some(person), name: name.clone(), ..KeyRecord::of_first(proposer) };
    let pending = PendingChanges {
        proposer,
        until,
        approvals: vec![proposer],
        changes: changes.iter().cloned().map(Into::into).collect(),
    };
    let change = Change { remove: Some(name.clone()), add: None, faults: 1 };
    let target = RaiseTarget { application: String::new(), version: 3, until };
    let approvals = vec![Approval { key: proposer, signature: Signature([3; 64]) }];
    let layouts = [
        signed.transaction.signed_bytes(),
        operations.to_payload(),
        OperationOutput::list_to_bytes(&outputs),
        stored.to_bytes(),
        session.to_bytes(),
        topic.to_bytes(),
        committed.leaf_bytes(&id),
        review,
        AccessRequest::Propose { changes }.to_payload(),
        record.to_bytes(),
        OperatorRecord { person, left: Some(Seq::new(9)), name }.to_bytes(),
        pending.to_bytes(),
        ViewTimeouts { first_ms: 1_000, longest_ms: 8_000 }.to_bytes(),
        StateKey::KeyEnd(until, person).to_bytes(),
        Governance::Propose { change, ready: None }.to_payload(),
        Raise { target, approvals, declarations: Vec::new() }.to_payload(),
    ];
    for (tag, layout) in (0..).zip(layouts.into_iter().chain(role_layouts(pending))) {
        seeds.push(("layouts", format!("layout-{tag}"), tagged(tag, &layout)));
    }
    for (tag, layout) in contract_layouts() {
        seeds.push(("layouts", format!("contracts-{tag}"), tagged(tag, &layout)));
    }
}

fn contract_layouts() -> [(u8, Vec<u8>); 4] {
    let (name, hash) = (|| "tokens".to_owned(), quorate_types::Digest([1; 32]));
    let module = Module { hash, bytes: 70_000, parts: vec![hash; 2] };
    let changes = [
        ContractChange::Deploy { name: name(), module: module.clone(), replaces: Some(hash) },
        ContractChange::Pause { name: name() },
        ContractChange::Resume { name: name(), hash },
    ];
    [
        (16, LedgerChange::to_payload(&changes.map(Into::into))),
        (22, ContractRecord { paused: true, deployed: Seq::new(7), module }.to_bytes()),
        (23, Totals { contracts: 1, running_bytes: 70_000 }.to_bytes()),
        (24, Reserve { taken: 1 << 20, time: LedgerTime(5) }.to_bytes()),
    ]
}

fn role_layouts(pending: PendingChanges) -> [Vec<u8>; 6] {
    let (role, client, budget) = (|| "acme".to_owned(), PublicKey([1; 32]), Budget(1 << 20));
    let range = KeyRange::prefix(b"acme/").behind(1);
    let grant = Grant { app: Some("kv".into()), range, rights: Rights::ReadWrite };
    let changes = vec![
        AccessChange::SetApprovals(2).into(),
        LedgerChange::AddApplication("kv".into()),
        LedgerChange::AddGrant { role: role(), grant: grant.clone() },
        LedgerChange::RemoveGrant { role: role(), grant: Grant::EVERYTHING },
        LedgerChange::GiveRole { role: role(), client },
        LedgerChange::TakeRole { role: role(), client },
        LedgerChange::SetBudget { role: role(), budget },
    ];
    [
        LedgerChange::to_payload(&changes),
        PendingChanges { changes, ..pending }.to_bytes(),
        grant.to_bytes(),
        RoleRecord { budget, grants: 1 }.to_bytes(),
        RoleNames(vec![role(), "auditor".into()]).to_bytes(),
        Usage { time: LedgerTime(5), sum: 1 << 70 }.to_bytes(),
    ]
}

fn texts(seeds: &mut Vec<Seed>) {
    let signer = Ed25519Signer::from_seed(&[1; 32]);
    let text = public_key_to_text(&signer.public_key());
    seeds.push(("texts", "public".to_owned(), tagged(0, text.as_bytes())));
    seeds.push(("texts", "capitals".to_owned(), tagged(0, text.to_ascii_uppercase().as_bytes())));
    seeds.push(("texts", "symbols".to_owned(), tagged(1, &[7; 52])));
    seeds.push(("texts", "pem".to_owned(), tagged(2, signer.to_pem().as_bytes())));
    for (name, range) in [("prefix", "größe/*"), ("between", r"a.\x2e..\xffb")] {
        seeds.push(("texts", name.to_owned(), tagged(3, range.as_bytes())));
    }
    let genesis = genesis_file::print(&receipt::real_genesis());
    seeds.push(("genesis", "four".to_owned(), genesis.into_bytes()));
    let simulated = genesis_file::print(&member::ledger().genesis);
    seeds.push(("genesis", "small".to_owned(), simulated.into_bytes()));
    for (name, receipt) in [("json", receipt::valid_receipt()), ("json-links", receipt::linked_receipt())] {
        seeds.push(("receipt", name.to_owned(), tagged(0, receipt.to_json().as_bytes())));
    }
}

#[cfg(feature = "transport")]
fn network_inputs(seeds: &mut Vec<Seed>) {
    let (ledger, version, name) = (quorate_types::LedgerId([3; 32]), "0.1.0".to_owned(), "alice".to_owned());
    let preface = quorate_network::Preface { format: 1, ledger, version, name };
    seeds.push(("preface", "alice".to_owned(), preface.to_bytes().split_off(4)));
    seeds.push(("wire", "receipt".to_owned(), crate::transport::to_wire(receipt::valid_receipt())));
    let linked = crate::transport::to_wire(receipt::linked_receipt());
    seeds.push(("wire", "receipt-links".to_owned(), linked));
    let config = "[node]\nname = \"alice\"\ndir = \"data\"\ngenesis = \"../genesis.toml\"\nkeys = \".\"\n\
        record = \"recordings\"\nkey-passphrase-file = \"pass\"\n[api]\nlisten = \"127.0.0.1:7238\"\n\
        [peer]\nlisten = \"[::]:7238\"\n[peer.addresses]\nbob = \"10.0.0.2:7238\"\n\
        [log]\nlevel = \"debug\"\nformat = \"json\"\n[threads]\nruntime = 2\nverify = 1\n\
        [testnet]\nfault-injection = true\nslow-log-sync-ms = 5\nfail-log-sync-after = 3\n";
    seeds.push(("config", "everything".to_owned(), config.into()));
    let environment =
        format!("{config}\0QUORATE_API__LISTEN=127.0.0.1:2\nQUORATE_THREADS__VERIFY=3\nHOME=/\n");
    seeds.push(("config", "environment".to_owned(), environment.into_bytes()));
    let origins =
        config.replace("[api]\n", "[api]\norigins = [\"https://app.example\", \"http://[::1]:5173\"]\n");
    seeds.push(("config", "origins".to_owned(), origins.into_bytes()));
    for (target, samples) in [
        ("files", crate::files::exchanged()),
        ("import", crate::files::imported()),
        ("frames", crate::frames::samples()),
        ("proxy", crate::proxy::samples()),
    ] {
        seeds.extend(samples.into_iter().map(|(name, bytes)| (target, name.to_owned(), bytes)));
    }
}

/// Adds seed inputs for the fuzz targets that interpret their input as a list of steps. In the
/// targets `log`, `store` and `receipt`, a step edits a valid file or receipt. In `core`, a step
/// feeds an event to a member. The `intact-*` inputs have no steps, so they test unedited files.
fn sequences(seeds: &mut Vec<Seed>) {
    let mut random = Random::new(1);
    let mut some = |first: u8, count: usize| -> Vec<u8> {
        let more = (0..count).map(|_| u8::try_from(random.below(256)).unwrap_or(0));
        std::iter::once(first).chain(more).collect()
    };
    for number in 0..6 {
        seeds.push(("receipt", format!("edits-{number}"), some(1 + number % 2, 6)));
        seeds.push(("log", format!("edits-{number}"), some(number, 10 + usize::from(number))));
        seeds.push(("store", format!("edits-{number}"), some(number % 3, 12)));
        seeds.push(("core", format!("anything-{number}"), some(number % 4, 300)));
    }
    for image in 0..7 {
        seeds.push(("log", format!("intact-{image}"), vec![image]));
    }
    for image in 0..3 {
        seeds.push(("store", format!("intact-{image}"), vec![image]));
        seeds.push(("reopen", format!("intact-{image}"), vec![image]));
        seeds.push(("reopen", format!("edits-{image}"), some(image, 12)));
    }
    for me in 0..4 {
        seeds.push(("core", format!("ordered-{me}"), ordered(me)));
    }
}

/// Builds an input for the fuzz target `core`. The input takes the member `me` twice through these
/// steps: committing and attesting several slots, a checkpoint, a view change and a restart.
fn ordered(me: u8) -> Vec<u8> {
    const SLOT: [u8; 3] = [1, 0, 9];
    const ATTEST: [u8; 4] = [5, 1, 0, 1];
    const SUBMIT: [u8; 3] = [11, 1, 0];
    const CHECKPOINT: [u8; 6] = [5, 0, 0, 0, 0, 0];
    const LEAVE: [u8; 12] = [15, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let mut bytes = vec![me];
    for _ in 0..2 {
        bytes.extend(SUBMIT);
        for _ in 0..5 {
            bytes.extend(SLOT);
            bytes.extend(ATTEST);
        }
        bytes.extend(CHECKPOINT);
        bytes.extend([8, 8]);
        bytes.extend(LEAVE);
        bytes.extend([14, 0]);
    }
    bytes
}

/// Inputs that decoders must refuse without allocating much memory.
fn regressions(seeds: &mut Vec<Seed>) {
    let mut signed = member::transaction(0, 5);
    signed.transaction.app = "a".repeat(70_000);
    seeds.push(("message", "forward-long-name".to_owned(), encode_message(&Message::Forward(vec![signed]))));
    let mut lying_length = encode_message(&Message::Forward(Vec::new()));
    let at = lying_length.len() - 4;
    lying_length[at..].copy_from_slice(&2_000_000u32.to_be_bytes());
    seeds.push(("message", "lying-length".to_owned(), lying_length.clone()));
    lying_length[3] = 6;
    seeds.push(("record", "lying-length".to_owned(), lying_length));
    let mut padded = vec![7; 52];
    padded[51] = 15;
    seeds.push(("texts", "padded".to_owned(), tagged(1, &padded)));
}
