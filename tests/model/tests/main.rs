//! Runs the model checker on the core, with and without deliberate mistakes.

mod mutants;
mod rows;

/// Every search here is finite, and must reach its end on a slow machine too.
const TIME_LIMIT: std::time::Duration = std::time::Duration::from_secs(86_400);
