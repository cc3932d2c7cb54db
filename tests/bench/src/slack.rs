//! `--slack`, for speed targets that depend on the processor.

use clap::Args;

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Slack {
    /// Only warn if a speed target is missed by less than this factor. The targets were set on the
    /// processor that docs/internals/performance.md names, and slower ones miss them
    #[arg(long = "slack", default_value_t = 1.0, value_parser = factor)]
    factor: f64,
}

impl Slack {
    #[cfg(test)]
    pub(crate) const NONE: Self = Self { factor: 1.0 };

    /// Like [`Self::failures`], for one `figure` that should not exceed `most`.
    pub(crate) fn above(self, figure: f64, most: f64, miss: &str) -> Vec<String> {
        self.failures(|factor| Vec::from_iter((figure > most * factor).then(|| miss.to_owned())))
    }

    /// Returns the misses that fail the run, and prints the others. `missed` lists the misses for
    /// targets that are eased by a factor.
    pub(crate) fn failures(self, missed: impl Fn(f64) -> Vec<String>) -> Vec<String> {
        let failures = missed(self.factor);
        for miss in missed(1.0).iter().filter(|miss| !failures.contains(miss)) {
            eprintln!("warning: {miss}; --slack {} allows that", self.factor);
        }
        failures
    }
}

fn factor(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|factor| (1.0..=10.0).contains(factor)).ok_or("it must be a number from 1 to 10")
}

#[cfg(test)]
mod tests {
    use super::Slack;

    #[test]
    fn only_a_miss_beyond_the_factor_fails() {
        let failures = |figure| Slack { factor: 1.25 }.above(figure, 4.0, "slow").len();
        assert_eq!([4.0, 5.0, 5.1].map(failures), [0, 0, 1]);
    }
}
