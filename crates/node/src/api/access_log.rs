//! The access log: who read what, and which keys, access tokens and TLS handshakes were refused.
//!
//! While a call runs, the API adds details to the call's log line through [`reads`], [`reader`] and
//! [`refused`]. If the log is off, these functions do nothing.

use crate::api::auth::is_public;
use crate::api::http::is_grpc;
use crate::api::web::is_preflight;
use crate::config::ApiSection;
use crate::diagnostics::access_file::AccessFile;
use crate::error::NodeError;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use quorate_crypto::public_key_to_text;
use quorate_ledger::State as LedgerState;
use quorate_proof::genesis_file::time_text;
use quorate_system::wall_ms;
use quorate_types::state::{KV_ENTRY, KV_LEASE, KV_TOPIC, split_namespace};
use quorate_types::text_file::escaped_json;
use quorate_types::{KeyRecord, LedgerTime, OperatorRecord, PublicKey, StateKey, operation};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

/// The log truncates a name or path to this many characters. No valid name is long enough to be
/// truncated.
const MAX_CHARS: usize = 1_024;
/// How many characters the log keeps of the path that a refused caller asked for.
const MAX_REFUSED_CHARS: usize = 128;

tokio::task_local! {
    /// The API call that the current task is handling.
    static CALL: Arc<Call>;
}

/// Writes the lines of this node's access log.
#[derive(Clone, Debug)]
pub(crate) struct AccessLog(AccessFile);

/// A client connection.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    log: AccessLog,
    from: SocketAddr,
}

/// An API call and the details collected so far for its log line.
struct Call {
    caller: Caller,
    noted: Mutex<Noted>,
}

#[derive(Default)]
struct Noted {
    read: Option<Value>,
    reader: Option<(PublicKey, Option<String>)>,
    refused: Option<String>,
}

impl AccessLog {
    /// Opens the log; `None` if the configuration names no file.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub(crate) fn open(api: &ApiSection) -> Result<Option<Self>, NodeError> {
        let Some(path) = &api.access_log else { return Ok(None) };
        let max_bytes = u64::from(api.access_log_mib.get()) << 20;
        let refused = |error: std::io::Error| {
            let why = format!("cannot open this file, which is set in api.access-log: {error}");
            NodeError::Read(path.clone(), std::io::Error::new(error.kind(), why))
        };
        AccessFile::open(path, max_bytes).map(|file| Some(Self(file))).map_err(refused)
    }

    pub(crate) fn caller(&self, from: SocketAddr) -> Caller {
        Caller { log: self.clone(), from }
    }

    /// Logs that a TLS handshake failed.
    pub(crate) fn refused_handshake(&self, from: SocketAddr, why: &str) {
        self.0.append_refusal(self.caller(from).line("refused-handshake", json!({ "why": cut(why) })));
    }
}

impl Caller {
    /// Makes one JSON object for the access log. The object has the fields `time`, `event` and
    /// `from`, followed by the non-null fields of the argument `line`.
    fn line(&self, event: &str, line: Value) -> String {
        let time = time_text(LedgerTime(wall_ms()));
        let mut whole = json!({ "time": time, "event": event, "from": self.from.to_string() });
        if let (Value::Object(whole), Value::Object(line)) = (&mut whole, line) {
            whole.extend(line.into_iter().filter(|(_, value)| !value.is_null()));
        }
        escaped_json(&whole.to_string())
    }
}

/// Middleware that passes `request` on to its handler. If the request is for a route that reads the
/// ledger, also writes a line to the access log.
pub(crate) async fn record(State(caller): State<Caller>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let (is_read, is_preflight) = (!is_public(path), is_preflight(&request));
    let is_grpc = is_grpc(request.headers());
    let called = match path.strip_prefix("/quorate.v1.Ledger/").filter(|_| is_grpc) {
        Some(method) => method.to_owned(),
        None => {
            let asked = request.uri().path_and_query().map_or(path, |asked| asked.as_str());
            format!("{} {asked}", request.method())
        }
    };
    let (call, start) = (Arc::new(Call { caller, noted: Mutex::default() }), Instant::now());
    let response = CALL.scope(call.clone(), next.run(request)).await;
    if !is_read || (is_preflight && response.status().is_success()) {
        return response;
    }
    let result = match tonic::Status::from_header_map(response.headers()) {
        Some(refused) => format!("{:?}", refused.code()),
        None if is_grpc && response.status().is_success() => "Ok".to_owned(),
        None => response.status().as_u16().to_string(),
    };
    let noted = std::mem::take(&mut *call.noted.lock().unwrap_or_else(PoisonError::into_inner));
    let event = if noted.refused.is_some() { "refused-token" } else { "read" };
    // Some requests fail before the node looks at their token, for example when it is full.
    let is_stranger = noted.reader.is_none() && noted.read.is_none() && !["Ok", "200"].contains(&&*result);
    let is_refused = noted.refused.is_some() || is_stranger;
    let called = cut_at(&called, if is_refused { MAX_REFUSED_CHARS } else { MAX_CHARS });
    let (key, name) = noted.reader.map_or((None, None), |(key, name)| (Some(public_key_to_text(&key)), name));
    let ms = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
    let line = json!({
        "key": key, "name": name, "call": called, "read": noted.read, "result": result,
        "why": noted.refused, "ms": ms,
    });
    let (file, line) = (&call.caller.log.0, call.caller.line(event, line));
    if is_refused {
        file.append_refusal(line);
    } else {
        file.append(line);
    }
    response
}

fn note(add: impl FnOnce(&mut Noted)) {
    // Ignore the error: it means that `CALL` is not set, as happens when the log is off.
    let _ = CALL.try_with(|call| add(&mut call.noted.lock().unwrap_or_else(PoisonError::into_inner)));
}

/// Adds a description of the data being read to the current call's log line.
pub(crate) fn reads(what: impl FnOnce() -> Value) {
    note(|noted| noted.read = Some(what()));
}

/// Adds the owner of the access token to the current call's log line.
pub(crate) fn reader(key: PublicKey, name: impl FnOnce() -> Option<String>) {
    note(|noted| noted.reader = Some((key, name())));
}

/// Adds `why`, the reason for refusing the access token, to the current call's log line.
pub(crate) fn refused(why: &str) {
    note(|noted| noted.refused = Some(cut(why)));
}

/// Logs that the ledger refuses transactions from `sender`.
pub(crate) fn refused_sender(sender: &PublicKey, name: impl FnOnce() -> Option<String>) {
    let _ = CALL.try_with(|call| {
        let line = json!({ "key": public_key_to_text(sender), "name": name(), "why": "not registered" });
        call.caller.log.0.append_refusal(call.caller.line("refused-sender", line));
    });
}

/// Runs `task` as part of the current call. Any details that `task` records appear in the call's
/// log line.
pub(crate) fn in_call<T>(task: impl Future<Output = T>) -> impl Future<Output = T> {
    let call = CALL.try_with(Arc::clone).ok();
    async move {
        match call {
            Some(call) => CALL.scope(call, task).await,
            None => task.await,
        }
    }
}

/// Like [`in_call`], for `work` that runs on another thread.
pub(crate) fn on_thread<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let call = CALL.try_with(Arc::clone).ok();
    move || match call {
        Some(call) => CALL.sync_scope(call, work),
        None => work(),
    }
}

/// The name under which `key` is registered, or was last registered.
pub(crate) fn name_of(state: &LedgerState, key: &PublicKey) -> Option<String> {
    let text = |leaf: &[u8]| String::from_utf8_lossy(leaf).into_owned();
    let registered = state.get(&StateKey::Client(*key)).or_else(|| state.get(&StateKey::Operator(*key)));
    let earlier = || {
        let client = state.get(&StateKey::KeyRecord(*key)).and_then(|leaf| KeyRecord::from_bytes(leaf).ok());
        let operator = || OperatorRecord::from_bytes(state.get(&StateKey::OperatorRecord(*key))?).ok();
        client.map(|record| record.name).filter(|name| !name.is_empty()).or_else(|| Some(operator()?.name))
    };
    registered.map(text).or_else(earlier).filter(|name| !name.is_empty())
}

/// Describes the state key `key` for the access log: as a key of the key-value store, a topic or a
/// lock. Any other state key appears in hex.
pub(crate) fn state_key(key: &[u8]) -> Value {
    let below = |kind: StateKey<'_>| key.strip_prefix(&kind.to_bytes()[..]);
    if let Some(name) = below(StateKey::Kv(b"")) {
        json!({ "key": text(name) })
    } else if let Some(name) = below(StateKey::Topic(b"")) {
        json!({ "topic": text(name) })
    } else if let Some(name) = below(StateKey::Lease(b"")) {
        json!({ "lock": text(name) })
    } else {
        json!({ "state": cut(&hex::encode(key)) })
    }
}

/// Describes the lists of the state keys that begin with `prefixes`.
pub(crate) fn prefixes<'a>(prefixes: impl Iterator<Item = &'a [u8]>) -> Value {
    let describe = |prefix| match split_namespace(prefix) {
        Some((operation::APP, [KV_ENTRY, name @ ..])) => json!({ "keys": text(name) }),
        Some((operation::APP, [KV_TOPIC, name @ ..])) => json!({ "topics": text(name) }),
        Some((operation::APP, [KV_LEASE, name @ ..])) => json!({ "leases": text(name) }),
        Some((app, name)) if !app.is_empty() => json!({ "app": cut(app), "keys": text(name) }),
        _ => json!({ "state": cut(&hex::encode(prefix)) }),
    };
    <[Value; 1]>::try_from(Vec::from_iter(prefixes.map(describe))).map_or_else(Value::from, |[only]| only)
}

/// Formats `bytes` as text if they are UTF-8, and as `0x` with hex digits if they are not.
pub(crate) fn text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => cut(text),
        Err(_) => cut(&format!("0x{}", hex::encode(bytes))),
    }
}

fn cut(text: &str) -> String {
    cut_at(text, MAX_CHARS)
}

fn cut_at(text: &str, chars: usize) -> String {
    match text.char_indices().nth(chars) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests;
