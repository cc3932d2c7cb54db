use super::*;
use quorate_crypto::HashedBatch;
use quorate_ledger::{Machine, built_in_applications};
use quorate_types::{
    Batch, CertificateKind, Digest, Genesis, GenesisMember, LedgerTime, NamedKey, Number, Operation,
    Operations, Parameters, PublicKey, SessionId, Signature, SignedTransaction, Transaction,
    TransactionNonce,
};

const CREATED: u64 = 1_000_000;

fn key(byte: u8) -> PublicKey {
    PublicKey([byte; 32])
}

fn genesis() -> Genesis {
    let member = |id: u8| GenesisMember::new(format!("node{id}"), key(10 + id), key(20 + id));
    let clients = vec![NamedKey { name: "client".to_owned(), key: key(1) }];
    Genesis {
        clients,
        ..Genesis::new("test", LedgerTime(CREATED), (0..4).map(member).collect()).with_first_rules()
    }
}

/// Builds blocks with the real state machine. The transactions need no valid signatures, because
/// the state machine does not check them.
struct Chain {
    machine: Machine,
    ledger: quorate_types::LedgerId,
}

impl Chain {
    fn new() -> Self {
        let genesis = genesis();
        let ledger = quorate_crypto::genesis_ledger_id(&genesis);
        Self { machine: Machine::genesis(&genesis, built_in_applications()).unwrap(), ledger }
    }

    fn put(&self, sender: u8, number: u64) -> SignedTransaction {
        let put = Operation::Put { key: vec![sender], value: number.to_be_bytes().to_vec() };
        SignedTransaction {
            transaction: Transaction {
                ledger: self.ledger,
                sender: key(sender),
                session: SessionId::new(1),
                number: Number::new(number),
                valid_until: LedgerTime(CREATED + 10_000),
                app: "kv".to_owned(),
                payload: Operations(vec![put]).to_payload(),
            },
            signature: Signature([0; 64]),
        }
    }

    fn block(&mut self, transactions: Vec<SignedTransaction>) -> Arc<SealedBlock> {
        let height = self.machine.height().next();
        let batch = Batch { time: LedgerTime(CREATED + height.get()), transactions };
        self.machine.execute(height, Some(Arc::new(HashedBatch::new(Arc::new(batch))))).sealed.clone()
    }
}

fn certificate(height: Seq) -> BlockCertificate {
    BlockCertificate {
        epoch: quorate_types::Epoch::ZERO,
        height,
        header: Digest::ZERO,
        kind: CertificateKind::Attest,
        signatures: Vec::new(),
    }
}

fn id(signed: &SignedTransaction) -> TransactionId {
    quorate_crypto::transaction_id(&signed.transaction)
}

#[test]
fn c3_an_outcome_is_final_only_with_its_certificate() {
    let (mut chain, mut recent) = (Chain::new(), RecentBlocks::default());
    let put = chain.put(1, 0);
    let block = chain.block(vec![put.clone()]);
    recent.certify(certificate(block.header.height));
    assert!(recent.by_id(&id(&put)).is_none(), "a certificate without its block gives no outcome");
    recent.add(block.clone());
    assert!(matches!(recent.by_id(&id(&put)), Some(None)), "the block is executed, but not certified");
    recent.certify(certificate(block.header.height));
    let outcome = recent.by_id(&id(&put)).flatten().expect("certified");
    assert_eq!((outcome.index, outcome.block.header.height), (0, block.header.height));
    let number = TransactionNonce { sender: key(1), session: SessionId::new(1), number: Number::ZERO };
    assert_eq!(recent.by_nonce(&number).flatten().expect("by its number").id, id(&put));
    assert_eq!(recent.places_in(block.header.height).len(), 1);
}

#[test]
fn f4_a_void_inclusion_is_no_outcome() {
    let (mut chain, mut recent) = (Chain::new(), RecentBlocks::default());
    let stranger = chain.put(9, 0);
    recent.add(chain.block(vec![stranger.clone()]));
    recent.certify(certificate(Seq::new(1)));
    assert!(recent.by_id(&id(&stranger)).is_none());
    assert!(recent.places_in(Seq::new(1)).is_empty());
}

/// The same transaction appears in blocks 1 and 3. In block 1 it is void, because its number is too
/// far ahead in its session. In block 3 it executes. Evicting block 1 from the cache must not
/// remove the outcome from block 3.
#[test]
fn removing_an_old_block_keeps_outcomes_of_later_blocks() {
    let (mut chain, mut recent) = (Chain::new(), RecentBlocks::default());
    let far = chain.put(1, u64::from(Parameters::default().session_window));
    let near = chain.put(1, 0);
    for transactions in [vec![far.clone()], vec![near.clone()], vec![far.clone()]] {
        recent.add(chain.block(transactions));
    }
    assert_eq!(recent.by_id[&id(&far)], (Seq::new(3), 0));
    for _ in 3..limits::RECENT_BLOCKS + 1 {
        recent.add(chain.block(Vec::new()));
    }
    assert_eq!(*recent.blocks.first_key_value().unwrap().0, Seq::new(2), "block 1 is forgotten");
    assert!(recent.by_id(&id(&far)).is_some() && recent.by_id(&id(&near)).is_some());
    recent.add(chain.block(Vec::new()));
    recent.add(chain.block(Vec::new()));
    assert!(recent.by_id.is_empty() && recent.by_nonce.is_empty());
    assert_eq!(recent.blocks.len(), limits::RECENT_BLOCKS);
}

#[test]
fn m8_a_later_certificate_proves_a_block_without_one() {
    let (mut chain, mut recent) = (Chain::new(), RecentBlocks::default());
    let put = chain.put(1, 0);
    let lost = chain.block(vec![put.clone()]);
    recent.add(lost.clone());
    for _ in 0..3 {
        recent.add(chain.block(Vec::new()));
    }
    recent.certify(certificate(Seq::new(4)));
    assert_eq!(recent.uncertified_below(Seq::new(4)), [3, 2, 1].map(Seq::new));
    let outcome = recent.by_id(&id(&put)).flatten().expect("proven");
    assert_eq!(outcome.certificate.height, Seq::new(4));
    assert_eq!(outcome.links.iter().map(|link| link.height.get()).collect::<Vec<_>>(), [2, 3, 4]);
    assert_eq!(outcome.links[0].parent, lost.header_hash);
    assert_eq!(recent.outcome(Seq::new(1), 0, id(&put)).expect("proven").links, outcome.links);
    recent.certify(certificate(Seq::new(1)));
    assert!(
        recent.by_id(&id(&put)).flatten().expect("certified").links.is_empty(),
        "the block's own certificate needs fewer links"
    );
    assert_eq!(recent.uncertified_below(Seq::new(4)), [3, 2].map(Seq::new));
}

#[test]
fn large_blocks_leave_early_but_not_before_their_certificate() {
    const BLOCKS: u64 = 200;
    let (mut chain, mut recent) = (Chain::new(), RecentBlocks::default());
    for number in 0..BLOCKS {
        let mut large = chain.put(1, number);
        let put = Operation::Put { key: vec![1], value: vec![0; 200_000] };
        large.transaction.payload = Operations(vec![put]).to_payload();
        recent.add(chain.block(vec![large]));
    }
    assert!(recent.bytes > MAX_BYTES && recent.blocks.len() as u64 == BLOCKS, "no block is certified");
    (1..=BLOCKS).for_each(|height| recent.certify(certificate(Seq::new(height))));
    recent.add(chain.block(Vec::new()));
    let kept: usize = recent.blocks.values().map(|block| bytes_of(block)).sum();
    assert_eq!(recent.bytes, kept);
    assert!((MAX_BYTES - 201_000..=MAX_BYTES).contains(&kept), "{kept} bytes");
    assert_eq!(recent.by_id.len() + 1, recent.blocks.len(), "only the last block has no outcome");
}

#[test]
fn outputs_count_even_behind_a_block_whose_certificate_is_lost() {
    const VALUE: usize = 250_000;
    for (lost, most) in [(None, MAX_BYTES), (Some(Seq::new(1)), 2 * MAX_BYTES)] {
        let (mut chain, mut recent) = (Chain::new(), RecentBlocks::default());
        let mut numbers = 0..;
        for round in 0..12 {
            let operation = match round {
                0 => Operation::Put { key: vec![1], value: vec![0; VALUE] },
                _ => Operation::Get { key: vec![1] },
            };
            let mut transactions: Vec<_> =
                numbers.by_ref().take(30).map(|number| chain.put(1, number)).collect();
            for signed in &mut transactions {
                signed.transaction.payload = Operations(vec![operation.clone()]).to_payload();
            }
            let block = chain.block(transactions);
            recent.add(block.clone());
            if Some(block.header.height) != lost {
                recent.certify(certificate(block.header.height));
            }
            assert!(recent.blocks.len() * 30 * VALUE <= most, "{} blocks", recent.blocks.len());
        }
        assert_eq!(recent.blocks.len(), 4);
    }
}
