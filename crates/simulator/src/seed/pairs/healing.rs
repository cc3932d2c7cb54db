//! The end of a run with `standby`: the primary alone, then all members, and sometimes a primary
//! that comes back with a damaged state, or from an old copy of its disk.

use super::operator::seated;
use super::{MACHINES, PairRun};
use crate::checkers::{Violation, progress};
use crate::cluster::{Cluster, DiskFault, Network};
use crate::link::LinkFaults;
use crate::seed::{Failure, STEP, Watcher};
use quorate_crypto::Signer;
use quorate_pbft::{PairState, Phase, ReplicaStatus};
use quorate_types::{Members, ReplicaId};
use std::time::Duration;

type Outcome = Result<(), Box<Failure>>;

impl PairRun<'_> {
    pub(super) fn heal(&mut self, watch: Watcher<'_>) -> Outcome {
        let cluster = &mut self.run.cluster;
        cluster.network = Network::Automatic(LinkFaults::healthy(self.drawn.draw.healed_delay));
        cluster.cancel_crashes();
        for machine in ReplicaId::all(MACHINES) {
            cluster.set_clock(machine, 0);
            cluster.set_sync_micros_of(machine, 300);
            cluster.set_execution_micros_of(machine, 0);
            cluster.mend_disks(machine);
        }
        if self.run.cluster.random.permille(600) {
            self.primary_alone(watch)?;
        }
        ReplicaId::all(MACHINES).for_each(|machine| self.run.restart(machine));
        self.together(watch)?;
        match self.drawn.old_copy {
            Some(promotions) => self.old_copy(promotions, watch),
            None if !self.drawn.draw.calm && self.run.cluster.random.permille(400) => {
                self.damaged_state(watch)
            }
            None => self.idle_without_standby(watch),
        }
    }

    /// Takes steps until `done` holds, or fails with `property` once the time for progress is over.
    fn until(
        &mut self,
        (property, what): (&'static str, &str),
        watch: Watcher<'_>,
        mut done: impl FnMut(&mut Self) -> bool,
    ) -> Outcome {
        let (draw, cluster) = (&self.drawn.draw, &self.run.cluster);
        let slowest = draw.clock_rates.iter().copied().min().unwrap_or(1_000);
        let waiting = self.run.clients.waiting(cluster) as u64 + draw.parameters.checkpoint_every;
        let bound =
            progress::bound_of_changes(cluster.latest_members().0.quorums(), &draw.parameters, slowest)
                + progress::time_for(waiting, draw.healed_delay);
        for _ in 0..bound.as_millis() / STEP.as_millis() {
            if done(self) {
                return Ok(());
            }
            self.step(watch)?;
        }
        Err(self.fail(property, &format!("after {bound:?}, {what}")))
    }

    /// Lets the clients write, and waits for the outcomes of all that they have begun by then, or
    /// until `is_excused` holds.
    fn write(
        &mut self,
        property: &'static str,
        watch: Watcher<'_>,
        is_excused: impl Fn(&Self) -> bool,
    ) -> Outcome {
        self.run.clients.start(&mut self.run.cluster, 0);
        self.run.clients.stopped = !self.drawn.draw.load_while_healing;
        let before = self.run.clients.marks();
        self.until((property, "transactions have no outcome"), watch, |pair| {
            pair.run.clients.waiting_since(&pair.run.cluster, &before) == 0 || is_excused(pair)
        })
    }

    /// A primary that has its epoch's first state needs no other machine, unless the ledger is
    /// about to pass to another primary (P7) or to three members.
    fn primary_alone(&mut self, watch: Watcher<'_>) -> Outcome {
        let cluster = &mut self.run.cluster;
        let (members, _) = cluster.latest_members();
        let [primary, _] = seated(&members)[..] else { return Ok(()) };
        let machine = cluster.machine_of(primary);
        let restarts = cluster.random.permille(500);
        cluster.learn_epochs(machine);
        for other in ReplicaId::all(MACHINES).filter(|other| *other != machine || restarts) {
            cluster.crash(other);
            cluster.nodes[other.index()].is_outside = false;
        }
        self.run.restart(machine);
        let needs_others = |members: &Members| members.count() > 2 || seated(members)[0].name != primary.name;
        let is_excused = |pair: &Self| {
            let cluster = &pair.run.cluster;
            cluster.next_members(machine).is_some_and(|next| needs_others(&next))
                || needs_others(&cluster.latest_members().0)
                || cluster.status(machine).is_some_and(|status| status.committed < members.after())
        };
        self.write("L5 the primary commits alone", watch, is_excused)?;
        if !is_excused(self) {
            self.reach("with a primary that had to heal alone");
        }
        Ok(())
    }

    /// Once all members run, the ledger commits, and they come to rest in its latest epoch.
    fn together(&mut self, watch: Watcher<'_>) -> Outcome {
        self.write("L1 progress", watch, |_| false)?;
        self.run.clients.stopped = true;
        self.until(("L2 catching up", "the members have not come to rest"), watch, |pair| {
            let cluster = &pair.run.cluster;
            // The call of an operator who has been removed never gets an outcome.
            let (members, is_settled) = cluster.latest_members();
            let is_operator = cluster.may_send(&cluster.operator_key().public_key());
            if !is_settled || (is_operator && pair.run.clients.awaits_governance()) {
                return false;
            }
            let height = cluster.checkers.height();
            let rests = |status: ReplicaStatus| {
                (status.epoch, status.executed.get(), status.phase)
                    == (members.epoch(), height, Phase::Normal)
                    && status
                        .pair
                        .is_none_or(|pair| matches!(pair.state, PairState::InStep | PairState::Following))
            };
            let seated = seated(&members);
            if let Some(member) = seated.iter().find(|member| !cluster.is_admitted(member)) {
                pair.admit(member);
                return false;
            }
            pair.run.clients.waiting(cluster) == 0
                && seated.iter().all(|member| cluster.status(cluster.machine_of(member)).is_some_and(rests))
        })
    }

    /// L2: asks to admit the new store of `member`. The ledger limits recoveries, so half of these
    /// calls replace the member's keys instead, which admits the store as well.
    fn admit(&mut self, member: &quorate_types::Member) {
        let cluster = &mut self.run.cluster;
        let asked = if cluster.random.permille(500) {
            cluster.admission(member)
        } else {
            cluster.seating(Some(member), cluster.machine_of(member), None)
        };
        self.run.clients.governance_call(cluster, &asked);
    }

    /// P3: a primary notices that its standby is away even if no block waits for it. Otherwise an
    /// operator could promote a dead machine.
    fn idle_without_standby(&mut self, watch: Watcher<'_>) -> Outcome {
        let cluster = &mut self.run.cluster;
        let (members, _) = cluster.latest_members();
        let [primary, standby] = seated(&members)[..] else { return Ok(()) };
        let machine = cluster.machine_of(primary);
        cluster.crash(cluster.machine_of(standby));
        self.until(("L5 the primary commits alone", "the primary is still in step"), watch, |pair| {
            let standing = pair.run.cluster.status(machine).and_then(|status| status.pair);
            standing.is_some_and(|standing| standing.state == PairState::Alone)
        })
    }

    /// D4, P5: a primary whose state is damaged while the pair is in step repairs it, from its own
    /// blocks or from the standby. It has lost no votes.
    fn damaged_state(&mut self, watch: Watcher<'_>) -> Outcome {
        let cluster = &mut self.run.cluster;
        let (members, _) = cluster.latest_members();
        let [primary, _] = seated(&members)[..] else { return Ok(()) };
        let machine = cluster.machine_of(primary);
        cluster.network = Network::Automatic(LinkFaults::healthy(1_000));
        cluster.crash(machine);
        cluster.damage(machine, DiskFault::StateBits);
        self.reach("with a damaged state of a primary");
        // The process ends whenever it reads a damaged page, and its supervisor starts it again.
        let mut supervised = |cluster: &mut Cluster| {
            if let Err(what) = cluster.try_start(machine) {
                cluster.checkers.note(Err(Violation { property: "D4 starts after a crash", what }));
            }
            watch(cluster);
        };
        self.run.clients.stopped = false;
        for _ in 0..25 {
            self.step(&mut supervised)?;
        }
        self.together(&mut supervised)
    }

    /// P5: copies the primary's disk, lets the ledger go on through `promotions`, and then starts
    /// the copy beside the other member. It must sign nothing, not even after a restart without
    /// that member.
    fn old_copy(&mut self, promotions: u64, watch: Watcher<'_>) -> Outcome {
        let cluster = &mut self.run.cluster;
        let (members, _) = cluster.latest_members();
        let [primary, standby] = seated(&members)[..] else { return Ok(()) };
        let (machine, other) = (cluster.machine_of(primary), cluster.machine_of(standby));
        cluster.network = Network::Automatic(LinkFaults::healthy(1_000));
        cluster.back_up(machine);
        let epoch = members.epoch().get() + promotions;
        self.until(("L4 changes take effect", "the promotions are not over"), watch, |pair| {
            let Some(members) = pair.settled_members() else { return false };
            let (cluster, seated) = (&mut pair.run.cluster, seated(&members));
            if members.epoch().get() < epoch {
                let asked = cluster.seating(Some(seated[0]), cluster.machine_of(seated[1]), Some(seated[1]));
                pair.run.clients.governance_call(cluster, &asked);
            }
            members.epoch().get() == epoch
        })?;
        self.together(watch)?;
        self.reach("with an old copy of a primary");
        let cluster = &mut self.run.cluster;
        cluster.crash(machine);
        cluster.damage(machine, DiskFault::Old);
        let node = &mut cluster.nodes[machine.index()];
        (node.is_outdated, node.wiped_at) = (true, quorate_types::Seq::new(cluster.checkers.height()));
        self.run.restart(machine);
        if promotions % 2 == 1 {
            return self.together(watch);
        }
        self.run.clients.stopped = false;
        self.until(("P5 an old copy signs nothing", "the copy is no learner"), watch, |pair| {
            let status = pair.run.cluster.status(machine);
            status.is_some_and(|status| (status.epoch.get(), status.phase) == (epoch, Phase::Learner))
        })?;
        self.run_for(Duration::from_millis(100), watch)?;
        self.run.cluster.crash(other);
        self.run.cluster.crash(machine);
        self.run.restart(machine);
        self.run_for(self.drawn.draw.parameters.view_timeout() * 4, watch)
    }

    fn run_for(&mut self, time: Duration, watch: Watcher<'_>) -> Outcome {
        (0..time.as_millis() / STEP.as_millis()).try_for_each(|_| self.step(watch))
    }
}
