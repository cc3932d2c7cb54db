//! Measures how fast this machine verifies signatures and syncs its disk. These two rates limit the
//! performance of any protocol.

use crate::context::Context;
use crate::failure::{Failure, Result};
use quorate_crypto::{Claim, Ed25519Signer, Ed25519Verifier, Rule, Signer, Verifier};
use serde::Serialize;
use std::io::Write;
use std::time::{Duration, Instant};
use utoipa::ToSchema;

/// This machine's limits, in operations per second.
#[derive(Clone, Copy, Serialize, ToSchema)]
pub(super) struct Floor {
    /// Signatures per second that one core verifies without batching.
    #[serde(rename = "verify_single_per_core_s")]
    pub(super) verify_single: f64,
    /// Signatures per second that one core verifies in batches of 400.
    #[serde(rename = "verify_batch_per_core_s")]
    pub(super) verify_batch: f64,
    /// Synced 4 KiB writes per second.
    #[serde(rename = "syncs_per_s")]
    pub(super) syncs: f64,
}

/// Measures the rates of signature verification and of disk syncs. `keys` is the number of
/// different signing keys to use, capped at 1,024.
pub(super) fn measure(keys: usize) -> Result<Floor> {
    let keys: Vec<Ed25519Signer> = (0..keys.min(1_024)).map(|_| Ed25519Signer::generate()).collect();
    let claim = |index: usize| {
        let key = &keys[index % keys.len()];
        let message = [&index.to_be_bytes()[..], &[7; 200]].concat();
        let signature = key.sign(&message);
        Claim::new(key.public_key(), message, signature, Rule::Zip215)
    };
    let claims: Vec<Claim> = (0..2_000).map(claim).collect();
    let rate = |chunk: usize| {
        let start = Instant::now();
        for some in claims.chunks(chunk) {
            assert!(Ed25519Verifier.verify(some).into_iter().all(|valid| valid), "own signatures verify");
        }
        claims.len() as f64 / start.elapsed().as_secs_f64()
    };
    Ok(Floor { verify_single: rate(1), verify_batch: rate(400), syncs: sync_rate()? })
}

fn sync_rate() -> Result<f64> {
    let dir = Context::local_network().unwrap_or_else(std::env::temp_dir);
    let path = dir.join(format!("bench-{}.tmp", std::process::id()));
    let io = |error: std::io::Error| Failure::io(&path, &error);
    let mut file = std::fs::File::create(&path).map_err(io)?;
    let start = Instant::now();
    let mut syncs = 0u32;
    while start.elapsed() < Duration::from_secs(1) {
        file.write_all(&[0; 4_096]).and_then(|()| file.sync_data()).map_err(io)?;
        syncs += 1;
    }
    let rate = f64::from(syncs) / start.elapsed().as_secs_f64();
    std::fs::remove_file(&path).map_err(io)?;
    Ok(rate)
}
