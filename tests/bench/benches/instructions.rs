//! Uses valgrind to count the instructions that the hot functions execute for one block of 64
//! transactions. Other load on the machine does not affect the counts. Valgrind does not support
//! the processor's SHA instructions, so the counts overstate the cost of hashing. Compare the
//! counts only with each other.
//!
//! Run `cargo bench -p quorate-bench --bench instructions`. It needs valgrind and `cargo install
//! gungraun-runner --version 0.20.2`.

#[path = "../src/hot.rs"]
mod hot;

use gungraun::{library_benchmark, library_benchmark_group, main};
use hot::{Encoding, Executing, Verifying, indexed};
use quorate_types::Message;
use std::hint::black_box;

#[library_benchmark]
#[bench::keys_1000(Executing::with(1_000, 1))]
#[bench::keys_16384(Executing::with(16_384, 1))]
fn execution(block: Executing) -> Executing {
    black_box(block.run())
}

#[library_benchmark]
#[bench::batch_64(Verifying::of(64))]
fn verification(signed: Verifying) -> (Verifying, usize) {
    let valid = black_box(&signed).run();
    (signed, valid)
}

#[library_benchmark]
#[bench::body(Encoding::new())]
fn encoding(message: Encoding) -> (Encoding, Message) {
    let read = black_box(&message).run();
    (message, read)
}

#[library_benchmark]
#[bench::entries(hot::indexing())]
fn indexing(entries: hot::Indexing) -> hot::Indexing {
    black_box(indexed(entries))
}

library_benchmark_group!(name = hot_functions, benchmarks = [execution, verification, encoding, indexing]);
main!(library_benchmark_groups = hot_functions);
