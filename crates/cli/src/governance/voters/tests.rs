use super::*;
use quorate_types::{AccessChange, LedgerTime, TransactionId};
use serde_json::json;

const ID: TransactionId = TransactionId([7; 32]);

fn key(number: u8) -> PublicKey {
    PublicKey([number; 32])
}

/// The operators ann, bob and cat, with the keys 1 to 3. Key 0 is bob's spare.
fn voters(need: u16) -> Voters {
    let all = [(0, 2, "bob-spare"), (1, 1, "ann"), (2, 2, "bob"), (3, 3, "cat")];
    let owners = all.map(|(own, person, name)| (key(own), (key(person), name.to_owned()))).into();
    Voters { need, operators: Vec::new(), names: KeyNames::default(), owners, is_complete: true }
}

fn approved_by(keys: &[u8]) -> Proposal {
    Proposal {
        id: ID,
        matter: Matter::Access(vec![AccessChange::SetApprovals(1).into()]),
        proposer: key(1),
        approvals: keys.iter().copied().map(key).collect(),
        until: LedgerTime(0),
    }
}

#[test]
fn a_person_counts_once_and_a_removed_key_never() {
    let (voters, proposal) = (voters(3), approved_by(&[0, 1, 9]));
    assert_eq!(voters.progress(&proposal), "2 of the 3 approvals needed");
    assert_eq!(voters.missing(&proposal), [key(3)]);
    let approved = [2, 3, 9].map(|number| voters.has_approved(&key(number), &proposal));
    assert_eq!(approved, [Some(true), Some(false), None]);
    let document = json!(voters.describe(&proposal));
    assert_eq!((&document["approvals"], &document["approvers"][2]["counts"]), (&json!(2), &json!(false)));
    assert!(voters.entry(&proposal, None).contains("approved by 2 of 3 needed (ann, bob-spare);"));
}

#[test]
fn a_proposal_says_who_must_run_what() {
    let steps = |need, keys: &[u8]| voters(need).next_steps(&approved_by(keys));
    assert_eq!(steps(3, &[1]), [format!("to approve it, 2 of bob, cat run: quorate proposal approve {ID}")]);
    assert!(steps(2, &[1])[0].contains("one of bob, cat runs:"));
    assert!(steps(3, &[1, 2])[0].contains(", cat runs:"));
}

#[test]
fn a_proposal_with_enough_approvals_names_each_way_out() {
    let withdraw = format!("ann first runs: quorate proposal withdraw {ID}");
    let steps = voters(2).next_steps(&approved_by(&[1, 2]));
    assert!(steps[0].ends_with(&format!("cat runs: quorate proposal approve {ID}")), "{steps:?}");
    assert!(steps[1].ends_with(&withdraw), "{steps:?}");
    let steps = voters(3).next_steps(&approved_by(&[1, 2, 3])).join("\n");
    assert!(steps.ends_with(&withdraw) && !steps.contains("proposal approve"), "{steps}");
}

#[test]
fn a_stranger_counts_keys() {
    let (voters, proposal) = (Voters::new(3, Vec::new(), KeyNames::default()), approved_by(&[1]));
    assert!(voters.next_steps(&proposal)[0].contains("2 other operators run"));
    assert_eq!(voters.has_approved(&key(1), &proposal), None);
}
