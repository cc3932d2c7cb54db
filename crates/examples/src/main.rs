//! The `quorate` command with the example applications built in.

use quorate_examples::{Poker, Seats, Tokens};
use std::sync::Arc;

#[global_allocator]
static ALLOCATOR: quorate::MiMalloc = quorate::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate::main_with(vec![Arc::new(Tokens), Arc::new(Seats), Arc::new(Poker)])
}
