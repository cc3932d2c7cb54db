//! Freezes a peer while it fetches the state. Checks that the stalled transfer does not fill the
//! disks of the other members.

use super::checks::{all, below};
use super::ledger::{CHANGED, Ledger};
use super::{checkpoints, every_key};
use crate::processes::{Running, disk_mib, files, occupied_mib, send};
use nix::sys::signal::Signal;
use quorate_types::limits;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The check always allows the state files to grow by this much, however small the state is. Even a
/// small state needs this room, because a replica frees disk space only by deleting whole files of
/// at least 16 MiB.
const GROWTH_FLOOR_MIB: f64 = 48.0;
/// How many times the check tries to freeze a member with SIGSTOP in the middle of a state
/// transfer. If the state is small, the transfer may finish before the signal arrives, and the
/// check must try again.
const ATTEMPTS: usize = 20;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn check(ledger: &Ledger<'_>) -> Result<(), String> {
    let net = &ledger.net;
    let client = ledger.client_of(0..CHANGED)?;
    let stores = (0..CHANGED).map(|member| Ok((net.pid(member)?, net.path(member, "data/state"))));
    let stores = stores.collect::<Result<Vec<_>, String>>()?;
    let before: Vec<f64> = stores.iter().map(|(_, directory)| disk_mib(directory)).collect();
    let mut frozen = freeze_in_fetch(ledger)?;
    let start = Instant::now();
    let largest = std::thread::scope(|scope| {
        let (running, over) = channel();
        let sampler = scope.spawn(move || largest_sizes(&stores, &over));
        every_key::change(ledger, &client)?;
        while start.elapsed().as_secs() < ledger.plan.stall_seconds {
            ledger.runtime.block_on(ledger.contents.get().rewrite(&client, 200))?;
        }
        drop(running);
        sampler.join().map_err(|_| "the thread that measures the files has panicked".to_owned())
    })?;
    ledger.say(&format!("stall: the peer was frozen for {:.1?}", start.elapsed()));
    let bounded = all(before.iter().zip(largest).enumerate().map(|(member, (before, largest))| {
        let name =
            format!("stall: peak size of member {member}'s state files in MiB (initially {before:.0})");
        below(ledger, &name, largest, before + before.max(GROWTH_FLOOR_MIB))
    }));
    all([bounded, resume(ledger, &mut frozen).and_then(|()| ledger.terminate(frozen))])
}

/// Deletes a member's data, so that the member must fetch the state from its peers. Freezes the
/// member with SIGSTOP as soon as it has stored the first bytes of that state.
fn freeze_in_fetch(ledger: &Ledger<'_>) -> Result<Running, String> {
    let net = &ledger.net;
    let installed = || net.count_logged(CHANGED, "state_installed");
    let has_begun = || {
        let pages: u64 = files(&net.path(CHANGED, "data/state"), ".pages").iter().map(|(size, _)| size).sum();
        pages > limits::STATE_PART_BYTES as u64 || disk_mib(&net.path(CHANGED, "data/transfer")) > 0.0
    };
    for _ in 0..ATTEMPTS {
        ledger.replace_data(&["node", "recover"])?;
        let before = installed();
        let mut child = net.spawn_member(CHANGED)?;
        ledger.watch(&mut child, "the member fetches the state", || has_begun() || installed() > before)?;
        send(child.0.id(), Signal::SIGSTOP)?;
        if installed() == before {
            return Ok(child);
        }
    }
    Err(format!("the member finished {ATTEMPTS} fetches before the check could freeze it"))
}

/// Lets the frozen member run until it has caught up.
fn resume(ledger: &Ledger<'_>, frozen: &mut Running) -> Result<(), String> {
    send(frozen.0.id(), Signal::SIGCONT)?;
    let start = Instant::now();
    checkpoints::store_state(ledger)?;
    let height = ledger.height()?;
    ledger.watch(frozen, "the peer has caught up", || ledger.has_executed(CHANGED, height))?;
    ledger.say(&format!("stall: the peer caught up in {:.1?}", start.elapsed()));
    Ok(())
}

/// Samples the disk space that each process occupies in its directory, until the channel `over`
/// closes. Returns the maximum for each process, in MiB.
fn largest_sizes(stores: &[(u32, PathBuf)], over: &Receiver<()>) -> Vec<f64> {
    let mut largest = vec![0.0; stores.len()];
    loop {
        let is_last = over.recv_timeout(SAMPLE_INTERVAL) != Err(RecvTimeoutError::Timeout);
        for (largest, (pid, directory)) in largest.iter_mut().zip(stores) {
            *largest = occupied_mib(*pid, directory).max(*largest);
        }
        if is_last {
            return largest;
        }
    }
}
