//! Fills a mirror from a cache, as far as its files are sound.

use super::files::STATE;
use super::recorder::{BLOCK_WEIGHT, FILE_WEIGHT};
use super::{BlockRecord, Cache};
use crate::Mirror;
use std::io::{self, ErrorKind};

/// How far a cache has brought the mirror.
#[derive(Clone, Copy)]
pub(crate) struct Loaded {
    pub(crate) height: u64,
    /// The weight of the last generation.
    pub(super) weight: usize,
}

/// Begins with the oldest state, which gives the longest history. Reads a later one only if the
/// blocks do not lead there. After `None`, the mirror may hold anything.
pub(crate) fn load(cache: &Cache, mirror: &Mirror) -> Option<Loaded> {
    let states = cache.heights(STATE).inspect_err(|error| warn(cache, "the files", error)).ok()?;
    let mut loaded = None::<Loaded>;
    for &height in &states {
        if loaded.is_some_and(|loaded| loaded.height >= height) {
            continue;
        }
        let restored = cache
            .read_state(height)
            .and_then(|(leaves, deletions)| mirror.restore(leaves, deletions).map_err(io::Error::other));
        match restored {
            Ok(()) => loaded = replay(cache, mirror, height, &states),
            Err(error) => warn(cache, &format!("the state after block {height}"), &error),
        }
    }
    loaded
}

/// Applies the blocks after `height`, from file to file. `None` if one cannot be replayed.
fn replay(cache: &Cache, mirror: &Mirror, height: u64, states: &[u64]) -> Option<Loaded> {
    let mut at = Loaded { height, weight: 0 };
    loop {
        let start = at.height;
        at.weight = if states.contains(&start) { 0 } else { at.weight.saturating_add(FILE_WEIGHT) };
        let Ok(mut file) = cache.open_blocks(start) else { return Some(at) };
        loop {
            let next = || format!("the block after {}", at.height);
            let frame = match file.read() {
                Ok(frame) => frame,
                // A proxy that is killed may leave half a frame.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
                Err(error) => {
                    warn(cache, &next(), &error);
                    break;
                }
            };
            let before = mirror.weight();
            let height = apply(mirror, &frame).inspect_err(|error| warn(cache, &next(), error)).ok()?;
            let added = mirror.weight().wrapping_sub(before) + BLOCK_WEIGHT;
            at = Loaded { height, weight: at.weight.saturating_add(added) };
        }
        if at.height <= start {
            return Some(at);
        }
    }
}

/// Returns the height of the block in `frame`.
fn apply(mirror: &Mirror, frame: &[u8]) -> io::Result<u64> {
    let BlockRecord { height, bundles } = BlockRecord::from_bytes(frame).map_err(io::Error::other)?;
    for (id, payload, output) in bundles {
        mirror.apply(id, payload, output).map_err(io::Error::other)?;
    }
    Ok(height)
}

fn warn(cache: &Cache, what: &str, error: &io::Error) {
    let path = cache.path().display();
    tracing::warn!("the proxy starts without {what} in its cache {path}: {error}");
}
