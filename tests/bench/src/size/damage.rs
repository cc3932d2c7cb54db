//! Flips bytes in a replica's files. Checks that the replica gives no wrong answer, and that it
//! recovers. The old blocks have been pruned, so the test shows that recovery works without
//! replaying them.

use super::checkpoints;
use super::checks::all;
use super::ledger::{CHANGED, Ledger};
use super::reader::Reader;
use crate::contents::random_below;
use crate::net::is_ready;
use crate::processes::files;
use quorate_client::ClientError;
use quorate_client::governance::statuses;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const BLOCKS: &str = "data/blocks";
const STATE: &str = "data/state";
/// How many keys this test reads each time it polls the damaged member. Exception: after damaging a
/// `.pages` file, the test reads all keys until the member notices the damage, because a sample
/// could miss the damaged page.
const SAMPLE: usize = 10_000;
/// How many times a member may exit after its files were damaged. If it exits more often, this test
/// concludes that the member cannot recover.
const MAX_EXITS: usize = 5;
/// How long a read waits for a damaged block.
const BLOCK_PATIENCE: Duration = Duration::from_secs(3);

/// Damages one kind of file at a time, since the repair of one file would hide damage in another.
pub(super) fn check(ledger: &Ledger<'_>) -> Result<(), String> {
    ledger.catch_up()?;
    ledger.admit()?;
    // First make the members write their current state to disk. Otherwise a member could answer
    // with outdated values after its restart, and this test would mistake them for damage.
    checkpoints::store_state(ledger)?;
    let in_state = |ending| round(ledger, (STATE, ending), 1).map(drop);
    all([in_blocks(ledger), in_state(".index"), in_state("checkpoint"), in_live_pages(ledger)])?;
    ledger.advance()?;
    ledger.catch_up()?;
    ledger.until("all members vote", || Ok(ledger.net.run(&["status"]).is_ok()))
}

fn in_blocks(ledger: &Ledger<'_>) -> Result<(), String> {
    // This test needs an old block to damage. The member has none, because it caught up by fetching
    // the state instead of blocks. So turn the member's pruning off. Then commit new blocks until
    // the member has filled and sealed a block file.
    let config = ledger.net.path(CHANGED, "quorate.toml");
    let pruning = std::fs::read_to_string(&config).map_err(|why| why.to_string())?;
    let configure = |text: &str| {
        std::fs::write(&config, text).map_err(|why| why.to_string())?;
        ledger.restart(CHANGED)
    };
    configure(&pruning.replace("retain-blocks", "# retain-blocks"))?;
    for ending in [".places", ".blk"] {
        ledger.until("the member has sealed a file", || {
            ledger.fill_block_file()?;
            checkpoints::store_state(ledger)?;
            Ok(!files(&ledger.net.path(CHANGED, BLOCKS), ".places").is_empty())
        })?;
        ledger.catch_up()?;
        round(ledger, (BLOCKS, ending), 1)?;
    }
    configure(&pruning)?;
    // Prune the damaged block files. The member notices only damage in the bytes that it reads, so
    // some flipped bytes may remain. They would make `quorate verify` fail later.
    ledger.prune(&block_files(ledger))?;
    ledger.catch_up().map(drop)
}

/// Flips more and more bytes until the member notices one. One flip may not be enough, because it
/// may hit a page that is no longer in use.
fn in_live_pages(ledger: &Ledger<'_>) -> Result<(), String> {
    for flips in [1, 32, 1_024, 32_768] {
        if round(ledger, (STATE, ".pages"), flips)? {
            return Ok(());
        }
    }
    Err("the member noticed no flipped byte in its pages".to_owned())
}

/// Stops the member, flips bytes in its files and restarts it. The restart empties the member's
/// cache, which could otherwise hide the damage. Then sends reads to the member until it is
/// healthy. Returns whether the member logged damage.
fn round(ledger: &Ledger<'_>, (folder, ending): (&str, &str), flips: usize) -> Result<bool, String> {
    let net = &ledger.net;
    let (height, api) = (ledger.height()?, net.api(CHANGED)?);
    ledger.stop(CHANGED)?;
    let event = if folder == STATE { "state_damaged" } else { "blocks_damaged" };
    let before = net.count_logged(CHANGED, event);
    let noticed = || net.count_logged(CHANGED, event) > before;
    let place = flip(&net.path(CHANGED, folder), ending, flips)?;
    let (mut reader, mut exits, start) = (Reader::new(ledger, CHANGED), 0, Instant::now());
    ledger.revive(CHANGED)?;
    let recovered = ledger.until("the member is healthy", || {
        exits += usize::from(ledger.revive(CHANGED)?);
        if exits > MAX_EXITS {
            return Err(format!("the member exited {exits} times"));
        }
        // Even a member that is not ready must give no wrong answer.
        let was_ready = is_ready(api);
        let is_searching = was_ready && ending == ".pages" && !noticed();
        Ok(reader.read(if is_searching { usize::MAX } else { SAMPLE })?
            && was_ready
            && (folder == STATE || read_blocks(ledger, height)?)
            && ledger.has_executed(CHANGED, height)
            && is_ready(api))
    });
    recovered.map_err(|why| format!("{place}: {why} (last error of a read: {:?})", reader.error))?;
    let (noticed, keys, took) = (noticed(), reader.done, start.elapsed());
    ledger.say(&format!(
        "damage: {place}: {event}: {noticed}, exits: {exits}, right values: {keys}, healthy in {took:.1?}"
    ));
    Ok(noticed)
}

/// Flips `count` random bytes in the files whose names end with `ending`. The files take turns,
/// largest first. Returns a text that says where the last flipped byte is.
fn flip(directory: &Path, ending: &str, count: usize) -> Result<String, String> {
    let mut last = None;
    for (size, path) in files(directory, ending).iter().cycle().take(count) {
        let (at, mut byte) = (random_below(*size), [0]);
        let flipped = std::fs::File::options().read(true).write(true).open(path).and_then(|file| {
            file.read_exact_at(&mut byte, at)?;
            file.write_all_at(&[!byte[0]], at)
        });
        flipped.map_err(|why| format!("{}: {why}", path.display()))?;
        let name = path.file_name().unwrap_or_default().display();
        last = Some(format!("{count} flipped, last at byte {at} of {size} in {name}"));
    }
    last.ok_or_else(|| format!("{} has no file *{ending}", directory.display()))
}

fn block_files(ledger: &Ledger<'_>) -> Vec<PathBuf> {
    files(&ledger.net.path(CHANGED, BLOCKS), ".blk").into_iter().map(|(_, path)| path).collect()
}

/// Reads the member's blocks up to `last`. Returns false if the member gave no answer.
///
/// # Errors
/// If the member sends a block that does not verify.
fn read_blocks(ledger: &Ledger<'_>, last: u64) -> Result<bool, String> {
    let Ok(client) = ledger.client_of([CHANGED]) else { return Ok(false) };
    // The member awaits the older blocks in vain while its pruning is off, since the others have pruned them.
    let status = ledger.runtime.block_on(statuses(&client)).pop();
    let Some(history) = status.and_then(|status| status.history) else { return Ok(false) };
    let client = client.with_timeout(BLOCK_PATIENCE);
    for height in history.first_block..=last {
        match ledger.runtime.block_on(client.block(height)) {
            Ok(_) | Err(ClientError::NotFound(_) | ClientError::Pruned(_)) => {}
            Err(wrong @ ClientError::BadAnswer { .. }) => return Err(format!("block {height}: {wrong}")),
            // The other members may have pruned the damaged block.
            Err(_) if ledger.net.count_logged(CHANGED, "no peer has supplied block") > 0 => {}
            Err(_) => return Ok(false),
        }
    }
    Ok(true)
}
