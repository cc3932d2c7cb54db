//! A pseudorandom permutation of `0..size` that needs no table. It uses a Feistel network whose
//! width is the bit length of `size`, rounded up to an even number. The network is applied
//! repeatedly until the result is below `size` (Black and Rogaway, *Ciphers with Arbitrary Finite
//! Domains*, 2002).

use crate::random::Random;

const ROUNDS: u64 = 6;

/// The number at position `place` of the shuffled order. Each number below `size` appears at
/// exactly one position in `0..size`. `size` must not be zero.
pub(crate) fn shuffled(place: u128, size: u128) -> u128 {
    let bits = u128::BITS - size.saturating_sub(1).leading_zeros();
    let half = bits.div_ceil(2).max(1);
    let mut number = place;
    loop {
        number = network(number, half);
        if number < size {
            return number;
        }
    }
}

fn network(number: u128, half: u32) -> u128 {
    let mask = (1u128 << half) - 1;
    let (mut left, mut right) = (number >> half, number & mask);
    for round in 0..ROUNDS {
        let mixed = Random::new(low(right) ^ (round << 58) ^ 0x7_71A5).any();
        (left, right) = (right, left ^ (u128::from(mixed) & mask));
    }
    (left << half) | right
}

/// Converts one half of the Feistel network's input to a `u64` by keeping its low 64 bits. If the
/// permutation's size is below 2^126, the half fits and no bits are lost.
fn low(half: u128) -> u64 {
    u64::try_from(half & u128::from(u64::MAX)).unwrap_or(0)
}
