//! Makes all writes of a client depend on locks.

use super::Client;
use crate::checks::check_operations;
use crate::error::ClientError;
use quorate_types::{Operation, Operations, operation};

impl Client {
    /// Returns a clone of this client whose writes to `kv` take effect only while the lease `name` is held
    /// with the token `fence`. Each such transaction, also of a [`crate::Writer`], ends with an
    /// [`Operation::Guard`], which needs the right to read the lease. Calls of contracts and of other
    /// applications cannot carry one.
    #[must_use]
    pub fn fenced(&self, name: impl Into<Vec<u8>>, fence: u64) -> Self {
        let guard = Operation::Guard { name: name.into(), fence };
        Self { guards: self.guards.iter().cloned().chain([guard]).collect(), ..self.clone() }
    }

    /// Adds the guards to a `payload` that writes. They come last, so the caller's operations keep their indexes.
    pub(super) fn with_guards(&self, app: &str, payload: Vec<u8>) -> Result<Vec<u8>, ClientError> {
        if self.guards.is_empty() || app != operation::APP {
            return Ok(payload);
        }
        let Some(mut operations) =
            Operations::from_payload(&payload).ok().filter(|all| all.0.iter().any(writes))
        else {
            return Ok(payload);
        };
        for guard in self.guards.iter() {
            if !operations.0.contains(guard) {
                operations.0.push(guard.clone());
            }
        }
        check_operations(&operations, self.trust().genesis().parameters.max_transaction_bytes as usize)?;
        Ok(operations.to_payload())
    }
}

/// Whether `operation` changes a key or a topic. An inner lock must be released even if an outer one is lost.
fn writes(operation: &Operation) -> bool {
    !matches!(
        operation,
        Operation::Get { .. }
            | Operation::Holds { .. }
            | Operation::Guard { .. }
            | Operation::Acquire { .. }
            | Operation::Release { .. }
    )
}
