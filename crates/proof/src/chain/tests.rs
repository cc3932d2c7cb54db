use super::*;
use crate::receipt::tests::{certificate_of, trust};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_types::{
    Batch, Number, Operation, Operations, SessionId, Signature, SignedTransaction, Transaction, VoidReason,
};

const COMMITTED: TransactionResult = TransactionResult::Committed { output: Vec::new() };

fn genesis_header(trust: &TrustRoot) -> Header {
    Header {
        ledger: trust.ledger(),
        epoch: trust.members().epoch(),
        height: Seq::ZERO,
        parent: Digest([0; 32]),
        time: LedgerTime(1),
        batch_digest: null_batch_digest(),
        transactions_root: merkle_root::<Vec<u8>>([]),
        results_root: merkle_root::<Vec<u8>>([]),
        state_root: Digest([7; 32]),
        members_hash: quorate_crypto::members_hash(trust.members()),
        transaction_count: 0,
    }
}

fn transaction(trust: &TrustRoot, number: u64) -> SignedTransaction {
    let client = Ed25519Signer::from_seed(&[201; 32]);
    let put = Operation::Put { key: b"hello".to_vec(), value: b"world".to_vec() };
    let transaction = Transaction {
        ledger: trust.ledger(),
        sender: client.public_key(),
        session: SessionId::new(1),
        number: Number::new(number),
        valid_until: LedgerTime(900),
        app: "kv".to_owned(),
        payload: Operations(vec![put]).to_payload(),
    };
    let signature = client.sign(&transaction.signed_bytes());
    SignedTransaction { transaction, signature }
}

/// Builds the block that follows `parent` and contains `transactions`, as an honest member would.
fn block_after(
    parent: &Header,
    time: u64,
    transactions: Vec<SignedTransaction>,
    results: &[TransactionResult],
) -> Block {
    let batch = Arc::new(Batch { time: LedgerTime(time), transactions });
    let hashed = HashedBatch::new(batch.clone());
    let leaves = hashed.transactions().map(|(id, signed)| [&id.0[..], &signed.signature.0[..]].concat());
    let header = Header {
        height: parent.height.next(),
        parent: header_hash(parent),
        time: parent.time.max(LedgerTime(time)),
        batch_digest: hashed.digest(),
        transactions_root: merkle_root(leaves),
        results_root: merkle_root(hashed.ids().iter().zip(results).map(|(id, result)| result.leaf_bytes(id))),
        transaction_count: u32::try_from(hashed.ids().len()).expect("few"),
        ..parent.clone()
    };
    Block { header, batch: Some(batch) }
}

fn null_after(parent: &Header) -> Block {
    let header = Header {
        height: parent.height.next(),
        parent: header_hash(parent),
        batch_digest: null_batch_digest(),
        transactions_root: merkle_root::<Vec<u8>>([]),
        results_root: merkle_root::<Vec<u8>>([]),
        transaction_count: 0,
        ..parent.clone()
    };
    Block { header, batch: None }
}

fn contents(block: &Block, results: &[TransactionResult]) -> Result<CheckedContents, Fault> {
    let mut checked = check_contents(&trust(), &[(block, results)]);
    checked.pop().expect("one for one").map_err(|error| error.fault)
}

#[test]
fn a_valid_ledger_verifies() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let mut chain = Chain::new(&genesis);
    let first = block_after(&genesis, 5, vec![transaction(&trust, 0)], &[COMMITTED]);
    let second = null_after(&first.header);
    // The time of this batch is earlier than the time of the previous block. So the block takes the
    // time of the previous block.
    let third = block_after(&second.header, 3, vec![transaction(&trust, 1)], &[COMMITTED]);
    // The chain must accept the third block's certificate before it has the block itself.
    let early = check_certificate(&trust, &certificate_of(&trust, &third.header)).expect("signed");
    for (block, results) in [(&first, &[COMMITTED][..]), (&second, &[])] {
        chain.link(&contents(block, results).expect("good")).expect("in order");
    }
    assert_eq!(chain.certified(), Seq::ZERO);
    chain.certify(early).expect("a certificate may come before its block");
    chain.link(&contents(&third, &[COMMITTED]).expect("good")).expect("in order");
    assert_eq!(
        (chain.height(), chain.certified()),
        (Seq::new(3), Seq::new(3)),
        "the last certificate proves all blocks below it"
    );
    assert_eq!(chain.head(), header_hash(&third.header));
    let totals = Totals { transactions: 2, certificates: 1, signatures: 3, fewest: 3 };
    assert_eq!(chain.totals(), totals);
    assert_eq!(chain.signers().len(), 3);
}

#[test]
fn a_block_must_match_its_header() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let block = block_after(
        &genesis,
        5,
        vec![transaction(&trust, 0), transaction(&trust, 1)],
        &[COMMITTED, COMMITTED],
    );
    let results = [COMMITTED, COMMITTED];
    assert!(contents(&block, &results).is_ok());
    let with = |change: fn(&mut Header)| {
        let mut changed = block.clone();
        change(&mut changed.header);
        contents(&changed, &results).expect_err("it was changed")
    };
    assert_eq!(with(|header| header.ledger.0[0] ^= 1), Fault::OtherLedger);
    assert_eq!(with(|header| header.members_hash.0[0] ^= 1), Fault::OtherMembers);
    assert_eq!(with(|header| header.epoch = quorate_types::Epoch::new(1)), Fault::OtherMembers);
    assert_eq!(with(|header| header.batch_digest.0[0] ^= 1), Fault::BatchDigest);
    assert_eq!(with(|header| header.transactions_root.0[0] ^= 1), Fault::TransactionsRoot);
    assert_eq!(with(|header| header.results_root.0[0] ^= 1), Fault::ResultsRoot);
    let miscounted = Fault::Count { said: 3, found: 2, results: 2 };
    assert_eq!(with(|header| header.transaction_count = 3), miscounted);
    let missing = Fault::Count { said: 2, found: 2, results: 1 };
    assert_eq!(contents(&block, &results[..1]).expect_err("a result is missing"), missing);
    assert_eq!((match_header(&block, &results), match_header(&block, &results[..1])), (Ok(()), Err(missing)));
    let void = TransactionResult::Void { reason: VoidReason::Expired };
    assert_eq!(contents(&block, &[COMMITTED, void]).expect_err("another result"), Fault::ResultsRoot);
    let without = Block { batch: None, ..block.clone() };
    assert_eq!(contents(&without, &[]).expect_err("the batch is missing"), Fault::BatchDigest);
}

/// A forger can compute matching hashes and roots. But the forger cannot sign for a client, so the
/// signature check catches a forged transaction.
#[test]
fn a_transaction_without_its_senders_signature_is_refused() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let mut forged = transaction(&trust, 1);
    forged.transaction.valid_until = LedgerTime(901);
    let block = block_after(&genesis, 5, vec![transaction(&trust, 0), forged], &[COMMITTED, COMMITTED]);
    assert_eq!(contents(&block, &[COMMITTED, COMMITTED]).expect_err("forged"), Fault::Signature(1));
    let unsigned = SignedTransaction { signature: Signature([0; 64]), ..transaction(&trust, 0) };
    let block = block_after(&genesis, 5, vec![unsigned], &[COMMITTED]);
    assert_eq!(contents(&block, &[COMMITTED]).expect_err("unsigned"), Fault::Signature(0));
    let mut foreign = transaction(&trust, 0);
    foreign.transaction.ledger.0[0] ^= 1;
    let block = block_after(&genesis, 5, vec![foreign], &[COMMITTED]);
    assert_eq!(contents(&block, &[COMMITTED]).expect_err("foreign"), Fault::TransactionOfAnotherLedger(0));
}

#[test]
fn a_block_must_follow_from_the_last_one() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let first = block_after(&genesis, 5, vec![transaction(&trust, 0)], &[COMMITTED]);
    let start = {
        let mut chain = Chain::new(&genesis);
        chain.link(&contents(&first, &[COMMITTED]).expect("good")).expect("in order");
        chain
    };
    let refused = |block: &Block, results: &[TransactionResult]| {
        start
            .clone()
            .link(&contents(block, results).expect("good by itself"))
            .expect_err("it does not follow")
    };
    let second = block_after(&first.header, 6, vec![transaction(&trust, 1)], &[COMMITTED]);
    let third = null_after(&second.header);
    assert_eq!(
        refused(&third, &[]),
        ChainError { height: Seq::new(3), fault: Fault::OutOfOrder(Seq::new(1)) }
    );
    let mut other = second.clone();
    other.header.parent.0[0] ^= 1;
    assert_eq!(refused(&other, &[COMMITTED]).fault, Fault::Parent);
    let mut late = second.clone();
    late.header.time = LedgerTime(7);
    assert_eq!(refused(&late, &[COMMITTED]).fault, Fault::Time);
    let again = block_after(&first.header, 6, vec![transaction(&trust, 0)], &[COMMITTED]);
    let id = HashedBatch::new(again.batch.clone().expect("it has one")).ids()[0];
    assert_eq!(refused(&again, &[COMMITTED]).fault, Fault::Again(id));
    // A void transaction is included but not executed, so the same transaction may appear in more
    // than one block (F4).
    let void = TransactionResult::Void { reason: VoidReason::NumberUsed };
    let void_again = block_after(&first.header, 6, vec![transaction(&trust, 0)], std::slice::from_ref(&void));
    let void_again = contents(&void_again, &[void]).expect("good");
    assert_eq!(start.clone().link(&void_again), Ok(()));
}

#[test]
fn a_certificate_must_be_of_the_block_and_signed_by_a_quorum() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let first = block_after(&genesis, 5, vec![transaction(&trust, 0)], &[COMMITTED]);
    let other = block_after(&genesis, 6, vec![transaction(&trust, 0)], &[COMMITTED]);
    let mut weak = certificate_of(&trust, &first.header);
    weak.signatures.pop();
    let too_few = Fault::Certificate(CertificateError::TooFew { valid: 2, needed: 3 });
    assert_eq!(check_certificate(&trust, &weak).expect_err("two are no quorum").fault, too_few);
    let of_other = check_certificate(&trust, &certificate_of(&trust, &other.header)).expect("signed");
    let first = contents(&first, &[COMMITTED]).expect("good");
    let expected = Err(ChainError { height: Seq::new(1), fault: Fault::OtherCertified });
    let mut chain = Chain::new(&genesis);
    chain.link(&first).expect("in order");
    assert_eq!(chain.certify(of_other.clone()), expected);
    let mut chain = Chain::new(&genesis);
    chain.certify(of_other).expect("a certificate without its block must be kept");
    assert_eq!(chain.link(&first), expected);
}

/// The signatures of many blocks are verified together, in one call. An invalid signature in one
/// block must not make the other blocks fail.
#[test]
fn only_the_invalid_blocks_of_many_are_refused() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let good = |number| block_after(&genesis, 5, vec![transaction(&trust, number)], &[COMMITTED]);
    let forged = SignedTransaction { signature: Signature([0; 64]), ..transaction(&trust, 9) };
    let forged = block_after(&genesis, 5, vec![transaction(&trust, 1), forged], &[COMMITTED, COMMITTED]);
    let mut changed = good(2);
    changed.header.results_root.0[0] ^= 1;
    let blocks = [good(0), forged, changed, good(3), null_after(&genesis)];
    let results = [&[COMMITTED][..], &[COMMITTED, COMMITTED], &[COMMITTED], &[COMMITTED], &[]];
    let together: Vec<_> = blocks.iter().zip(results).collect();
    let faults: Vec<_> = check_contents(&trust, &together)
        .into_iter()
        .map(|checked| checked.err().map(|error| error.fault))
        .collect();
    assert_eq!(faults, [None, Some(Fault::Signature(1)), Some(Fault::ResultsRoot), None, None]);
}

/// If a ledger's older blocks have been pruned, verification starts at a certified block instead of
/// the genesis.
#[test]
fn a_chain_may_begin_with_a_certified_block() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let first = block_after(&genesis, 5, vec![transaction(&trust, 0)], &[COMMITTED]);
    let second = block_after(&first.header, 6, vec![transaction(&trust, 1)], &[COMMITTED]);
    let certificate =
        |header: &Header| check_certificate(&trust, &certificate_of(&trust, header)).expect("signed");
    let mut chain = Chain::from_base(&trust, &first.header, certificate(&first.header)).expect("good");
    assert_eq!((chain.start(), chain.height(), chain.certified()), (Seq::new(1), Seq::new(1), Seq::new(1)));
    chain.certify(certificate(&genesis)).expect("it is ignored");
    chain.link(&contents(&second, &[COMMITTED]).expect("good")).expect("it follows");
    assert_eq!(
        (chain.hash_at(Seq::ZERO), chain.hash_at(Seq::new(2))),
        (None, Some(header_hash(&second.header)))
    );
    let fault = |header: &Header, of: &Header| {
        Chain::from_base(&trust, header, certificate(of)).expect_err("it does not fit").fault
    };
    assert_eq!(fault(&first.header, &second.header), Fault::OtherCertified);
    let mut other = first.header.clone();
    other.time = LedgerTime(7);
    assert_eq!(fault(&other, &first.header), Fault::OtherCertified);
    other.ledger.0[0] ^= 1;
    assert_eq!(fault(&other, &other), Fault::OtherLedger);
    other = Header { members_hash: Digest([8; 32]), ..first.header.clone() };
    assert_eq!(fault(&other, &other), Fault::OtherMembers);
}

/// The signatures of many certificates are verified together, in one call. An invalid signature in
/// one certificate must not make the other certificates fail.
#[test]
fn only_the_invalid_certificates_of_many_are_refused() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let good = certificate_of(&trust, &genesis);
    let mut weak = good.clone();
    weak.signatures[1].1 = Signature([0; 64]);
    let mut foreign = good.clone();
    foreign.epoch = quorate_types::Epoch::new(1);
    let together = [&weak, &good, &foreign, &good];
    let faults: Vec<_> = check_certificates(&trust, &together)
        .into_iter()
        .map(|checked| checked.err().map(|error| error.fault))
        .collect();
    let too_few = Fault::Certificate(CertificateError::TooFew { valid: 2, needed: 3 });
    assert_eq!(faults, [Some(too_few), None, Some(Fault::Certificate(CertificateError::Epoch(1))), None]);
}

/// G5: the new member must prove that it holds its keys.
#[test]
fn g5_a_new_member_must_sign_with_both_of_its_keys() {
    use quorate_types::{Change, Governance, Joiner, StoreId, governance};
    let trust = trust();
    let genesis = genesis_header(&trust);
    let [operator, vote, transport] = [90, 91, 92].map(|seed| Ed25519Signer::from_seed(&[seed; 32]));
    let proposal = |forged: bool| {
        let mut joiner = Joiner {
            name: "eve".to_owned(),
            vote: vote.public_key(),
            transport: transport.public_key(),
            store: StoreId([1; 16]),
            peer: String::new(),
            api: String::new(),
            vote_proof: Signature([0; 64]),
            transport_proof: Signature([0; 64]),
        };
        let bytes = joiner.signed_bytes(&trust.ledger());
        let other = if forged { &vote } else { &transport };
        (joiner.vote_proof, joiner.transport_proof) = (vote.sign(&bytes), other.sign(&bytes));
        let change = Change { remove: None, add: Some(joiner), faults: 1 };
        let transaction = Transaction {
            ledger: trust.ledger(),
            sender: operator.public_key(),
            session: SessionId::new(1),
            number: Number::new(0),
            valid_until: LedgerTime(900),
            app: governance::APP.to_owned(),
            payload: Governance::Propose { change, ready: None }.to_payload(),
        };
        let signature = operator.sign(&transaction.signed_bytes());
        SignedTransaction { transaction, signature }
    };
    let block =
        |proposal| block_after(&genesis, 5, vec![transaction(&trust, 0), proposal], &[COMMITTED, COMMITTED]);
    assert!(contents(&block(proposal(false)), &[COMMITTED, COMMITTED]).is_ok());
    let refused = contents(&block(proposal(true)), &[COMMITTED, COMMITTED]).expect_err("forged");
    assert_eq!(refused, Fault::Signature(1));
}

/// The transaction is valid until time 900. The chain must refuse a second execution of it: as a
/// duplicate at time 900, and as expired at time 901.
#[test]
fn c1_a_chain_forgets_an_expired_transaction_but_still_refuses_it() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let mut chain = Chain::new(&genesis);
    let first = block_after(&genesis, 5, vec![transaction(&trust, 0)], &[COMMITTED]);
    chain.link(&contents(&first, &[COMMITTED]).expect("good")).expect("in order");
    let id = quorate_crypto::transaction_id(&transaction(&trust, 0).transaction);
    for (time, fault) in [(900, Fault::Again(id)), (901, Fault::Expired(id))] {
        let again = block_after(&first.header, time, vec![transaction(&trust, 0)], &[COMMITTED]);
        let linked = chain.clone().link(&contents(&again, &[COMMITTED]).expect("good"));
        assert_eq!(linked.map_err(|error| error.fault), Err(fault));
    }
    let later = block_after(&first.header, 901, Vec::new(), &[]);
    chain.link(&contents(&later, &[]).expect("good")).expect("in order");
    assert!(chain.outcomes.is_empty());
}

#[test]
fn a_late_certificate_is_checked_against_a_taken_hash() {
    let trust = trust();
    let genesis = genesis_header(&trust);
    let first = null_after(&genesis);
    let second = null_after(&first.header);
    let certificate =
        |block: &Block| check_certificate(&trust, &certificate_of(&trust, &block.header)).expect("signed");
    let mut chain = Chain::new(&genesis);
    for block in [&first, &second] {
        chain.link(&contents(block, &[]).expect("good")).expect("it follows");
    }
    chain.certify(certificate(&second)).expect("it fits");
    let taken = chain.take_old_hashes();
    assert_eq!(taken, [&genesis, &first.header].map(header_hash));
    assert_eq!((chain.height(), chain.head()), (Seq::new(2), header_hash(&second.header)));
    let fits = [None, Some(taken[0]), Some(taken[1])]
        .map(|hash| chain.certify_with(certificate(&first), hash).is_ok());
    assert_eq!(fits, [false, false, true]);
}
