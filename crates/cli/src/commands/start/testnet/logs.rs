//! `quorate testnet logs`: prints the ends of the replicas' logs, and follows them.

use super::resolve;
use crate::escape::harmless;
use crate::failure::{Failure, Result};
use crate::options::replica;
use clap::Args;
use quorate_testnet::{Error, Testnet};
use quorate_types::ErrorCode;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Args)]
pub(crate) struct Logs {
    /// Which replicas, by number; by default all. Any other word is the directory of the testnet
    #[arg(value_name = "NODES|DIR")]
    words: Vec<PathBuf>,
    /// Directory of the testnet; by default the current one
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Number of lines to print for each replica
    #[arg(short, long, default_value_t = 20)]
    lines: usize,
    /// Go on printing new lines, until Ctrl-C
    #[arg(short, long)]
    follow: bool,
}

/// The log of one replica, and how many of its bytes have been printed.
struct Log {
    index: usize,
    path: PathBuf,
    read: u64,
}

impl Log {
    /// Prints the last `most` of the whole lines that are new.
    fn print(&mut self, most: usize) -> io::Result<()> {
        let mut file = File::open(&self.path)?;
        if file.metadata()?.len() < self.read {
            self.read = 0;
        }
        let mut new = Vec::new();
        file.seek(SeekFrom::Start(self.read))?;
        file.read_to_end(&mut new)?;
        new.truncate(new.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1));
        self.read += new.len() as u64;
        let text = String::from_utf8_lossy(&new);
        for line in text.lines().skip(text.lines().count().saturating_sub(most)) {
            crate::output::line(&format!("node{}  {}", self.index, harmless(line)));
        }
        Ok(())
    }
}

pub(super) fn run(options: &Logs) -> Result {
    let number = |word: &PathBuf| replica(word.to_str()?).ok();
    let mut dirs = options.dir.iter().chain(options.words.iter().filter(|word| number(word).is_none()));
    let dir = resolve(dirs.next().map_or(".".as_ref(), PathBuf::as_path));
    if let Some(second) = dirs.next() {
        return Err(Failure::new(ErrorCode::Usage)
            .what(format!("{} is not a replica", second.display()))
            .why(format!("{} is already the directory of the testnet", dir.display()))
            .fix("name replicas as 0, 1, ... or node0, node1, ..."));
    }
    let replicas = Testnet::load(&dir)?.node.len();
    let mut nodes: Vec<usize> = options.words.iter().filter_map(number).collect();
    if let Some(&index) = nodes.iter().find(|index| **index >= replicas) {
        return Err(Error::NoReplica { index, replicas }.into());
    }
    if nodes.is_empty() {
        nodes.extend(0..replicas);
    }
    let log = |index| Log { index, path: Testnet::node_dir(&dir, index).join("node.log"), read: 0 };
    let mut logs: Vec<Log> = nodes.into_iter().map(log).collect();
    let mut most = options.lines;
    loop {
        for log in &mut logs {
            match log.print(most) {
                // A replica that has never run has no log.
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(Failure::io(&log.path, &error));
                }
                _ => {}
            }
        }
        if !options.follow {
            return Ok(());
        }
        most = usize::MAX;
        std::thread::sleep(POLL_INTERVAL);
    }
}
