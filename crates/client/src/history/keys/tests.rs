use super::*;
use crate::read::VerifiedBlock;
use quorate_types::{
    Digest, Epoch, Header, LedgerId, Number, Operation, OperationOutput, Operations, PublicKey, Seq,
    SessionId, Signature, SignedTransaction, Transaction, TransactionId, TransactionResult,
};

const KEY: &[u8] = b"price";

/// A model of a ledger with a single key. It records each write, so that tests can compare these
/// writes with the history that a client reconstructs from the blocks.
#[derive(Default)]
struct Ledger {
    blocks: Vec<VerifiedBlock>,
    /// `None` if the key is not set. Otherwise holds the key's expiry time, if it has one.
    held: Option<Option<u64>>,
    /// The transaction that set the key's expiry time.
    expires_by: u8,
    /// All writes so far. Each has its kind, its block's height, its transaction's index in the
    /// block, and the first byte of that transaction's id.
    writes: Vec<(WriteKind, u64, Option<u32>, u8)>,
}

impl Ledger {
    /// Adds a block at `time`. Each element of `transactions` lists the operations of one
    /// transaction.
    fn block(&mut self, time: u64, transactions: Vec<Vec<Operation>>) {
        let height = self.blocks.len() as u64 + 1;
        if self.held.flatten().is_some_and(|expires| expires <= time) {
            self.held = None;
            self.writes.push((WriteKind::Expiry, height, None, self.expires_by));
        }
        let transactions = (0..).zip(transactions).map(|(index, operations)| {
            let number = u8::try_from(height * 4 + u64::from(index)).unwrap();
            let outputs: Vec<_> =
                operations.iter().map(|operation| self.execute(operation, time, number)).collect();
            let mut last =
                operations.iter().zip(&outputs).filter_map(|(operation, output)| match operation {
                    Operation::Put { key, .. } if key == KEY => Some(WriteKind::Put),
                    Operation::Delete { .. } if *output == (OperationOutput::Done { existed: true }) => {
                        Some(WriteKind::Delete)
                    }
                    _ => None,
                });
            if let Some(kind) = last.next_back() {
                self.writes.push((kind, height, Some(index), number));
            }
            let transaction = Transaction {
                ledger: LedgerId([0; 32]),
                sender: PublicKey([number; 32]),
                session: SessionId::ZERO,
                number: Number::ZERO,
                valid_until: LedgerTime(0),
                app: "kv".to_owned(),
                payload: Operations(operations).to_payload(),
            };
            let result = TransactionResult::Committed { output: OperationOutput::list_to_bytes(&outputs) };
            let signed = SignedTransaction { transaction, signature: Signature([0; 64]) };
            (TransactionId([number; 32]), signed, result)
        });
        let transactions: Vec<_> = transactions.collect();
        let header = Header {
            ledger: LedgerId([0; 32]),
            epoch: Epoch::ZERO,
            height: Seq::new(height),
            parent: Digest::ZERO,
            time: LedgerTime(time),
            batch_digest: Digest::ZERO,
            transactions_root: Digest::ZERO,
            results_root: Digest::ZERO,
            state_root: Digest::ZERO,
            members_hash: Digest::ZERO,
            transaction_count: u32::try_from(transactions.len()).unwrap(),
        };
        self.blocks.push(VerifiedBlock { header, hash: Digest::ZERO, transactions, certificate: None });
    }

    fn execute(&mut self, operation: &Operation, time: u64, number: u8) -> OperationOutput {
        let existed = self.held.is_some();
        match operation {
            Operation::Put { key, .. } if key != KEY => return OperationOutput::Done { existed: false },
            Operation::Put { .. } => self.held = Some(None),
            Operation::Delete { .. } => self.held = None,
            Operation::Expire { lasts_ms, .. } if existed => {
                self.held = Some(Some(time + lasts_ms));
                self.expires_by = number;
            }
            _ => {}
        }
        OperationOutput::Done { existed }
    }

    /// The writes to `KEY` that a client finds in these blocks, newest first.
    fn found(&self) -> Vec<(WriteKind, u64, Option<u32>, u8)> {
        self.walked().iter().map(|write| (write.kind, write.height, write.index, write.id.0[0])).collect()
    }

    fn walked(&self) -> Vec<PastWrite> {
        let rows = self.blocks.iter().flat_map(|block| block.rows(&Selector::history(StateKey::Kv(KEY))));
        let mut walk = Walk { rows: rows.collect(), lasts_until: Some(self.blocks.len() as u64) };
        let steps = (0..walk.rows.len()).filter_map(|_| {
            let times = (1..).zip(self.blocks.iter().map(|block| block.header.time));
            let ends = |(expires, blocks): (_, std::ops::RangeInclusive<u64>)| {
                times.clone().find(|(height, time)| blocks.contains(height) && *time >= expires)
            };
            walk.step(walk.open_lifetime().and_then(ends))
        });
        steps.collect()
    }
}

fn put() -> Operation {
    Operation::Put { key: KEY.to_vec(), value: b"1".to_vec() }
}

fn expire(lasts_ms: u64) -> Operation {
    Operation::Expire { key: KEY.to_vec(), lasts_ms }
}

#[test]
fn an_expiry_is_a_write_of_the_first_block_without_the_key() {
    let mut ledger = Ledger::default();
    ledger.block(10, vec![vec![put(), expire(5)]]);
    ledger.block(14, vec![]);
    ledger.block(15, vec![vec![], vec![put()]]);
    let expected =
        [(WriteKind::Put, 3, Some(1), 13), (WriteKind::Expiry, 3, None, 4), (WriteKind::Put, 1, Some(0), 4)];
    assert_eq!(ledger.found(), expected);
}

#[test]
fn only_a_transaction_that_finds_no_key_has_created_it() {
    let (mut ledger, delete) = (Ledger::default(), || Operation::Delete { key: KEY.to_vec() });
    ledger.block(10, vec![vec![put(), put()], vec![delete(), put()], vec![delete()]]);
    ledger.block(11, vec![vec![delete(), put(), expire(1)]]);
    ledger.block(12, vec![vec![put()], vec![put()]]);
    let created =
        ledger.walked().into_iter().filter(|write| write.created).map(|write| (write.height, write.index));
    assert_eq!(Vec::from_iter(created), [(3, Some(0)), (2, Some(0)), (1, Some(0))]);
}

/// Whatever the order of operations, a backward scan finds exactly the writes that the ledger
/// executed.
#[test]
fn reading_backwards_finds_every_write() {
    let mut state = 1_u32;
    let mut random = |below: u32| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (state >> 16) % below
    };
    let mut expiries = 0;
    for _ in 0..2_000 {
        let (mut ledger, mut time) = (Ledger::default(), 1);
        for _ in 0..8 {
            time += u64::from(random(3));
            let form = random(3);
            let mut operation = || match random(6) {
                0 | 1 => put(),
                2 => Operation::Delete { key: KEY.to_vec() },
                3 => Operation::Put { key: b"other".to_vec(), value: Vec::new() },
                _ => expire(u64::from(random(4)) + 1),
            };
            let transactions = match form {
                0 => vec![],
                1 => vec![vec![operation(), operation()]],
                _ => vec![vec![operation()], vec![operation(), operation()]],
            };
            ledger.block(time, transactions);
        }
        expiries += ledger.writes.iter().filter(|write| write.0 == WriteKind::Expiry).count();
        let expected: Vec<_> = ledger.writes.iter().rev().copied().collect();
        assert_eq!(ledger.found(), expected);
    }
    assert!(expiries > 500, "{expiries}");
}
