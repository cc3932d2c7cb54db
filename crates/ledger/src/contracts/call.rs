//! One call of a contract: from a transaction to the sandbox, and from its outcome to a result (W4, W6, W8).

use super::modules::Modules;
use super::registry::Registry;
use crate::application::{Execution, TransactionContext};
use crate::namespace::Namespace;
use crate::panics;
use quorate_sandbox::{Contracts, Ending, EngineFailure, Fault, Found, Outcome, Standing, State, run_call};
use quorate_types::contracts::{self, CallContext};
use quorate_types::roles::NO_CALL_OUTPUT;
use quorate_types::{FailReason, LedgerId, PublicKey};
use std::cell::OnceCell;
use std::sync::Arc;

/// The ledger as the contracts of one transaction find it.
pub(crate) struct Caller<'c> {
    pub(crate) registry: Registry<'c>,
    /// Whether the sender may call the contract with this name.
    pub(crate) may_call: &'c dyn Fn(&str) -> bool,
    pub(crate) modules: &'c Modules,
}

impl Caller<'_> {
    /// Calls the contract `name`, which must exist, and which the sender must have the right to call. Returns
    /// the result, and the fuel that the call has used. If the disk or the engine fails, the result means
    /// nothing, and the block of `state` reports the failure.
    pub(crate) fn call(
        &self,
        (name, context): (&str, &TransactionContext),
        (payload, fuel): (&[u8], u32),
        state: &mut Namespace<'_>,
    ) -> (Execution, u64) {
        let (ledger, block) = (state.ledger_rules(), state.block());
        let Some(rules) = ledger.contracts.filter(|_| contracts::is_payload(payload)) else {
            return (Execution::failure(FailReason::Malformed, []), 0);
        };
        let TransactionContext { height, index, time, sender, id, output_limit } = *context;
        let max_output = if rules.crowded_is_busy { ledger.max_output_bytes } else { output_limit };
        // A panic here is no property of the contract, so it must not become a result.
        let called = panics::catch(|| {
            let client = self.registry.first_key(sender);
            let context = CallContext { contract: name, client, sender, height, index, time, id };
            let mut reach = Reach { caller: self, state, client, roles: OnceCell::new() };
            run_call((&context, payload), (fuel, max_output), &mut reach)
        });
        match called.unwrap_or_else(|message| Err(EngineFailure::of(message))) {
            Ok(Outcome { ending, fuel: used }) => {
                (result_of(ending, fuel < rules.max_fuel, output_limit), used)
            }
            Err(failure) => {
                block.fail(std::io::Error::other(failure));
                (Execution::failed([]), 0)
            }
        }
    }
}

fn result_of(ending: Ending, is_limited: bool, output_limit: usize) -> Execution {
    let busy = || Execution::failure(FailReason::LimitExceeded, contracts::BUSY_OUTPUT);
    match ending {
        Ending::Committed(output) | Ending::Refused(output) if output.len() > output_limit => busy(),
        Ending::Committed(output) => Execution::Committed { output },
        Ending::Refused(output) => Execution::failed(output),
        Ending::Failed(Fault::OutOfFuel) if is_limited => busy(),
        Ending::Failed(fault) if fault.is_limit() => {
            Execution::failure(FailReason::LimitExceeded, fault.to_string())
        }
        Ending::Failed(fault) => Execution::failed(fault.to_string()),
        _ => unreachable!("every ending of the sandbox has a result"),
    }
}

struct Reach<'r, 'b> {
    caller: &'r Caller<'r>,
    state: &'r mut Namespace<'b>,
    client: PublicKey,
    /// Read once, because `has_role` is cheap for the contract.
    roles: OnceCell<Vec<String>>,
}

impl Contracts for Reach<'_, '_> {
    fn enter(&mut self, name: &str) -> Result<Found, EngineFailure> {
        let Caller { registry, may_call, modules } = self.caller;
        let Some(record) = registry.contract(name) else { return Ok(Err(contracts::MISSING_OUTPUT)) };
        if !may_call(name) {
            return Ok(Err(NO_CALL_OUTPUT));
        }
        if record.paused {
            return Ok(Err(contracts::PAUSED_OUTPUT));
        }
        self.state.move_to(name);
        modules.get(&record.module, self.state.block()).map(Ok)
    }
}

impl State for Reach<'_, '_> {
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
        let read =
            || self.caller.registry.with_roles(self.client, |roles| roles.map(str::to_owned).collect());
        self.roles.get_or_init(read).iter().any(|held| held == name)
    }

    fn client_of(&self, key: PublicKey) -> (PublicKey, Standing) {
        self.caller.registry.client_of(key)
    }

    fn key_has_role(&self, key: PublicKey, name: &str) -> bool {
        let (registry, (first, standing)) = (&self.caller.registry, self.client_of(key));
        matches!(standing, Standing::Valid | Standing::Replaced)
            && registry.with_roles(first, |mut roles| Iterator::any(&mut roles, |held| held == name))
    }

    fn ledger_id(&self) -> LedgerId {
        self.caller.registry.config.ledger
    }
}
