//! The system calls that differ between operating systems. `linux.rs` and `portable.rs` have the same
//! functions. The portable ones work on every Unix, so the feature `portable` lets Linux test them.
//!
//! Windows has only [`suspended`] and [`wall_ms`], which are all that the client needs.

mod suspension;
#[cfg(unix)]
pub mod tree;
#[cfg(unix)]
mod unix;

#[cfg(unix)]
#[cfg_attr(all(target_os = "linux", not(feature = "portable")), path = "linux.rs")]
#[cfg_attr(any(not(target_os = "linux"), feature = "portable"), path = "portable.rs")]
mod os;

#[cfg(unix)]
pub use os::{
    adopt_orphans, avoid_huge_pages, holder_of_port, resident_bytes, signal_when_parent_ends, take_groups_of,
    this_program, with_short_path,
};
pub use suspension::suspended;
#[cfg(unix)]
pub use unix::{cpu_time, host_name, is_journal, listen, listenable, raise_file_limit};

/// Milliseconds since the Unix epoch, according to this machine's clock.
pub fn wall_ms() -> u64 {
    let since = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
