//! Generates `docs/reference/vectors/pair.json`: a ledger with `standby = true`, and whose
//! signatures count in each of its epochs (P1, P2).

use super::{holds, kept};
use crate::genesis_file::{self, tests::example};
use crate::read_index::ReadMark;
use crate::receipt::Receipt;
use crate::receipt::tests::{member, receipt_with};
use crate::trust::TrustRoot;
use quorate_crypto::{Signer, header_hash, members_hash};
use quorate_types::{
    BlockCertificate, CertificateKind, Epoch, Handover, Header, MemberSet, ReplicaId, Seq, TransactionResult,
};
use serde_json::{Value, json};

/// The nodes in the seats of each epoch: the pair of the genesis, the pair after a promotion, three
/// members, and a pair again.
const SEATS: [&[u16]; 4] = [&[0, 1], &[1, 0], &[1, 0, 2], &[2, 1]];
/// The epochs lie just below the greatest height at which a ledger can be reopened.
const OPENING: u64 = (1 << 42) - 1_024;
const NONCE: [u8; 32] = [7; 32];

struct Ledger(TrustRoot);

impl Ledger {
    fn set(&self, epoch: usize) -> MemberSet {
        let all = MemberSet::of_genesis(&example(3));
        let seats = SEATS[epoch].iter().map(|node| all.seats[usize::from(*node)].clone()).collect();
        let after = if epoch == 0 { Seq::ZERO } else { Seq::new(OPENING + 128 * epoch as u64) };
        MemberSet { after, seats, ..all }
    }

    /// A receipt of the block `offset` of `epoch`, which names the members of the epoch `names`.
    fn signed(
        &self,
        epoch: usize,
        (offset, names): (u64, usize),
        kind: CertificateKind,
        by: &[u16],
    ) -> Receipt {
        let base = receipt_with(&self.0, TransactionResult::Committed { output: vec![1] });
        let named = self.set(names).members(self.0.ledger(), Epoch::new(names as u64)).unwrap();
        let header = Header {
            epoch: Epoch::new(epoch as u64),
            height: Seq::new(OPENING + 128 * epoch as u64 + offset),
            members_hash: members_hash(&named),
            ..base.header.clone()
        };
        let (height, hash) = (header.height, header_hash(&header));
        let mut certificate =
            BlockCertificate { epoch: header.epoch, height, header: hash, kind, signatures: Vec::new() };
        let bytes = certificate.statement().signed_bytes(&self.0.ledger(), header.epoch);
        let sign =
            |seat: &u16| (ReplicaId::new(*seat), member(SEATS[epoch][usize::from(*seat)]).sign(&bytes));
        certificate.signatures = by.iter().map(sign).collect();
        Receipt { header, certificate, ..base }
    }

    fn handover(&self, epoch: usize, by: &[u16]) -> Handover {
        let Receipt { header, certificate, .. } =
            self.signed(epoch, (128, epoch + 1), CertificateKind::Checkpoint, by);
        Handover { header, certificate, next: self.set(epoch + 1) }
    }

    fn handovers_to(&self, epoch: usize) -> Vec<Handover> {
        (0..epoch).map(|old| self.handover(old, if SEATS[old].len() == 2 { &[0] } else { &[0, 2] })).collect()
    }

    fn receipt(&self, epoch: usize, by: &[u16]) -> Receipt {
        let signed = self.signed(epoch, (7, epoch), CertificateKind::Attest, by);
        Receipt { handovers: self.handovers_to(epoch), ..signed }
    }

    /// Every signature in these receipts is genuine, so only the rule of the quorum refuses one.
    fn receipts(&self) -> Vec<Value> {
        let checkpoint = |by| self.signed(0, (128, 0), CertificateKind::Checkpoint, by);
        let usurped = Receipt { handovers: vec![self.handover(0, &[1])], ..self.receipt(1, &[0]) };
        let cases = [
            ("signed by the primary", self.receipt(0, &[0]), true),
            ("signed by both", self.receipt(0, &[0, 1]), true),
            ("signed only by the standby", self.receipt(0, &[1]), false),
            ("a checkpoint of the primary", checkpoint(&[0]), true),
            ("a checkpoint of the standby", checkpoint(&[1]), false),
            ("after a promotion, signed by the new primary", self.receipt(1, &[0]), true),
            ("after a promotion, signed by the former primary", self.receipt(1, &[1]), false),
            ("after a promotion that only the standby signed", usurped, false),
            ("three members, signed by the first alone", self.receipt(2, &[0]), false),
            ("three members, signed by the other two", self.receipt(2, &[1, 2]), true),
            ("a pair again, signed by the primary", self.receipt(3, &[0]), true),
            ("a pair again, signed only by the standby", self.receipt(3, &[1]), false),
        ];
        let vector = |(what, receipt, valid): (&str, Receipt, bool)| {
            let text = receipt.to_json();
            assert_eq!(holds(&self.0, &text), valid, "{what}");
            json!({ "what": what, "text": text, "valid": valid })
        };
        cases.map(vector).into()
    }

    /// The size of the quorum of `epoch`, and a genuine mark of each member.
    fn epoch(&self, epoch: usize) -> Value {
        let mut trust = self.0.clone();
        for handover in self.handovers_to(epoch) {
            trust.follow(&handover).unwrap();
        }
        let (is_pair, number, executed) =
            (SEATS[epoch].len() == 2, Epoch::new(epoch as u64), Seq::new(OPENING + 128 * epoch as u64 + 9));
        let bytes = ReadMark::signed_bytes(&trust.ledger(), number, &NONCE, executed);
        let mark = |(seat, node): (u16, &u16)| {
            let (signature, counts) = (member(*node).sign(&bytes), seat == 0 || !is_pair);
            let mark = ReadMark { epoch: number, member: ReplicaId::new(seat), executed, signature };
            assert_eq!(mark.verify(&trust, &NONCE), counts, "member {seat} of epoch {epoch}");
            json!({ "member": seat, "executed": executed.get(), "signature": hex::encode(signature.0), "counts": counts })
        };
        let quorum = if is_pair { 1 } else { 2 };
        assert_eq!(trust.members().quorums().strong(), quorum);
        json!({ "epoch": epoch, "quorum": quorum, "marks": (0..).zip(SEATS[epoch]).map(mark).collect::<Vec<_>>() })
    }
}

/// Changes that make the genesis invalid, each with a word that the refusal must have.
fn refusals(file: &str) -> Vec<Value> {
    let operator = &file[file.find("[[operator]]").unwrap()..file.find("[governance]").unwrap()];
    let cases = [
        ("standby in format 1", "format = 2", "format = 1", "format"),
        ("format 2 without standby", "standby = true\n", "", "format"),
        ("a newer format with an unknown key", "format = 2", "format = 3\nwitness = true", "format"),
        ("no allow-crash-only", "allow-crash-only = true", "allow-crash-only = false", "allow-crash-only"),
        ("no operator", operator, "", "operator"),
    ];
    let vector = |(what, old, new, names): (&str, &str, &str, &str)| {
        let refusal = match genesis_file::parse(&file.replace(old, new)) {
            Ok(genesis) => TrustRoot::from_genesis(genesis).expect_err(what).to_string(),
            Err(error) => error.to_string(),
        };
        assert!(refusal.contains(names), "{what}: {refusal}");
        json!({ "what": what, "replace": old, "with": new, "refusal_names": names })
    };
    cases.map(vector).into()
}

#[test]
fn p2_only_the_primary_of_a_pair_counts() {
    let genesis = quorate_types::Genesis { standby: true, ..example(2) };
    let (file, bytes) = (genesis_file::print(&genesis), genesis.canonical_bytes());
    let ledger = Ledger(TrustRoot::from_genesis(genesis).unwrap());
    let vectors = json!({
        "genesis": file,
        "canonical_bytes": hex::encode(bytes),
        "ledger": hex::encode(ledger.0.ledger().0),
        "invalid_genesis": refusals(&file),
        "receipts": ledger.receipts(),
        "nonce": hex::encode(NONCE),
        "epochs": (0..SEATS.len()).map(|epoch| ledger.epoch(epoch)).collect::<Vec<_>>(),
    });
    kept::compare("pair.json", &vectors);
}
