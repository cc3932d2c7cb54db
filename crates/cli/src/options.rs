//! The options that several commands share, and the parsers of values such as durations, sizes and
//! replicas.

mod global;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
pub(crate) use global::{Follow, Global, KeyUse};
use quorate_types::RegistryMode;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|error| match error {
        humantime::DurationError::NumberOverflow => error.to_string(),
        _ => "write a number and its unit, like 500ms, 30s, 5m, 2h or 7d".to_owned(),
    })
}

pub(crate) fn fence(text: &str) -> Result<(String, u64), String> {
    let parts = text.rsplit_once(':').and_then(|(name, token)| Some((name.to_owned(), token.parse().ok()?)));
    parts.ok_or_else(|| format!("{text:?} is not of the form NAME:TOKEN, in which TOKEN is a number"))
}

pub(crate) fn size(text: &str) -> Result<usize, String> {
    text.parse::<usize>().map_err(|_| format!("{text:?} is not a number of bytes"))
}

/// Reads a link's rate as bytes per second, written as `1250000`, `2.5Mbit` or `10Mbps`.
pub(crate) fn link_rate(text: &str) -> Result<u64, String> {
    let lower = text.replace("bps", "bit").to_ascii_lowercase();
    let of_unit = |(unit, bytes): (&str, f64)| {
        let number: f64 = lower.trim_end_matches("/s").strip_suffix(unit)?.trim().parse().ok()?;
        format!("{:.0}", (number * bytes).ceil()).parse().ok()
    };
    let rate = [("", 1.0), ("kbit", 125.0), ("mbit", 125e3), ("gbit", 125e6)].into_iter().find_map(of_unit);
    rate.ok_or_else(|| {
        "write a number of bytes per second, or of bits like 500kbit, 2.5Mbit or 1Gbit".to_owned()
    })
}

/// Reads a percentage, written as `2%` or `2`.
pub(crate) fn percent(text: &str) -> Result<f64, String> {
    let number = text.strip_suffix('%').unwrap_or(text);
    match number.parse::<f64>() {
        Ok(share) if (0.0..=100.0).contains(&share) => Ok(share),
        _ => Err(format!("{text:?} is not a percentage from 0% to 100%")),
    }
}

/// Parses a replica id, written as `1` or `node1`.
pub(crate) fn replica(text: &str) -> Result<usize, String> {
    let number = text.trim().strip_prefix("node").unwrap_or(text.trim());
    number.parse().map_err(|_| format!("{text:?} is not a replica; use 0, 1, ... or node0, node1, ..."))
}

/// Accepts `name` if an application of that name is built into this program.
pub(crate) fn application(name: &str) -> Result<String, String> {
    let known = quorate_ledger::applications();
    let names: Vec<&str> = known.iter().map(|application| application.name()).collect();
    if names.contains(&name) {
        Ok(name.to_owned())
    } else {
        Err(format!("this program contains only {}", names.join(", ")))
    }
}

// The options of a new ledger: how many faults it tolerates, which application it runs, and who may
// use it. This is deliberately not a doc comment: clap would show a doc comment as the help text of
// every command that has these options.
#[derive(Clone, Debug, Args)]
pub(crate) struct NewLedger {
    #[command(flatten)]
    pub(crate) registry: Registry,
    /// Number of members that may be faulty; by default as many as possible, (n - 1) / 3
    #[arg(long, value_name = "F")]
    pub(crate) faults: Option<u16>,
    /// Allow f = 0: the ledger then works while more than half of its members run, but tolerates no
    /// member that lies
    #[arg(long)]
    pub(crate) allow_crash_only: bool,
    /// Make two members a pair: the first commits alone while the second, its standby, is away, and
    /// the ledger stops while the first is away. Implies --allow-crash-only, and needs an operator
    #[arg(long)]
    pub(crate) standby: bool,
    /// Application that executes the transactions
    #[arg(long, visible_alias = "application", value_name = "NAME", default_value = "kv", value_parser = application)]
    pub(crate) app: String,
}

// Who may write to the ledger, and who may read it. This is deliberately not a doc comment, because
// clap would show a doc comment as help text.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Registry {
    /// Let every key write, not only registered ones
    #[arg(long)]
    open: bool,
    /// Let only registered keys read and write. This is the default of `genesis new`
    #[arg(long, conflicts_with = "open")]
    private: bool,
    /// Who may read and write: `open` and `private` are the same as the options of these names. With
    /// `closed`, the default of a testnet, everybody reads and only registered keys write
    #[arg(long = "registry", value_name = "MODE", value_parser = registry(), conflicts_with_all = ["open", "private"])]
    mode: Option<RegistryMode>,
}

fn registry() -> impl TypedValueParser<Value = RegistryMode> {
    PossibleValuesParser::new(["closed", "private", "open"]).map(|name| match name.as_str() {
        "open" => RegistryMode::Open,
        "private" => RegistryMode::Private,
        _ => RegistryMode::Closed,
    })
}

impl Registry {
    /// The mode that the user has chosen, or else `default`.
    pub(crate) fn or(self, default: RegistryMode) -> RegistryMode {
        match self {
            Self { open: true, .. } => RegistryMode::Open,
            Self { private: true, .. } => RegistryMode::Private,
            Self { mode, .. } => mode.unwrap_or(default),
        }
    }
}

#[derive(Clone, Debug, Args)]
pub(crate) struct NodeFile {
    /// Directory of the node, with quorate.toml, vote.pem and transport.pem
    #[arg(long, default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Configuration file; by default quorate.toml in the node's directory
    #[arg(short, long, env = "QUORATE_CONFIG")]
    pub(crate) config: Option<PathBuf>,
}

impl NodeFile {
    /// The path of the configuration file.
    pub(crate) fn path(&self) -> PathBuf {
        self.config.clone().unwrap_or_else(|| self.dir.join("quorate.toml"))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_rate_may_have_a_fraction_and_a_unit_of_bits() {
        let read =
            ["1250000", "2.5Mbit", "10 Mbit/s", "10Mbps", "0"].map(|text| super::link_rate(text).unwrap());
        assert_eq!(read, [1_250_000, 312_500, 1_250_000, 1_250_000, 0]);
        for text in ["", "10MB", "10MBps", "-1", "nan", "inf", "1e30Gbit"] {
            assert!(super::link_rate(text).is_err(), "{text}");
        }
    }
}
