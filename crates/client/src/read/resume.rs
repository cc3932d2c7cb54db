//! Finds out which keys have an expiry time when a watch begins, or says that it cannot.
//!
//! No block records an expiry, so a watch must know the times beforehand. The state has them for the
//! keys that still exist. For a key that has expired and left the state, only the block that set
//! the time has it, and that block can be years old.

use super::blocks::BlockReader;
use super::expiries::Expiries;
use super::expiring::read_expiring;
use super::following::{Blocks, Followers};
use crate::error::{ClientError, says_pruned};
use crate::gateways::Pool;
use quorate_types::LedgerTime;
use std::fmt;
use std::sync::Arc;

/// How many blocks before its start a watch reads, if the state may lack a key.
const EARLIER_BLOCKS: u64 = 256;
/// If those blocks are small, the watch goes further back: by at most this many blocks, and this many
/// bytes of transactions.
const MAX_EARLIER_BLOCKS: u64 = 4_096;
const MAX_EARLIER_BYTES: u64 = 32 << 20;

/// The expiries that a watch may miss. See [`crate::Changes::expiry_gap`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExpiryGap {
    /// The watch reports every expiry from this block on. `None` if it could not learn which keys
    /// will expire, so that it may miss future expiries too.
    pub complete_from: Option<u64>,
    /// Only keys that got their expiry time before this block are affected.
    pub set_before: u64,
    /// The cause, for people.
    pub why: String,
}

impl fmt::Display for ExpiryGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the watch may miss the expiry of keys that were set before block {}", self.set_before)?;
        if let Some(height) = self.complete_from {
            write!(f, " and expired before block {height}")?;
        }
        write!(f, ": {}", self.why)
    }
}

/// A watch that is ready for its first block.
#[derive(Debug)]
pub(super) struct Resumed {
    pub(super) blocks: Blocks,
    pub(super) expiries: Expiries,
    pub(super) gap: Option<ExpiryGap>,
}

/// Prepares a watch whose first block is `from`. Waits until the block before it exists.
pub(super) async fn resume(
    followers: Arc<Followers>,
    prefix: Vec<u8>,
    from: u64,
    look_back: Option<u64>,
) -> Result<Resumed, ClientError> {
    let mut blocks = Blocks::new(followers.clone(), from - 1);
    if from == 1 {
        return Ok(Resumed { blocks, expiries: Expiries::new(prefix), gap: None });
    }
    // The time of the block before `from` lies between `earliest` and `latest`.
    let (earliest, latest) = match blocks.next_shared().await {
        Ok(before) => (before.header.time, before.header.time),
        Err(error) if is_missing(&error) => {
            blocks = Blocks::new(followers.clone(), from);
            (LedgerTime(0), Blocks::new(followers.clone(), from).next().await?.header.time)
        }
        Err(error) => return Err(error),
    };
    let mut found = read_expiring(&followers.pool, &prefix, (from - 1, earliest)).await;
    if found.keys.iter().any(|(expires, _)| earliest < *expires && *expires <= latest) {
        found.lacks_through = found.lacks_through.max(Some(from));
    }
    let (mut expiries, mut gap) = (Expiries::new(prefix.clone()), None);
    if found.lacks_through.is_some() || found.failure.is_some() {
        let (set_before, why) =
            read_earlier(&followers.pool, &prefix, from, look_back, &mut expiries).await?;
        let (complete_from, why) = match found.failure {
            Some(failure) => (None, format!("too few gateways have listed the keys that expire ({failure})")),
            None => (found.lacks_through.map(|height| height.saturating_add(1)), why.to_owned()),
        };
        gap = (set_before > 1).then_some(ExpiryGap { complete_from, set_before, why });
    }
    for (expires, key) in found.keys.into_iter().filter(|(expires, _)| *expires > latest) {
        expiries.set(key, Some(expires));
    }
    Ok(Resumed { blocks, expiries, gap })
}

/// Whether `error` concerns only an old block, without which the watch can begin. A gateway that
/// forges a block which all others have pruned must not stop the watch.
fn is_missing(error: &ClientError) -> bool {
    error.is_pruned() || error.causes().iter().any(says_pruned)
}

/// Learns `expiries` from the blocks before `from`. Returns the first block that it has read, and why
/// it has not gone further back.
async fn read_earlier(
    pool: &Arc<Pool>,
    prefix: &[u8],
    from: u64,
    look_back: Option<u64>,
    expiries: &mut Expiries,
) -> Result<(u64, &'static str), ClientError> {
    let (mut known_from, mut kept_from) = (from, 1);
    let (mut depth, mut most_bytes) = (look_back.unwrap_or(EARLIER_BLOCKS), u64::MAX);
    // One pass is near and one far, and each may have to begin again at the first block that is kept.
    for _ in 0..4 {
        let first = from.saturating_sub(depth).max(kept_from);
        if first >= known_from {
            break;
        }
        match replay(pool, prefix, first..from, most_bytes).await {
            Ok(Some((found, bytes))) => {
                (*expiries, known_from, most_bytes) = (found, first, MAX_EARLIER_BYTES);
                let affordable = MAX_EARLIER_BYTES / 2 * (from - first) / bytes.max(1);
                depth = look_back.unwrap_or(affordable.min(MAX_EARLIER_BLOCKS));
            }
            Ok(None) => break,
            Err(error) if is_missing(&error) => {
                let claimed = error.first_kept().filter(|kept| *kept > first);
                kept_from = claimed.unwrap_or(first.midpoint(known_from) + 1);
            }
            Err(error) => return Err(error),
        }
    }
    let why = match kept_from {
        1 => "the state does not keep expired keys, and the watch reads no older blocks",
        _ => "the state does not keep expired keys, and the gateways have removed older blocks",
    };
    Ok((known_from, why))
}

/// The expiry times that the blocks at `heights` leave in force, and the size of their transactions.
/// `None` if that size exceeds `most_bytes`.
async fn replay(
    pool: &Arc<Pool>,
    prefix: &[u8],
    heights: std::ops::Range<u64>,
    most_bytes: u64,
) -> Result<Option<(Expiries, u64)>, ClientError> {
    let mut blocks = BlockReader::new(pool.clone(), heights.start);
    let (mut expiries, mut bytes) = (Expiries::new(prefix.to_vec()), 0);
    for _ in heights {
        let block = blocks.next().await?;
        let sizes = block.transactions.iter().map(|(_, signed, _)| signed.transaction.signed_len() as u64);
        bytes += sizes.sum::<u64>();
        if bytes > most_bytes {
            return Ok(None);
        }
        expiries.changes(&block);
    }
    Ok(Some((expiries, bytes)))
}
