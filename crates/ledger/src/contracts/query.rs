//! Calls a contract outside any block (W7).

use super::{Caller, Modules, Registry};
use crate::application::{Execution, TransactionContext};
use crate::config::LedgerConfig;
use crate::leaves::Leaves;
use crate::namespace::{BlockState, Namespace};
use crate::roles::HeldRoles;
use crate::snapshot::Snapshot;
use crate::versions::ActiveRules;
use quorate_types::{LedgerTime, PublicKey, Seq, TransactionId, roles};
use std::io;
use std::sync::Arc;

/// All that one sender's call of one contract needs. It holds no lock. See [`crate::KeptState::query`].
#[derive(Debug)]
pub struct Query {
    pub(crate) name: String,
    pub(crate) rules: ActiveRules,
    pub(crate) snapshot: Snapshot,
    pub(crate) config: Arc<LedgerConfig>,
    pub(crate) modules: Arc<Modules>,
    pub(crate) is_private: bool,
    pub(crate) sender: PublicKey,
    pub(crate) roles: HeldRoles,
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
        let (Self { snapshot, config, modules, is_private, .. }, rules) = (self, self.rules.ledger);
        let &Snapshot { height, time, ref tree } = snapshot;
        // A query shows no more than the contract's data does.
        let may_call = &|name: &str| !is_private || self.roles.may_query(name);
        if !may_call(&self.name) {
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
        // The copy of the ledger's own leaves in memory moves on, so a query reads them from its snapshot.
        let no_leaves = Leaves::new();
        let block = BlockState::new(&no_leaves, tree);
        let mut state = Namespace::new(&block, &self.name, self.rules);
        let leaf = &|key: &[u8]| block.or_abort(tree.get(key));
        let registry = Registry { leaf, config, time: context.time };
        let caller = Caller { registry, may_call, modules };
        let fuel = rules.contracts.map_or(0, |rules| rules.max_fuel);
        let (execution, fuel) = caller.call((&self.name, &context), (payload, fuel), &mut state);
        block.into_changes().map(|_| Answer { height, time, execution, fuel })
    }
}
