//! Generates the random operations that clients send during `quorate testnet chaos`.

use quorate_client::Operation;

/// Picks a random key from a small set that all clients share.
pub(super) fn key(random: &mut fastrand::Rng) -> Vec<u8> {
    const KEYS: usize = 8;
    format!("chaos/{}", random.usize(0..KEYS)).into_bytes()
}

/// Picks a random operation. Most operations access a shared key, so the results depend on the
/// execution order. A write uses `number` as its value.
pub(super) fn operation(random: &mut fastrand::Rng, number: u64) -> Operation {
    let key = key(random);
    match random.u8(0..10) {
        0..4 => Operation::Put { key, value: number.to_be_bytes().to_vec() },
        4..7 => Operation::Get { key },
        7..9 => Operation::Append { topic: b"chaos".to_vec(), entry: number.to_be_bytes().to_vec() },
        _ => Operation::Delete { key },
    }
}
