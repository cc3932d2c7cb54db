//! This crate has only tests, in `tests/`. They enforce the repository's conventions.
