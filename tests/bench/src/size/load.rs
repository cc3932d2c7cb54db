//! Sends writes to make the ledger produce blocks. The writes leave the values of the benchmark's
//! data set ([`Contents`]) unchanged, so that later checks still know which values to expect.

use crate::contents::Contents;
use crate::writers::put;
use quorate_client::Client;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// Overwrites one key `count` times with `size` bytes, one transaction after the other.
pub(super) async fn write(client: &Client, count: u64, size: usize) -> Result<(), String> {
    for _ in 0..count {
        put(client.clone(), b"other".to_vec(), vec![b'x'; size]).await?;
    }
    Ok(())
}

/// Sends one transaction after another until the flag `over` is set. Each transaction rewrites some
/// keys of `contents` with their existing values. Returns the longest time between two commits, in
/// seconds.
pub(super) async fn longest_pause(
    client: &Client,
    contents: Contents,
    over: &AtomicBool,
) -> Result<f64, String> {
    const KEYS_PER_WRITE: usize = 100;
    let (mut longest, mut last) = (0.0, Instant::now());
    while !over.load(Ordering::Relaxed) {
        contents.rewrite(client, KEYS_PER_WRITE).await?;
        longest = f64::max(longest, last.elapsed().as_secs_f64());
        last = Instant::now();
    }
    Ok(longest)
}
