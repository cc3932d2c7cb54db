//! The votes for the last executed slots, and for the slots in progress.

use quorate_pbft::ReplicaStatus;
use quorate_types::{Epoch, Seq, SignedStatement, View, limits};

/// How many executed slots keep their votes.
const EXECUTED_SLOTS: u64 = 256;
/// The slots in progress have places of their own, so that votes for them push nothing out.
const PLACES: u64 = EXECUTED_SLOTS + limits::MAX_WINDOW;

/// A PRE-PREPARE, PREPARE, COMMIT, ATTEST or CHECKPOINT, and when it left or arrived.
#[derive(Clone)]
pub(crate) struct Vote {
    pub(crate) signed: SignedStatement,
    pub(crate) at_us: u64,
}

#[derive(Clone, Default)]
struct Slot {
    seq: Seq,
    /// Where the replica was when it executed the slot.
    executed_in: Option<(Epoch, View)>,
    /// At most one for each kind and signer.
    votes: Vec<Vote>,
}

/// A ring of slots. A slot takes over the memory of the one that it replaces.
pub(super) struct Votes {
    executed: Seq,
    slots: Vec<Slot>,
}

impl Default for Votes {
    fn default() -> Self {
        Self { executed: Seq::ZERO, slots: (0..PLACES).map(|_| Slot::default()).collect() }
    }
}

fn place(seq: Seq) -> usize {
    usize::try_from(seq.get() % PLACES).expect("there are few places")
}

impl Votes {
    fn keeps(&self, seq: Seq) -> bool {
        seq > Seq::ZERO
            && self.executed.above(seq) < EXECUTED_SLOTS
            && seq.above(self.executed) <= limits::MAX_WINDOW
    }

    fn slot(&mut self, seq: Seq) -> &mut Slot {
        let slot = &mut self.slots[place(seq)];
        if slot.seq != seq {
            (slot.seq, slot.executed_in) = (seq, None);
            slot.votes.clear();
        }
        slot
    }

    pub(super) fn of(&self, seq: Seq) -> &[Vote] {
        let slot = &self.slots[place(seq)];
        if slot.seq == seq && self.keeps(seq) { &slot.votes } else { &[] }
    }

    /// Marks the slots that the replica has executed since the last call.
    pub(super) fn follow(&mut self, status: &ReplicaStatus) {
        for back in 0..status.executed.above(self.executed).min(EXECUTED_SLOTS) {
            let slot = self.slot(status.executed.minus(back));
            slot.executed_in.get_or_insert((status.epoch, status.view));
        }
        self.executed = status.executed;
    }

    /// The slots after the end of an epoch are voted on again, by other members (G2).
    pub(super) fn forget_unexecuted(&mut self) {
        self.slots.iter_mut().filter(|slot| slot.executed_in.is_none()).for_each(|slot| slot.votes.clear());
    }

    /// Ignores a statement that is no vote for a slot within reach.
    pub(super) fn add(&mut self, signed: &SignedStatement, at_us: u64) {
        let Some(seq) = signed.statement.seq().filter(|seq| self.keeps(*seq)) else { return };
        let (slot, kind, view) = (self.slot(seq), signed.statement.kind(), signed.statement.view());
        // A new view repeats the votes for executed slots. They did not decide the block.
        if slot.executed_in.is_some_and(|then| (signed.epoch, view.unwrap_or(View::ZERO)) > then) {
            return;
        }
        let vote = || Vote { signed: signed.clone(), at_us };
        let is_same =
            |known: &SignedStatement| known.signer == signed.signer && known.statement.kind() == kind;
        match slot.votes.iter_mut().find(|known| is_same(&known.signed)) {
            None => slot.votes.push(vote()),
            Some(known) if slot.executed_in.is_none() && view > known.signed.statement.view() => {
                *known = vote()
            }
            Some(_) => {}
        }
    }
}
