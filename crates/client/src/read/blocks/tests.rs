//! Tests how a client's stream of blocks behaves when a gateway omits, repeats or alters blocks.

mod awaited;
mod changing;
mod downloads;
mod gaps;
mod links;
mod pair;
mod proofs;
mod strays;

use super::*;
use crate::gateways::{Clock, Credentials, Gateway, Trust};
use crate::read::feed::Chain;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use quorate_api::Cause;
use quorate_api::{certificate_to, header_to, transaction_to};
use quorate_crypto::{Ed25519Signer, MerkleTree, Signer, header_hash, members_hash, transaction_id};
use quorate_proof::TrustRoot;
use quorate_types::{
    BlockCertificate, CertificateKind, Digest, Epoch, Genesis, GenesisMember, Header, LedgerTime, Number,
    Operation, OperationOutput, Operations, RegistryMode, ReplicaId, Seq, SessionId, SignedTransaction,
    Statement, Transaction, TransactionResult, operation,
};

fn member(id: u8) -> Ed25519Signer {
    Ed25519Signer::from_seed(&[id; 32])
}

pub(crate) fn trust_root() -> TrustRoot {
    let key = |id: u8| member(id).public_key();
    let seat = |id: u8| GenesisMember::new(format!("node{id}"), key(id), key(100 + id));
    let members = (0..4).map(seat).collect();
    let genesis = Genesis {
        registry: RegistryMode::Open,
        ..Genesis::new("watched", LedgerTime(1), members).with_first_rules()
    };
    TrustRoot::from_genesis(genesis).expect("a legal genesis")
}

pub(crate) fn pair_root() -> TrustRoot {
    let mut genesis = trust_root().genesis().clone();
    genesis.members.truncate(2);
    let operators = vec![quorate_types::NamedKey { name: "op".to_owned(), key: member(8).public_key() }];
    let genesis = Genesis { faults: 0, allow_crash_only: true, operators, approvals: 1, ..genesis };
    TrustRoot::from_genesis(Genesis { standby: true, ..genesis }).expect("a legal genesis")
}

/// Builds a chain that starts at height 1. Each block has one transaction and is signed by three
/// members. `blocks` lists the operations and outputs of each transaction.
fn ledger(trust: &TrustRoot, blocks: Vec<Vec<(Operation, OperationOutput)>>) -> Vec<v1::Block> {
    let mut parent = Digest::ZERO;
    let block = |(height, applied): (u64, Vec<(Operation, OperationOutput)>)| {
        let (operations, outputs): (Vec<_>, Vec<_>) = applied.into_iter().unzip();
        let transaction = Transaction {
            ledger: trust.ledger(),
            sender: member(9).public_key(),
            session: SessionId::new(1),
            number: Number::new(height),
            valid_until: LedgerTime(9),
            app: operation::APP.to_owned(),
            payload: Operations(operations).to_payload(),
        };
        let (id, signature) = (transaction_id(&transaction), member(9).sign(&transaction.signed_bytes()));
        let result = TransactionResult::Committed { output: OperationOutput::list_to_bytes(&outputs) };
        let header = Header {
            ledger: trust.ledger(),
            epoch: Epoch::ZERO,
            height: Seq::new(height),
            parent,
            time: LedgerTime(height),
            batch_digest: Digest::ZERO,
            transactions_root: MerkleTree::new([[&id.0[..], &signature.0[..]].concat()]).root(),
            results_root: MerkleTree::new([result.leaf_bytes(&id)]).root(),
            state_root: Digest::ZERO,
            members_hash: members_hash(trust.members()),
            transaction_count: 1,
        };
        parent = header_hash(&header);
        let statement = Statement::Attest { seq: header.height, header: parent };
        let bytes = statement.signed_bytes(&trust.ledger(), Epoch::ZERO);
        let certificate = BlockCertificate {
            epoch: Epoch::ZERO,
            height: header.height,
            header: parent,
            kind: CertificateKind::Attest,
            signatures: (0..3).map(|id| (ReplicaId::new(id.into()), member(id).sign(&bytes))).collect(),
        };
        v1::Block {
            header_hash: parent.0.to_vec(),
            header: Some(header_to(&header)),
            certificate: Some(certificate_to(&certificate)),
            txs: vec![v1::BlockTransaction {
                tx: Some(transaction_to(&SignedTransaction { transaction, signature })),
                result: result.leaf_bytes(&id),
            }],
        }
    };
    (1..).zip(blocks).map(block).collect()
}

/// The status of a gateway of [`trust_root`].
fn status(certified: u64) -> v1::Status {
    v1::Status { ledger_id: trust_root().ledger().0.to_vec(), certified, ..Default::default() }
}

fn put(key: &str, value: &str) -> (Operation, OperationOutput) {
    let operation = Operation::Put { key: key.into(), value: value.into() };
    (operation, OperationOutput::Done { existed: false })
}

/// Verifies blocks from height 1 on, as if one gateway had sent them.
struct Watcher {
    pool: Pool,
    chain: Chain,
    proven: VecDeque<VerifiedBlock>,
}

impl Watcher {
    fn take(&mut self, wire: v1::Block) -> Result<(), String> {
        self.proven.extend(self.chain.take(&self.pool, wire)?);
        Ok(())
    }

    fn next(&mut self) -> Option<VerifiedBlock> {
        self.proven.pop_front()
    }
}

fn watcher(trust: TrustRoot) -> Watcher {
    let chain = Chain::new(Position { height: 1, parent: None });
    Watcher { pool: pool(trust, &[]), chain, proven: VecDeque::new() }
}

fn pool(trust: TrustRoot, addresses: &[String]) -> Pool {
    let gateway = |address: &String| {
        Gateway::new(address, &Arc::default(), &Credentials::default()).expect("an address")
    };
    Pool::new(addresses.iter().map(gateway).collect(), 0, Trust::new(trust), Clock::default())
}

#[test]
fn blocks_come_in_order_and_a_later_certificate_proves_those_before_it() {
    let trust = trust_root();
    let mut blocks = ledger(&trust, (0..3).map(|_| vec![put("a", "1")]).collect());
    let mut watcher = watcher(trust);
    for block in &mut blocks[..2] {
        block.certificate = None;
        watcher.take(block.clone()).unwrap();
        assert!(watcher.proven.is_empty(), "no certificate proves the block yet");
    }
    watcher.take(blocks[2].clone()).unwrap();
    for height in 1..=3 {
        assert_eq!(watcher.next().unwrap().header.height, Seq::new(height));
    }
}

#[test]
fn a_missing_repeated_or_changed_block_is_refused() {
    let trust = trust_root();
    let good = ledger(&trust, (0..3).map(|_| vec![put("a", "1")]).collect());
    let mut other = ledger(&trust, (0..2).map(|_| vec![put("a", "2")]).collect());
    let mut emptied = good[1].clone();
    emptied.txs.clear();
    let cases = [
        ("a block left out", good[2].clone()),
        ("a block sent twice", good[0].clone()),
        ("a transaction left out", emptied),
        ("a block of another history", other.remove(1)),
    ];
    for (what, block) in cases {
        let mut watcher = watcher(trust.clone());
        watcher.take(good[0].clone()).unwrap();
        assert_eq!(watcher.next().unwrap().header.height, Seq::new(1));
        assert!(watcher.take(block).is_err(), "{what}");
        assert!(watcher.take(good[1].clone()).is_ok(), "the right block must be accepted after {what}");
    }
}

/// Listing the changes of a block takes about as long as decoding its operations, however many there
/// are.
#[cfg(target_os = "linux")]
#[test]
fn changes_take_linear_time() {
    use nix::time::{ClockId, clock_gettime};
    let trust = trust_root();
    let puts = (0..1_024).map(|key| put(&key.to_string(), "")).collect();
    let mut watcher = watcher(trust.clone());
    watcher.take(ledger(&trust, vec![puts]).remove(0)).unwrap();
    let mut block = watcher.next().unwrap();
    block.transactions = vec![block.transactions[0].clone(); 50];
    let cost = |work: &dyn Fn() -> usize| {
        let now = || Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap());
        let before = now();
        assert_eq!(work(), 50 * 1_024);
        now() - before
    };
    let all = || block.transactions.iter().map(|(_, signed, _)| &signed.transaction);
    let decoding = cost(&|| all().map(|transaction| transaction.operations().unwrap().0.len()).sum());
    let listing = cost(&|| block.changes().len());
    assert!(listing < 50 * decoding, "{listing:?} against {decoding:?}");
}

#[test]
fn changes_are_those_that_took_effect() {
    let trust = trust_root();
    let delete =
        |key: &str, existed| (Operation::Delete { key: key.into() }, OperationOutput::Done { existed });
    let append = (
        Operation::Append { topic: b"log".to_vec(), entry: b"entry".to_vec() },
        OperationOutput::Appended { index: 7 },
    );
    let applied =
        vec![put("a", "1"), put("b", "1"), put("a", "2"), delete("c", false), delete("d", true), append];
    let mut watcher = watcher(trust.clone());
    watcher.take(ledger(&trust, vec![applied]).remove(0)).unwrap();
    let block = watcher.next().unwrap();
    let changes: Vec<_> = block.changes().into_iter().map(|change| (change.key, change.value)).collect();
    let expected = [(b"b", Some(b"1".to_vec())), (b"a", Some(b"2".to_vec())), (b"d", None)];
    assert_eq!(changes, expected.map(|(key, value)| (key.to_vec(), value)));
    let appended = block.appended().remove(0);
    assert_eq!((&appended.topic[..], appended.place, &appended.entry[..]), (&b"log"[..], 7, &b"entry"[..]));
}

/// A transaction of another application may happen to have a payload and an output that are valid
/// for `kv`. The client must not report that transaction as a change to a key or topic.
#[test]
fn transactions_of_other_applications_change_no_keys_and_topics() {
    let trust = trust_root();
    let append = (
        Operation::Append { topic: b"log".to_vec(), entry: b"entry".to_vec() },
        OperationOutput::Appended { index: 0 },
    );
    let mut watcher = watcher(trust.clone());
    watcher.take(ledger(&trust, vec![vec![put("a", "1"), append]]).remove(0)).unwrap();
    let mut block = watcher.next().unwrap();
    assert_eq!((block.changes().len(), block.appended().len()), (1, 1));
    block.transactions[0].1.transaction.app = "own".to_owned();
    assert_eq!((block.changes().len(), block.appended().len()), (0, 0));
}
