//! `quorate kv`: reads, writes and watches keys.

mod watch;

use crate::checks::{has_keys, named};
use crate::clock::millis;
use crate::commands::ledger::receipt::write_proof;
use crate::context::Context;
use crate::escape::{quoted, shell_word, shown};
use crate::failure::{Failure, Result};
use crate::options::{duration, fence};
use crate::outcome::{Write, document, line, revision, write};
use crate::output::{List, bytes, time};
use crate::pages::{Pages, end, some_keys};
use crate::schema::{Document, Fields, LIST, SENDER, WRITTEN};
use crate::values;
use crate::watch::Watch;
use clap::Subcommand;
use quorate_client::v1::read_local_request::{KvScan, Query};
use quorate_client::{ErrorCode, Freshness, Guarantee, Operation, OperationOutput, Operations, v1};
use quorate_types::StateKey;
use quorate_types::operation::StoredValue;
use serde_json::{Value, json};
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
        /// Fail unless the lock NAME is still held with this fencing token
        #[arg(long, value_name = "NAME:TOKEN", value_parser = fence)]
        fence: Option<(String, u64)>,
        #[command(flatten)]
        write: Write,
    },
    /// Read a key
    ///
    /// By default, the read is a transaction, ordered with all writes and proven by a receipt.
    ///
    /// If stdout is a file or a pipe, the command writes exactly the bytes of the value, without
    /// adding a newline. On a terminal, a newline follows the value, and a value that is not text
    /// appears in hex.
    Get {
        /// Key
        name: OsString,
        /// What the answer guarantees
        ///
        /// `ordered`: the read is a transaction, ordered with all writes.
        ///
        /// `current`: the answer includes everything that was committed before the read began. It
        /// is proven and needs no transaction, but a quorum of replicas must answer.
        ///
        /// `proven`: the answer is the value at a block that a quorum signed. There may be newer
        /// blocks.
        ///
        /// `local`: the answer comes from a single replica and has no proof.
        #[arg(long, value_parser = ["ordered", "current", "proven", "local"], default_value = "ordered")]
        consistency: String,
        /// Maximum age of the state for a `proven` read. If every replica's state is older, the
        /// command falls back to a `current` read
        #[arg(long, value_name = "TIME", value_parser = duration)]
        max_age: Option<Duration>,
        /// Minimum block height for a `proven` read
        #[arg(long, value_name = "HEIGHT", default_value_t = 0)]
        at_least: u64,
        #[command(flatten)]
        write: Write,
    },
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
        #[command(flatten)]
        write: Write,
    },
    /// Remove a key
    Delete {
        /// Key
        name: OsString,
        #[command(flatten)]
        write: Write,
    },
    /// Print changes of keys as they are committed
    ///
    /// Verifies a proof for each change, and never skips a change.
    #[command(after_help = "To read a key and then every later change, without a gap:\n  quorate kv get \
                            config -o json    # \"height\" is the block of the read, here 41\n  quorate kv watch \
                            config --from 42\n\nA command after -- runs once for each change; the runs \
                            never overlap. The command gets the environment variables QUORATE_WATCH_EVENT \
                            (put, delete or expire), QUORATE_WATCH_KEY, _VALUE, _HEIGHT and _REV. A \
                            value does not fit into an environment variable if it contains a zero byte or \
                            has 128 KiB or more. To handle such values, pass --stdin: the command then \
                            reads each value from its standard input.")]
    Watch {
        /// Key
        #[arg(required_unless_present = "prefix", conflicts_with = "prefix")]
        name: Option<OsString>,
        /// Watch all keys with this prefix
        #[arg(long)]
        prefix: Option<OsString>,
        #[command(flatten)]
        watch: Watch,
        /// Write only the new values, byte for byte, with nothing between them
        #[arg(long)]
        raw: bool,
        /// Pass each value to COMMAND on standard input instead of in QUORATE_WATCH_VALUE
        #[arg(long, requires = "command")]
        stdin: bool,
        /// Command to run for each change
        #[arg(last = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
    /// List keys in order, as one replica reports them, without a proof
    List {
        /// List only keys with this prefix
        #[arg(default_value = "")]
        prefix: OsString,
        /// List only keys that come after this one, in byte order
        #[arg(long, value_name = "KEY")]
        after: Option<OsString>,
        /// List at most this many keys; without this option, all are listed
        #[arg(long)]
        limit: Option<u32>,
        /// List only the keys, without values
        #[arg(long)]
        keys_only: bool,
    },
}

pub(crate) async fn run(context: &Context, command: Kv) -> Result {
    match command {
        Kv::Put { name, value, file, if_absent, ttl, fence, write: how } => {
            let (key, value) = (key(name)?, values::given(value, file.as_deref())?);
            if let Some((name, _)) = &fence {
                named("name of the lock", name.as_bytes())?;
            }
            let expire = ttl.map(|lasts| Operation::Expire { key: key.clone(), lasts_ms: millis(lasts) });
            let put =
                if if_absent { Operation::PutIfAbsent { key, value } } else { Operation::Put { key, value } };
            let guard = fence.map(|(name, fence)| Operation::Guard { name: name.into_bytes(), fence });
            change(context, &how, "quorate.kv.put.v1", guard.into_iter().chain([put]).chain(expire).collect())
                .await
        }
        Kv::Delete { name, write: how } => {
            // Unlike the other writes, `kv delete` accepts an empty key, because an old ledger may
            // contain one.
            let delete = Operation::Delete { key: name.into_vec() };
            change(context, &how, "quorate.kv.delete.v1", vec![delete]).await
        }
        Kv::Cas { name, value, file, expect, expect_file, expect_absent: _, write: how } => {
            let expected = match expect_file {
                Some(path) => Some(values::read(&path)?),
                None => expect.map(OsString::into_vec),
            };
            let operation =
                Operation::Cas { key: key(name)?, expected, value: values::given(value, file.as_deref())? };
            change(context, &how, "quorate.kv.cas.v1", vec![operation]).await
        }
        Kv::Get { name, consistency, max_age, at_least, write: how } => {
            let name = name.into_vec();
            if consistency != "proven" && (max_age.is_some() || at_least > 0) {
                context
                    .output
                    .note("warning: --max-age and --at-least have no effect without --consistency proven");
            }
            if consistency == "local" && how.receipt.is_some() {
                context.output.note("warning: a local read has no proof, so --receipt writes none");
            }
            match consistency.as_str() {
                "local" => get_local(context, &name).await,
                "proven" => {
                    let freshness = Freshness { height: at_least, max_age };
                    get_proven(context, &how, &name, Some(freshness)).await
                }
                "current" => get_proven(context, &how, &name, None).await,
                _ => get_ordered(context, &how, &name).await,
            }
        }
        Kv::List { prefix, after, limit, keys_only } => {
            list(context, prefix.into_vec(), after.map(OsString::into_vec), limit, keys_only).await
        }
        Kv::Watch { name, prefix, watch: options, raw, stdin, command } => {
            let name = name.map(key).transpose()?;
            let prefix = prefix.map(OsString::into_vec).unwrap_or_default();
            let form = watch::Form { raw, stdin, command: &command };
            watch::follow(context, options, (name.as_deref(), &prefix), form).await
        }
    }
}

/// Validates `name` as a key to write or watch.
fn key(name: OsString) -> Result<Vec<u8>> {
    let key = name.into_vec();
    named("key", &key).map(|()| key)
}

async fn change(context: &Context, how: &Write, schema: &str, operations: Vec<Operation>) -> Result {
    let committed = write(context, how, Operations(operations)).await?;
    context.output.data(&document(schema, &committed.done), || line(&committed));
    Ok(())
}

fn absent(name: &[u8], why: String) -> Failure {
    let what = if name.is_empty() {
        "the empty key is not set; perhaps its name came from a variable that is not set".to_owned()
    } else {
        format!("the key {} is not set", quoted(name))
    };
    Failure::new(ErrorCode::NotFound)
        .what(what)
        .why(why)
        .fix("check the key; to list all keys that are set, run: quorate kv list")
}

/// Reads a key with a transaction. The receipt proves which value the key had when the ledger
/// executed the transaction.
async fn get_ordered(context: &Context, how: &Write, name: &[u8]) -> Result {
    let operation = Operation::Get { key: name.to_vec() };
    let committed = write(context, how, Operations(vec![operation])).await?;
    let verified = &committed.done.verified;
    let found = match committed.done.outputs().into_iter().next() {
        Some(OperationOutput::Value(found)) => found,
        _ => return Err(Failure::new(ErrorCode::AnswerInvalid).what("the receipt contains no value")),
    };
    let Some(found) = found else {
        let why = format!("proven absent in block {} by {} members", verified.height, verified.signers.len());
        return Err(absent(name, why));
    };
    let proof =
        json!({ "kind": "receipt", "txid": verified.id.to_string(), "signers": verified.signers.len() });
    print_value(context, name, &found, ("ordered", proof), (verified.height.get(), verified.time.0));
    Ok(())
}

/// Reads a key from the state at a certified block, without a transaction. If `freshness` is given,
/// the read has the consistency level `proven`. Otherwise it has the level `current`.
async fn get_proven(context: &Context, how: &Write, name: &[u8], freshness: Option<Freshness>) -> Result {
    let client = context.client(None).await?;
    has_keys(&client)?;
    let keys = [StateKey::Kv(name)];
    let read = match freshness {
        Some(freshness) => client.read_proven(&keys, freshness).await?,
        None => client.read_current(&keys).await?,
    };
    let consistency = match read.guarantee {
        Guarantee::Proven => "proven",
        Guarantee::Current => "current",
    };
    let header = &read.state.header;
    let signers = read.state.certificate.signatures.len();
    context.output.note(format!(
        "state at block {} ({}), proven by {signers} members; {} says that it {}",
        header.height,
        time(header.time.0),
        read.endpoint,
        last_contact(read.silent.as_millis())
    ));
    if let Some(path) = &how.receipt {
        write_proof(&client, &keys[0], &read, path)?;
    }
    let Some(found) = read.kv(0) else {
        return Err(absent(name, format!("proven absent in block {} by {signers} members", header.height)));
    };
    let proof = json!({ "kind": "state", "signers": signers });
    print_value(context, name, &found, (consistency, proof), (header.height.get(), header.time.0));
    Ok(())
}

/// Describes a replica's claim of how long it has been cut off (X4). A replica that has heard from
/// no quorum since it started claims the longest time that the API can express.
fn last_contact(silent_ms: u128) -> String {
    if silent_ms >= u128::from(u64::MAX) {
        return "has not heard from a quorum since it started".to_owned();
    }
    format!("last heard from a quorum {silent_ms} ms ago")
}

/// Reads a key from one replica, without proof.
async fn get_local(context: &Context, name: &[u8]) -> Result {
    let client = context.client(None).await?;
    has_keys(&client)?;
    let read = client.read_local(Query::KvGet(name.to_vec())).await?;
    let answer = &read.answer;
    context.output.note(format!(
        "local: state of {} at block {} ({}); not proven, and perhaps not current: the replica says that \
         it {}",
        read.endpoint,
        answer.height,
        time(answer.block_time_ms),
        last_contact(answer.silent_ms.into())
    ));
    let Some(entry) = answer.entries.first() else {
        return Err(absent(
            name,
            format!("{} does not have the key at block {}", read.endpoint, answer.height),
        ));
    };
    let found =
        StoredValue { height: entry.height, index: entry.index, value: entry.value.clone(), expires: None };
    print_value(context, name, &found, ("local", Value::Null), (answer.height, answer.block_time_ms));
    Ok(())
}

/// Prints the value in `found`. The JSON output also includes `consistency`, `proof`, `height` and
/// `block_time`. `height` and `block_time` describe the block at which the value was read.
fn print_value(
    context: &Context,
    name: &[u8],
    found: &StoredValue,
    (consistency, proof): (&str, Value),
    (height, block_time): (u64, u64),
) {
    let document = json!({
        "schema": "quorate.kv.get.v1",
        "key": bytes(name),
        "value": bytes(&found.value),
        "revision": revision(found.height, found.index),
        "height": height,
        "block_time": time(block_time),
        "consistency": consistency,
        "proof": proof,
    });
    context.output.value(&document, &found.value);
}

async fn list(
    context: &Context,
    prefix: Vec<u8>,
    after: Option<Vec<u8>>,
    limit: Option<u32>,
    keys_only: bool,
) -> Result {
    let client = context.client(None).await?;
    has_keys(&client)?;
    let page = |last: Option<&v1::KvEntry>, limit| {
        let after = last.map(|last| last.key.clone()).or_else(|| after.clone());
        Query::KvScan(KvScan { prefix: prefix.clone(), after, limit, without_values: keys_only })
    };
    let ask = async |query| some_keys(&client, query).await;
    let mut pages = Pages::begin(limit, page, ask, |answer| &mut answer.entries).await?;
    context.output.note(format!(
        "local: state of {} at block {}; not proven, and perhaps not current",
        pages.endpoint, pages.height
    ));
    let document = |entry: &v1::KvEntry| {
        let mut object = json!({
            "key": bytes(&entry.key), "revision": revision(entry.height, entry.index),
            "expires": entry.expires_ms.map(time),
        });
        if !keys_only {
            object["value"] = bytes(&entry.value);
        }
        object
    };
    let row = |entry: &v1::KvEntry| {
        let mut row = vec![shown(&entry.key), revision(entry.height, entry.index)];
        if !keys_only {
            row.push(shown(&entry.value));
        }
        row
    };
    let head = json!({ "schema": "quorate.kv.list.v1", "height": pages.height, "consistency": "local" });
    let columns: &[&str] = if keys_only { &["KEY", "REVISION"] } else { &["KEY", "REVISION", "VALUE"] };
    let mut list = List::new(context.output, head, "entries", columns);
    while let Some(entries) = pages.next().await? {
        list.page(&entries, document, row);
    }
    let next = pages.last.filter(|_| pages.more).map(|last| (bytes(&last.key), shell_word(&last.key)));
    end(context, Some(list), "--after", next);
    Ok(())
}

const LOCAL: Fields = &[("height", "integer"), ("consistency", "string")];

pub(super) const DOCUMENTS: &[Document] = &[
    ("kv.cas", WRITTEN, &[]),
    ("kv.delete", WRITTEN, &[]),
    (
        "kv.get",
        LOCAL,
        &[
            ("key", "bytes"),
            ("value", "bytes"),
            ("revision", "string"),
            ("block_time", "time"),
            ("proof", "proof"),
        ],
    ),
    ("kv.list", LIST, &[("entries", "objects")]),
    ("kv.put", WRITTEN, &[]),
    (
        "kv.watch",
        &[
            ("event", "string"),
            ("key", "bytes"),
            ("value", "any"),
            ("revision", "any"),
            ("height", "integer"),
            ("txid", "any"),
        ],
        SENDER,
    ),
];

#[cfg(test)]
mod tests {
    #[test]
    fn a_replica_that_never_heard_from_a_quorum_names_no_time() {
        assert_eq!(super::last_contact(27), "last heard from a quorum 27 ms ago");
        assert_eq!(super::last_contact(u64::MAX.into()), "has not heard from a quorum since it started");
    }
}
