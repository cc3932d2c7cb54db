//! Deliberate bugs that the tests in `tests/compat/faults` must catch. In a build with the feature
//! `mutants`, the variable `PROXY_MUTANT` switches one on. Releases never enable the feature.

#[cfg(all(feature = "mutants", not(debug_assertions)))]
compile_error!("the feature `mutants` needs debug assertions: use the profile `dev` or `sim`");

/// A read does not wait at the barrier.
pub(super) const NO_BARRIER: &str = "no-barrier";
/// The revocation of an expired lease names no serial.
pub(super) const NO_SERIAL: &str = "no-serial";

pub(super) fn is_on(mutant: &str) -> bool {
    cfg!(feature = "mutants") && std::env::var_os("PROXY_MUTANT").is_some_and(|chosen| chosen == mutant)
}
