use super::*;
use crate::receipt::tests::{member, trust};
use quorate_crypto::Signer;

pub(crate) const ANCHOR: Anchor =
    Anchor { height: Seq::new(5), time: LedgerTime(9), header_hash: Digest([3; 32]) };

pub(crate) fn page() -> Page {
    let rows = Writer::untagged().long(b"k1").long(b"one").long(b"k2").long(b"").finish();
    Page { rows, next: b"k3".to_vec() }
}

/// The transport key of member `id` is the vote key that member `id + 100` would have.
pub(crate) fn vote(trust: &TrustRoot, id: u16) -> (ReplicaId, Signature) {
    (ReplicaId::new(id), member(id + 100).sign(&page().signed_bytes(trust, &ANCHOR, b"?")))
}

#[test]
fn x8_a_page_needs_two_members_of_four() {
    let trust = trust();
    let is_agreed = |votes: &[_]| page().is_agreed(&trust, (&ANCHOR, b"?"), votes);
    let [one, other, stranger] = [1, 3, 9].map(|id| vote(&trust, id));
    let by_vote_key = (other.0, member(3).sign(&page().signed_bytes(&trust, &ANCHOR, b"?")));
    assert!(is_agreed(&[one, other]));
    for bad in [&[][..], &[one], &[one, one], &[one, stranger], &[one, by_vote_key], &[one, (other.0, one.1)]]
    {
        assert!(!is_agreed(bad), "{bad:?}");
    }
}

#[test]
fn x8_signatures_cover_rows_end_anchor_and_question() {
    let trust = trust();
    let votes = [1, 3].map(|id| vote(&trust, id));
    for other in [Page { rows: page().rows[..13].to_vec(), ..page() }, Page { next: Vec::new(), ..page() }] {
        assert!(!other.is_agreed(&trust, (&ANCHOR, b"?"), &votes), "{other:?}");
    }
    for other in [
        Anchor { height: Seq::new(6), ..ANCHOR },
        Anchor { time: LedgerTime(10), ..ANCHOR },
        Anchor { header_hash: Digest::ZERO, ..ANCHOR },
    ] {
        assert!(!page().is_agreed(&trust, (&other, b"?"), &votes), "{other:?}");
    }
    assert!(!page().is_agreed(&trust, (&ANCHOR, b"!"), &votes));
}

#[test]
fn a_list_goes_on_until_its_end_or_its_limit() {
    let asked =
        |from: &[u8], limit| Question::Leaves(Leaves { from: from.to_vec(), limit, ..Leaves::default() });
    assert_eq!(asked(b"", 0).after(&page()), Some(asked(b"k3", 0)));
    assert_eq!(asked(b"", 5).after(&page()), Some(asked(b"k3", 3)));
    assert_eq!(asked(b"", 2).after(&page()), None);
    assert_eq!(asked(b"", 0).after(&Page { next: Vec::new(), ..page() }), None);
}

#[test]
fn a_question_has_one_encoding() {
    let leaves = Leaves {
        prefix: b"p".to_vec(),
        from: b"pf".to_vec(),
        limit: 7,
        without_values: true,
        is_exact: false,
    };
    let call =
        Call { nonce: [1; 32], sender: PublicKey([2; 32]), contract: "c".into(), payload: b"x".to_vec() };
    assert_eq!(Question::Leaves(leaves.clone()).to_bytes(), b"\x01\x01\0\0\0\x07\0\0\0\x01p\0\0\0\x02pf");
    for question in [Question::Leaves(leaves), Question::Call(call)] {
        let bytes = question.to_bytes();
        assert_eq!(Question::from_bytes(&bytes), Ok(question));
        assert!(Question::from_bytes(&bytes[..bytes.len() - 1]).is_err());
        assert!(Question::from_bytes(&[&bytes[..], &[0]].concat()).is_err());
    }
    assert!(Question::from_bytes(b"\x01\x04\0\0\0\0\0\0\0\0\0\0\0\0").is_err());
}
