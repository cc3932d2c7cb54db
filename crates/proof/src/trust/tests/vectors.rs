//! Generates the test vectors in `docs/reference/vectors/receipts.json` and `expiries.json`, with which other
//! implementations can test their verifiers. The first file holds receipts, and the second holds
//! proofs that a transaction has expired. Both contain valid and invalid examples.

#[path = "../../../tests/kept/mod.rs"]
mod kept;
mod pair;

use super::{certify, handover, header, keys, last, receipt};
use crate::expiry::{Expiry, tests::expiry};
use crate::receipt::Receipt;
use crate::receipt::tests::{receipt_by_links, receipt_with, trust};
use crate::{TrustRoot, genesis_file};
use quorate_types::{
    CertificateKind, FailReason, LedgerTime, Number, Seq, SessionLeaf, TransactionResult, VoidReason,
};
use serde_json::{Value, json};

/// The minimum number of invalid proofs in each file of test vectors. With fewer, the file would be
/// too weak a test of a verifier.
const MIN_REFUSED_RECEIPTS: usize = 200;
const MIN_REFUSED_EXPIRIES: usize = 60;

fn holds(trust: &TrustRoot, text: &str) -> bool {
    Receipt::from_json(text).and_then(|receipt| receipt.verify(trust)).is_ok()
}

fn good(trust: &TrustRoot) -> Vec<(&'static str, Receipt)> {
    let committed = receipt_with(trust, TransactionResult::Committed { output: vec![1] });
    let failed = TransactionResult::Failed { reason: FailReason::CasMismatch, operation: 1, output: vec![2] };
    let checkpoint = certify(trust, &committed.header, &keys(0), CertificateKind::Checkpoint);
    vec![
        ("a failed transaction", receipt_with(trust, failed)),
        ("proven by the certificate of a later block", receipt_by_links(trust)),
        ("proven by a checkpoint", Receipt { certificate: checkpoint, ..committed.clone() }),
        ("of the third epoch", receipt(trust, last(trust, 1).next(), 2)),
        ("a committed transaction", committed),
    ]
}

/// Invalid receipts, each of which breaks one rule. Their signatures are valid, except where the
/// broken rule is about signatures. So if a verifier does not check some rule, it accepts one of
/// these receipts and fails the test.
fn bad(trust: &TrustRoot) -> Vec<(&'static str, Receipt)> {
    let good = receipt_with(trust, TransactionResult::Committed { output: vec![1] });
    let later = receipt(trust, last(trust, 1).next(), 2);
    let with = |signatures: &[usize]| {
        let mut receipt = good.clone();
        receipt.certificate.signatures =
            signatures.iter().map(|place| good.certificate.signatures[*place]).collect();
        receipt
    };
    let signed_by = |epoch: u64| {
        let certificate = certify(trust, &good.header, &keys(epoch), CertificateKind::Attest);
        Receipt { certificate, ..good.clone() }
    };
    let mut renamed = good.clone();
    renamed.certificate.signatures[2].0 = quorate_types::ReplicaId::new(3);
    let mut gap = later.clone();
    gap.handovers.remove(0);
    let mut turned = later.clone();
    turned.handovers.reverse();
    let mut unlinked = receipt_by_links(trust);
    unlinked.links.remove(0);
    let mut former = receipt(trust, last(trust, 0).next(), 0);
    former.handovers.push(handover(trust, 0));
    let mut foreign = good.clone();
    foreign.header = header(trust, 0, Seq::new(7), 1);
    foreign.certificate = certify(trust, &foreign.header, &keys(0), CertificateKind::Attest);
    vec![
        ("a void inclusion", receipt_with(trust, TransactionResult::Void { reason: VoidReason::NumberUsed })),
        ("one signature too few", with(&[0, 1])),
        ("one signature twice", with(&[0, 1, 1])),
        ("a signature under another member's name", renamed),
        ("signed by members of a later epoch", signed_by(3)),
        ("the first handover is missing", gap),
        ("handovers in the wrong order", turned),
        ("no handovers", Receipt { handovers: Vec::new(), ..later }),
        ("a header between is missing", unlinked),
        ("signed by former members, of a block after their last", former),
        ("a header that names other members, and not the last of its epoch", foreign),
    ]
}

/// Corrupts one line of a proof's JSON text: changes the last hex digit of the value, or turns
/// `"attest"` into `"checkpoint"`. Returns `None` if the line has no such value.
fn changed(line: &str) -> Option<String> {
    if line.contains("\"attest\"") {
        return Some(line.replace("attest", "checkpoint"));
    }
    let end = line.trim_end_matches([',', '"']).len();
    let digit = line[..end].chars().next_back().filter(char::is_ascii_hexdigit)?;
    let other = if digit == '0' { '1' } else { '0' };
    Some(format!("{}{other}{}", &line[..end - 1], &line[end..]))
}

/// Makes two variants of `text` for each line that has a value: one with the line changed, and one
/// with the line removed.
fn changes(holds: &dyn Fn(&str) -> bool, (kind, place): (&str, usize), text: &str) -> Vec<Value> {
    let lines: Vec<&str> = text.lines().collect();
    let with = |line: usize, new: Option<&str>| {
        let before = lines[..line].iter().copied();
        let after = lines[line + 1..].iter().copied();
        let text: Vec<&str> = before.chain(new).chain(after).collect();
        text.join("\n") + "\n"
    };
    let mut found = Vec::new();
    for (line, old) in lines.iter().enumerate() {
        let Some(new) = changed(old) else { continue };
        let valid = holds(&with(line, Some(&new)));
        found.push(json!({ kind: place, "line": line, "text": new, "valid": valid }));
        let valid = holds(&with(line, None));
        found.push(json!({ kind: place, "line": line, "text": null, "valid": valid }));
    }
    found
}

/// Tests the verifier `holds` on the files in `texts`, which must list the valid files first. The
/// verifier must accept the valid files and refuse the invalid ones. It must also refuse a valid
/// file once a line is changed or removed. Finally, this function compares the files with the test
/// vectors stored in `docs/reference/vectors`.
fn keep(
    (file, kind, kinds): (&str, &str, &str),
    texts: &[(&str, String, bool)],
    holds: &dyn Fn(&str) -> bool,
    least_refused: usize,
) {
    for (what, text, valid) in texts {
        assert_eq!(holds(text), *valid, "{what}");
    }
    let good = texts.iter().take_while(|(_, _, valid)| *valid).enumerate();
    let changes: Vec<Value> =
        good.flat_map(|(place, (_, text, _))| changes(holds, (kind, place), text)).collect();
    assert!(changes.iter().all(|change| change["valid"] == false), "a file with a changed line is valid");
    let bad = texts.iter().filter(|(_, _, valid)| !valid).count();
    assert!(changes.len() + bad >= least_refused);
    let texts: Vec<Value> = texts
        .iter()
        .map(|(what, text, valid)| json!({ "what": what, "text": text, "valid": valid }))
        .collect();
    let genesis = genesis_file::print(trust().genesis());
    kept::compare(file, &json!({ "genesis": genesis, kinds: texts, "changes": changes }));
}

#[test]
fn c4_receipts() {
    let trust = trust();
    let good = good(&trust).into_iter().map(|(what, receipt)| (what, receipt.to_json(), true));
    let bad = bad(&trust).into_iter().map(|(what, receipt)| (what, receipt.to_json(), false));
    let texts: Vec<_> = good.chain(bad).collect();
    keep(("receipts.json", "receipt", "receipts"), &texts, &|text| holds(&trust, text), MIN_REFUSED_RECEIPTS);
}

#[test]
fn c3_expiries() {
    let trust = trust();
    let used = |low, bitmap: &[u8]| SessionLeaf {
        low: Number::new(low),
        used: bitmap.to_vec(),
        last_activity: LedgerTime(5),
    };
    let (open, passed) = (used(0, &[0b10]), used(1, &[]));
    let parameters = &trust.genesis().parameters;
    let span = parameters.evict_after_ms - parameters.max_validity_ms;
    let texts = [
        ("the number is unused", Some(&open), 0, 1, true),
        ("there is no such session", None, 0, span - 1, true),
        ("the number is used", Some(&open), 1, 1, false),
        ("the number is below the window", Some(&passed), 0, 1, false),
        ("the transaction is still valid", Some(&open), 0, 0, false),
        ("the session may have been evicted since", None, 0, span, false),
    ]
    .map(|(what, session, number, late_ms, valid)| {
        (what, expiry(&trust, number, session, late_ms).to_json(), valid)
    });
    let holds = |text: &str| Expiry::from_json(text).is_ok_and(|expiry| expiry.verify(&trust).is_ok());
    keep(("expiries.json", "expiry", "expiries"), &texts, &holds, MIN_REFUSED_EXPIRIES);
}
