//! `seal` and `open`, which write nothing.

use super::Service;
use super::body::{Json, Text};
use super::bytes::{join, needed, split};
use super::problem::Problem;
use axum::extract::State;
use axum::http::StatusCode;
use quorate_client::sealed::{MAX_READERS, Name, Opened, Opener, Reader, Recipient, SealError, Written};
use quorate_client::{Error, ErrorCode, LedgerId, StateKey, public_key_from_text, public_key_to_text};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// Fits, in hex, the box of the largest value that `seal` takes.
const MAX_OPEN_BYTES: usize = 2 * super::body::MAX_BYTES + (1 << 20);
/// Each costs the check of a signature.
const MAX_SEALED_ON: usize = 64;
/// How long a call waits for its turn.
const TURN_LIMIT: Duration = Duration::from_secs(5);
/// How long `open` may take to check an author.
const CHECK_LIMIT: Duration = Duration::from_secs(30);

/// Give `key` or `topic`. The value opens under no other name.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SealRequest {
    key: Option<String>,
    key_hex: Option<String>,
    topic: Option<String>,
    topic_hex: Option<String>,
    /// The value of the key, or the entry of the topic.
    value: Option<String>,
    value_hex: Option<String>,
    /// 1 to 32 readers. Each is the key of a client that has published a reader key, or the text of a public
    /// reader key's file.
    readers: Vec<String>,
    /// Whether to keep the encrypted value out of the ledger, so that it can be erased.
    detached: Option<bool>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct SealedValue {
    /// What to write, as the `value_hex` or `entry_hex` of an operation.
    stored_hex: String,
    /// If detached: the encrypted value, which the readers need too. Store it before you write.
    #[serde(skip_serializing_if = "Option::is_none")]
    box_hex: Option<String>,
}

/// Seals a value for named readers, and writes nothing
///
/// The proxy's key is the author. Each call gives other bytes.
#[utoipa::path(post, path = "/seal", request_body = SealRequest, responses(
    (status = 200, description = "The sealed value", body = SealedValue),
    (status = 413, description = "The sealed value fits into no transaction, and is not detached"),
    (status = 422, description = "A client among the readers has no valid reader key"),
))]
pub(super) async fn seal(State(service): State<Service>, body: Text) -> Result<Json<SealedValue>, Problem> {
    let turn = tokio::time::timeout(TURN_LIMIT, service.0.sealing.acquire()).await;
    let _turn = turn.map_err(|_| Problem::busy("too many values wait to be sealed"))?;
    let SealRequest { key, key_hex, topic, topic_hex, value, value_hex, readers, detached } = body.parse()?;
    let name = name(join("key", key, key_hex)?, join("topic", topic, topic_hex)?)?;
    let (client, value, readers) =
        (&service.0.client, needed("value", value, value_hex)?, recipients(&readers)?);
    let (stored, boxed) = if detached == Some(true) {
        let sealed = client.seal_detached(&value, &name, &readers).await.map_err(not_sealed)?;
        (sealed.stored, sealed.boxed)
    } else {
        (client.seal(&value, &name, &readers).await.map_err(not_sealed)?, None)
    };
    let (size, most) = (stored.len() + name.bytes().len(), client.value_room());
    if size > most {
        let why = format!(
            "once it is sealed, the value has {size} bytes with its name; a transaction has room for {most}"
        );
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::TooLarge, why)
            .fix("keep the encrypted value out of the ledger: add `\"detached\": true`"));
    }
    Ok(Json(SealedValue { stored_hex: hex::encode(stored), box_hex: boxed.map(hex::encode) }))
}

fn name(key: Option<Vec<u8>>, topic: Option<Vec<u8>>) -> Result<Name, Problem> {
    match (key, topic) {
        (Some(key), None) => Ok(Name::Key(key)),
        (None, Some(topic)) => Ok(Name::Topic(topic)),
        _ => Err(Problem::input("give either `key` or `topic`: a value is sealed for one name")),
    }
}

/// No error quotes a text, which may be a secret key.
fn recipients(texts: &[String]) -> Result<Vec<Recipient>, Problem> {
    if !(1..=MAX_READERS).contains(&texts.len()) {
        return Err(Problem::input(SealError::Readers(texts.len()).to_string()));
    }
    let read = |(at, text): (usize, &String)| {
        let client = public_key_from_text(text.trim()).ok().map(Recipient::Client);
        client.or_else(|| Reader::from_pem(text, "").ok().map(Recipient::Reader)).ok_or_else(|| {
            Problem::input(format!("readers[{at}] is neither a client's key nor a valid public reader key"))
                .fix("give a key of the form qpk1…, or the text of the FILE.pub of `quorate reader new`")
        })
    };
    texts.iter().enumerate().map(read).collect()
}

fn not_sealed(error: Error) -> Problem {
    match error {
        Error::Sealed(error) => Problem::input(error.to_string()),
        Error::NoReader(error) => {
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, ErrorCode::BadKey, error.to_string())
                .titled("nothing can be sealed for this client")
                .fix("leave it out, or ask it to run: quorate reader publish FILE")
        }
        other => other.into(),
    }
}

/// Give the `key` or `topic` that you have asked for, and never one from an answer.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct OpenRequest {
    key: Option<String>,
    key_hex: Option<String>,
    topic: Option<String>,
    topic_hex: Option<String>,
    /// The value or the entry, as the ledger has it. Without it, the proxy reads the current value of `key`.
    stored: Option<String>,
    stored_hex: Option<String>,
    /// The index of the entry. It saves a search of the topic if the author's key has been revoked since.
    index: Option<u64>,
    /// The box of a detached value.
    box_hex: Option<String>,
    /// The ids of ledgers from which this one was reopened, and on which the value may be sealed.
    #[serde(default)]
    sealed_on: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct OpenedValue {
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
    /// The key that has sealed the value. It could send when the value was written. Compare it with the keys that
    /// you accept.
    author: String,
    // Until 0.6: the manual of 0.4.0 has programs refuse an answer without this.
    /// Always true, and only in the answer to `stored`. Do not use it.
    #[serde(skip_serializing_if = "Option::is_none")]
    author_may_send: Option<bool>,
    /// The same in all copies of this sealed value, so it shows a replay.
    commitment: String,
}

/// Opens a sealed value with the proxy's reader keys, if its author could send when it was written
#[utoipa::path(post, path = "/open", request_body = OpenRequest, responses(
    (status = 200, description = "The value and its author", body = OpenedValue),
    (status = 403, description = "The proxy has no reader key, or the request seems to come from a web page"),
    (status = 404, description = "The key is not set"),
    (status = 422, description = "The value is plain or damaged, or sealed for another name, for other readers, or by a revoked key"),
))]
pub(super) async fn open(
    State(service): State<Service>,
    body: Text<MAX_OPEN_BYTES>,
) -> Result<Json<OpenedValue>, Problem> {
    if service.0.reader_keys.is_empty() {
        let why = "the proxy has no reader key, so it opens nothing";
        return Err(Problem::new(StatusCode::FORBIDDEN, ErrorCode::BadKey, why)
            .fix("start the proxy with --open FILE; everybody whom it admits can then open values"));
    }
    let turn = tokio::time::timeout(TURN_LIMIT, service.0.authors.acquire()).await;
    let _turn = turn.map_err(|_| Problem::busy("too many values wait to be opened"))?;
    let (client, own) = (&service.0.client, service.clone());
    let (opener, name, given, index) = blocking(&service, move || parsed(&own, body.parse()?)).await?;
    let author_may_send = given.is_some().then_some(true);
    let (stored, written) = match (given, &name, index) {
        (Some(stored), Name::Topic(_), Some(index)) => (stored, Written::Entry { index, height: 0 }),
        (Some(stored), _, None) => (stored, Written::Unknown),
        (None, Name::Key(key), None) => {
            let found = client.read_current(&[StateKey::Kv(key)]).await?.kv(0);
            let absent = || Problem::new(StatusCode::NOT_FOUND, ErrorCode::NotFound, "the key is not set");
            let found = found.ok_or_else(absent)?;
            (found.value, Written::Block { height: found.height, sender: None })
        }
        (_, Name::Key(_), _) => return Err(Problem::input("`index` is only for the entry of a topic")),
        _ => return Err(Problem::input("give the topic's entry in `stored_hex`")),
    };
    let open = move || Ok((opener.open(&stored, &name).map_err(not_opened)?, stored, name));
    let (Opened { value, author, commitment, .. }, stored, name) = blocking(&service, open).await?;
    let mut authors = client.authors();
    let checked = tokio::time::timeout(CHECK_LIMIT, authors.check(&stored, &name, written)).await;
    let late = |_| {
        Problem::busy("the author could not be checked in time")
            .fix("send the same request again later; for an entry, add its `index`")
    };
    checked.map_err(late)?.map_err(|error| match error {
        Error::Sealed(error) => not_opened(error),
        other => other.into(),
    })?;
    let ((value, value_hex), author) = (split(value), public_key_to_text(&author));
    Ok(Json(OpenedValue { value, value_hex, author, author_may_send, commitment: hex::encode(commitment.0) }))
}

async fn blocking<T: Send + 'static>(
    service: &Service,
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let turn = service.0.verifying.clone().acquire_owned().await;
    let done = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    done.await.map_err(|_| Problem::busy("it is stopping"))?
}

/// How to open, the name, the stored bytes and the index.
type Asked = (Opener, Name, Option<Vec<u8>>, Option<u64>);

fn parsed(service: &Service, request: OpenRequest) -> Result<Asked, Problem> {
    let OpenRequest { key, key_hex, topic, topic_hex, stored, stored_hex, index, box_hex, sealed_on } =
        request;
    let name = name(join("key", key, key_hex)?, join("topic", topic, topic_hex)?)?;
    let opener = Opener::new(service.0.client.trust().ledger(), &service.0.reader_keys);
    let opener = ledger_ids(&sealed_on)?.into_iter().fold(opener, Opener::sealed_on);
    let opener = join("box", None, box_hex)?.into_iter().fold(opener, Opener::with_box);
    Ok((opener, name, join("stored", stored, stored_hex)?, index))
}

/// Reads the field `sealed_on`.
pub(super) fn ledger_ids(texts: &[String]) -> Result<Vec<LedgerId>, Problem> {
    let ids =
        texts.iter().take(MAX_SEALED_ON + 1).map(|id| id.parse().ok()).collect::<Option<Vec<LedgerId>>>();
    ids.filter(|ids| ids.len() <= MAX_SEALED_ON)
        .ok_or_else(|| Problem::input(format!("`sealed_on` takes up to {MAX_SEALED_ON} ledger ids, in hex")))
}

fn not_opened(error: SealError) -> Problem {
    let fix = match error {
        SealError::NotSealed => "send the `value_hex` of `get` as `stored_hex`; a plain value has no author",
        SealError::Signature => {
            "check the name; if the ledger was reopened since, put its old id into `sealed_on`"
        }
        SealError::NoBox | SealError::OtherBox => {
            "get this value's box from its writer, and send it in `box_hex`"
        }
        SealError::NotAReader => {
            "give the proxy your earlier reader keys too; or ask a reader to write it again"
        }
        SealError::Revoked => "do not trust it; to see who has written it: quorate history --help",
        SealError::Undated => {
            "do not trust it yet; if its author has written it, a proxy that may read all blocks opens it"
        }
        _ => "ask its writer to write it again",
    };
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, error.code(), error.to_string())
        .titled("the value does not open")
        .fix(fix)
}
