//! Describes the first block in which two ledgers differ, and advises which ledger to keep.

use crate::escape::shown;
use crate::failure::Failure;
use crate::ledger_files::LedgerFiles;
use quorate_client::ErrorCode;
use quorate_crypto::transaction_id;
use quorate_proof::chain::Fault;
use quorate_storage::StoredBlock;
use quorate_types::{Digest, Operation, Seq, SignedTransaction};

/// The first block in which two ledgers differ.
pub(super) struct Difference {
    pub(super) height: Seq,
    /// A description of the first difference within the block.
    pub(super) first: String,
    pub(super) cause: Cause,
}

/// Why the blocks differ. Each array has one element per ledger.
pub(super) enum Cause {
    /// The headers differ: the replicas executed different batches, or got different results.
    Headers([SignedHeader; 2]),
    /// The headers are equal, but the transactions or results differ. Equal headers imply equal
    /// contents, so a file must have been damaged or changed. For each of the two ledgers, the
    /// array says how its block contradicts the header. `None` means that its block is intact.
    Contents([Option<Fault>; 2]),
}

/// One ledger's header for the first block in which the two ledgers differ.
pub(super) struct SignedHeader {
    pub(super) hash: Digest,
    /// The certificate that proves the header; `None` if the block files contain none.
    pub(super) certified: Option<Certified>,
}

/// The details of a valid certificate that the error message shows.
pub(super) struct Certified {
    /// The height of the certified block.
    pub(super) height: Seq,
    /// The names of the members that signed the certificate.
    pub(super) signers: Vec<String>,
}

impl Difference {
    pub(super) fn failure(&self, files: &[LedgerFiles; 2]) -> Failure {
        let names = files.each_ref().map(|files| files.named.display().to_string());
        let failure = Failure::new(ErrorCode::LedgerInvalid);
        match &self.cause {
            Cause::Headers(headers) => self.explain_headers(failure, &names, headers),
            Cause::Contents(faults) => self.explain_contents(failure, &names, faults),
        }
    }

    fn explain_headers(
        &self,
        failure: Failure,
        [a, b]: &[String; 2],
        headers: &[SignedHeader; 2],
    ) -> Failure {
        let (height, first) = (self.height, &self.first);
        let text = |name: &str, header: &SignedHeader| {
            let proof = match &header.certified {
                None => "which no certificate in its block files proves".to_owned(),
                Some(own) if own.height == height => format!("signed by {}", own.signers.join(", ")),
                Some(later) => {
                    format!("proven by its block {}, signed by {}", later.height, later.signers.join(", "))
                }
            };
            format!("{name} has header {}, {proof}", header.hash)
        };
        let failure = failure.what(format!("{a} and {b} differ from block {height} on")).why(format!(
            "{first}; {}; {}",
            text(a, &headers[0]),
            text(b, &headers[1])
        ));
        let keep = |good: &str, other: &str| {
            format!(
                "keep {good}, which the members signed, and restore the replica of {other} from its \
                 peers"
            )
        };
        match headers.each_ref().map(|header| header.certified.is_some()) {
            [true, true] => failure.fix(
                "both are signed: more members are faulty than the ledger tolerates. Every member that \
                 signed both headers is faulty. Keep both ledgers as evidence",
            ),
            [true, false] => failure.fix(keep(a, b)),
            [false, true] => failure.fix(keep(b, a)),
            [false, false] => failure
                .fix(format!("keep the side whose header the members signed: quorate block show {height}"))
                .fix(format!(
                    "if the members signed neither header, find the side with wrong results: quorate \
                     verify {a} --replay, and quorate verify {b} --replay"
                )),
        }
    }

    fn explain_contents(
        &self,
        failure: Failure,
        names: &[String; 2],
        faults: &[Option<Fault>; 2],
    ) -> Failure {
        let ([a, b], height) = (names, self.height);
        let found = names.iter().zip(faults).filter_map(|(name, fault)| {
            fault.map(|fault| format!("; in {name}, the block is invalid: {fault}"))
        });
        let fix = |bad: &str, good: &str| {
            format!(
                "{bad} is damaged or was changed: keep {good}, and restore the replica of {bad} from its \
                 peers"
            )
        };
        failure
            .what(format!("{a} and {b} have different contents of block {height}"))
            .why(format!("{}; the headers are equal{}", self.first, found.collect::<String>()))
            .fix(match faults {
                [Some(_), None] => fix(a, b),
                [None, Some(_)] => fix(b, a),
                _ => "both are damaged or were changed: restore both replicas from their peers".to_owned(),
            })
    }
}

/// Describes the first difference between two blocks. Compares the transactions first, then the
/// results, then the times of the batches, and finally the headers.
pub(super) fn first_difference(a: &StoredBlock, b: &StoredBlock) -> String {
    let (left, right) = (transactions(a), transactions(b));
    let name = |place: usize| left.get(place).or(right.get(place)).map_or(String::new(), name_of);
    if let Some(place) = first_place(left, right) {
        return format!("the first difference is transaction {place}{}", name(place));
    }
    if let Some(place) = first_place(&a.results, &b.results) {
        return format!("the first difference is the result of transaction {place}{}", name(place));
    }
    if a.block.batch != b.block.batch {
        return "the transactions and results are equal, but the batch timestamps differ".to_owned();
    }
    "the headers differ, but not the transactions and results".to_owned()
}

fn transactions(stored: &StoredBlock) -> &[SignedTransaction] {
    stored.block.batch.as_ref().map_or(&[][..], |batch| &batch.transactions[..])
}

/// The first index at which `left` and `right` differ.
fn first_place<T: PartialEq>(left: &[T], right: &[T]) -> Option<usize> {
    (0..left.len().max(right.len())).find(|place| left.get(*place) != right.get(*place))
}

/// Describes `signed` by its id. For a `kv` transaction, also lists the keys, topics and leases
/// that the transaction accesses.
fn name_of(signed: &SignedTransaction) -> String {
    let operations = signed.transaction.operations().unwrap_or_default();
    let names = operations.0.iter().map(|operation| match operation {
        Operation::Put { key, .. }
        | Operation::Delete { key }
        | Operation::Get { key }
        | Operation::Cas { key, .. }
        | Operation::PutIfAbsent { key, .. }
        | Operation::Expire { key, .. } => format!(", key {}", shown(key)),
        Operation::Append { topic, .. } => format!(", topic {}", shown(topic)),
        Operation::Acquire { name, .. }
        | Operation::Release { name, .. }
        | Operation::Guard { name, .. }
        | Operation::Holds { name } => format!(", lease {}", shown(name)),
    });
    format!(" ({}{})", transaction_id(&signed.transaction), names.collect::<String>())
}
