//! The operator of a ledger with `standby`, who changes its members while the faults last. Unlike
//! the commands, this operator does not wait until the pair is in step.

use super::{MACHINES, PairRun};
use quorate_types::{Change, Governance, Member, Members, ReplicaId, governance};

/// The session of the raises. The operator's other calls use small numbers.
const RAISES: u64 = 1 << 41;

/// The version to which the operator raises the rules. Each further raise would change what the
/// seeds that tests keep go on to draw.
const LAST_RULES: u32 = 3;

impl PairRun<'_> {
    /// Sometimes raises the takes the standby's disk away, or changes the members.
    pub(in crate::seed) fn operate(&mut self) {
        self.raise();
        let Some(members) = self.settled_members() else { return };
        if self.run.cluster.random.permille(self.drawn.lost_disks) {
            self.lose_disk(&members);
        } else if self.run.cluster.random.permille(self.drawn.draw.changes)
            && let Some(asked) = self.change(&members)
        {
            self.run.clients.governance_call(&self.run.cluster, &asked);
        }
    }

    /// The present members, unless a change is asked for or pending.
    pub(super) fn settled_members(&self) -> Option<Members> {
        let (members, is_settled) = self.run.cluster.latest_members();
        (is_settled && !self.run.clients.awaits_governance()).then_some(members)
    }

    fn raise(&mut self) {
        let (cluster, clients) = (&mut self.run.cluster, &mut self.run.clients);
        let is_wanted = self.drawn.raises && cluster.rules_version() < LAST_RULES;
        if !is_wanted || clients.is_busy(self.raiser) || !cluster.random.permille(30) {
            return;
        }
        let Some(raise) = cluster.raise() else { return };
        let place = (RAISES, clients.next_number(self.raiser));
        let signed =
            cluster.signed_with(&cluster.operator_key(), place, (governance::APP, raise.to_payload()));
        clients.ask(cluster, self.raiser, signed);
    }

    /// Replaces the standby's disk, unless the primary still needs the epoch's first state from it.
    fn lose_disk(&mut self, members: &Members) {
        let [primary, standby] = seated(members)[..] else { return };
        let cluster = &mut self.run.cluster;
        let status = cluster.status(cluster.machine_of(primary));
        if status.is_some_and(|status| {
            status.epoch == members.epoch() && status.local_checkpoint >= members.after()
        }) {
            cluster.wipe(cluster.machine_of(standby));
            self.reach("with a lost disk of a standby");
        }
    }

    /// Draws a change of `members`.
    fn change(&mut self, members: &Members) -> Option<Governance> {
        let cluster = &mut self.run.cluster;
        let seated = seated(members);
        let anyone = cluster.random.pick(&seated);
        // A member that cannot vote must not become a pair's primary by a removal, so a new store
        // is admitted before members join or leave.
        let unadmitted = seated.iter().find(|member| !cluster.is_admitted(member));
        let resizes = self.drawn.resizes && unadmitted.is_none();
        let spare = ReplicaId::all(MACHINES)
            .find(|machine| seated.iter().all(|member| cluster.machine_of(member) != *machine));
        let removal = |member: &Member| {
            let change = Change { remove: Some(member.name.clone()), faults: 0, add: None };
            Governance::Propose { change, ready: None }
        };
        Some(match (cluster.random.below(12), &seated[..], spare) {
            (0..6, _, _) if unadmitted.is_some() => cluster.admission(unadmitted?),
            (0..4, [_] | [_, _], Some(spare)) if resizes => {
                cluster.wipe(spare);
                cluster.seating(None, spare, None)
            }
            (4, [_, standby], Some(spare)) if resizes && cluster.random.permille(600) => {
                cluster.wipe(spare);
                cluster.seating(Some(standby), spare, None)
            }
            (4, [_, standby], _) if resizes => removal(standby),
            (0..9, [_, _, _], _) if resizes => removal(anyone),
            (0..9, [primary, standby], _) => {
                cluster.seating(Some(primary), cluster.machine_of(standby), Some(standby))
            }
            _ => cluster.seating(Some(anyone), cluster.machine_of(anyone), None),
        })
    }
}

/// The members in the order of their seats.
pub(super) fn seated(members: &Members) -> Vec<&Member> {
    members.iter().map(|(_, member)| member).collect()
}
