use super::*;

#[test]
fn a_member_is_unready_if_a_quorum_is_out_of_reach_or_silent() {
    assert_eq!(why_no_quorum(4, 3, 900), None);
    assert_eq!(why_no_quorum(3, 3, MAX_SILENCE_MS), None);
    let few = why_no_quorum(2, 3, 900).unwrap();
    assert_eq!(few, "a quorum needs 3 members, but only 2 are reachable");
    // Two of the three other members hang. They still count as connected, but send nothing.
    let silent = why_no_quorum(4, 3, MAX_SILENCE_MS + 1_000).unwrap();
    assert_eq!(silent, "has not heard from a quorum for 5 s");
    assert_eq!(why_no_quorum(1, 1, u64::MAX), None, "a ledger with one member needs no other");
}
