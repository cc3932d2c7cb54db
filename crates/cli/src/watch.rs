//! Follows the ledger, for the commands `watch` of `kv`, `app`, `topic`, `contract` and `block`.

mod command;
mod cursor;
mod event;
mod feed;
mod gap;
mod source;

use crate::failure::{Failure, Result};
use clap::Args;
use clap::builder::PossibleValue;
pub(crate) use event::{Event, Place};
pub(crate) use feed::{EventId, Feed};
use quorate_client::{Client, PublicKey, Selector, VerifiedBlock};
use quorate_types::ErrorCode;
pub(crate) use source::{Outage, is_replaced};
use std::path::PathBuf;

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Watch {
    /// Start at the block with this height (1 or more); by default, start at the next new block
    #[arg(long = "from-block", visible_alias = "from", value_name = "HEIGHT")]
    from: Option<u64>,
    /// End after the first result
    #[arg(long)]
    once: bool,
    /// Keep the position in FILE, and continue from there after a restart
    ///
    /// The position moves on once an event is printed and COMMAND has succeeded for it. A command that
    /// fails is repeated, after pauses that grow to 30 s. So no event is lost, but the last one may come
    /// again, with the same QUORATE_WATCH_ID and JSON field `id`. Once FILE exists, --from-block has no
    /// effect.
    #[arg(long, value_name = "FILE")]
    cursor: Option<PathBuf>,
    /// Pass each value to COMMAND on standard input instead of in QUORATE_WATCH_VALUE
    #[arg(long, requires = "command")]
    stdin: bool,
    /// Pass each name to COMMAND only in QUORATE_WATCH_KEY_HEX, which can also hold a zero byte
    #[arg(long, requires = "command")]
    hex_key: bool,
    /// Command to run for each event; the runs never overlap
    ///
    /// Without --cursor, the watch ends when the command fails, with the command's exit code.
    ///
    /// It gets the environment variables QUORATE_WATCH_EVENT, _ID, _HEIGHT, _REV, _KEY (the key, topic or
    /// contract), _KEY_HEX, _VALUE (the value, entry or request), _INDEX (that of an entry), and _AUTHOR and
    /// _AUTHOR_STATE (of an opened value). With --open, the event is `unopened` if the value does not open.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Source {
    /// Where the events come from
    ///
    /// `agreed`: f + 1 members sign them.
    ///
    /// `proven`: whole blocks, which one replica proves. That works with an archive, and with nodes of release 0.4. It
    /// needs the right to read everything, and shows no expiries.
    #[arg(long, value_parser = [PossibleValue::new("agreed").alias("current"), PossibleValue::new("proven")],
        default_value = "agreed")]
    consistency: String,
}

impl Source {
    pub(crate) fn is_proven(&self) -> bool {
        self.consistency == "proven"
    }

    /// Opens a watch at the position of `feed`.
    pub(crate) fn open(&self, client: &Client, selector: Selector, feed: &Feed<'_>) -> quorate_client::Watch {
        let watch = client.watch(selector, feed.height());
        if self.is_proven() { watch.proven() } else { watch }
    }
}

impl Watch {
    /// The name of the `thing` to watch. If none is `given` before `--`, a single word after it is the
    /// name, which may then begin with a hyphen.
    pub(crate) fn name<N: From<String>>(&mut self, given: Option<N>, thing: &str) -> Result<N> {
        let alone = || (self.command.len() == 1).then(|| self.command.remove(0).into());
        given.or_else(alone).ok_or_else(|| {
            Failure::new(ErrorCode::Usage)
                .what(format!("no {thing} is named"))
                .why("the words after -- are the command to run")
                .fix(format!("name the {thing} before --"))
        })
    }
}

/// The clients that sent the transactions of a block.
pub(crate) fn senders(block: &VerifiedBlock) -> impl Iterator<Item = PublicKey> {
    block.transactions.iter().map(|(_, signed, _)| signed.transaction.sender)
}
