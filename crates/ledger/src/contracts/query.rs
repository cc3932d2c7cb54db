//! Calls a contract outside any block (W7).

use super::{Callee, Modules};
use crate::application::{Execution, TransactionContext};
use crate::leaves::Leaves;
use crate::namespace::{BlockState, Namespace};
use crate::snapshot::Snapshot;
use crate::versions::ActiveRules;
use quorate_types::contracts::ContractRecord;
use quorate_types::{LedgerTime, PublicKey, Seq, TransactionId, roles};
use std::io;
use std::sync::Arc;

/// All that one sender's call of one contract needs. It holds no lock. See [`crate::State::query`].
#[derive(Debug)]
pub struct Query {
    pub(crate) name: String,
    pub(crate) record: ContractRecord,
    pub(crate) modules: Arc<Modules>,
    pub(crate) rules: ActiveRules,
    pub(crate) state: Snapshot,
    pub(crate) sender: PublicKey,
    /// The leaves that say who the sender is, and which roles it has.
    pub(crate) leaves: Leaves,
    pub(crate) may_call: bool,
}

/// What a call would do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Answer {
    /// The block whose state the call has seen.
    pub height: Seq,
    /// The time of that block.
    pub time: LedgerTime,
    /// The result.
    pub execution: Execution,
    /// The fuel that the call has used.
    pub fuel: u64,
}

impl Query {
    /// Runs `payload` as the first call of a block at the time `now`, with full reserves.
    ///
    /// # Errors
    /// If the disk or the engine fails: see [`super::is_engine_failure`].
    pub fn run(&self, payload: &[u8], now: LedgerTime) -> io::Result<Answer> {
        let (Snapshot { height, time, ref tree }, rules) = (self.state.clone(), self.rules.ledger);
        if !self.may_call {
            return Ok(Answer { height, time, execution: Execution::failed(roles::NO_CALL_OUTPUT), fuel: 0 });
        }
        let context = TransactionContext {
            height: height.next(),
            index: 0,
            time: time.max(now),
            sender: self.sender,
            id: TransactionId([0; 32]),
            output_limit: rules.max_output_bytes,
        };
        let block = BlockState::new(&self.leaves, tree);
        let mut state = Namespace::new(&block, &self.name, self.rules);
        state.sender = Some(self.sender);
        let callee = Callee { name: &self.name, record: &self.record, modules: &self.modules };
        let fuel = rules.contracts.map_or(0, |rules| rules.max_fuel);
        let (execution, fuel) = callee.call(&context, (payload, fuel), &mut state);
        block.into_changes().map(|_| Answer { height, time, execution, fuel })
    }
}
