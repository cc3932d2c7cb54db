//! Checks a replica's memory after a client has changed and read every key. The memory must stay
//! below `--cache-mib` plus `--floor-mib`.

use super::checks::{all, below};
use super::ledger::{CHANGED, Ledger};
use super::reader::Reader;
use crate::contents::Contents;
use crate::processes::resident_mib;
use quorate_client::Client;
use std::time::Instant;

/// Gives every key a new value, unless an earlier step of the benchmark has already done so.
pub(super) fn change(ledger: &Ledger<'_>, client: &Client) -> Result<(), String> {
    if ledger.contents.get().generation == 0 {
        let (changed, start) = (Contents { generation: 1, ..ledger.contents.get() }, Instant::now());
        ledger.runtime.block_on(changed.fill(client))?;
        ledger.contents.set(changed);
        ledger.say(&format!("changed every key in {:.1?}", start.elapsed()));
    }
    Ok(())
}

pub(super) fn check(ledger: &Ledger<'_>) -> Result<(), String> {
    change(ledger, &ledger.client)?;
    let height = ledger.height()?;
    ledger.until("the first member has all changes", || Ok(ledger.has_executed(0, height)))?;
    let (mut reader, start) = (Reader::new(ledger, 0), Instant::now());
    if !reader.read(usize::MAX)? {
        return Err(format!("a read failed after {} keys: {}", reader.done, reader.error));
    }
    ledger.say(&format!("every-key: read every key through member 0 in {:.1?}", start.elapsed()));
    let limit = f64::from(ledger.plan.cache_mib) + f64::from(ledger.plan.floor_mib);
    all((0..CHANGED).map(|member| {
        let name = format!("every-key: memory of member {member}, MiB");
        below(ledger, &name, resident_mib(ledger.net.pid(member)?)?, limit)
    }))
}
