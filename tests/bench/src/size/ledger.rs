//! The testnet that the `size` benchmark uses for all its measurements and checks, and the
//! operations on that testnet.

use super::load;
use super::plan::Plan;
use crate::contents::Contents;
use crate::net::Net;
use crate::processes::{Running, peak_mib, send};
use nix::sys::signal::Signal;
use quorate_client::Client;
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

pub(super) const MEMBERS: usize = 4;
/// The index of the member on which the benchmark experiments. The benchmark rotates this member's
/// cryptographic keys, and damages and removes its files.
pub(super) const CHANGED: usize = 3;
/// The command-line options for signing as the operator.
const AS_OPERATOR: [&str; 4] = ["--key", "keys/operator.pem", "--timeout", "60s"];
/// Makes block files small. Once the benchmark has written all keys, the members should soon prune
/// the blocks with those writes, but they can prune only whole files.
const SMALL_BLOCK_FILES: &str = "block-file-mib = 1";

pub(super) struct Ledger<'p> {
    pub(super) plan: &'p Plan,
    pub(super) client: Client,
    pub(super) runtime: Runtime,
    pub(super) net: Net<'p>,
    /// What the ledger holds once the benchmark has filled it.
    pub(super) contents: Cell<Contents>,
    /// The peak memory of each member across all its restarts, in MiB.
    pub(super) peaks: [Cell<f64>; MEMBERS],
}

impl<'p> Ledger<'p> {
    /// Starts an empty testnet.
    pub(super) fn start(program: &'p Path, plan: &'p Plan, keys: u64) -> Result<Self, String> {
        let options = ["--open", "--checkpoint-every", &plan.checkpoint_every.to_string()];
        let net = Net::with(program, u16::try_from(MEMBERS).expect("16 bits must be enough"), &options)?;
        net.configure(&format!("\n[storage]\n{SMALL_BLOCK_FILES}\ncache-mib = {}\n", plan.cache_mib))?;
        net.run(&["testnet", "up", ".", "--detach"])?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|why| why.to_string())?;
        let client = runtime.block_on(net.client())?.with_timeout(plan.step_limit());
        let contents = Cell::new(Contents::new(keys, plan.size as usize));
        Ok(Self { plan, client, runtime, net, contents, peaks: Default::default() })
    }

    /// Prints a line of progress.
    pub(super) fn say(&self, line: &str) {
        eprintln!("{} keys: {line}", self.contents.get().keys);
    }

    /// A new client that talks only to `members`.
    pub(super) fn client_of(&self, members: impl IntoIterator<Item = usize>) -> Result<Client, String> {
        Ok(self.runtime.block_on(self.net.client_of(members))?.with_timeout(self.plan.step_limit()))
    }

    /// Polls until `condition` returns true or an error. Polling takes CPU time from the members,
    /// so the interval grows with the time that has passed.
    pub(super) fn until(
        &self,
        what: &str,
        mut condition: impl FnMut() -> Result<bool, String>,
    ) -> Result<(), String> {
        let (start, limit) = (Instant::now(), self.plan.step_limit());
        while !condition()? {
            if start.elapsed() > limit {
                return Err(format!("gave up after {limit:?} of waiting until {what}"));
            }
            std::thread::sleep((start.elapsed() / 200).min(Duration::from_millis(250)));
        }
        Ok(())
    }

    /// Polls until `condition` holds. Fails if `child`, the process of member [`CHANGED`], ends
    /// first.
    pub(super) fn watch(
        &self,
        child: &mut Running,
        what: &str,
        condition: impl Fn() -> bool,
    ) -> Result<(), String> {
        self.until(what, || {
            self.note_peak(CHANGED, child.0.id());
            match child.0.try_wait().map_err(|why| why.to_string())? {
                Some(status) => {
                    Err(format!("the member ended ({status}) while the check waited until {what}"))
                }
                None => Ok(condition()),
            }
        })
    }

    /// Stops `child`, the process of member [`CHANGED`], with SIGTERM.
    pub(super) fn terminate(&self, mut child: Running) -> Result<(), String> {
        self.note_peak(CHANGED, child.0.id());
        send(child.0.id(), Signal::SIGTERM)?;
        self.until("the member has stopped", || {
            Ok(child.0.try_wait().map_err(|why| why.to_string())?.is_some())
        })
    }

    /// Records the peak memory of one process of `member`.
    pub(super) fn note_peak(&self, member: usize, pid: u32) {
        self.peaks[member].update(|peak| peak.max(peak_mib(pid).unwrap_or(0.0)));
    }

    /// Records the peak memory of all running members. Call this before stopping members, because
    /// the operating system forgets a process's peak memory when the process ends.
    pub(super) fn note_peaks(&self) {
        for (member, pid) in self.net.pids().unwrap_or_default().into_iter().enumerate() {
            if let Some(pid) = pid {
                self.note_peak(member, pid);
            }
        }
    }

    /// Stops `member` if it runs.
    pub(super) fn stop(&self, member: usize) -> Result<(), String> {
        let Ok(pid) = self.net.pid(member) else { return Ok(()) };
        self.note_peak(member, pid);
        self.net.stop(member)
    }

    /// Starts `member` if it is not running. Returns whether the member was down.
    pub(super) fn revive(&self, member: usize) -> Result<bool, String> {
        if let Ok(pid) = self.net.pid(member) {
            self.note_peak(member, pid);
            return Ok(false);
        }
        self.net.run(&["testnet", "start", &member.to_string()]).map(|_| true)
    }

    /// Restarts `member`. Returns the seconds from its start until it was ready.
    pub(super) fn restart(&self, member: usize) -> Result<f64, String> {
        self.stop(member)?;
        self.net.start(member)
    }

    /// Commits enough small blocks to advance the ledger by an eighth of the checkpoint interval.
    pub(super) fn advance(&self) -> Result<(), String> {
        self.runtime.block_on(load::write(&self.client, self.plan.checkpoint_every.div_ceil(8), 4))
    }

    /// Makes a few large blocks, so that each member begins a new block file.
    pub(super) fn fill_block_file(&self) -> Result<(), String> {
        self.runtime.block_on(load::write(&self.client, 7, 200_000))
    }

    /// Makes blocks until the members have pruned these block files.
    pub(super) fn prune(&self, files: &[PathBuf]) -> Result<(), String> {
        self.fill_block_file()?;
        self.until("the old blocks are pruned", || {
            self.advance().map(|()| !files.iter().any(|file| file.exists()))
        })
    }

    /// Whether `member` has executed the block at `height`.
    pub(super) fn has_executed(&self, member: usize, height: u64) -> bool {
        self.net.status_of(member, "executed").is_ok_and(|executed| executed >= height)
    }

    /// The highest block that any member has executed.
    pub(super) fn height(&self) -> Result<u64, String> {
        self.net
            .statuses("executed")?
            .into_iter()
            .flatten()
            .max()
            .ok_or_else(|| "no member answers".to_owned())
    }

    /// Measures how long commits pause while a member's cryptographic keys are rotated. One client
    /// writes throughout, and the result is the longest gap between two of its commits.
    pub(super) fn pause(&self, written: Contents) -> Result<f64, String> {
        let Self { net, runtime, client, .. } = self;
        let (epoch, limit) = (net.status_of(0, "epoch")?, self.plan.step_limit());
        let change = || {
            let node = format!("node{CHANGED}");
            net.run(&[&["member", "rotate", "--dir", &node], &AS_OPERATOR[..]].concat())?;
            net.wait_until("all members vote in the next epoch", limit, |net| {
                // Pause between status requests, which cost the members CPU time.
                std::thread::sleep(Duration::from_millis(100));
                let epochs = net.statuses("epoch").unwrap_or_default();
                epochs.iter().all(|now| *now > Some(epoch)) && net.run(&["status"]).is_ok()
            })
        };
        let over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let changed = scope.spawn(|| {
                let changed = change();
                over.store(true, Ordering::Relaxed);
                changed
            });
            let longest = runtime.block_on(load::longest_pause(client, written, &over));
            changed
                .join()
                .unwrap_or_else(|_| Err("the thread that changes a member has panicked".to_owned()))?;
            longest
        })
    }

    /// Stops member [`CHANGED`], deletes its data directory, and runs `command` to create a new
    /// one.
    pub(super) fn replace_data(&self, command: &[&str]) -> Result<(), String> {
        self.stop(CHANGED)?;
        let data = self.net.path(CHANGED, "data");
        std::fs::remove_dir_all(&data).map_err(|why| format!("{}: {why}", data.display()))?;
        self.net.run(&[command, &["--dir", &format!("node{CHANGED}")]].concat()).map(drop)
    }

    /// Gives member [`CHANGED`] an empty data directory. Returns how many seconds the member then
    /// takes to catch up.
    pub(super) fn refill(&self) -> Result<f64, String> {
        self.replace_data(&["node", "recover"])?;
        self.catch_up()
    }

    /// Starts member [`CHANGED`] if it is not running. Returns how many seconds it takes to catch
    /// up.
    pub(super) fn catch_up(&self) -> Result<f64, String> {
        let (height, start) = (self.height()?, Instant::now());
        self.revive(CHANGED)?;
        self.until("the member has all blocks", || {
            self.net.pid(CHANGED).map(|_| self.has_executed(CHANGED, height))
        })?;
        Ok(start.elapsed().as_secs_f64())
    }

    /// Has the operator admit the new data directory of member [`CHANGED`], and waits until the
    /// member votes again.
    pub(super) fn admit(&self) -> Result<(), String> {
        let node = format!("node{CHANGED}");
        self.net.run(&[&["node", "recover", "--dir", &node], &AS_OPERATOR[..]].concat())?;
        self.until("the wiped member votes", || {
            Ok(self.advance().is_ok() && self.net.run(&["status"]).is_ok())
        })
    }
}
