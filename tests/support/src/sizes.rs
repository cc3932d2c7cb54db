//! Numbers of rounds, seeds and items that are small in `.ci/run`, and large in `.ci/full sizes`.

/// `usual`, or `large` with `QUORATE_LARGE=1`. Both must reach the behaviour that the test checks.
#[allow(clippy::disallowed_methods, reason = "only tests read the environment")]
pub fn size<T>(usual: T, large: T) -> T {
    if std::env::var("QUORATE_LARGE").is_ok_and(|value| value == "1") { large } else { usual }
}
