//! This crate has only dependencies. Cargo compiles a package again, with all that depend on it, when its
//! features change. So this crate asks for the features that tests would add, and every command on the
//! whole workspace gets the same ones. `cargo install` and `-p quorate` do not get them.
