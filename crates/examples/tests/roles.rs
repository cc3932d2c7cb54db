//! Runs the example `partners`, and checks what its roles allow through the Rust client.

use quorate::DevLedger;
use quorate_client::lease::Taken;
use quorate_client::roles::{Budget, Grant, KeyRange, LedgerChange, Rights, RoleRefusal};
use quorate_client::{
    AccessChange, Client, ClientError, Denial, Ed25519Signer, ErrorCode, NamedKey, Operation, Operations,
    Outcome, Signer, StateKey, WriteError,
};
use quorate_examples::{NEWS, Tokens, consortium};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use support::pages;
use support::shown;
use tokio::task::JoinSet;

const ORGANISATIONS: [&str; 3] = ["acme", "globex", "initech"];
/// One name in each range, and the nearest ones outside.
const NAMES: [&str; 7] = ["acme/", "globex/x", "initech/x", NEWS, "acme", "acme0", "news/"];
const LONG: Duration = Duration::from_secs(120);

/// A private ledger with `tokens` and `kv`, and the roles of the example.
struct Partners {
    /// Besides those of the example: `operator`, and `guest`, which has no role.
    clients: BTreeMap<&'static str, Client>,
    _ledger: DevLedger,
}

impl Partners {
    async fn start() -> Self {
        let ledger = DevLedger::start("tokens", vec![Arc::new(Tokens)]).unwrap();
        let builder = || Client::builder().genesis_file(ledger.genesis()).unwrap().timeout(LONG);
        let operator = builder().key_file(ledger.key().with_file_name("operator.pem")).unwrap();
        let mut clients = BTreeMap::from([("operator", operator.connect().await.unwrap())]);
        let mut named = Vec::new();
        for name in ORGANISATIONS.into_iter().chain(["auditor", "guest"]) {
            let key = Ed25519Signer::generate();
            named.push(NamedKey { name: name.into(), key: key.public_key() });
            clients.insert(name, builder().key(key).connect().await.unwrap());
        }
        let mut changes =
            vec![LedgerChange::AddApplication("kv".into()), AccessChange::AddClient(named[4].clone()).into()];
        changes.extend(consortium(&named[..3], &named[3]));
        let partners = Self { clients, _ledger: ledger };
        partners.change(changes).await;
        partners
    }

    async fn change(&self, changes: Vec<LedgerChange>) {
        let access = self.clients["operator"].access();
        let done = access.propose(changes).await.unwrap().committed().unwrap();
        assert_eq!(access.settle(done.verified.height.get()).await, [""; 0]);
    }

    /// All leaves that the tests' transactions could change.
    async fn state(&self) -> Vec<Option<Vec<u8>>> {
        let of = |name: &'static [u8]| [StateKey::Kv(name), StateKey::Topic(name), StateKey::Lease(name)];
        let mut keys: Vec<_> = NAMES.into_iter().map(str::as_bytes).flat_map(of).collect();
        keys.push(StateKey::Of("tokens", b"issuer"));
        let read = self.clients["auditor"].read_current(&keys).await.unwrap();
        read.state.leaves.into_iter().map(|leaf| leaf.value).collect()
    }

    /// Sends all transactions at once. Returns each with its outcome.
    async fn send(&self, all: Vec<(&'static str, Vec<Operation>)>) -> Vec<(&str, Vec<Operation>, Outcome)> {
        let mut sent = JoinSet::new();
        for (name, operations) in all {
            let client = self.clients[name].clone();
            sent.spawn(async move {
                let outcome = client.execute(&Operations(operations.clone())).await.unwrap();
                (name, operations, outcome)
            });
        }
        sent.join_all().await
    }
}

/// Every kind of operation on `name`, each with the word for what it does.
fn operations_on(name: &str) -> [(&'static str, Operation); 11] {
    let (key, value, holder) = (|| name.as_bytes().to_vec(), || b"new".to_vec(), [7; 16]);
    [
        ("write", Operation::Put { key: key(), value: value() }),
        ("write", Operation::Delete { key: key() }),
        ("write", Operation::Cas { key: key(), expected: Some(b"old".to_vec()), value: value() }),
        ("write", Operation::PutIfAbsent { key: key(), value: value() }),
        ("write", Operation::Expire { key: key(), lasts_ms: 3_600_000 }),
        ("append", Operation::Append { topic: key(), entry: value() }),
        ("lock", Operation::Acquire { name: key(), holder, lasts_ms: 3_600_000, about: Vec::new() }),
        ("lock", Operation::Release { name: key(), holder }),
        ("read", Operation::Get { key: key() }),
        ("read", Operation::Guard { name: key(), fence: 1 }),
        ("read", Operation::Holds { name: key() }),
    ]
}

fn is_allowed(client: &str, verb: &str, name: &str) -> bool {
    match client {
        "auditor" => verb == "read",
        "operator" | "guest" => false,
        _ => name.starts_with(&format!("{client}/")) || (name == NEWS && ["read", "append"].contains(&verb)),
    }
}

fn is_forbidden<T>(read: Result<T, ClientError>) -> bool {
    matches!(read, Err(ClientError::MayNotRead(why)) if why.has_reason(quorate_client::Reason::MissingRight))
}

#[test]
fn the_example_prints_what_the_page_shows() {
    let page = include_str!("../../../docs/develop/rust.md");
    let mut blocks = pages::blocks(page);
    blocks.retain(|block| block.contains("partners"));
    assert_eq!(blocks.len(), 1);
    let place = tempfile::tempdir().unwrap();
    pages::run(blocks[0], crate::PROGRAM, place.path(), place.path());
    let printed = std::fs::read_to_string(place.path().join("output")).unwrap();
    assert_eq!(shown::first_missing(shown::output_of(page, blocks[0]), &printed), None, "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a13_whatever_the_roles_do_not_allow_fails_and_changes_nothing() {
    let partners = Partners::start().await;
    for (client, name) in ORGANISATIONS.into_iter().zip(NAMES) {
        let owner = &partners.clients[client];
        owner.kv().put(name, "old").await.unwrap().committed().unwrap();
    }
    let before = partners.state().await;
    assert_eq!(before.iter().flatten().count(), 3);

    let (mut allowed, mut forbidden) = (Vec::new(), Vec::new());
    for (&client, connection) in &partners.clients {
        let rights = connection.access().client_rights(connection.public_key().unwrap()).await.unwrap();
        assert_eq!(rights.reads_everything(), client == "auditor");
        assert!(!rights.may("tokens", Rights::Write, &KeyRange::ALL));
        for name in NAMES {
            for (verb, operation) in operations_on(name) {
                let may = is_allowed(client, verb, name);
                assert_eq!(rights.may_execute(&operation), may, "{client}: {operation:?}");
                if may { &mut allowed } else { &mut forbidden }.push((client, vec![operation]));
            }
        }
        let called = connection.execute_payload("tokens", b"issue 100").await.unwrap();
        assert_eq!(called.denial(), Some(Denial::MayNotCall { app: "tokens".into() }), "{client}");
    }
    assert_eq!((allowed.len(), forbidden.len()), (3 * (11 + 4) + 7 * 3, 396));
    // An allowed operation has no effect either, if a later one is forbidden.
    let put = |name| operations_on(name)[0].1.clone();
    forbidden.push(("acme", vec![put("acme/"), put("globex/x")]));

    for (client, operations, outcome) in partners.send(forbidden).await {
        let (operation, last) = (0..).zip(&operations).last().unwrap();
        let expected = Denial::MissingRight { operation, need: last.need().to_string() };
        assert_eq!(outcome.denial(), Some(expected), "{client}: {operations:?} {outcome}");
    }
    assert_eq!(partners.state().await, before);

    for (client, operations, outcome) in partners.send(allowed).await {
        assert!(outcome.done().is_some() && outcome.denial().is_none(), "{client}: {operations:?} {outcome}");
    }
    assert_eq!(partners.clients["auditor"].topic(NEWS).read().await.unwrap().len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a14_a_narrow_reader_reads_its_range_and_learns_which_right_it_lacks() {
    let partners = Partners::start().await;
    let (acme, auditor) = (&partners.clients["acme"], &partners.clients["auditor"]);
    let put = acme.kv().put("acme/price", "17").await.unwrap().committed().unwrap();
    let (kv, height) = (acme.kv(), put.verified.height.get());

    // Concurrent reads share requests, yet each gets its own answer.
    let (first, foreign, last) =
        tokio::join!(kv.value("acme/price"), kv.value("globex/price"), kv.value("acme/price"));
    assert_eq!([first.unwrap().unwrap(), last.unwrap().unwrap()], [b"17"; 2]);
    assert!(is_forbidden(foreign));
    let freshness = quorate_client::Freshness { height, max_age: None };
    assert!(acme.read_proven(&[StateKey::Kv(b"acme/price")], freshness).await.unwrap().kv(0).is_some());
    assert_eq!(kv.list("acme/").await.unwrap().len(), 1);
    assert!(acme.outcome(put.verified.id, LONG).await.unwrap().committed().is_ok());

    let foreign = partners.clients["globex"].topic(NEWS).append("1").await.unwrap().committed().unwrap();
    assert_eq!(acme.topic(NEWS).read().await.unwrap().len(), 1);
    assert!(is_forbidden(acme.outcome(foreign.verified.id, LONG).await));
    assert_eq!(acme.topic(NEWS).history().next().await.unwrap().unwrap().value.unwrap(), b"1");
    assert!(is_forbidden(kv.list("").await));
    assert!(is_forbidden(acme.topic("globex/log").read().await));
    assert!(is_forbidden(acme.block(height).await));
    assert!(is_forbidden(kv.watch("acme", height).next().await));
    assert!(is_forbidden(kv.history("globex/price").next().await));
    for reader in [acme, auditor] {
        assert_eq!(reader.kv().watch("acme/", height).next().await.unwrap().0, height);
        assert_eq!(reader.kv().history("acme/price").next().await.unwrap().unwrap().height, height);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_loses_only_the_forbidden_writes_and_a_lock_needs_its_right() {
    let partners = Partners::start().await;
    let (acme, guest) = (&partners.clients["acme"], &partners.clients["guest"]);
    let writer = acme.writer().go_on_after_failure();
    let topic = |number| if number % 10 == 3 { "globex/log" } else { "acme/log" };
    let writes: Vec<_> = (0..40_u8).map(|number| (number, writer.append(topic(number), [number]))).collect();
    let mut written = Vec::new();
    for (number, write) in writes {
        match write.await {
            Ok(_) => written.push(vec![number]),
            Err(error) => {
                let Some(Denial::MissingRight { need, .. }) = error.denial() else { panic!("{error}") };
                assert_eq!((number % 10, &*need), (3, r#"append to the topic "globex/log""#));
                assert!(error.to_string().contains(&need) && !error.may_still_commit(), "{error}");
            }
        }
    }
    let entries = acme.topic("acme/log").read().await.unwrap();
    assert_eq!((written.len(), Vec::from_iter(entries.into_iter().map(|found| found.entry))), (36, written));

    let lasts = Duration::from_secs(20);
    let denied = guest.lock("acme/job", lasts, "").await.unwrap_err();
    assert!(denied.denial().is_some() && !denied.is_temporary(), "{denied}");
    assert!(denied.to_string().contains(r#"lock the lease "acme/job""#), "{denied}");

    // Now the guest may write leases, but not see who holds them.
    let grant = Grant { app: Some("kv".into()), range: KeyRange::ALL, rights: Rights::Write };
    let give = LedgerChange::GiveRole { role: "blind".into(), client: guest.public_key().unwrap() };
    partners.change(vec![LedgerChange::AddGrant { role: "blind".into(), grant }, give]).await;
    let holder = acme.candidate("acme/job", Duration::from_secs(3_600), "").unwrap();
    assert!(matches!(holder.take().await.unwrap(), Taken::Held(_)));
    let hidden = guest.candidate("acme/job", lasts, "").unwrap().take().await.unwrap_err();
    assert!(hidden.code() == ErrorCode::LeaseHeld && hidden.is_temporary(), "{hidden}");
    let mut blocks = partners.clients["auditor"].blocks(acme.access().newest().await.unwrap().height + 1);
    let release_after_an_attempt = async {
        while blocks.next().await.unwrap().transactions.is_empty() {}
        holder.give_back().await.unwrap();
    };
    let (lock, ()) = tokio::join!(guest.lock("acme/job", lasts, ""), release_after_an_attempt);
    drop(lock.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a16_an_exhausted_budget_is_a_refusal_and_a_larger_one_ends_it() {
    let partners = Partners::start().await;
    let (acme, access) = (&partners.clients["acme"], partners.clients["operator"].access());
    let budget = |role: &str, bytes| LedgerChange::SetBudget { role: role.into(), budget: Budget(bytes) };
    partners.change(vec![budget("default", 0), budget("acme", 10_000)]).await;
    assert_eq!(access.settings().await.unwrap().default_budget, Budget(0));
    let allowance = async |name: &str| {
        access.client_rights(partners.clients[name].public_key().unwrap()).await.unwrap().allowance.unwrap()
    };
    assert_eq!(allowance("operator").await.budget, Budget(64 << 20));

    let large = acme.kv().put("acme/large", vec![0; 20_000]).await.unwrap().committed().unwrap();
    access.settle(large.verified.height.get()).await;
    let used = allowance("acme").await;
    assert!(used.is_exhausted() && (40_000..41_000).contains(&used.usage.bytes()), "{used:?}");
    let refused = acme.kv().put("acme/small", "1").await.unwrap().committed().unwrap_err();
    assert_eq!((refused.denial(), refused.may_still_commit()), (Some(Denial::OverBudget), true));
    assert!(refused.to_string().contains("has exhausted its budget"), "{refused}");

    let writer = acme.writer().go_on_after_failure();
    assert_eq!(writer.append("acme/log", "1").await.unwrap_err().denial(), Some(Denial::OverBudget));
    let held = writer.append("acme/log", "2").await.unwrap_err();
    assert!(matches!(held, WriteError::NotSent(_)) && held.denial() == Some(Denial::OverBudget), "{held}");
    partners.change(vec![budget("acme", Budget::UNLIMITED.0)]).await;
    assert_eq!(writer.append("acme/log", "3").await.unwrap().index(), Some(0));
    assert_eq!(access.client_rights(used.client).await.unwrap().allowance, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a12_roles_outlast_a_rotation_and_proposals_show_new_changes() {
    let partners = Partners::start().await;
    let (acme, access) = (&partners.clients["acme"], partners.clients["operator"].access());
    let (first, next) = (acme.public_key().unwrap(), Ed25519Signer::generate());
    acme.access().rotate(&next, true).await.unwrap().committed().unwrap();
    let rights = access.client_rights(next.public_key()).await.unwrap();
    let names = Vec::from_iter(rights.roles.iter().map(|role| role.name.as_str()));
    assert_eq!((rights.client, &names[..]), (first, &["default", "acme", "partner"][..]));
    let holders = access.holders("acme").await.unwrap();
    assert_eq!(Vec::from_iter(holders.iter().map(|held| (held.key, &*held.name))), [(first, "acme")]);

    let again = access.propose(vec![LedgerChange::AddApplication("kv".into())]).await.unwrap();
    assert_eq!(
        again.done().unwrap().refusal(),
        Some(quorate_client::Refusal::Role(RoleRefusal::ApplicationExists))
    );
    assert!(again.to_string().contains("already has an application"), "{again}");
    let huge = access.propose(vec![LedgerChange::AddApplication("a".repeat(70_000))]).await;
    assert!(matches!(huge, Err(ClientError::TooLarge { .. })));
    assert!(access.role("").await.is_err() && access.holders(&"a".repeat(65)).await.is_err());

    let operator = NamedKey { name: "second".into(), key: Ed25519Signer::generate().public_key() };
    partners.change(vec![AccessChange::AddOperator { operator, spare_of: None }.into()]).await;
    assert_eq!(access.settings().await.unwrap().approvals, 2, "the approvals grow with the operators");
    let changes = vec![LedgerChange::TakeRole { role: "acme".into(), client: first }];
    let new = access.propose(changes.clone()).await.unwrap().committed().unwrap().verified;
    let old = access.propose(vec![AccessChange::SetApprovals(1)]).await.unwrap().committed().unwrap();
    assert_eq!(access.proposal(new.id, new.height.get()).await.unwrap().unwrap().changes, changes);
    let listed = Vec::from_iter(access.proposals().await.unwrap().iter().map(|proposal| proposal.id));
    assert!(listed.len() == 2 && listed.contains(&new.id) && listed.contains(&old.verified.id));
}
