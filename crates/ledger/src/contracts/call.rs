//! One call of a contract: from a transaction to the sandbox, and from its outcome to a result (W4, W6).

use super::modules::Modules;
use crate::application::{Execution, TransactionContext};
use crate::namespace::Namespace;
use crate::panics;
use quorate_sandbox::{Call, Ending, EngineFailure, Fault, Outcome, State};
use quorate_types::FailReason;
use quorate_types::contracts::{self, CallContext, ContractRecord};
use quorate_types::mutants::{Mutant, mutant};
use std::cell::OnceCell;
use std::sync::Arc;

/// A contract as a call finds it.
pub(crate) struct Callee<'c> {
    pub(crate) name: &'c str,
    pub(crate) record: &'c ContractRecord,
    pub(crate) modules: &'c Modules,
}

impl Callee<'_> {
    /// Returns the result, and the fuel that the call has used. If the disk or the engine fails, the
    /// result means nothing, and the block of `state` reports the failure.
    pub(crate) fn call(
        &self,
        context: &TransactionContext,
        (payload, fuel): (&[u8], u32),
        state: &mut Namespace<'_>,
    ) -> (Execution, u64) {
        if !contracts::is_payload(payload) {
            return (Execution::failure(FailReason::Malformed, []), 0);
        }
        if self.record.paused && !mutant(Mutant::RunPausedContract) {
            return (Execution::failed(contracts::PAUSED_OUTPUT), 0);
        }
        let TransactionContext { height, index, time, sender, id, output_limit } = *context;
        let context =
            CallContext { contract: self.name, client: state.client(), sender, height, index, time, id };
        let call = Call { input: &context.input(payload), fuel, max_output: output_limit };
        let is_limited = state.ledger_rules().contracts.is_some_and(|rules| fuel < rules.max_fuel);
        let block = state.block();
        // A panic here is no property of the contract, so it must not become a result.
        let called = panics::catch(|| {
            let contract = self.modules.get(&self.record.module, block)?;
            contract.call(&call, &mut Keys { state, roles: OnceCell::new() })
        });
        match called.unwrap_or_else(|message| Err(EngineFailure::of(message))) {
            Ok(Outcome { ending, fuel }) => (result_of(ending, is_limited), fuel),
            Err(failure) => {
                block.fail(std::io::Error::other(failure));
                (Execution::failed([]), 0)
            }
        }
    }
}

fn result_of(ending: Ending, is_limited: bool) -> Execution {
    match ending {
        Ending::Committed(output) => Execution::Committed { output },
        Ending::Refused(output) => Execution::failed(output),
        Ending::Failed(Fault::OutOfFuel) if is_limited => {
            Execution::failure(FailReason::LimitExceeded, contracts::BUSY_OUTPUT)
        }
        Ending::Failed(fault) if fault.is_limit() => {
            Execution::failure(FailReason::LimitExceeded, fault.to_string())
        }
        Ending::Failed(fault) => Execution::failed(fault.to_string()),
        _ => unreachable!("every ending of the sandbox has a result"),
    }
}

struct Keys<'k, 'b> {
    state: &'k mut Namespace<'b>,
    /// Read once, because `has_role` is cheap for the contract.
    roles: OnceCell<Vec<&'b str>>,
}

impl State for Keys<'_, '_> {
    fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        self.state.get(key)
    }

    fn next(&self, from: &[u8]) -> Option<Vec<u8>> {
        self.state.next_key(from)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.state.put(key, value.to_vec());
    }

    fn delete(&mut self, key: &[u8]) {
        self.state.delete(key);
    }

    fn has_role(&self, name: &str) -> bool {
        self.roles.get_or_init(|| self.state.roles().collect()).contains(&name)
    }
}
