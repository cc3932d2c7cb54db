use super::*;
use quorate_api::raises::{RaisePlan, RaiseProposal};
use quorate_crypto::Ed25519Signer;

const LEDGER: LedgerId = LedgerId([1; 32]);

fn proposal(by: u8, until: u64) -> v1::RaiseProposal {
    let plan = RaisePlan::new("", 2, 3, LedgerTime(until)).unwrap();
    RaiseProposal::new(LEDGER, plan, &Ed25519Signer::from_seed(&[by; 32])).to_wire()
}

#[test]
fn a_damaged_file_loses_the_proposals_and_invents_none() {
    let dir = tempfile::tempdir().unwrap();
    let (path, held) = (dir.path().join(FILE), v1::RaiseProposals { proposals: vec![proposal(0, 9)] });
    store(dir.path(), &RaiseBoard::restored(LEDGER, &held)).unwrap();
    assert_eq!(load(dir.path(), LEDGER).to_wire(), held);
    let good = std::fs::read(&path).unwrap();
    for at in 0..good.len() {
        let mut flipped = good.clone();
        flipped[at] ^= 1;
        for damaged in [&flipped[..], &good[..at]] {
            std::fs::write(&path, damaged).unwrap();
            assert_eq!(load(dir.path(), LEDGER).proposals().count(), 0, "byte {at}");
        }
    }
    store(dir.path(), &RaiseBoard::new(LEDGER)).unwrap();
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn one_operator_cannot_crowd_another_out_of_an_answer() {
    let (many, other) = ((1..9).map(|until| proposal(0, until)), proposal(1, 9));
    let answer = fair_share(many.chain([other.clone()]), 3 * other.encoded_len()).proposals;
    assert!(answer.len() == 3 && answer.contains(&other));
}
