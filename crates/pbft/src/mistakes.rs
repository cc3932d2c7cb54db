//! Deliberately injected bugs (`quorate_types::mutants`). Each bug can be switched on to check that
//! some test catches it. This module holds the bugs that need their own methods. It is never
//! compiled into a release.

use crate::outbox::{Effect, Outbox};
use crate::replica::Replica;
use crate::view::reproposals::Reproposals;
use quorate_crypto::Signer;
use quorate_types::mutants::{Mutant, mutant};
use quorate_types::{Message, Record, ViewChange};
use std::sync::Arc;

impl<S: Signer> Replica<S> {
    /// Injected bug m15: a replica sends a second VIEW-CHANGE for the same view after its stable
    /// checkpoint has moved.
    pub(crate) fn rebuild_view_change(&mut self, out: &mut Outbox) {
        let (view, checkpoint) = (self.view.number(), self.progress.stable_checkpoint());
        let older = |own: &Arc<ViewChange>| own.view() == view && own.checkpoint_proof.height() < checkpoint;
        let outdated = !self.view.is_active() && self.view.own_view_change().is_some_and(older);
        if !outdated || !mutant(Mutant::RebuildViewChange) {
            return;
        }
        let view_change = Arc::new(self.build_view_change(out));
        out.record(Record::ViewChange(view_change.clone()));
        self.view.keep_own_view_change(view_change.clone());
        out.broadcast(Message::ViewChange(view_change));
    }

    /// Three injected bugs (m23, m24 and m52) in the handling of a NEW-VIEW. The replica wrongly
    /// executes slots a second time, undoes executed slots, or resets its view timeout.
    pub(crate) fn misread_new_view(&mut self, reproposals: &Reproposals, out: &mut Outbox) {
        let executed = self.progress.executed();
        if mutant(Mutant::NewViewResetsTimeout) {
            self.view.reset_timeout(self.config.parameters.view_timeout());
        }
        if mutant(Mutant::ExecuteAgainInNewView) {
            for (seq, digest) in reproposals.slots().filter(|(seq, _)| *seq <= executed) {
                let batch = self.slots.get(&seq).and_then(|slot| slot.batches.get(&digest)).cloned();
                out.push(Effect::Execute { seq, batch });
            }
        }
        if mutant(Mutant::RollBackInNewView) {
            let min = reproposals.min.height();
            self.progress.roll_back(executed.min(min).max(self.progress.local_checkpoint()));
        }
    }
}
