//! Decides whether one series of measurements is slower than another of the same run.

/// The share of the other series' slowest run that a median must reach. Without this margin, noise
/// would fail a comparison of two equal programs in one case out of five.
const NOISE: f64 = 0.9;

/// Which way a figure goes when a program gets faster.
#[derive(Clone, Copy)]
pub(crate) enum Better {
    Higher,
    Lower,
}

impl Better {
    /// Each series is given as its median, its least and its most.
    pub(crate) fn keeps_up(self, (median, ..): (f64, f64, f64), (_, least, most): (f64, f64, f64)) -> bool {
        let speed = match self {
            Self::Higher => median / least,
            Self::Lower => most / median,
        };
        speed.is_finite() && speed >= NOISE
    }
}
