//! The arguments of `quorate history`.

use clap::Args;
use std::ffi::OsString;
use std::path::PathBuf;
use std::str::FromStr;

#[derive(Clone, Debug, Args)]
pub(crate) struct History {
    /// Key
    #[arg(value_name = "KEY", required_unless_present = "topic", conflicts_with = "topic")]
    pub(crate) name: Option<OsString>,
    /// Show who appended the entries of this topic
    #[arg(long)]
    pub(crate) topic: Option<OsString>,
    /// Largest number of writes to show
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: u32,
    /// Show only writes before this revision (such as 17.3) or block height. With --topic, give an
    /// entry index instead
    #[arg(long, value_name = "WRITE")]
    pub(crate) before: Option<Place>,
    /// Do not search blocks below this height
    #[arg(long, value_name = "HEIGHT", conflicts_with = "topic")]
    pub(crate) down_to: Option<u64>,
    /// Save the receipt of each write in this directory; `receipt verify` checks it
    #[arg(long, value_name = "DIR")]
    pub(crate) receipts: Option<PathBuf>,
}

/// A revision, a height or the index of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) number: u64,
    /// The position of the transaction in the block.
    pub(crate) index: Option<u32>,
}

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (number, index) = text.split_once('.').map_or((text, None), |(height, at)| (height, Some(at)));
        let refused = |_| format!("{text:?} is neither a number nor a revision such as 17.3");
        let index = index.map(str::parse).transpose().map_err(refused)?;
        Ok(Self { number: number.parse().map_err(refused)?, index })
    }
}

#[cfg(test)]
mod tests {
    use super::Place;

    #[test]
    fn a_place_is_a_revision_or_a_number() {
        assert_eq!("17.3".parse(), Ok(Place { number: 17, index: Some(3) }));
        assert_eq!("17".parse(), Ok(Place { number: 17, index: None }));
        for wrong in ["", "17.", ".3", "17.3.1", "-1", "x", "99999999999999999999"] {
            assert!(wrong.parse::<Place>().is_err(), "{wrong:?}");
        }
    }
}
