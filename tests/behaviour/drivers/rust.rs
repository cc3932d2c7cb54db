//! Makes the suite's calls with the Rust client. `../README.md` has the protocol.

mod kept;
mod roles;
mod sealing;

use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt};
use quorate_client::v1::read_local_request::Query;
use quorate_client::{
    Client, Denial, Error, ErrorCode, Freshness, Guarantee, LedgerId, Operation, Operations, Outcome,
    PastWrite, Reason, Signature, SignedTransaction, StateKey, Transaction, TransactionId, WriteError,
};
use serde_json::{Value, json};
use std::fmt::Debug;
use std::path::Path;
use std::time::Duration;

#[derive(serde::Deserialize)]
struct Request {
    id: u64,
    genesis: String,
    key: String,
    endpoints: String,
    timeout_ms: u64,
    kept: Option<u64>,
    follows: bool,
    call: String,
    args: Vec<Value>,
}

fn main() {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().thread_stack_size(16 << 20).enable_all().build();
    let runtime = runtime.expect("a runtime");
    for line in std::io::stdin().lines() {
        let request: Request = serde_json::from_str(&line.expect("a line")).expect("a request");
        let (id, called) = (request.id, runtime.spawn(call(request)));
        runtime.spawn(async move {
            let mut answer = match called.await {
                Ok(result) => result.unwrap_or_else(|error| failed(&error)),
                Err(panic) => json!({ "crash": panic.to_string() }),
            };
            answer["id"] = id.into();
            println!("{answer}");
        });
    }
}

fn failed(error: &Error) -> Value {
    let (mut text, mut first_kept) = (error.to_string(), None);
    if let Error::Client(error) = error {
        first_kept = error.first_kept();
        let denial = error.because(Reason::MissingRight);
        text.extend(denial.and_then(|cause| Some(format!("; right to {}", cause.figure("right")?))));
    }
    let (denial, may_commit) = match error {
        Error::NotCommitted(error) => (error.denial(), error.may_still_commit()),
        Error::Write(error) => (error.denial(), error.may_still_commit()),
        Error::Lease(error) => (error.denial(), false),
        _ => (None, false),
    };
    let traits = [
        may_commit.then_some("may commit"),
        matches!(error, Error::Client(error) if error.is_pruned()).then_some("removed"),
        matches!(error, Error::Write(WriteError::NotSent(_))).then_some("not sent"),
        match &denial {
            Some(Denial::MissingRight { need, .. }) => Some(need.as_str()),
            Some(Denial::OverBudget) => Some("over budget"),
            _ => None,
        },
    ];
    let traits = Vec::from_iter(traits.into_iter().flatten());
    json!({ "error": error.code().text().code, "text": text, "first_kept": first_kept, "traits": traits })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn id(digits: &str) -> Option<[u8; 32]> {
    hex::decode(digits).ok()?.try_into().ok()
}

/// `Debug` shows every field, also those that are added later.
fn marked(gist: impl serde::Serialize, whole: impl Debug, unproven: &[&str]) -> Value {
    let fields = parsed(&mut format!("{whole:#?}").lines())[0].take();
    let mut whole = if fields.is_object() { fields } else { json!({ "items": fields }) };
    whole["unproven"] = json!(unproven);
    json!({ "gist": gist, "whole": whole })
}

/// Turns the lines of `{:#?}` up to the next closing bracket into JSON.
fn parsed(lines: &mut std::str::Lines<'_>) -> Value {
    let (mut fields, mut items) = (serde_json::Map::new(), Vec::new());
    while let Some(line) = lines.next().map(str::trim).filter(|line| !line.starts_with([')', ']', '}'])) {
        let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        let (name, text) = line.split_once(": ").filter(|(name, _)| is_name(name)).unwrap_or(("", line));
        let value = match text.ends_with(['(', '[', '{']).then(|| parsed(lines)) {
            Some(Value::Array(mut inner)) if text.ends_with('(') && inner.len() == 1 => inner.remove(0),
            Some(inner) => inner,
            None if text.starts_with("[]") => json!([]),
            None => json!(text.trim_end_matches(',').trim_matches('"')),
        };
        if name.is_empty() { items.push(value) } else { drop(fields.insert(name.to_owned(), value)) }
    }
    if !fields.is_empty() && !items.is_empty() {
        fields.insert("items".to_owned(), json!(items));
    }
    if fields.is_empty() { items.into() } else { fields.into() }
}

fn proven(gist: impl serde::Serialize, whole: impl Debug) -> Value {
    marked(gist, whole, &[])
}

fn each(items: &[Value]) -> Value {
    let part = |name: &str| items.iter().map(|item| item[name].clone()).collect::<Value>();
    json!({ "gist": part("gist"), "whole": part("whole") })
}

fn decided(outcome: Outcome) -> Value {
    let code = outcome.code().map_or("committed", |code| code.text().code);
    match outcome.is_final() {
        true => proven(code, outcome),
        false => json!({ "error": code, "text": format!("{outcome:?}") }),
    }
}

fn written(write: &PastWrite) -> Value {
    proven((write.value.as_deref().map(text), hex::encode(write.sender.0)), write)
}

async fn guarded(client: &Client, key: &str, value: &str) -> Result<Value, Error> {
    let lock = client.lock(key, Duration::from_secs(60), "").await?;
    let (fence, put) = (lock.fence(), Operation::Put { key: key.into(), value: value.into() });
    let written = client.execute(&Operations(vec![lock.guard(), put])).await?.committed()?;
    let stale = Operation::Guard { name: key.into(), fence: fence + 1 };
    let stale = decided(client.execute(&Operations(vec![stale])).await?);
    lock.give_back().await?;
    let height = written.verified.height.get();
    let (seen, change) = client.kv().watch(key, height).next().await?;
    Ok(json!({ "gist": {
        "fence": fence.to_string(),
        "stale": stale["gist"],
        "height": height,
        "signers": Vec::from_iter(written.verified.signers.iter().map(|signer| signer.get())),
        "seen": (seen, change.value.as_deref().map(text)),
    }}))
}

async fn past(client: &Client, kind: &str, name: &str) -> Value {
    let (mut of_key, mut of_topic) = (client.kv().history(name), client.topic(name).history());
    let (is_key, mut writes) = (kind == "key", Vec::new());
    let mut answer = loop {
        match if is_key { of_key.next().await } else { of_topic.next().await } {
            Ok(Some(one)) => writes.push((one.entry.unwrap_or(one.height), one.value.as_deref().map(text))),
            Ok(None) => break json!({}),
            Err(error) => break failed(&error.into()),
        }
    };
    let (first, from, old) = match is_key {
        true => (1, of_key.complete_from(), of_key.predecessor()),
        false => (0, of_topic.complete_from(), of_topic.predecessor()),
    };
    let old = old.map(|old| (hex::encode(&old.ledger_id), old.end_height));
    let is_cut = from > first && answer.get("error").is_none();
    answer["gist"] = json!({ "writes": writes, "from": from, "cut": is_cut, "predecessor": old });
    answer
}

async fn connect(request: &Request) -> Result<Client, Error> {
    let builder = Client::builder().endpoints([&request.endpoints]).follow_members(request.follows);
    let builder = match id(&request.genesis) {
        Some(ledger) => builder.genesis_hash(LedgerId(ledger)),
        None => builder.genesis_file(&request.genesis)?,
    };
    let timeout = Duration::from_millis(request.timeout_ms);
    Ok(builder.key_file(&request.key)?.timeout(timeout).connect().await?)
}

async fn call(request: Request) -> Result<Value, Error> {
    let kept = kept::Kept::of(&request).await?;
    let client = &kept.client;
    let word = |at: usize| request.args[at].as_str().expect("a string");
    let number = |at: usize| request.args[at].as_u64().expect("a number");
    let is_local = request.args.last().is_some_and(|last| last == "local");
    let (kv, access, mut items) = (client.kv(), client.access(), Vec::new());
    let watch = |prefix: &str| match kv.watch(prefix, number(1)) {
        watch if request.args.get(3).is_some_and(|level| level == "proven") => watch.proven(),
        watch => watch,
    };
    Ok(match request.call.as_str() {
        "connect" | "close" => json!({}),
        "next" => kept.next(word(0), number(1)).await?,
        "writes" => kept.writes(request.args[0].as_array().expect("keys")).await,
        "guarded" => guarded(client, word(0), word(1)).await?,
        "past" => past(client, word(0), word(1)).await,
        "commit" => json!({ "gist": kv.put(word(0), word(1)).await?.committed()?.verified.height.get() }),
        "put" => decided(kv.put(word(0), word(1)).await?),
        "cas" => decided(kv.cas(word(0), Some(word(1).into()), word(2)).await?),
        "submit" => {
            let bytes = hex::decode(word(0)).expect("hex");
            let (signed, signature) = bytes.split_last_chunk().expect("a signature");
            let transaction = Transaction::from_signed_bytes(signed).expect("a transaction");
            decided(client.submit(SignedTransaction { transaction, signature: Signature(*signature) }).await?)
        }
        "outcome" => {
            decided(client.outcome(TransactionId(id(word(0)).expect("an id")), Duration::ZERO).await?)
        }
        "get" if is_local => {
            let read = client.read_local(Query::KvGet(word(0).into())).await?;
            marked(read.answer.entries.first().map(|entry| text(&entry.value)), &read, read.unproven())
        }
        "get" => {
            let keys = [StateKey::Kv(word(0).as_bytes())];
            let height = request.args.get(2).map_or(0, |_| number(2));
            let read = match word(1) {
                "current" => client.read_current(&keys).await?,
                _ => client.read_proven(&keys, Freshness { height, max_age: None }).await?,
            };
            marked(read.kv(0).map(|stored| text(&stored.value)), &read, read.unproven())
        }
        "list" | "first_keys" => {
            let keys = kv.keys(word(0)).limit(if request.call == "list" {
                0
            } else {
                number(1).try_into().expect("a limit")
            });
            let list = if is_local { keys.local() } else { keys }.all().await?;
            let gist = Vec::from_iter(list.entries.iter().map(|one| [text(&one.key), text(&one.value)]));
            marked(gist, &list, list.unproven())
        }
        "contract_keys" => {
            let list = client.contract(word(0)).keys("").all().await?;
            let gist = Vec::from_iter(list.entries.iter().map(|one| [text(&one.key), text(&one.value)]));
            marked(gist, &list, list.unproven())
        }
        "topics" => {
            let list = client.topics(word(0)).all().await?;
            marked(Vec::from_iter(list.entries.iter().map(|(name, _)| text(name))), &list, list.unproven())
        }
        "leases" => {
            let list = client.leases("").all().await?;
            marked((), &list, list.unproven())
        }
        "query" => {
            let (contract, payload) = (client.contract(word(0)), word(1));
            let answer = if is_local {
                contract.query_local(0, payload).await?
            } else {
                contract.query(payload).await?
            };
            marked((answer.failure.is_none(), hex::encode(&answer.output)), &answer, answer.unproven())
        }
        "entries" => {
            for one in client.topic(word(0)).read_from(number(1)).await? {
                let gist = (text(&one.entry), one.sender.map(|sender| hex::encode(sender.0)));
                items.push(marked(gist, &one, one.unproven()));
            }
            each(&items)
        }
        "count" => {
            let (mut pages, mut count) =
                (client.topic(word(0)).proven_pages(0, Guarantee::Current).await?, 0);
            while let Some(page) = pages.next().await? {
                page.iter().for_each(|one| count += u64::from(text(&one.entry).parse() == Ok(count)));
            }
            json!({ "gist": count })
        }
        "history" => {
            let mut history = kv.history(word(0)).down_to(number(1));
            while let Some(write) = history.next().await? {
                items.push(written(&write));
            }
            each(&items)
        }
        "topic_history" => {
            let mut history = client.topic(word(0)).history();
            while let Some(write) = history.next().await? {
                items.push(written(&write));
            }
            each(&items)
        }
        "block" => {
            let block = client.block(number(0)).await?;
            proven(block.transactions.iter().map(|(id, ..)| hex::encode(id.0)).collect::<Vec<_>>(), &block)
        }
        "blocks" => {
            let mut blocks = client.blocks(number(0));
            for _ in 0..number(1) {
                let block = blocks.next().await?;
                items.push(proven(block.header.height.get(), &block));
            }
            each(&items)
        }
        "watch" => {
            let mut watch = watch(word(0));
            for _ in 0..number(2) {
                let (height, change) = watch.next().await?;
                let gist = (text(&change.key), change.value.as_deref().map(text));
                items.push(proven(gist, (height, change, watch.sender())));
            }
            each(&items)
        }
        "watches" => {
            let keys: Vec<String> = serde_json::from_value(request.args[0].clone()).expect("keys");
            let mut watches: Vec<_> = keys.iter().map(|key| watch(key)).collect();
            try_join_all(watches.iter_mut().map(quorate_client::Changes::next)).await?;
            std::fs::write(word(2), "").expect("a file");
            let changes = try_join_all(watches.iter_mut().map(quorate_client::Changes::next)).await?;
            json!({ "gist": changes.iter().map(|(_, one)| one.value.as_deref().map(text)).collect::<Vec<_>>() })
        }
        "write" => {
            let writer = client.writer();
            (0..number(1)).for_each(|entry| drop(writer.append(word(0), entry.to_string())));
            proven((), writer.flush().await.map(|()| "flushed")?)
        }
        "puts" => {
            let put = async |at| match kv.put(format!("{}{at}", word(0)), "").await {
                Ok(outcome) => decided(outcome)["gist"].clone(),
                Err(error) => json!(error.code().text().code),
            };
            json!({ "gist": stream::iter(0..number(1)).map(put).buffered(64).collect::<Vec<_>>().await })
        }
        "lock" => {
            let mut guard = client.lock(word(0), Duration::from_millis(number(1)), "").await?;
            std::fs::write(word(2), "").expect("a file");
            while Path::new(word(2)).exists() {
                if tokio::time::timeout(Duration::from_millis(20), guard.lost()).await.is_ok() {
                    return Ok(
                        json!({ "error": ErrorCode::LeaseLost.text().code, "text": guard.why_lost() }),
                    );
                }
            }
            let fence = guard.fence();
            guard.give_back().await?;
            json!({ "gist": fence.to_string() })
        }
        "rights" | "role" | "roles" | "holders" | "applications" | "default_budget" => {
            roles::call(client, &request).await?
        }
        "contract_get" => proven((), client.contract(word(0)).get(word(1)).await?),
        "contract_watch" => proven((), client.contract(word(0)).watch(1).next().await?),
        "clients" => marked((), access.clients().await?, access.unproven()),
        "operators" => marked((), access.operators().await?, access.unproven()),
        "proposals" => marked((), access.proposals().await?, access.unproven()),
        "members" => {
            let known = access.membership().await?;
            marked((), &known, known.unproven())
        }
        "contracts" => marked((), access.contracts().await?, access.unproven()),
        "state" => {
            let (mut download, mut leaves) = (client.download_checkpoint().await?, Vec::new());
            while let Some(more) = download.next().await? {
                leaves.extend(more.into_iter().map(|(key, value)| (hex::encode(key), hex::encode(value))));
            }
            leaves.sort();
            proven((), (download.header(), leaves))
        }
        other => json!({ "gist": sealing::call(client, other, &request.args).await? }),
    })
}
