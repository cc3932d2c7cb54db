//! Behaviour 55: the primary gives its proposals almost the oldest timestamp that backups accept
//! (N2). The next honest proposal then makes ledger time jump forward. Leases expire by ledger
//! time, so the jump shortens any lease that was granted in a backdated block.

use super::{Behaviour, Held, Liar, at_once};
use quorate_types::{Batch, LedgerTime, Message, ReplicaId};

#[derive(Debug)]
pub(crate) struct OldTimes;

impl Behaviour for OldTimes {
    fn instead(&mut self, liar: &mut Liar, _to: ReplicaId, message: Message) -> Vec<Held> {
        let Some(proposal) = liar.own_proposal(&message) else { return at_once(message) };
        let lag = 2 * liar.parameters.max_clock_skew_ms + liar.parameters.view_timeout_ms / 2;
        let time = LedgerTime(proposal.batch.time.0.saturating_sub(lag));
        at_once(liar.propose_instead(proposal, Batch { time, ..(*proposal.batch).clone() }))
    }
}
