use super::is_relay;
use quorate_types::{Quorums, ReplicaId, Seq};

#[test]
fn f_plus_1_other_members_relay_each_slot_to_each_peer() {
    for n in 2..=13 {
        let faults = Quorums::new(n).unwrap().faults();
        for to in ReplicaId::all(n) {
            for seq in 0..40 {
                let relays = |me: &ReplicaId| is_relay(*me, to, Seq::new(seq), n, faults);
                let count = ReplicaId::all(n).filter(relays).count();
                assert_eq!(count, usize::from(faults) + 1, "n = {n}, to {to}, slot {seq}");
            }
        }
    }
}

#[test]
fn each_member_relays_some_slots() {
    let relays = |me, seq| is_relay(me, ReplicaId::new(2), Seq::new(seq), 4, 1);
    for me in [0, 1, 3].map(ReplicaId::new) {
        assert_eq!((0..3).filter(|seq| relays(me, *seq)).count(), 2);
    }
}
