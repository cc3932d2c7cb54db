use super::*;
use quorate_crypto::{Ed25519Signer, HashedBatch, Signer, header_hash, members_hash, merkle_root};
use quorate_ledger::StateProof;
use quorate_storage::state_file::{self, StateFile};
use quorate_storage::{BlockStore, RealDisk, StoredBlock};
use quorate_types::{
    Batch, Block, BlockCertificate, CertificateKind, Digest, Epoch, Genesis, GenesisMember, Header,
    LedgerTime, Number, Operation, Operations, ReplicaId, SessionId, SignedTransaction, Transaction,
    TransactionResult,
};
use std::sync::Arc;

fn key(seed: u8) -> Ed25519Signer {
    Ed25519Signer::from_seed(&[seed; 32])
}

/// The trust root of a ledger with the members node0 to node3.
fn trust() -> TrustRoot {
    let member = |index: u8| {
        let (vote, transport) = (key(index + 1).public_key(), key(index + 101).public_key());
        GenesisMember::new(format!("node{index}"), vote, transport)
    };
    let members = (0..4).map(member).collect();
    TrustRoot::from_genesis(Genesis::new("compared", LedgerTime(1), members)).unwrap()
}

/// Builds the block that follows `parent`. The new block has one transaction, which sets the key
/// `flag`. The transaction's result contains `output`.
fn block(trust: &TrustRoot, parent: Option<&StoredBlock>, output: &str) -> StoredBlock {
    let parent = parent.map(|stored| &stored.block.header);
    let height = parent.map_or(Seq::new(1), |parent| parent.height.next());
    let put = Operation::Put { key: b"flag".to_vec(), value: b"up".to_vec() };
    let transaction = Transaction {
        ledger: trust.ledger(),
        sender: key(201).public_key(),
        session: SessionId::new(1),
        number: Number::new(height.get()),
        valid_until: LedgerTime(900),
        app: "kv".to_owned(),
        payload: Operations(vec![put]).to_payload(),
    };
    let signature = key(201).sign(&transaction.signed_bytes());
    let transactions = vec![SignedTransaction { transaction, signature }];
    let batch = Arc::new(Batch { time: LedgerTime(height.get()), transactions });
    let hashed = HashedBatch::new(batch.clone());
    let result = TransactionResult::Committed { output: output.as_bytes().to_vec() };
    let leaves = hashed.transactions().map(|(id, signed)| [&id.0[..], &signed.signature.0[..]].concat());
    let header = Header {
        parent: parent.map_or(Digest::ZERO, header_hash),
        batch_digest: hashed.digest(),
        transactions_root: merkle_root(leaves),
        results_root: merkle_root([result.leaf_bytes(&hashed.ids()[0])]),
        members_hash: members_hash(trust.members()),
        transaction_count: 1,
        ..Header::for_tests(trust.ledger(), height)
    };
    StoredBlock { block: Block { header, batch: Some(batch) }, results: vec![result] }
}

/// Builds a chain that starts at height 1 and has one block for each of `outputs`.
fn chain(trust: &TrustRoot, outputs: &[&str]) -> Vec<StoredBlock> {
    let mut blocks: Vec<StoredBlock> = Vec::new();
    for output in outputs {
        let next = block(trust, blocks.last(), output);
        blocks.push(next);
    }
    blocks
}

/// Builds a certificate for `stored`, signed by node0, node1 and node2.
fn certificate(trust: &TrustRoot, stored: &StoredBlock) -> BlockCertificate {
    let header = &stored.block.header;
    let mut certificate = BlockCertificate {
        epoch: Epoch::ZERO,
        height: header.height,
        header: header_hash(header),
        kind: CertificateKind::Attest,
        signatures: Vec::new(),
    };
    let bytes = certificate.statement().signed_bytes(&trust.ledger(), Epoch::ZERO);
    certificate.signatures = (0..3).map(|id| (ReplicaId::new(id.into()), key(id + 1).sign(&bytes))).collect();
    certificate
}

/// A directory with the files of two ledgers.
struct Ledgers {
    trust: TrustRoot,
    place: tempfile::TempDir,
}

impl Ledgers {
    fn new() -> Self {
        Self { trust: trust(), place: tempfile::tempdir().unwrap() }
    }

    fn store(&self, name: &str) -> BlockStore<RealDisk> {
        let blocks = self.place.path().join(name).join("blocks");
        std::fs::create_dir_all(&blocks).unwrap();
        BlockStore::open(RealDisk::open(&blocks).unwrap(), self.trust.ledger()).unwrap()
    }

    /// Stores a ledger in the directory `name`, with certificates for the heights in `certified`.
    fn write(&self, name: &str, blocks: &[StoredBlock], certified: &[u64]) {
        let mut store = self.store(name);
        for stored in blocks {
            store.append(stored.clone()).unwrap();
            if certified.contains(&stored.block.header.height.get()) {
                store.append_certificate(certificate(&self.trust, stored)).unwrap();
            }
        }
        store.sync().unwrap();
    }

    /// Stores a pruned ledger. `removed` is the last pruned block, and `blocks` are the blocks
    /// after it.
    fn write_after(&self, name: &str, removed: &StoredBlock, blocks: &[StoredBlock]) {
        let header = removed.block.header.clone();
        self.store(name).restart_after(header, certificate(&self.trust, removed)).unwrap();
        self.write(name, blocks, &[]);
    }

    /// Compares the ledgers `a` and `b`. Returns the height of the last equal block, or the full
    /// error message.
    fn compare(&self) -> Result<u64, String> {
        let sides = ["a", "b"].map(|name| LedgerFiles::find(&self.place.path().join(name)).unwrap());
        let place = format!("{}/", self.place.path().display());
        let found = compare_blocks(&sides, &self.trust);
        found.map(Seq::get).map_err(|failure| format!("{failure:?}").replace(&place, ""))
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing: {text}");
    }
}

/// Block 2 has different contents in the two ledgers, but the same signed header. So no member
/// signed anything wrong, and the report must say that a file was changed.
#[test]
fn equal_headers_with_other_contents_mean_a_changed_file() {
    let ledgers = Ledgers::new();
    let good = chain(&ledgers.trust, &["1", "2", "3"]);
    let mut changed = good.clone();
    changed[1].results = vec![TransactionResult::Committed { output: b"x".to_vec() }];
    ledgers.write("a", &good, &[1, 2, 3]);
    ledgers.write("b", &changed, &[1, 2, 3]);
    let text = ledgers.compare().unwrap_err();
    assert_has(
        &text,
        &[
            "a and b have different contents of block 2",
            "the first difference is the result of transaction 0 (",
            ", key flag)",
            "in b, the block is invalid: the root of its results does not match its header",
            "b is damaged or was changed: keep a, ",
        ],
    );
    assert!(!text.contains("in a, ") && !text.contains("signed"), "{text}");
}

/// M8: in ledger `a`, block 2 has no certificate of its own. Block 3 contains the hash of block 2,
/// so the certificate of block 3 proves block 2 as well.
#[test]
fn m8_a_later_certificate_proves_a_block_that_differs() {
    let ledgers = Ledgers::new();
    ledgers.write("a", &chain(&ledgers.trust, &["1", "2", "3"]), &[1, 3]);
    ledgers.write("b", &chain(&ledgers.trust, &["1", "x", "3"]), &[1]);
    assert_has(
        &ledgers.compare().unwrap_err(),
        &[
            "a and b differ from block 2 on",
            "proven by its block 3, signed by node0, node1, node2",
            "which no certificate in its block files proves",
            "keep a, which the members signed",
        ],
    );
}

/// A block's certificate also proves an earlier block, but only if a chain of parent hashes
/// connects the two blocks.
#[test]
fn m8_a_certificate_of_another_chain_proves_nothing() {
    let ledgers = Ledgers::new();
    let (good, other) = (chain(&ledgers.trust, &["1", "2", "3"]), chain(&ledgers.trust, &["1", "x", "3"]));
    ledgers.write("a", &good, &[1]);
    ledgers.write("b", &[other[0].clone(), other[1].clone(), good[2].clone()], &[1, 3]);
    let text = ledgers.compare().unwrap_err();
    assert_eq!(text.matches("which no certificate in its block files proves").count(), 2, "{text}");
    assert_has(&text, &["quorate block show 2", "a --replay, and quorate verify", "b --replay"]);
}

#[test]
fn two_signed_headers_mean_too_many_faulty_members() {
    let ledgers = Ledgers::new();
    ledgers.write("a", &chain(&ledgers.trust, &["1", "2"]), &[1, 2]);
    ledgers.write("b", &chain(&ledgers.trust, &["1", "x"]), &[1, 2]);
    let text = ledgers.compare().unwrap_err();
    assert_eq!(text.matches(", signed by node0, node1, node2").count(), 2, "{text}");
    assert_has(&text, &["both are signed: more members are faulty"]);
}

#[test]
fn ledgers_without_a_common_block_are_not_equal() {
    let ledgers = Ledgers::new();
    let blocks = chain(&ledgers.trust, &["1", "2", "3", "4"]);
    ledgers.write("a", &blocks[..1], &[]);
    ledgers.write_after("b", &blocks[1], &blocks[2..]);
    let text = ledgers.compare().unwrap_err();
    assert_has(&text, &["a and b have no block in common", "a ends at block 1, and b begins after block 2"]);

    let ledgers = Ledgers::new();
    ledgers.write("a", &[], &[]);
    ledgers.write("b", &blocks, &[]);
    assert_has(&ledgers.compare().unwrap_err(), &["a has no blocks, and b begins at block 1"]);

    let ledgers = Ledgers::new();
    ledgers.write("a", &[], &[]);
    ledgers.write("b", &[], &[]);
    assert_eq!(ledgers.compare(), Ok(0));
}

/// A replica that has just fetched a state has no blocks yet. It has only the header of the block
/// that produced the state, so the comparison must use that header.
#[test]
fn the_last_removed_block_is_compared_too() {
    let blocks = chain(&trust(), &["1", "2", "3"]);
    let ledgers = Ledgers::new();
    ledgers.write("a", &blocks, &[]);
    ledgers.write_after("b", &blocks[1], &[]);
    assert_eq!(ledgers.compare(), Ok(2));

    let ledgers = Ledgers::new();
    ledgers.write("a", &chain(&ledgers.trust, &["1", "x", "3"]), &[]);
    ledgers.write_after("b", &blocks[1], &blocks[2..]);
    assert_has(
        &ledgers.compare().unwrap_err(),
        &[
            "a and b differ from block 2 on",
            "signed by node0, node1, node2",
            "keep b, which the members signed",
        ],
    );
}

#[test]
fn states_are_compared_if_both_files_were_closed() {
    let ledgers = Ledgers::new();
    let blocks = chain(&ledgers.trust, &["1"]);
    ledgers.write("a", &blocks, &[]);
    ledgers.write("b", &blocks, &[]);
    let sides = ["a", "b"].map(|name| LedgerFiles::find(&ledgers.place.path().join(name)).unwrap());
    let compared = || compare_states(&sides, &ledgers.trust).unwrap();
    assert!(compared().ends_with("a, none is stored"), "{}", compared());
    let header = blocks[0].block.header.clone();
    let leaves = vec![(b"flag".to_vec(), b"up".to_vec())];
    let position = (header.height, header_hash(&header));
    let proof = StateProof { header, certificate: certificate(&ledgers.trust, &blocks[0]) };
    let paths = sides.each_ref().map(|side| side.data.join(state_file::NAME));
    let file = StateFile::open(&paths[0]).unwrap();
    let mut draft = file.begin_replacing().unwrap();
    draft.add(leaves).unwrap();
    draft.finish(position, Some(&proof)).unwrap();
    // Copy the file while it is open. The copy looks like the file of a node that was killed before
    // it could close the file.
    std::fs::copy(&paths[0], &paths[1]).unwrap();
    drop(file);
    assert!(compared().contains("b, the file was not closed"), "{}", compared());
    std::fs::copy(&paths[0], &paths[1]).unwrap();
    assert_eq!(compared(), "equal after block 1");
}

#[test]
fn the_first_key_that_differs_is_found() {
    let first = |sides: [&[(u8, u8)]; 2]| {
        let leaf = |(key, value): &(u8, u8)| Ok((vec![*key], vec![*value]));
        let found = first_key(sides.map(|side| side.iter().map(leaf))).unwrap();
        found.map(|(key, values)| (key[0], values.map(|value| value.map(|value| value[0]))))
    };
    let state = [(1, 10), (3, 30), (4, 40)];
    assert_eq!(first([&state, &state]), None);
    assert_eq!(first([&state, &[(1, 10), (3, 31)]]), Some((3, [Some(30), Some(31)])));
    assert_eq!(first([&state, &[(1, 10), (2, 20), (3, 30)]]), Some((2, [None, Some(20)])));
    assert_eq!(first([&state, &state[..2]]), Some((4, [Some(40), None])));
}
