use super::*;
use crate::receipt::tests::{member, trust};
use quorate_crypto::Signer;

const QUESTION: Digest = Digest([7; 32]);
const TRUE: Digest = Digest([1; 32]);
const FALSE: Digest = Digest([2; 32]);

/// The transport key of member `id` is the vote key that member `id + 100` would have.
pub(crate) fn signed(trust: &TrustRoot, epoch: u64, id: u16, height: u64, answer: Digest) -> SignedAnswer {
    let (epoch, height) = (Epoch::new(epoch), Seq::new(height));
    let signature = member(id + 100).sign(&SignedAnswer::signed_bytes(
        &trust.ledger(),
        epoch,
        height,
        &QUESTION,
        &answer,
    ));
    SignedAnswer { epoch, member: ReplicaId::new(id), height, answer, signature }
}

pub(crate) fn agreement() -> Agreement {
    Agreement::new(QUESTION, Seq::new(5))
}

#[test]
fn x8_an_answer_needs_two_members_of_four() {
    let (trust, mut agreement) = (trust(), agreement());
    for (id, height, answer) in [(0, 5, FALSE), (0, 6, FALSE), (1, 6, TRUE), (1, 5, TRUE)] {
        assert!(agreement.add(&trust, &signed(&trust, 0, id, height, answer)));
        assert!(!agreement.is_agreed(&trust, &answer), "a member that answers twice counts once");
    }
    assert!(agreement.add(&trust, &signed(&trust, 0, 2, 9, TRUE)));
    assert!(agreement.is_agreed(&trust, &TRUE) && !agreement.is_exact(&trust, &TRUE));
    assert!(agreement.add(&trust, &signed(&trust, 0, 3, 5, TRUE)));
    assert!(agreement.is_exact(&trust, &TRUE) && !agreement.is_agreed(&trust, &FALSE));
    assert_eq!(agreement.members(), 4);
}

#[test]
fn x8_an_answer_for_another_question_member_epoch_or_height_is_refused() {
    let (trust, mut agreement) = (trust(), agreement());
    let good = signed(&trust, 0, 1, 6, TRUE);
    assert!(!Agreement::new(Digest([8; 32]), Seq::ZERO).add(&trust, &good));
    let by_vote_key = member(1).sign(&SignedAnswer::signed_bytes(
        &trust.ledger(),
        good.epoch,
        good.height,
        &QUESTION,
        &TRUE,
    ));
    for bad in [
        SignedAnswer { member: ReplicaId::new(2), ..good },
        SignedAnswer { member: ReplicaId::new(9), ..good },
        SignedAnswer { height: Seq::new(7), ..good },
        SignedAnswer { answer: FALSE, ..good },
        SignedAnswer { signature: by_vote_key, ..good },
        signed(&trust, 1, 1, 6, TRUE),
        signed(&trust, 0, 1, 4, TRUE),
    ] {
        assert!(!agreement.add(&trust, &bad), "{bad:?}");
    }
    assert!(agreement.members() == 0 && agreement.add(&trust, &good));
}
