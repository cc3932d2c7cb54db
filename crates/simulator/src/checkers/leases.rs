//! Property S15: the ledger never grants a lease to a second client while the first may still rely
//! on it (N11). The property assumes that every clock is within half of `max_clock_skew` of the
//! true time.

use super::Violation;
use crate::replica::EPOCH_MS;
use quorate_ledger::ExecutedBlock;
use quorate_types::lease::holds_for;
use quorate_types::{LedgerTime, Operation, OperationOutput, Operations, TransactionId, TransactionResult};
use std::collections::BTreeMap;
use std::time::Duration;

/// What a client's wall clock reads when the client sends transaction `id`. The clock's error
/// varies from one transaction to the next, and is at most half of `max_clock_skew`.
fn wall_clock(id: &TransactionId, asked: Duration, max_clock_skew: Duration) -> LedgerTime {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let skew = millis(max_clock_skew);
    let drawn = id.0.iter().fold(0, |drawn: u64, byte| drawn.wrapping_mul(31).wrapping_add(u64::from(*byte)));
    LedgerTime((EPOCH_MS + millis(asked) + 1 + drawn % skew.max(1)).saturating_sub(skew / 2))
}

/// The earliest virtual time at which the ledger can grant a lease to another client, if the lease
/// ends at ledger time `expires`. Ledger time can run ahead of virtual time for two reasons.
/// Correct replicas accept a block time that is up to `max_clock_skew` ahead of their own clocks
/// (N2). Those clocks may themselves be ahead by half of `max_clock_skew`.
fn free_from(expires: LedgerTime, max_clock_skew: Duration) -> Duration {
    Duration::from_millis(expires.0.saturating_sub(EPOCH_MS)).saturating_sub(max_clock_skew * 3 / 2)
}

/// Tracks which leases clients rely on, and until when. Times are on the simulator's virtual clock.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    /// For each lease name: the fencing token, and the time until which the holder relies on the
    /// lease.
    held: BTreeMap<Vec<u8>, (u64, Duration)>,
    /// Whether some clock was off by more than half of `max_clock_skew`. The ledger then gives no
    /// guarantee for leases.
    clocks_err: bool,
}

impl Leases {
    pub(crate) fn clocks_err(&mut self) {
        self.clocks_err = true;
    }

    /// Checks the leases that a block grants. Called once per block, when the first replica
    /// executes it. `ended` has the names and tokens of the leases that operators revoke in the
    /// block. The ledger may grant those again, even though the old holder may still rely on them (A8).
    pub(crate) fn block(
        &mut self,
        (block, ended): (&ExecutedBlock, &[(Vec<u8>, u64)]),
        submitted: &BTreeMap<TransactionId, Duration>,
        now: Duration,
        max_clock_skew: Duration,
    ) -> Result<(), Violation> {
        self.held.retain(|name, _| ended.iter().all(|(revoked, _)| revoked != name));
        for (id, signed, result) in block.transactions() {
            let TransactionResult::Committed { output } = result else { continue };
            let (Ok(Operations(operations)), Ok(outputs)) = (
                Operations::from_payload(&signed.transaction.payload),
                OperationOutput::list_from_bytes(output),
            ) else {
                continue;
            };
            for (operation, output) in operations.into_iter().zip(outputs) {
                match (operation, output) {
                    (Operation::Acquire { name, lasts_ms, .. }, OperationOutput::Lease(Some(lease))) => {
                        let lasts = Duration::from_millis(lasts_ms);
                        let asked = submitted.get(&id).copied().unwrap_or_default();
                        let wall = wall_clock(&id, asked, max_clock_skew);
                        let until = asked + holds_for(lasts, wall, lease.expires, max_clock_skew);
                        self.counted_on(&name, (asked, until), lease.expires, max_clock_skew)?;
                        self.granted(name.clone(), (lease.fence, until), now)?;
                        // The block may grant or renew a lease, and then revoke it.
                        if ended.contains(&(name.clone(), lease.fence)) {
                            self.held.remove(&name);
                        }
                    }
                    (Operation::Release { name, .. }, OperationOutput::Done { existed: true }) => {
                        self.held.remove(&name);
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Checks that a holder does not rely on a lease for longer than the ledger guarantees. The
    /// check fails even if no second client actually takes the lease during the excess time.
    fn counted_on(
        &self,
        name: &[u8],
        (asked, until): (Duration, Duration),
        expires: LedgerTime,
        max_clock_skew: Duration,
    ) -> Result<(), Violation> {
        let free = free_from(expires, max_clock_skew);
        if until <= asked.max(free) || self.clocks_err {
            return Ok(());
        }
        let name = String::from_utf8_lossy(name);
        let what = format!(
            "the holder of {name} relies on the lease until {until:?}, \
             but the ledger may grant it to another client as early as {free:?}"
        );
        Err(Violation { property: "S15 one holder", what })
    }

    fn granted(
        &mut self,
        name: Vec<u8>,
        (fence, until): (u64, Duration),
        now: Duration,
    ) -> Result<(), Violation> {
        let before = self.held.get(&name).copied();
        // A client's renewals may execute out of order. The holder relies on whichever renewal ends
        // last, so keep the later end time.
        let until =
            before.filter(|(other, _)| *other == fence).map_or(until, |(_, earlier)| until.max(earlier));
        let text = String::from_utf8_lossy(&name).into_owned();
        self.held.insert(name, (fence, until));
        match before {
            Some((other, until)) if other != fence && until > now && !self.clocks_err => Err(Violation {
                property: "S15 one holder",
                what: format!(
                    "{text} is granted with token {fence} at {now:?}, \
                     while the holder of token {other} relies on it until {until:?}"
                ),
            }),
            _ => Ok(()),
        }
    }
}
