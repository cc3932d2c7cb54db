//! `quorate kv`: reads, writes and watches keys.

mod watch;

use crate::args::Kv;
use crate::clock::millis;
use crate::commands::checks::{has_keys, named};
use crate::commands::outcome::{document, line, revision, write};
use crate::commands::pages::{Pages, end, some_keys};
use crate::commands::receipt::write_proof;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::output::{List, bytes, quoted, shell_word, shown, time};
use crate::values;
use quorate_client::v1;
use quorate_client::v1::read_local_request::{KvScan, Query};
use quorate_client::{ErrorCode, Freshness, Guarantee, Operation, OperationOutput, Operations};
use quorate_types::StateKey;
use quorate_types::operation::StoredValue;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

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

async fn change(
    context: &Context,
    how: &crate::args::Write,
    schema: &str,
    operations: Vec<Operation>,
) -> Result {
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
async fn get_ordered(context: &Context, how: &crate::args::Write, name: &[u8]) -> Result {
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
async fn get_proven(
    context: &Context,
    how: &crate::args::Write,
    name: &[u8],
    freshness: Option<Freshness>,
) -> Result {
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
        "state at block {} ({}), proven by {signers} members; {} says that it last heard from a quorum \
         {} ms ago",
        header.height,
        time(header.time.0),
        read.endpoint,
        read.silent.as_millis()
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

/// Reads a key from one replica, without proof.
async fn get_local(context: &Context, name: &[u8]) -> Result {
    let client = context.client(None).await?;
    has_keys(&client)?;
    let read = client.read_local(Query::KvGet(name.to_vec())).await?;
    let answer = &read.answer;
    context.output.note(format!(
        "local: state of {} at block {} ({}); not proven, and perhaps not current: the replica says that \
         it last heard from a quorum {} ms ago",
        read.endpoint,
        answer.height,
        time(answer.block_time_ms),
        answer.silent_ms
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
