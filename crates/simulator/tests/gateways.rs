//! A20: what a gateway does with a transaction whose sender lacks a right.

use quorate_crypto::{Signer, transaction_id};
use quorate_engine::{Refusal, receipt};
use quorate_simulator::cluster::Network;
use quorate_simulator::{Answer, Cluster, LinkFaults, Setup};
use quorate_types::contracts::upload_payload;
use quorate_types::raise::{self, Approval, Raise, RaiseTarget};
use quorate_types::roles::{DEFAULT, Grant, LedgerChange, Permission, Verb};
use quorate_types::{
    ErrorCode, Governance, LedgerTime, Operation, Operations, PublicKey, ReplicaId, Seq, Signature,
    SignedTransaction, TransactionId, governance, roles::KeyRange, rules,
};
use std::time::Duration;

/// This gateway passes everything on.
const LIAR: ReplicaId = ReplicaId::new(1);
const HONEST: ReplicaId = ReplicaId::new(2);
const SLOW: ReplicaId = ReplicaId::new(3);

/// A cluster in which the role `default` allows nothing, and the first client has the role `shop`.
struct Confined {
    cluster: Cluster,
    numbers: u64,
}

fn shop_may_write(prefix: &str) -> Vec<LedgerChange> {
    let range = Some(KeyRange::prefix(prefix.as_bytes()));
    let grants = Permission { app: Some("kv".into()), verb: Verb::Write, range }.grants().unwrap();
    grants.into_iter().map(|grant| LedgerChange::AddGrant { role: "shop".into(), grant }).collect()
}

fn puts(keys: &[&str]) -> Vec<u8> {
    Operations(keys.iter().map(|key| Operation::Put { key: (*key).into(), value: vec![1] }).collect())
        .to_payload()
}

impl Confined {
    fn new() -> Self {
        let mut cluster = Cluster::new(&Setup::of(4), Network::Automatic(LinkFaults::healthy(1_000)), 1);
        cluster.checking_rights = vec![HONEST, SLOW];
        ReplicaId::all(4).for_each(|member| cluster.start(member));
        cluster.run_for(Duration::from_secs(1));
        let mut confined = Self { cluster, numbers: 0 };
        for _ in rules::FIRST..rules::RELEASED {
            confined.operate(confined.cluster.raise().unwrap().to_payload());
        }
        let client = confined.cluster.client_keys()[0].public_key();
        let mut changes = shop_may_write("shop/");
        changes.push(LedgerChange::GiveRole { role: "shop".into(), client });
        changes.push(LedgerChange::RemoveGrant { role: DEFAULT.into(), grant: Grant::EVERYTHING });
        confined.operate(LedgerChange::to_payload(&changes));
        confined
    }

    fn operate(&mut self, payload: Vec<u8>) {
        self.numbers += 1;
        let (key, place) = (self.cluster.operator_key(), (1, self.numbers));
        let signed = self.cluster.signed_with(&key, place, (governance::APP, payload));
        assert!(has_committed(self.ask(HONEST, &signed)));
    }

    fn sign(&mut self, app: &str, payload: Vec<u8>) -> SignedTransaction {
        self.numbers += 1;
        self.cluster.signed_with(&self.cluster.client_keys()[0], (1, self.numbers), (app, payload))
    }

    fn ask(&mut self, gateway: ReplicaId, signed: &SignedTransaction) -> Option<Answer> {
        self.cluster.submit(gateway, signed.clone());
        self.answer_within(Duration::from_millis(200))
    }

    fn answer_within(&mut self, time: Duration) -> Option<Answer> {
        self.cluster.run_for(time);
        self.cluster.answers.pop_front().map(|(_, answer)| answer)
    }

    fn height(&self) -> Seq {
        self.cluster.status(HONEST).unwrap().executed
    }
}

fn has_committed(answer: Option<Answer>) -> bool {
    use quorate_types::TransactionResult::Committed;
    matches!(answer, Some(Answer::Outcome(outcome)) if matches!(receipt(&outcome).result, Committed { .. }))
}

fn refusal(answer: Option<Answer>) -> Refusal {
    let Some(Answer::Refused(refusal)) = answer else { panic!("{answer:?}") };
    refusal
}

#[test]
fn a_gateway_makes_no_block_and_names_the_failure_that_execution_gives() {
    let mut confined = Confined::new();
    let approval = Governance::Approve { proposal: TransactionId([1; 32]), ready: None };
    let target = RaiseTarget { application: raise::LEDGER.into(), version: 8, until: LedgerTime(u64::MAX) };
    let filling = Approval { key: PublicKey([7; 32]), signature: Signature([7; 64]) };
    let stuffed = Raise { target, approvals: vec![filling; 1_000], declarations: Vec::new() };
    for (app, payload) in [
        ("kv", puts(&["shop/a", "other/a"])),
        ("kv", puts(&["other/a"; 1_025])),
        ("kv", b"no operations".to_vec()),
        ("nowhere", b"a secret".to_vec()),
        (governance::APP, LedgerChange::to_payload(&shop_may_write(""))),
        (governance::APP, approval.to_payload()),
        (governance::APP, upload_payload(b"code")),
        (governance::APP, stuffed.to_payload()),
        (governance::APP, Vec::new()),
    ] {
        let (signed, height) = (confined.sign(app, payload), confined.height());
        let refused = refusal(confined.ask(HONEST, &signed));
        assert_eq!(confined.height(), height, "{app}");
        let Some(Answer::Outcome(executed)) = confined.ask(LIAR, &signed) else { panic!("{app}") };
        assert_eq!(refused.result, Some(receipt(&executed).result), "{app}");
    }
    for allowed in [puts(&["shop/a"]), puts(&[])] {
        let signed = confined.sign("kv", allowed);
        assert!(has_committed(confined.ask(HONEST, &signed)));
    }
}

#[test]
fn a_gateway_that_is_behind_waits_for_a_new_right() {
    let mut confined = Confined::new();
    confined.cluster.set_execution_micros_of(SLOW, 2_000_000);
    confined.operate(LedgerChange::to_payload(&shop_may_write("new/")));
    let signed = confined.sign("kv", puts(&["new/a"]));
    assert!(confined.ask(SLOW, &signed).is_none());
    assert!(has_committed(confined.answer_within(Duration::from_secs(10))));
}

#[test]
fn a_gateway_without_a_quorum_cannot_tell_and_passes_nothing_on() {
    let mut confined = Confined::new();
    let (signed, height) = (confined.sign("kv", puts(&["other/a"])), confined.height());
    [LIAR, SLOW].into_iter().for_each(|member| confined.cluster.crash(member));
    assert_eq!(refusal(confined.ask(HONEST, &signed)), Refusal::new(ErrorCode::NotReady, 200));
    [LIAR, SLOW].into_iter().for_each(|member| confined.cluster.start(member));
    assert!(confined.answer_within(Duration::from_secs(10)).is_none());
    assert_eq!(confined.height(), height);
}

#[test]
fn a_flood_of_forbidden_writes_has_limited_room() {
    let mut confined = Confined::new();
    let flood = vec![confined.sign("kv", puts(&["other/a"])); 5_000];
    confined.cluster.submit_together(HONEST, flood);
    let codes =
        Vec::from_iter(confined.cluster.answers.drain(..).map(|(_, answer)| refusal(Some(answer)).code));
    let count = |code| codes.iter().filter(|said| **said == code).count();
    assert_eq!((count(ErrorCode::ApplicationFailed), count(ErrorCode::Busy)), (4_096, 904));
}

#[test]
fn an_executed_transaction_keeps_its_outcome_when_the_right_is_gone() {
    let mut confined = Confined::new();
    let signed = confined.sign("kv", puts(&["shop/a"]));
    assert!(has_committed(confined.ask(HONEST, &signed)));
    let client = signed.transaction.sender;
    confined.operate(LedgerChange::to_payload(&[LedgerChange::TakeRole { role: "shop".into(), client }]));
    let again = confined.ask(SLOW, &signed);
    assert!(
        matches!(&again, Some(Answer::Outcome(outcome)) if outcome.id == transaction_id(&signed.transaction))
    );
    assert!(has_committed(again));
}
