//! Kills a member repeatedly while it migrates its store. Checks that the migration still ends with
//! the certified state root.
//!
//! To trigger a migration, the check restores the member from a backup. A restored directory has
//! the old store format, so the member migrates it at its first start. The other members must be
//! down, or the member could fetch their state instead of migrating its own.

use super::ledger::{CHANGED, Ledger};
use crate::processes::disk_mib;

const OLD_STORE: &str = "data/state.redb";
const NEW_STORE: &str = "data/state";
/// A small migration can finish before the check manages to kill the member even once. The check
/// gives up after this many uninterrupted migrations.
const MAX_MISSES: usize = 20;

/// Repeats the migration until the check has interrupted it `--kills` times in total. `store_mib`
/// estimates the new store's size.
pub(super) fn check(ledger: &Ledger<'_>, mut store_mib: f64) -> Result<(), String> {
    let (net, wanted) = (&ledger.net, ledger.plan.kills);
    let damaged = net.count_logged(CHANGED, "state_damaged");
    let (mut kills, mut misses) = (0, 0);
    while kills < wanted {
        ledger.replace_data(&["backup", "restore", "copy"])?;
        if !net.path(CHANGED, OLD_STORE).exists() {
            return Err(format!("the restored directory has no {OLD_STORE}"));
        }
        // The size of the new store shows how far the migration has got. Kill the member each time
        // the store has grown by a fixed step, so that the kills are spread over the whole
        // migration.
        let (left, mut landed) = (wanted - kills, 0);
        while landed < left && kill_at(ledger, store_mib * landed as f64 / left as f64)? {
            landed += 1;
        }
        let state = finish(ledger)?;
        if net.count_logged(CHANGED, "state_damaged") > damaged {
            return Err("a kill left a damaged state, which the member rebuilt from blocks".to_owned());
        }
        kills += landed;
        ledger.say(&format!(
            "migration: interrupted {kills} of {wanted} times; the state root {state} is correct"
        ));
        store_mib = disk_mib(&net.path(CHANGED, NEW_STORE));
        misses += usize::from(landed == 0);
        if misses == MAX_MISSES {
            return Err(format!("{misses} migrations finished before the check could kill them"));
        }
    }
    Ok(())
}

/// Starts the member, and waits for its migration to advance. Kills the member as soon as the new
/// store also holds at least `mib` MiB. Returns whether the kill interrupted the migration.
fn kill_at(ledger: &Ledger<'_>, mib: f64) -> Result<bool, String> {
    let net = &ledger.net;
    let progress =
        || (disk_mib(&net.path(CHANGED, NEW_STORE)), net.count_logged(CHANGED, "migration_progress"));
    let finished = || net.count_logged(CHANGED, "migration_finished");
    let (before, finished_before) = (progress(), finished());
    let has_old_store = || net.path(CHANGED, OLD_STORE).exists();
    let mut child = net.spawn_member(CHANGED)?;
    ledger.watch(&mut child, "the migration advances", || {
        let now = progress();
        (now != before && now.0 >= mib) || !has_old_store()
    })?;
    drop(child);
    Ok(has_old_store() && finished() == finished_before)
}

/// Lets the migration finish, and checks the migrated state's root hash with `quorate verify`.
/// Returns that command's description of the state, such as `after block 128`.
fn finish(ledger: &Ledger<'_>) -> Result<String, String> {
    let net = &ledger.net;
    let mut child = net.spawn_member(CHANGED)?;
    ledger.watch(&mut child, "the member serves its migrated store", || {
        !net.path(CHANGED, OLD_STORE).exists()
            && net.metrics(CHANGED).is_ok_and(|text| text.contains("quorate_"))
    })?;
    ledger.terminate(child)?;
    // `quorate verify` succeeds even if the directory has no readable state. So check that it found
    // a state.
    match net.verify(CHANGED, &[])?["state"].as_str() {
        Some(state) if state.starts_with("after block ") && state != "after block 0" => Ok(state.to_owned()),
        other => Err(format!("`quorate verify` found no migrated state: {other:?}")),
    }
}
