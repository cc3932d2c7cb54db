use super::is_relay;
use quorate_types::{Quorums, ReplicaId, Seq};

#[test]
fn a_blocking_set_of_other_members_relays_each_slot_to_each_peer() {
    for n in 2..=13 {
        let blocking = Quorums::new(n).unwrap().blocking();
        for to in ReplicaId::all(n) {
            for seq in 0..40 {
                let relays = |me: &ReplicaId| is_relay(*me, to, Seq::new(seq), n, blocking);
                let count = ReplicaId::all(n).filter(relays).count();
                assert_eq!(count, blocking, "n = {n}, to {to}, slot {seq}");
            }
        }
    }
}

#[test]
fn each_member_relays_some_slots() {
    let relays = |me, seq| is_relay(me, ReplicaId::new(2), Seq::new(seq), 4, 2);
    for me in [0, 1, 3].map(ReplicaId::new) {
        assert_eq!((0..3).filter(|seq| relays(me, *seq)).count(), 2);
    }
}
