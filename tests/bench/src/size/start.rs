//! Checks that replicas start quickly and change their membership quickly, without reading much of
//! the state.

use super::checks::{all, below};
use super::ledger::{Ledger, MEMBERS};
use super::load;
use crate::contents::Contents;
use crate::processes::{disk_mib, read_mib};
use quorate_client::{Freshness, StateKey};
use std::time::{Duration, Instant};

const START_SECONDS: f64 = 2.0;
const CHANGE_SECONDS: f64 = 0.5;
/// A replica may read up to a tenth of its state's size from disk, or this many MiB if that is
/// more. The minimum is needed because even a replica with a tiny state has to read its log.
const READ_FLOOR_MIB: f64 = 64.0;

/// Restarts one member and rotates the keys of another. Then waits, and checks how much each member
/// has read. For the restarted member, the count also includes what it read at startup.
pub(super) fn check(ledger: &Ledger<'_>) -> Result<(), String> {
    let net = &ledger.net;
    let in_time = |name: &str, seconds: f64, limit: f64| {
        let limit = if ledger.plan.no_time_limits { f64::INFINITY } else { limit };
        below(ledger, &format!("start: {name}, s"), seconds, limit)
    };
    // Restart a member that is not the primary. Restarting the primary could cause a view change,
    // which would add to the measured time.
    let restarted = usize::from(net.primary()? == 0);
    let seconds = ledger.restart(restarted)? + write_and_read(ledger, restarted)?;
    let mut results = vec![in_time("until the first write and proven read", seconds, START_SECONDS)];

    let read = |member| read_mib(net.pid(member)?);
    let mut before = (0..MEMBERS).map(read).collect::<Result<Vec<_>, _>>()?;
    ledger.say(&format!("start: MiB that member {restarted} read to start: {:.2}", before[restarted]));
    before[restarted] = 0.0;
    // The client writes only one key, so that its writes add almost nothing to the bytes that the
    // members read.
    let pause = ledger.pause(Contents { keys: 1, ..ledger.contents.get() })?;
    results.push(in_time("pause at a change of members", pause, CHANGE_SECONDS));
    let seconds = write_and_read(ledger, restarted)?;
    results.push(in_time("write and proven read after the change", seconds, CHANGE_SECONDS));

    // Wait before measuring how much each member has read, so that the result includes any state
    // that a member loads in the background.
    std::thread::sleep(Duration::from_secs(ledger.plan.settle_seconds));
    for (member, before) in before.into_iter().enumerate() {
        let state = disk_mib(&net.path(member, "data/state"));
        let name = format!("start: MiB that member {member} read, with {state:.0} MiB of state");
        results.push(below(ledger, &name, read(member)? - before, READ_FLOOR_MIB.max(state / 10.0)));
    }
    all(results)
}

/// How many seconds a new client needs for a write and a proven read through `member`.
fn write_and_read(ledger: &Ledger<'_>, member: usize) -> Result<f64, String> {
    let start = Instant::now();
    let client = ledger.client_of([member])?;
    ledger.runtime.block_on(load::write(&client, 1, 4))?;
    let (key, value) = ledger.contents.get().random_entry();
    ledger.until("the member proves a value", || {
        let read = ledger.runtime.block_on(client.read_proven(&[StateKey::Kv(&key)], Freshness::default()));
        match read.map(|read| read.kv(0)) {
            Ok(Some(stored)) if stored.value == value => Ok(true),
            Ok(found) => Err(format!("member {member} proved {found:?} for {}", key.escape_ascii())),
            Err(_) => Ok(false),
        }
    })?;
    Ok(start.elapsed().as_secs_f64())
}
