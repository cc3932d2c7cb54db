//! Tests that `sha256_short` computes SHA-256, and that an ordinary batch without transactions
//! never has the digest of the null batch (M5).

use super::*;
use crate::HashedBatch;
use quorate_types::LedgerTime;
use std::sync::Arc;

#[test]
fn m5_no_empty_batch_has_the_digest_of_the_null_batch() {
    for time in [0, 1, u64::MAX] {
        let empty = Batch { time: LedgerTime(time), transactions: Vec::new() };
        assert_ne!(HashedBatch::new(Arc::new(empty)).digest(), null_batch_digest());
    }
}

#[test]
fn sha256_short_equals_sha256() {
    let bytes: Vec<u8> = (0..119).collect();
    for length in 0..=119 {
        let (one, other) = bytes[..length].split_at(length / 3);
        assert_eq!(sha256_short(&[one, other]), sha256(&bytes[..length]), "{length} bytes");
        assert_eq!(short_by_sha2(&[one, other]), sha256(&bytes[..length]), "{length} bytes");
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
fn processors_with_and_without_sha_instructions_agree() {
    let bytes: Vec<u8> = (0..=255).cycle().take(1_000).collect();
    for length in 0..bytes.len() {
        let (one, other) = bytes[..length].split_at(length / 3);
        assert_eq!(by_ring(&[one, other]), by_sha2(&[&bytes[..length]]), "{length} bytes");
    }
}

#[test]
#[should_panic(expected = "the parts must have fewer than 120 bytes together")]
fn sha256_short_refuses_long_input() {
    let _ = sha256_short(&[&[0; 100], &[0; 20]]);
}
