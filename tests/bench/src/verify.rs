//! Measures how fast `quorate verify` checks the ledger of a testnet.

use crate::net::{Load, Net};
use crate::table::spread;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

const LOAD: Load = Load { clients: 256, size: 128, keys: 16, appends: None, reads: None };

/// Puts a testnet under load for `duration`. Then times `quorate verify` on one member's ledger,
/// with several sets of options. Each measurement is repeated `runs` times.
///
/// # Errors
/// If a command fails, or a ledger is not valid.
pub(crate) fn run(program: &Path, duration: Duration, runs: usize) -> Result<String, String> {
    let net = Net::new(program, 4)?;
    net.run(&["testnet", "up", ".", "--detach"])?;
    net.measure(&LOAD, duration)?;
    net.verify_ledgers(&[0, 1, 2, 3])?;
    let mut text = String::from("| how | transactions/s | per second of one core |\n|---|---|---|\n");
    let cases = [
        ("one thread", &["-j", "1"][..]),
        ("one thread and replay", &["-j", "1", "--replay"]),
        ("a thread for each core", &[]),
    ];
    for (name, options) in cases {
        let (mut rates, mut per_core) = (Vec::new(), Vec::new());
        for _ in 0..runs {
            let report = net.verify(0, options)?;
            eprintln!("{name}: {report}");
            let number = |name: &str| report[name].as_f64().ok_or_else(|| format!("no {name} in {report}"));
            rates.push(number("transactions")? / number("seconds")?);
            per_core.push(number("transactions")? / number("cpu_seconds")?);
        }
        let _ = writeln!(text, "| {name} | {:.0} | {:.0} |", spread(rates).0, spread(per_core).0);
    }
    Ok(text)
}
