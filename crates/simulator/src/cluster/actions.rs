//! Performs the actions that a replica's engine returns: messages, execution and storage.

use super::{Cluster, CrashKind, ScheduledEvent, StoryEvent};
use quorate_crypto::HashedBatch;
use quorate_engine::{Action, Event};
use quorate_ledger::StateProof;
use quorate_pbft::{Effect, Phase, Report};
use quorate_storage::SupplyError;
use quorate_storage::state::{is_damage, mark_damaged};
use quorate_storage::steps::{self, BlockStoreRestart, PeerBlocks};
use quorate_types::probes::hit;
use quorate_types::{BlockCertificate, Epoch, Fetch, Handover, ReplicaId, Seq, SignedTransaction};
use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::Duration;

impl Cluster {
    pub(super) fn perform(&mut self, member: ReplicaId, action: Action) {
        match action {
            Action::Core(effect) => self.apply(member, effect),
            Action::KeepTransfer(record) => {
                let Some(process) = &mut self.nodes[member.index()].process else { return };
                if steps::keep_transfer(&mut process.transfer, &process.state, &record).is_err() {
                    self.exit(member);
                }
            }
            Action::Install(fetched) => self.install(member, *fetched),
            Action::CatchUp => self.event(member, Event::CaughtUp(self.read_index())),
            Action::Answer { token, answer } => self.answers.push_back((token, answer)),
        }
    }

    /// Stands in for a round of marks (X7): the last block that any member has executed, if a quorum runs.
    fn read_index(&self) -> Option<Seq> {
        let executed =
            Vec::from_iter(self.instances().filter_map(|member| Some(self.status(member)?.executed)));
        executed.iter().copied().max().filter(|_| executed.len() >= self.members.quorums().strong())
    }

    /// Performs one effect that a member's core asks for.
    pub(super) fn apply(&mut self, member: ReplicaId, effect: Effect) {
        match effect {
            Effect::Send { to, message } => {
                let to = self.receivers(member, Some(to));
                self.send(member, &to, message);
            }
            Effect::Broadcast(message) => {
                let others = self.receivers(member, None);
                self.send(member, &others, message);
            }
            Effect::Execute { seq, batch } => self.execute(member, seq, batch),
            Effect::MakeDurable { seq } => self.make_durable(member, seq),
            Effect::StoreState { seq, certificate } => self.store_state(member, seq, certificate),
            Effect::StoreCertificate(certificate) => self.store_certificate(member, certificate),
            Effect::SupplyState { to, fetch } => self.read_state(member, to, &fetch),
            Effect::CloseEpoch { last: _ } => {
                let incarnation = self.nodes[member.index()].incarnation;
                self.schedule_at(self.now + 1, ScheduledEvent::OpenEpoch { member, incarnation });
            }
            Effect::SupplyHandover { to, epoch } => self.read_handover(member, to, epoch),
            Effect::InstallState { seq } => self.event(member, Event::InstallState { seq }),
            Effect::SupplyBlocks { to, from } => self.read_blocks(member, to, from),
            Effect::Report(report) => {
                self.checkers.reported(self.member_of(member), &report);
                if self.genesis.standby {
                    self.note_pair_report(member, &report);
                } else if report == Report::Amnesia {
                    let epoch = self.epoch(member);
                    self.nodes[member.index()].lost_votes_in.extend(epoch);
                }
                if let (Some(script), Report::ViewActive { view, .. }) = (&mut self.script, &report) {
                    script.entered(self.now, *view);
                }
                self.reports.push((member, report));
            }
        }
    }

    fn make_durable(&mut self, member: ReplicaId, seq: Seq) {
        let Some(process) = &mut self.nodes[member.index()].process else { return };
        if process.blocks.sync().is_err() {
            return self.exit(member);
        }
        self.event(member, Event::CheckpointDurable { seq });
    }

    fn store_state(&mut self, member: ReplicaId, seq: Seq, certificate: Option<BlockCertificate>) {
        let node = &mut self.nodes[member.index()];
        let Some(process) = &mut node.process else { return };
        let state = match steps::state_to_store(&mut process.machine, &process.state, seq) {
            Ok(Some(state)) => state,
            Ok(None) => return,
            Err(error) => return self.state_failed(member, &error),
        };
        let seq = state.height;
        let proof = match steps::proof_of_state(&process.blocks, seq, certificate) {
            Ok(proof) => proof,
            Err(error) if node.heals && is_damage(&error) => None,
            Err(error) => return self.cannot_read(member, &error),
        };
        match process.state.commit(state, proof, process.blocks.first()) {
            Ok(true) => self.retire_blocks(member, seq),
            Ok(false) => {}
            Err(error) => self.state_failed(member, &error),
        }
    }

    fn store_certificate(&mut self, member: ReplicaId, certificate: BlockCertificate) {
        self.checkers.certified(&certificate);
        let Some(process) = &mut self.nodes[member.index()].process else { return };
        if process.blocks.append_certificate(certificate.clone()).is_err() {
            return self.exit(member);
        }
        self.event(member, Event::Certified(certificate));
    }

    fn read_state(&mut self, member: ReplicaId, to: ReplicaId, fetch: &Fetch) {
        let node = &mut self.nodes[member.index()];
        let Some(process) = &mut node.process else { return };
        process.supply.set_time(Duration::from_micros(self.now));
        match process.supply.answer(fetch, &process.blocks, &process.state) {
            Err(SupplyError::State(error)) => self.state_failed(member, &error),
            Ok(Some(message)) => self.event(member, Event::StateRead { to, message }),
            Ok(None) => {}
            Err(error) => self.cannot_read(member, &error),
        }
    }

    fn read_handover(&mut self, member: ReplicaId, to: ReplicaId, epoch: Epoch) {
        let Some(process) = &self.nodes[member.index()].process else { return };
        match process.handovers.get(epoch) {
            Ok(Some(Handover { certificate, .. })) => {
                self.event(member, Event::HandoverRead { to, certificate });
            }
            Ok(None) => {}
            Err(error) => self.cannot_read(member, &error),
        }
    }

    fn execute(&mut self, member: ReplicaId, seq: Seq, batch: Option<Arc<HashedBatch>>) {
        let Some(process) = &mut self.nodes[member.index()].process else { return };
        let height = process.machine.height();
        if seq != height.next() {
            return self.checkers.out_of_order(member, seq, height);
        }
        let block = match process.machine.try_execute(seq, batch) {
            Ok(block) => block,
            Err(error) => return self.state_failed(member, &error),
        };
        if let Err(error) = process.state.index().add_block(&block) {
            return self.state_failed(member, &error);
        }
        if steps::append_executed(&mut process.blocks, &block).is_err() {
            // The block could not be written. The process exits now, before it reports the block to
            // any other replica (D3).
            hit("a full disk stops a process");
            return self.exit(member);
        }
        self.checkers.executed(member, &block, &process.machine.state(), Duration::from_micros(self.now));
        if let Some(story) = &mut self.story {
            let (height, digest) = (block.header.height.get(), block.header.batch_digest);
            story.push(StoryEvent::Executed { member, height, digest });
        }
        let at = match &self.costs {
            Some(costs) => {
                let work = costs.block_ns + costs.transaction_ns * block.results.len() as u64;
                self.meters[member.index()].work(self.now, work)
            }
            None => match self.transaction_micros.get(&member) {
                Some(each) => self.now.max(process.execution_done_at) + each * block.results.len() as u64,
                None => self.now + self.nodes[member.index()].execution_micros,
            },
        };
        self.done(member, at, Event::Executed(block));
    }

    /// Delivers `event`, an execution result, to the core at virtual time `at`. The delivery waits
    /// longer if an earlier result is still pending, so that results arrive in order.
    fn done(&mut self, member: ReplicaId, at: u64, event: Event) {
        let node = &mut self.nodes[member.index()];
        let incarnation = node.incarnation;
        let Some(process) = &mut node.process else { return };
        if at <= self.now && process.unreported == 0 {
            return self.event(member, event);
        }
        process.unreported += 1;
        process.execution_done_at = process.execution_done_at.max(at);
        let at = process.execution_done_at;
        self.schedule_at(at, ScheduledEvent::Done { member, incarnation, event });
    }

    /// Removes or seals the block files that a restart no longer needs.
    fn retire_blocks(&mut self, member: ReplicaId, durable: Seq) {
        let node = &mut self.nodes[member.index()];
        let Some(process) = &mut node.process else { return };
        let kept = (node.retain_blocks, Seq::MAX);
        match steps::retire_blocks(&mut process.blocks, &process.host.status(), durable, kept) {
            Ok(_) => {}
            Err(error) if is_damage(&error) => self.cannot_read(member, &error),
            Err(_) => self.exit(member),
        }
    }

    /// Replaces the executed state with a fetched one (T3). The replica updates the state store
    /// first and the block store second. A replica that is killed between the two updates finishes
    /// the installation after its restart.
    fn install(&mut self, member: ReplicaId, proof: StateProof) {
        let killed = self.cut_installs > 0 && self.samples.permille(self.cut_installs);
        let node = &mut self.nodes[member.index()];
        let Some(process) = &mut node.process else { return };
        let fetched = match steps::read_fetched(proof, &process.transfer, &process.state) {
            Ok(fetched) => fetched,
            Err(error) if !is_damage(&error) => return self.exit(member),
            Err(error) => return self.cannot_read(member, &error),
        };
        let changes = Cell::new(0);
        let change = || {
            changes.set(changes.get() + 1);
            if killed && changes.get() == 2 { Err(io::Error::other("killed")) } else { Ok(()) }
        };
        let (state, blocks) = (&process.state, &mut process.blocks);
        if node.heals && steps::keep_blocks(blocks, state, fetched.header.height).is_err() {
            return self.exit(member);
        }
        let header = fetched.header.clone();
        let installed = steps::install(
            fetched,
            &mut process.machine,
            |new, proof| change().and_then(|()| state.commit(new, Some(proof), Seq::ZERO).map(drop)),
            |begin: BlockStoreRestart| change().and_then(|()| begin.apply(blocks)),
        );
        let Ok((installed, admission)) = installed else {
            if killed {
                hit("a process is killed in the midst of an install");
                let kind = if self.samples.permille(500) { CrashKind::Kill } else { CrashKind::PowerCut };
                return self.end_as(member, kind);
            }
            return self.exit(member);
        };
        self.checkers.installed(member, &header, &process.machine.state());
        self.done(member, self.now, Event::Installed { installed: Box::new(installed), admission });
    }

    /// D4: a read error ends the process, unless it heals. Only a faulty disk causes read errors.
    fn cannot_read(&mut self, member: ReplicaId, error: &dyn std::fmt::Display) {
        if self.nodes[member.index()].heals {
            return;
        }
        self.checkers.unreadable(member, error);
        if let Some(process) = &mut self.nodes[member.index()].process {
            // Mark the block store as damaged, so that the next startup scans all its files. A
            // failure to write the mark is harmless: after its restart, the replica will detect the
            // damage again.
            let _ = process.blocks.mark_damaged();
        }
        self.exit(member);
    }

    /// D3, D4: the process exits on any state store error. The replica repairs any damage when it
    /// restarts.
    pub(super) fn state_failed(&mut self, member: ReplicaId, error: &io::Error) {
        if is_damage(error) {
            hit("a running replica finds damage in its state");
            let _ = mark_damaged(&self.nodes[member.index()].disks.state, &error.to_string());
        }
        self.exit(member);
    }

    fn read_blocks(&mut self, member: ReplicaId, to: ReplicaId, from: Seq) {
        let Some(process) = &mut self.nodes[member.index()].process else { return };
        match steps::blocks_for_peer(&process.blocks, from, &self.genesis.parameters) {
            Ok(PeerBlocks::Gone { first }) => self.event(member, Event::BlocksGone { to, first }),
            Ok(PeerBlocks::Blocks(blocks)) => self.event(member, Event::BlocksRead { to, blocks }),
            Err(error) => self.cannot_read(member, &error),
        }
    }

    /// Looks up the outcome of `asked` in `member`'s block store. Any transaction with the same
    /// sender, session and number counts as a match.
    ///
    /// # Panics
    /// If a correct member cannot read its blocks.
    pub fn stored_outcome(&self, member: ReplicaId, asked: &SignedTransaction) -> StoredOutcome {
        let Some(process) = &self.nodes[member.index()].process else { return StoredOutcome::Pending };
        let asked = &asked.transaction;
        let links = self.genesis.parameters.most_links();
        // Reading a block may fail, but only if the member is faulty. A member can be running with
        // a damaged sealed block file, because it does not read sealed files at startup.
        let unreadable = || {
            let may_fail = self.checkers.faulty.contains(&member) || self.nodes[member.index()].heals;
            assert!(may_fail, "{member} cannot read its blocks");
            StoredOutcome::Pending
        };
        let mut height = process.blocks.first();
        while height <= process.blocks.tip() {
            let Ok(stored) = process.blocks.block(height) else { return unreadable() };
            let batch = stored.as_ref().and_then(|stored| stored.block.batch.as_ref());
            let took = batch.into_iter().flat_map(|batch| &batch.transactions).any(|signed| {
                let other = &signed.transaction;
                (other.sender, other.session, other.number) == (asked.sender, asked.session, asked.number)
            });
            if took {
                // There is no need to check whether the transaction is void in this block. Callers
                // ask only about transaction numbers that the ledger has already used. If the
                // transaction is void here, a later block used its number, so an outcome exists in
                // either case.
                let Ok(proof) = process.blocks.proof(height, links) else { return unreadable() };
                return if proof.is_some() { StoredOutcome::Proven } else { StoredOutcome::Pending };
            }
            height = height.next();
        }
        if process.blocks.first() > Seq::new(1) { StoredOutcome::Pruned } else { StoredOutcome::Pending }
    }

    /// Whether a client whose gateway has pruned the outcome of `asked` can stop sending it. That
    /// is so if a learner, which takes no transactions, shows the outcome, or if no running honest
    /// member holds its block or will ever execute it.
    pub fn is_search_over(&self, asked: &SignedTransaction) -> bool {
        let honest = |member: &ReplicaId| self.is_up(*member) && !self.checkers.faulty.contains(member);
        let mut is_gone = true;
        for member in ReplicaId::all(self.machines()).filter(honest) {
            let Some(status) = self.status(member) else { continue };
            match self.stored_outcome(member, asked) {
                StoredOutcome::Proven if status.phase == Phase::Learner => return true,
                StoredOutcome::Proven => is_gone = false,
                // A state transfer skips the block.
                StoredOutcome::Pending => is_gone &= status.needs_state,
                StoredOutcome::Pruned => {}
            }
        }
        is_gone
    }
}

/// What a block store knows about a transaction's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredOutcome {
    Proven,
    /// The outcome is not in any stored block yet, or its block has no certificate.
    Pending,
    /// No stored block has the outcome, but it may have been in a block that the store has pruned.
    Pruned,
}
