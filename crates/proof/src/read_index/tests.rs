use super::*;
use crate::receipt::tests::{member, trust};
use quorate_crypto::Signer;

const NONCE: Nonce = [7; 32];

fn mark(trust: &TrustRoot, id: u16, executed: u64) -> ReadMark {
    let executed = Seq::new(executed);
    let signature = member(id).sign(&ReadMark::signed_bytes(&trust.ledger(), Epoch::ZERO, &NONCE, executed));
    ReadMark { epoch: Epoch::ZERO, member: ReplicaId::new(id), executed, signature }
}

#[test]
fn x1_the_index_is_the_highest_mark_of_a_quorum() {
    let trust = trust();
    let mut index = ReadIndex::new(NONCE);
    for (id, executed) in [(0, 5), (0, 5), (1, 9)] {
        assert!(index.add(&trust, &mark(&trust, id, executed)));
        assert_eq!(index.height(&trust), None, "a member that answers twice counts once");
    }
    assert!(index.add(&trust, &mark(&trust, 3, 4)));
    assert_eq!(index.height(&trust), Some(Seq::new(9)));
}

/// One member lies about its height. The lie must stop affecting the index once a quorum of other
/// members has answered.
#[test]
fn x1_the_quorum_with_the_lowest_marks_counts() {
    let trust = trust();
    let mut index = ReadIndex::new(NONCE);
    for (id, executed, height) in [(0, u64::MAX, None), (1, 8, None), (2, 9, Some(u64::MAX)), (3, 7, Some(9))]
    {
        assert!(index.add(&trust, &mark(&trust, id, executed)));
        assert_eq!(index.height(&trust), height.map(Seq::new), "after {id}");
    }
}

#[test]
fn x1_a_mark_for_another_nonce_member_or_epoch_is_refused() {
    let trust = trust();
    let good = mark(&trust, 1, 9);
    let mut index = ReadIndex::new([8; 32]);
    assert!(!index.add(&trust, &good), "a mark for an old nonce");
    let mut index = ReadIndex::new(NONCE);
    assert!(!index.add(&trust, &ReadMark { member: ReplicaId::new(2), ..good }));
    assert!(!index.add(&trust, &ReadMark { member: ReplicaId::new(9), ..good }));
    assert!(!index.add(&trust, &ReadMark { executed: Seq::new(8), ..good }));
    assert!(!index.add(&trust, &ReadMark { epoch: Epoch::new(1), ..good }));
    assert_eq!(index.count(), 0);
}
