//! Counts the calls of contracts and their fuel, and remembers the last calls of each contract.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use quorate_api::v1;
use quorate_ledger::ExecutedBlock;
use quorate_types::FailReason::LimitExceeded;
use quorate_types::TransactionResult;
use quorate_types::contracts::BUSY_OUTPUT;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

const RECENT_CALLS: usize = 100;

/// The metrics name no contract, because everybody may read them, even on a private ledger.
#[derive(Debug)]
pub(crate) struct Contracts {
    calls: Counter,
    busy: Counter,
    fuel: Counter,
    /// The sums of each contract, and its calls, the newest first. The rules limit the number of contracts.
    by_name: Mutex<BTreeMap<String, (v1::ContractCalls, VecDeque<v1::ContractCall>)>>,
}

impl Contracts {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            calls: super::counter(
                registry,
                "contract_calls",
                "calls of contracts that this node has executed",
            ),
            busy: super::counter(
                registry,
                "contract_busy_calls",
                "calls that failed because a reserve of fuel was in debt",
            ),
            fuel: super::counter(registry, "contract_fuel", "fuel that calls of contracts have used"),
            by_name: Mutex::default(),
        }
    }

    pub(crate) fn record(&self, block: &ExecutedBlock) {
        let mut transactions = (0..).zip(block.transactions());
        for call in &block.contract_calls {
            let Some((index, (id, signed, result))) = transactions.find(|(index, _)| *index == call.index)
            else {
                return;
            };
            let committed = matches!(result, TransactionResult::Committed { .. });
            let is_busy = matches!(result, TransactionResult::Failed { reason: LimitExceeded, output, .. } if output == BUSY_OUTPUT);
            self.calls.inc();
            self.busy.inc_by(is_busy.into());
            self.fuel.inc_by(call.fuel);

            let mut by_name = self.by_name.lock().unwrap_or_else(PoisonError::into_inner);
            let (sums, recent) = by_name.entry(signed.transaction.app.clone()).or_default();
            sums.committed += u64::from(committed);
            sums.failed += u64::from(!committed);
            sums.fuel += call.fuel;
            recent.truncate(RECENT_CALLS - 1);
            let height = block.header.height.get();
            recent.push_front(v1::ContractCall {
                txid: id.0.to_vec(),
                height,
                index,
                committed,
                fuel: call.fuel,
            });
        }
    }

    pub(crate) fn calls_of(&self, name: &str) -> v1::ContractCalls {
        let (sums, recent) = self
            .by_name
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(name)
            .cloned()
            .unwrap_or_default();
        v1::ContractCalls { recent: recent.into(), ..sums }
    }
}
