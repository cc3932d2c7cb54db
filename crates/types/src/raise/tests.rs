use super::*;
use crate::Governance;

fn raise() -> Raise {
    Raise {
        target: RaiseTarget { application: "tokens".to_owned(), version: 2, until: LedgerTime(77) },
        approvals: vec![Approval { key: PublicKey([1; 32]), signature: Signature([2; 64]) }],
        declarations: (0..4)
            .map(|member| Declaration {
                vote: PublicKey([member; 32]),
                store: StoreId([3; 16]),
                signature: Signature([4; 64]),
            })
            .collect(),
    }
}

#[test]
fn a_raise_round_trips_and_other_bytes_are_errors() {
    let bytes = raise().to_payload();
    assert_eq!(Raise::from_payload(&bytes), Ok(raise()));
    for end in 0..bytes.len() {
        assert!(Raise::from_payload(&bytes[..end]).is_err(), "{end} bytes");
    }
    assert!(Raise::from_payload(&[bytes, vec![0]].concat()).is_err());
}

/// A raise (a request to switch to a newer version of the rules) must not decode as a
/// [`Governance`] payload, because backups refuse a batch if such a payload has invalid signatures.
/// A correct primary that runs an older program cannot verify a raise, so it might propose an
/// invalid one. If raises were `Governance` payloads, backups with a newer program would refuse
/// that batch, although the primary is correct.
#[test]
fn a_raise_is_no_governance_payload() {
    assert!(Governance::from_payload(&raise().to_payload()).is_err());
}

#[test]
fn signatures_cover_ledger_epoch_store_and_target() {
    let target = raise().target;
    let (vote, store) = (PublicKey([1; 32]), StoreId([1; 16]));
    let declared = |target: &RaiseTarget, ledger: u8, epoch: u64, store: &StoreId| {
        target.declared_bytes(&LedgerId([ledger; 32]), Epoch::new(epoch), (&vote, store))
    };
    let one = declared(&target, 1, 0, &store);
    let later = RaiseTarget { until: LedgerTime(78), ..target.clone() };
    let others = [
        declared(&target, 2, 0, &store),
        declared(&target, 1, 1, &store),
        declared(&target, 1, 0, &StoreId([2; 16])),
        declared(&later, 1, 0, &store),
    ];
    assert!(others.iter().all(|other| *other != one));
    let ledger = LedgerId([1; 32]);
    assert_ne!(target.approved_bytes(&ledger), later.approved_bytes(&ledger));
}
