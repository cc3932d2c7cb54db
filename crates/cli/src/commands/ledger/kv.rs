//! `quorate kv`: reads, writes and watches keys.

mod documents;
mod get;
mod prefix;
mod watch;

pub(crate) use documents::Changed;
pub(crate) use watch::deliver;

use crate::checks::{has_keys, named};
use crate::commands::ledger::bulk::{self, Import};
use crate::commands::ledger::history::{self, History, Range};
use crate::commands::ledger::sealing::{Seal, WatchOpen};
use crate::context::Context;
use crate::failure::Result;
use crate::options::duration;
use crate::outcome::{Committed, Fence, Write, line, write_with};
use crate::pages::{Listing, Pages, Part, Prefix};
use crate::schema::{Document, Schema, Time, Written};
use crate::values;
use crate::watch::{EventId, Source, Watch};
use clap::Subcommand;
use documents::{KV_CAS, KV_DELETE, KV_DELETE_PREFIX, KV_GET, KV_LIST, KV_PUT, KV_WATCH, ListedKey};
use get::Get;
use quorate_api::json::{Bytes, revision};
use quorate_client::sealed::Name;
use quorate_client::{KeyValue, Operation, OperationOutput};
use quorate_types::time::millis;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Kv {
    /// Set a key
    Put {
        /// Key
        name: OsString,
        /// Value
        #[arg(required_unless_present = "file", allow_hyphen_values = true)]
        value: Option<OsString>,
        /// File that holds the value, byte for byte; - for stdin
        #[arg(long, value_name = "FILE", conflicts_with = "value")]
        file: Option<PathBuf>,
        /// Fail if the key is already set
        #[arg(long)]
        if_absent: bool,
        /// Remove the key after TIME, measured by the ledger's clock. On an idle ledger, the key
        /// can stay up to 25% longer than TIME
        #[arg(long, value_name = "TIME", value_parser = duration)]
        ttl: Option<Duration>,
        #[command(flatten)]
        seal: Seal,
        #[command(flatten)]
        fence: Fence,
        #[command(flatten)]
        write: Write,
    },
    /// Read a key
    ///
    /// By default, the answer is proven, and includes everything that was committed before. It needs
    /// no key, and writes nothing.
    ///
    /// If stdout is a file or a pipe, the command writes exactly the bytes of the value, without
    /// adding a newline. On a terminal, a newline follows the value, and a value that is not text
    /// appears in hex.
    Get(Get),
    /// Set a key if it has the expected value (compare-and-set)
    Cas {
        /// Key
        name: OsString,
        /// New value
        #[arg(required_unless_present = "file", allow_hyphen_values = true)]
        value: Option<OsString>,
        /// File that holds the new value, byte for byte; - for stdin
        #[arg(long, value_name = "FILE", conflicts_with = "value")]
        file: Option<PathBuf>,
        /// Set the key only if it currently has this value
        #[arg(long, required_unless_present_any = ["expect_absent", "expect_file"],
            conflicts_with = "expect_absent", allow_hyphen_values = true)]
        expect: Option<OsString>,
        /// File that holds the expected value; - for stdin
        #[arg(long, value_name = "FILE", conflicts_with_all = ["expect", "expect_absent"])]
        expect_file: Option<PathBuf>,
        /// Set the key only if it does not exist yet
        #[arg(long)]
        expect_absent: bool,
        /// Replace a sealed value by one that every member can read
        #[arg(long, conflicts_with_all = ["readers", "detached"])]
        plain: bool,
        #[command(flatten)]
        seal: Seal,
        #[command(flatten)]
        fence: Fence,
        #[command(flatten)]
        write: Write,
    },
    /// Remove a key, or all keys with a prefix
    ///
    /// A key that is not set is no error, unless its name ends like a prefix, as `air/` or `air/*` does,
    /// and other keys begin with it.
    ///
    /// --prefix removes every such key that was set before the command began. One that is written
    /// meanwhile may stay or go. If the command stops early, run it again.
    Delete {
        /// Key
        #[arg(required_unless_present = "prefix")]
        name: Option<OsString>,
        #[command(flatten)]
        removal: prefix::Removal,
        #[command(flatten)]
        fence: Fence,
        #[command(flatten)]
        write: Write,
    },
    /// Set many keys, from CSV or JSON
    ///
    /// The command puts many keys into each transaction, so an import is not atomic. CSV needs the
    /// heading key,value, or options that say what its columns are. At a bad line, everything before it
    /// is written, and nothing after it. Whenever the command stops early, it says what is written and
    /// how to go on. With --records, a bad line stops the command before it writes anything.
    #[command(after_help = "Examples:\n  quorate kv import prices.csv\n  quorate kv import stock.csv \
                            --key-column sku --value-column count\n  quorate kv import shipments.csv \
                            --records --key-column id --prefix shipment/\n  quorate -o json kv list > keys.json\n  \
                            quorate kv import keys.json --genesis other.toml --key other.pem")]
    Import(Import),
    /// Print changes of keys as they are committed
    ///
    /// The watch delivers every write, deletion and expiry, or fails and says how to go on. It needs only the right
    /// to read what it watches.
    #[command(after_help = "To read a key and then every later change, without a gap:\n  quorate kv get \
                            config --consistency current    # names its block on stderr, here 41\n  quorate \
                            kv watch config --from-block 42\n\nTo pass every change on, despite failures and \
                            restarts:\n  quorate kv watch --prefix order/ --cursor orders.cursor --stdin -- \
                            ./notify.sh\n\nQUORATE_WATCH_EVENT is put, delete or expire. A value that contains a \
                            zero byte or has about 128 KiB or more does not fit into QUORATE_WATCH_VALUE, and \
                            ends the watch. With --stdin, the command gets any value.")]
    Watch {
        /// Key
        #[arg(required_unless_present = "prefix", conflicts_with = "prefix")]
        name: Option<OsString>,
        /// Watch all keys with this prefix
        #[arg(long)]
        prefix: Option<OsString>,
        #[command(flatten)]
        watch: Watch,
        #[command(flatten)]
        source: Source,
        #[command(flatten)]
        open: WatchOpen,
        /// Write only the new values, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
    },
    /// List keys in order
    ///
    /// The list is the state after one block. By default, f + 1 members sign it, and it includes everything
    /// that was committed before.
    List {
        #[command(flatten)]
        prefix: Prefix,
        /// List only the keys, without values
        #[arg(long)]
        keys_only: bool,
        #[command(flatten)]
        part: Part,
    },
    /// List the writes to a key, newest first, as `quorate history` does
    History {
        /// Key
        name: OsString,
        /// Do not search blocks below this height
        #[arg(long, value_name = "HEIGHT")]
        down_to: Option<u64>,
        #[command(flatten)]
        range: Range,
    },
}

pub(crate) async fn run(context: &Context, command: Kv) -> Result {
    match command {
        Kv::Put { name, value, file, if_absent, ttl, seal, fence, write: how } => {
            let (key, value) = (key(name)?, seal.value(value, file.as_deref())?);
            let expire = ttl.map(|lasts| Operation::Expire { key: key.clone(), lasts_ms: millis(lasts) });
            let written = seal.write(context, &how, (Name::key(&key[..]), value), |value| {
                let put = if if_absent {
                    Operation::PutIfAbsent { key, value }
                } else {
                    Operation::Put { key, value }
                };
                fence.before([put].into_iter().chain(expire))
            });
            written.await.map(|committed| print(context, &KV_PUT, &committed))
        }
        Kv::Delete { name: None, removal, write: how, .. } => {
            prefix::delete(context, &removal, how.valid_for).await
        }
        Kv::Delete { name: Some(name), fence, write: how, .. } => {
            // Unlike the other writes, `kv delete` accepts an empty key, because an old ledger may
            // contain one.
            let name = name.into_vec();
            let operations = fence.before([Operation::Delete { key: name.clone() }])?;
            let client = context.client(Some(how.valid_for)).await?;
            has_keys(&client).await?;
            let committed = write_with(context, &client, &how, operations).await?;
            if committed.done.outputs().contains(&OperationOutput::Done { existed: false }) {
                prefix::explain_absent(context, &client, &name).await?;
            }
            print(context, &KV_DELETE, &committed);
            Ok(())
        }
        Kv::Cas {
            name,
            value,
            file,
            expect,
            expect_file,
            expect_absent: _,
            plain,
            seal,
            fence,
            write: how,
        } => {
            let expected = match expect_file {
                Some(path) => Some(values::read(&path)?),
                None => expect.map(OsString::into_vec),
            };
            let (key, value) = (key(name)?, seal.value(value, file.as_deref())?);
            seal.check_cas(expected.as_deref(), &value, plain)?;
            let written = seal.write(context, &how, (Name::key(&key[..]), value), |value| {
                fence.before([Operation::Cas { key, expected, value }])
            });
            written.await.map(|committed| print(context, &KV_CAS, &committed))
        }
        Kv::Import(asked) => bulk::import(context, asked).await,
        Kv::Get(asked) => get::run(context, &asked).await,
        Kv::History { name, down_to, range } => {
            history::run(
                context,
                History { name: Some(name), topic: None, app: None, hex: false, down_to, range },
            )
            .await
        }
        Kv::List { prefix, keys_only, part } => list(context, prefix.into_vec(), keys_only, part).await,
        Kv::Watch { name, prefix, watch: options, source, open, raw } => {
            let name = name.map(key).transpose()?;
            let prefix = prefix.map(OsString::into_vec).unwrap_or_default();
            watch::follow(context, (&options, &source), (name.as_deref(), &prefix), &open, raw).await
        }
    }
}

/// Validates `name` as a key to write or watch.
fn key(name: OsString) -> Result<Vec<u8>> {
    let key = name.into_vec();
    named("key", &key).map(|()| key)
}

fn print(context: &Context, document: &Document<Written>, committed: &Committed) {
    context.output.data(&document.of(&Written::of(&committed.done)), || line(committed));
}

async fn list(context: &Context, prefix: Vec<u8>, keys_only: bool, part: Part) -> Result {
    let client = context.client(None).await?;
    has_keys(&client).await?;
    let keys = client.kv().keys(prefix);
    let keys = if keys_only { keys.without_values() } else { keys };
    let (mut pages, head) = Pages::begin(context, keys, part, |entry| &entry.key).await?;
    let document = |entry: &KeyValue| ListedKey {
        key: Bytes::of(&entry.key),
        value: (!keys_only).then(|| Bytes::of(&entry.value)),
        revision: revision(entry.height, entry.index),
        expires: entry.expires.map(|end| Time::of(end.0)),
    };
    let row = |entry: &KeyValue| {
        let mut row = vec![context.output.cell(&entry.key), revision(entry.height, entry.index)];
        if !keys_only {
            row.push(context.output.cell(&entry.value));
        }
        row
    };
    let columns: &[&str] = if keys_only { &["KEY", "REVISION"] } else { &["KEY", "REVISION", "VALUE"] };
    let mut list = Listing::new(context.output, &KV_LIST, &head, columns);
    while let Some(entries) = pages.next().await? {
        list.page(&entries, document, row);
    }
    pages.end(context, list);
    Ok(())
}

pub(super) const DOCUMENTS: &[Schema] = &[
    KV_CAS.schema(),
    KV_DELETE.schema(),
    KV_DELETE_PREFIX.schema(),
    KV_GET.schema(),
    KV_LIST.schema(),
    KV_PUT.schema(),
    KV_WATCH.schema_with::<EventId>(),
];
