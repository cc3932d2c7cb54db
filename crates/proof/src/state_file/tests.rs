use super::*;
use crate::receipt::tests::trust;
use crate::state::tests::answer;

fn proof(trust: &TrustRoot) -> StateProof {
    let (state, mut keys) = answer(trust);
    StateProof { key: keys.remove(0), state, handovers: Vec::new() }
}

#[test]
fn a_file_reads_back_the_same_proof() {
    let trust = trust();
    let proof = proof(&trust);
    let read = StateProof::from_json(&proof.to_json()).unwrap();
    assert_eq!(read, proof);
    assert_eq!((read.value(), read.verify(&trust).unwrap().len()), (Some(&b"one"[..]), 3));
}

/// Changing any one digit in a state proof's JSON must make parsing or verification fail.
#[test]
fn a_file_with_a_changed_digit_is_refused() {
    let trust = trust();
    let good = proof(&trust).to_json();
    let mut changed = 0;
    for at in good.char_indices().filter(|(_, digit)| digit.is_ascii_digit()).map(|(at, _)| at) {
        let mut text = good.clone();
        text.replace_range(at..=at, if &good[at..=at] == "7" { "8" } else { "7" });
        let refused = StateProof::from_json(&text).map_or(true, |read| read.verify(&trust).is_err());
        assert!(refused, "digit {at}:\n{text}");
        changed += 1;
    }
    assert!(changed > 500, "{changed}");
}
