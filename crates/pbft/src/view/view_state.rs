//! The view of a replica, and the VIEW-CHANGEs and NEW-VIEWs that the replica keeps.

use quorate_types::{Digest, LedgerTime, NewView, ReplicaId, Seq, Suspicion, View, ViewChange};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A replica's current view, its timeout, and whether it suspects the view. The fields change only
/// through the methods of this type.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ViewState {
    number: View,
    active: bool,
    timeout: Duration,
    progress_streak: u64,
    timed_out: bool,
    suspicion: Option<Suspicion>,
    was_suspected: bool,
    request_timer_for: Option<RequestTimer>,
    view_changes: BTreeMap<ReplicaId, Arc<ViewChange>>,
    own_view_change: Option<Arc<ViewChange>>,
    new_view: Option<Arc<NewView>>,
    pending_new_view: Option<Arc<NewView>>,
    missing_batches: BTreeMap<Seq, Digest>,
}

/// What the request timer is waiting for, and the view in which the timer was set. The replica
/// ignores an expiry if the view or the work has changed since the timer was set (V10).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RequestTimer {
    pub(crate) view: View,
    pub(crate) work: TimedWork,
}

/// What the request timer is running for. This is the oldest work that cannot proceed until the
/// primary proposes a batch or a checkpoint becomes stable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TimedWork {
    /// The lowest slot that is not committed.
    Slot(Seq),
    /// Something in the ledger's state falls due at this ledger time. The primary must then propose
    /// a batch, even if no request is waiting (K6).
    Obligation(LedgerTime),
    /// The window is full, so requests must wait for the next stable checkpoint. The `Seq` is the
    /// height of the current stable checkpoint.
    Window(Seq),
}

impl ViewState {
    /// Starts in view 0. This view is active at once, without a NEW-VIEW.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            number: View::ZERO,
            active: true,
            timeout,
            progress_streak: 0,
            timed_out: false,
            suspicion: None,
            was_suspected: false,
            request_timer_for: None,
            view_changes: BTreeMap::new(),
            own_view_change: None,
            new_view: None,
            pending_new_view: None,
            missing_batches: BTreeMap::new(),
        }
    }

    /// The number of the view that this replica is in, or waits for.
    pub(crate) fn number(&self) -> View {
        self.number
    }

    /// Whether this replica takes part in the view. If not, it waits for the view's NEW-VIEW.
    pub(crate) fn is_active(&self) -> bool {
        self.active
    }

    /// How long a request may wait for the primary, and how long a replica waits for a NEW-VIEW
    /// (V6, V10).
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Why this replica suspects the view, if it does (V1).
    pub(crate) fn suspicion(&self) -> Option<Suspicion> {
        self.suspicion
    }

    /// For each member, including this replica, the valid VIEW-CHANGE with the highest view number
    /// (V4).
    pub(crate) fn view_changes(&self) -> &BTreeMap<ReplicaId, Arc<ViewChange>> {
        &self.view_changes
    }

    /// This replica's latest VIEW-CHANGE, kept so that it can be resent unchanged (V2).
    pub(crate) fn own_view_change(&self) -> Option<&Arc<ViewChange>> {
        self.own_view_change.as_ref()
    }

    /// The latest accepted NEW-VIEW, with the VIEW-CHANGEs that it names (R2).
    pub(crate) fn new_view(&self) -> Option<&Arc<NewView>> {
        self.new_view.as_ref()
    }

    /// A NEW-VIEW that cannot be checked yet, because some of its VIEW-CHANGEs are missing (V8).
    pub(crate) fn pending_new_view(&self) -> Option<&Arc<NewView>> {
        self.pending_new_view.as_ref()
    }

    /// The batches that this replica needs before it can send a NEW-VIEW as primary (V7).
    pub(crate) fn missing_batches(&self) -> &BTreeMap<Seq, Digest> {
        &self.missing_batches
    }

    /// V2: leaves the current view and waits for the NEW-VIEW that starts view `to`.
    pub(crate) fn leave_for(&mut self, to: View) {
        (self.number, self.active) = (to, false);
        (self.suspicion, self.was_suspected) = (None, false);
        self.pending_new_view.take_if(|pending| pending.view() < to);
        self.missing_batches.clear();
    }

    /// V8: enters the view that `new_view` opens.
    pub(crate) fn enter(&mut self, new_view: Arc<NewView>) {
        (self.number, self.active) = (new_view.view(), true);
        (self.suspicion, self.was_suspected) = (None, false);
        self.pending_new_view = None;
        self.missing_batches.clear();
        self.new_view = Some(new_view);
    }

    /// V4: stores `view_change`, replacing any earlier VIEW-CHANGE from the same member.
    pub(crate) fn keep_view_change(&mut self, view_change: Arc<ViewChange>) {
        self.view_changes.insert(view_change.statement.signer, view_change);
    }

    pub(crate) fn keep_own_view_change(&mut self, view_change: Arc<ViewChange>) {
        self.keep_view_change(view_change.clone());
        self.own_view_change = Some(view_change);
    }

    /// V8: keeps a NEW-VIEW until this replica has all VIEW-CHANGEs that the NEW-VIEW names.
    pub(crate) fn keep_pending(&mut self, new_view: Arc<NewView>) {
        self.pending_new_view = Some(new_view);
    }

    /// V8: removes and returns the pending NEW-VIEW, so that the caller can check it again.
    pub(crate) fn take_pending(&mut self) -> Option<Arc<NewView>> {
        self.pending_new_view.take()
    }

    /// V7: notes that a batch is missing. Returns true the first time that the batch is noted.
    pub(crate) fn miss_batch(&mut self, seq: Seq, digest: Digest) -> bool {
        self.missing_batches.insert(seq, digest) != Some(digest)
    }

    /// V7: records that the missing batch for slot `seq` has arrived.
    pub(crate) fn found_batch(&mut self, seq: Seq) {
        self.missing_batches.remove(&seq);
    }

    /// Forgets which batches this replica has asked for, so that it asks for them again.
    pub(crate) fn forget_missing_batches(&mut self) {
        self.missing_batches.clear();
    }

    /// K3: stops tracking missing batches for the slots at or below the local checkpoint.
    pub(crate) fn truncate(&mut self, checkpoint: Seq) {
        self.missing_batches.retain(|seq, _| *seq > checkpoint);
    }

    /// V1: records that this replica suspects the view.
    pub(crate) fn suspect(&mut self, suspicion: Suspicion) {
        self.suspicion = Some(suspicion);
        self.note_suspected();
    }

    pub(crate) fn note_suspected(&mut self) {
        self.was_suspected = true;
    }

    /// V13: whether this replica has told its peers of a suspicion since it entered the view.
    pub(crate) fn was_suspected(&self) -> bool {
        self.active && self.was_suspected
    }

    /// V1: stops suspecting the view, because the cause of the suspicion is gone.
    pub(crate) fn withdraw_suspicion(&mut self) {
        self.suspicion = None;
    }

    /// V6: restarts the count that [`Self::extend_streak`] uses to decide when to halve the timeout.
    pub(crate) fn break_streak(&mut self) {
        self.progress_streak = 0;
    }

    /// V6: called when a block is executed and this replica does not suspect the
    /// primary. After `needed` such calls in a row, halves the timeout and returns true. The
    /// timeout never drops below `least`.
    pub(crate) fn extend_streak(&mut self, needed: u64, least: Duration) -> bool {
        self.progress_streak += 1;
        let complete = self.progress_streak >= needed;
        if complete {
            (self.progress_streak, self.timed_out) = (0, false);
            self.timeout = (self.timeout / 2).max(least);
        }
        complete
    }

    /// V6: records that a view has ended by a timeout. Returns whether another has, since the last streak.
    pub(crate) fn note_timeout(&mut self) -> bool {
        std::mem::replace(&mut self.timed_out, true)
    }

    /// V6: doubles the timeout, up to `most`.
    pub(crate) fn double_timeout(&mut self, most: Duration) {
        self.timeout = (self.timeout * 2).min(most);
    }

    /// A9: adjusts the timeout after operators have changed its allowed range to `first..=longest`.
    /// If the timeout was at the old minimum (`before`), it moves to the new minimum. Otherwise it
    /// is clamped to the new range.
    pub(crate) fn fit_timeout(&mut self, before: Duration, first: Duration, longest: Duration) {
        let present = if self.timeout == before { first } else { self.timeout };
        self.timeout = present.max(first).min(longest);
    }

    /// V10: records which work the request timer is waiting for, and in which view. Returns the
    /// previous record.
    pub(crate) fn bind_request_timer(&mut self, wanted: Option<RequestTimer>) -> Option<RequestTimer> {
        std::mem::replace(&mut self.request_timer_for, wanted)
    }

    /// V10: clears and returns the work that the request timer was tracking.
    pub(crate) fn unbind_request_timer(&mut self) -> Option<RequestTimer> {
        self.request_timer_for.take()
    }

    /// D2: after a restart, sets the view to the one in a log record.
    pub(crate) fn restore(&mut self, number: View, active: bool) {
        (self.number, self.active) = (number, active);
    }

    /// D2: after a restart, restores a VIEW-CHANGE that this replica wrote to its log. The replica
    /// then waits again for the NEW-VIEW of the view that it asked for.
    pub(crate) fn restore_view_change(&mut self, view_change: Arc<ViewChange>) {
        self.restore(view_change.view(), false);
        self.keep_own_view_change(view_change);
    }

    /// D2: after a restart, restores a NEW-VIEW from the log. The replica is then active in that
    /// view again.
    pub(crate) fn restore_new_view(&mut self, new_view: Arc<NewView>) {
        self.restore(new_view.view(), true);
        self.new_view = Some(new_view);
    }
}
