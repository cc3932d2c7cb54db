use super::*;
use proptest::prelude::*;

/// Generates an arbitrary change. The keys come from a small range, so several changes often affect
/// the same key.
fn any_change() -> impl Strategy<Value = AccessChange> {
    let id = || prop_oneof![1..4_u8, 10..16_u8, 20..26_u8];
    prop_oneof![
        id().prop_map(add_client),
        id().prop_map(|id| AccessChange::RemoveClient(key(id))),
        id().prop_map(|id| AccessChange::FreezeClient(key(id))),
        id().prop_map(|id| AccessChange::UnfreezeClient(key(id))),
        (id(), proptest::option::of(id())).prop_map(|(id, other)| AccessChange::AddOperator {
            operator: named(id),
            spare_of: other.map(key),
        }),
        id().prop_map(|id| AccessChange::RemoveOperator(key(id))),
        (0..5_u16).prop_map(AccessChange::SetApprovals),
        prop_oneof![Just(RegistryMode::Closed), Just(RegistryMode::Open)].prop_map(AccessChange::SetRegistry),
    ]
}

/// One random step of the test: a request by an operator or a client, or a wait.
#[derive(Clone, Debug)]
enum Asked {
    Propose(u8, Vec<AccessChange>),
    /// Approves one of the waiting proposals.
    Approve(u8, usize),
    Rotate(u8, u8, bool),
    Wait(u64),
}

fn any_request() -> impl Strategy<Value = Asked> {
    let operator = || 10..16_u8;
    prop_oneof![
        4 => (operator(), proptest::collection::vec(any_change(), 1..3)).prop_map(|(id, changes)| Asked::Propose(id, changes)),
        4 => (operator(), 0..8_usize).prop_map(|(id, at)| Asked::Approve(id, at)),
        2 => (1..26_u8, 20..26_u8, any::<bool>()).prop_map(|(old, new, at_once)| Asked::Rotate(old, new, at_once)),
        1 => (HOUR / 2..2 * HOUR).prop_map(Asked::Wait),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn someone_can_always_approve_and_removed_keys_never_return(
        approvals in 1..4_u16,
        requests in proptest::collection::vec(any_request(), 1..60),
    ) {
        // Register the first operator's key as a client too, so that the test covers a key with
        // both roles.
        let mut genesis = genesis();
        genesis.clients.push(named(10));
        let both = key(10);
        let mut council = Council::of(genesis, approvals, 3);
        let mut gone: BTreeSet<PublicKey> = BTreeSet::new();
        for asked in requests {
            let payload = match asked {
                Asked::Propose(id, changes) => (id, AccessRequest::Propose { changes }.to_payload()),
                Asked::Approve(id, at) => {
                    let waiting = council.machine().state().access_proposals().nth(at);
                    let Some((proposal, _)) = waiting else { continue };
                    (id, Governance::Approve { proposal, ready: None }.to_payload())
                }
                Asked::Rotate(old, new, at_once) => (old, council.rotation(old, new, at_once)),
                Asked::Wait(time) => {
                    let _ = council.ledger.block(council.ledger.time() + time, vec![]);
                    // The ledger evicted all sessions during the wait, so each client opens a new
                    // one.
                    council.numbers.clear();
                    continue;
                }
            };
            let signed = council.transaction(payload.0, governance::APP, payload.1);
            let _ = council.ledger.block(council.ledger.time(), vec![signed]);
            let state = council.machine().state();
            let able = state.operators().filter(|(key, _, _)| state.is_registered(key));
            let persons: BTreeSet<_> = able.map(|(_, _, person)| person).collect();
            prop_assert!(state.approvals() >= 1 && persons.len() >= usize::from(state.approvals()));
            for id in 1..=30 {
                let removed = council.record(id).is_some_and(|record| record.removed)
                    || council.left(id).is_some();
                if removed {
                    gone.insert(key(id));
                }
            }
            for key in &gone {
                let is_removed = council.record(key.0[0]).is_some_and(|record| record.removed);
                prop_assert!(state.get(&StateKey::Operator(*key)).is_none());
                prop_assert!(state.get(&StateKey::Client(*key)).is_none() || (*key == both && !is_removed));
                prop_assert!(!is_removed || !state.is_registered(key));
            }
        }
    }
}
