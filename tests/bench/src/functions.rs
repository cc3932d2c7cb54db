//! Measures how long the hot functions take per transaction, without a testnet.

use crate::hot::{BLOCK, Encoding, Executing, Verifying, indexed, indexing};
use std::hint::black_box;
use std::time::{Duration, Instant};

const RUN_COUNT: u32 = 15;

/// The shortest time of `RUN_COUNT` runs, in nanoseconds per transaction. The shortest time is the
/// most accurate, because other programs on the machine can only slow a run down.
fn least<S, T>(transactions: usize, mut setup: impl FnMut() -> S, run: impl Fn(S) -> T) -> f64 {
    let shortest = (0..RUN_COUNT)
        .map(|_| {
            let input = setup();
            let start = Instant::now();
            let output = black_box(run(black_box(input)));
            let took = start.elapsed();
            drop(output);
            took
        })
        .min();
    shortest.unwrap_or(Duration::ZERO).as_secs_f64() * 1e9 / transactions as f64
}

/// Times each benchmarked function, and prints its cost in nanoseconds per transaction.
pub(crate) fn print() {
    let line = |name: &str, nanoseconds: f64| println!("{name:<52} {nanoseconds:>8.0} ns a transaction");
    for keys in [1_000, 100_000] {
        const BLOCKS: usize = 128;
        let took = least(BLOCK * BLOCKS, || Executing::with(keys, BLOCKS), Executing::run);
        line(&format!("execution, {keys} keys"), took);
    }
    for batch in [16, 64, 256, 1_024] {
        let verifying = Verifying::of(batch);
        let took = least(batch, || (), |()| verifying.run());
        line(&format!("verification in a batch of {batch}, 16 keys"), took);
    }
    let encoding = Encoding::new();
    line("encoding and decoding", least(BLOCK, || (), |()| encoding.run()));
    line("index in memory", least(BLOCK, indexing, indexed));
}
