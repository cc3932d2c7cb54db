//! Makes the suite's calls with the Rust client. `../README.md` has the protocol.

mod sealing;

use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt};
use quorate_client::v1::read_local_request::Query;
use quorate_client::{
    Client, Error, ErrorCode, Freshness, Guarantee, LedgerId, Outcome, PastWrite, Reason, Signature,
    SignedTransaction, StateKey, Transaction, TransactionId, Unproven, public_key_from_text,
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
    json!({ "error": error.code().text().code, "text": text, "first_kept": first_kept })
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

fn listed<T: Debug>(list: &[T]) -> Value
where
    [T]: Unproven,
{
    marked((), list, list.unproven())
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

async fn call(request: Request) -> Result<Value, Error> {
    let builder = Client::builder().endpoints([&request.endpoints]).follow_members(false);
    let builder = match id(&request.genesis) {
        Some(ledger) => builder.genesis_hash(LedgerId(ledger)),
        None => builder.genesis_file(&request.genesis)?,
    };
    let timeout = Duration::from_millis(request.timeout_ms);
    let client = builder.key_file(&request.key)?.timeout(timeout).connect().await?;
    let word = |at: usize| request.args[at].as_str().expect("a string");
    let number = |at: usize| request.args[at].as_u64().expect("a number");
    let (kv, access, mut items) = (client.kv(), client.access(), Vec::new());
    Ok(match request.call.as_str() {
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
        "get" if word(1) == "local" => {
            let read = client.read_local(Query::KvGet(word(0).into())).await?;
            marked(read.answer.entries.first().map(|entry| text(&entry.value)), &read, read.unproven())
        }
        "get" => {
            let keys = [StateKey::Kv(word(0).as_bytes())];
            let read = match word(1) {
                "current" => client.read_current(&keys).await?,
                _ => client.read_proven(&keys, Freshness::default()).await?,
            };
            marked(read.kv(0).map(|stored| text(&stored.value)), &read, read.unproven())
        }
        "list" => {
            let list = kv.listing(word(0)).await?;
            let gist: Vec<_> = list.entries.iter().map(|one| [text(&one.key), text(&one.value)]).collect();
            marked(gist, &list, list.unproven())
        }
        "agreed_list" | "agreed_keys" => {
            let list = match request.call.as_str() {
                "agreed_list" => kv.agreed_list(word(0)).await?,
                _ => client.contract(word(0)).agreed_keys("").await?,
            };
            proven(Vec::from_iter(list.entries.iter().map(|one| [text(&one.key), text(&one.value)])), &list)
        }
        "agreed_query" => {
            let answer = client.contract(word(0)).agreed_query(word(1)).await?;
            proven((answer.failure.is_none(), hex::encode(&answer.output)), &answer)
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
            let mut watch = kv.watch(word(0), number(1));
            for _ in 0..number(2) {
                let (height, change) = watch.next().await?;
                let gist = (text(&change.key), change.value.as_deref().map(text));
                items.push(proven(gist, (height, change, watch.sender())));
            }
            each(&items)
        }
        "watches" => {
            let keys: Vec<String> = serde_json::from_value(request.args[0].clone()).expect("keys");
            let mut watches: Vec<_> = keys.into_iter().map(|key| kv.watch(key, number(1))).collect();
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
        "rights" => proven((), access.client_rights(public_key_from_text(word(0)).expect("a key")).await?),
        "roles" => listed(&access.roles().await?),
        "clients" => listed(&access.clients().await?),
        "operators" => listed(&access.operators().await?),
        "proposals" => listed(&access.change_proposals().await?),
        "members" => {
            let known = access.membership().await?;
            marked((), &known, known.unproven())
        }
        "contracts" => listed(&access.contracts().await?),
        "contract_keys" => {
            let list = client.contract(word(0)).keys("").all().await?;
            marked((), &list, list.unproven())
        }
        "query" => {
            let answer = client.contract(word(0)).query("x").await?;
            marked((), &answer, answer.unproven())
        }
        "state" => {
            let (mut download, mut leaves) = (client.download_checkpoint().await?, Vec::new());
            while let Some(more) = download.next().await? {
                leaves.extend(more.into_iter().map(|(key, value)| (hex::encode(key), hex::encode(value))));
            }
            leaves.sort();
            proven((), (download.header(), leaves))
        }
        other => json!({ "gist": sealing::call(&client, other, &request.args).await? }),
    })
}
