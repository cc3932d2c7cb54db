//! Why a call has failed, in a form for programs. A node sends it in the details of a gRPC status, as a
//! `google.rpc.ErrorInfo`.

mod reason;

pub use reason::Reason;

use prost::Message;
use std::collections::BTreeMap;
use std::ops::Range;
use tonic::{Code, Status};

const DOMAIN: &str = "quorate";
const ERROR_INFO: &str = "type.googleapis.com/google.rpc.ErrorInfo";
/// Longer details count as none.
const MAX_DETAILS_BYTES: usize = 8 * 1024;
/// The characters that a figure cannot have within a tag, with what stands for them.
const ESCAPES: [(&str, &str); 5] = [("%", "%25"), ("[", "%5B"), ("]", "%5D"), ("|", "%7C"), (";", "%3B")];

/// `google.rpc.Status`
#[derive(Message)]
struct Details {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<Any>,
}

/// `google.protobuf.Any`
#[derive(Message)]
struct Any {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// `google.rpc.ErrorInfo`
#[derive(Message)]
struct ErrorInfo {
    #[prost(string, tag = "1")]
    reason: String,
    #[prost(string, tag = "2")]
    domain: String,
    #[prost(btree_map = "string, string", tag = "3")]
    metadata: BTreeMap<String, String>,
}

impl ErrorInfo {
    fn of(status: &Status) -> Option<Self> {
        let bytes = Some(status.details()).filter(|bytes| bytes.len() <= MAX_DETAILS_BYTES)?;
        let infos = Details::decode(bytes).ok()?.details.into_iter().filter(|any| any.type_url == ERROR_INFO);
        infos.filter_map(|any| Self::decode(&any.value[..]).ok()).find(|info| info.domain == DOMAIN)
    }
}

/// Why a gateway has refused a call. This is only the gateway's word.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cause {
    /// The kind of refusal.
    pub reason: Reason,
    /// What the gateway adds, by the names that [`Reason`] lists. Numbers are decimal.
    pub figures: BTreeMap<String, String>,
}

impl From<Reason> for Cause {
    fn from(reason: Reason) -> Self {
        Self { reason, figures: BTreeMap::new() }
    }
}

impl Cause {
    /// The cause of a node's error. `None` if the connection has failed, or the reason is unknown.
    pub fn of(status: &Status) -> Option<Self> {
        let Some(ErrorInfo { reason, metadata: mut figures, .. }) = ErrorInfo::of(status) else {
            return of_old_node(status.code(), status.message());
        };
        figures.remove("code");
        Some(Self { reason: Reason::named(&reason)?, figures })
    }

    /// Adds the figure `name`, if it has a value.
    #[must_use]
    pub fn with(mut self, name: &str, value: Option<impl ToString>) -> Self {
        self.figures.extend(value.map(|value| (name.to_owned(), value.to_string())));
        self
    }

    /// The figure `name`.
    pub fn figure(&self, name: &str) -> Option<&str> {
        self.figures.get(name).map(String::as_str)
    }

    /// The first block that the gateway still has, if the call needed an older one.
    pub fn first_kept(&self) -> Option<u64> {
        self.figure("first_kept")?.parse().ok()
    }

    /// A status that has this cause in its details.
    pub fn into_status(self, code: Code, message: String) -> Status {
        let Self { reason, figures: mut metadata } = self;
        metadata.insert("code".to_owned(), reason.code().to_string());
        let info = ErrorInfo { reason: reason.name().to_owned(), domain: DOMAIN.to_owned(), metadata };
        let any = Any { type_url: ERROR_INFO.to_owned(), value: info.encode_to_vec() };
        let details = Details { code: code.into(), message: message.clone(), details: vec![any] };
        Status::with_details(code, message, details.encode_to_vec().into())
    }

    /// Appends this cause to `text` as a tag, such as `[BLOCK_PRUNED|first_kept=9|height=2]`. The client's
    /// errors have room only for a text, so that is how they carry their causes.
    pub fn tagged(&self, text: &str) -> String {
        let escaped = |text: &String| ESCAPES.iter().fold(text.clone(), |text, (a, b)| text.replace(a, b));
        let figures =
            self.figures.iter().map(|(name, value)| format!("|{}={}", escaped(name), escaped(value)));
        format!("{} [{}{}]", Self::defused(text), self.reason.name(), String::from_iter(figures))
    }

    /// The causes with which `text` is tagged. An error can quote several gateways.
    pub fn all_in(text: &str) -> impl Iterator<Item = Self> {
        tags(text).map(|(_, cause)| cause)
    }

    /// `text` without its tags.
    pub fn untagged(text: &str) -> String {
        let (mut plain, mut from) = (String::new(), 0);
        for (place, _) in tags(text) {
            plain += &text[from..place.start];
            from = place.end;
        }
        plain + &text[from..]
    }

    /// Breaks all in `text` that begins like a tag. A message may quote any key.
    pub fn defused(text: &str) -> String {
        let names = Reason::ALL.iter().map(|reason| reason.name());
        names.fold(text.to_owned(), |text, name| text.replace(&format!("[{name}"), &format!("[ {name}")))
    }
}

fn tags(text: &str) -> impl Iterator<Item = (Range<usize>, Cause)> {
    let plain = |text: &str| ESCAPES.iter().rfold(text.to_owned(), |text, (a, b)| text.replace(b, a));
    text.match_indices(" [").filter_map(move |(at, _)| {
        let (tag, _) = text[at + 2..].split('[').next()?.split_once(']')?;
        let mut parts = tag.split('|');
        let reason = Reason::named(parts.next()?)?;
        let figures = parts.filter_map(|part| part.split_once('='));
        let figures = figures.map(|(name, value)| (plain(name), plain(value))).collect();
        Some((at..at + tag.len() + 3, Cause { reason, figures }))
    })
}

/// Reads the sentences of released nodes, which send no details.
fn of_old_node(code: Code, text: &str) -> Option<Cause> {
    const SENTENCES: [(Code, &str, Reason); 13] = [
        (Code::NotFound, "lacks entry ", Reason::EntryPruned),
        (Code::NotFound, "has removed block 0", Reason::NoBlock),
        (Code::NotFound, "has removed block ", Reason::BlockPruned),
        (Code::OutOfRange, "has removed block ", Reason::BlockPruned),
        (Code::NotFound, "has no block ", Reason::NoBlock),
        (Code::Unauthenticated, "roles lack the right to ", Reason::MissingRight),
        (Code::Unauthenticated, "", Reason::NotRegistered),
        (Code::DataLoss, "a block is damaged on this replica", Reason::BlockDamaged),
        (Code::Unavailable, "this node waits to join the ledger", Reason::WaitsToJoin),
        (Code::Unavailable, "this node is stopping", Reason::Stopping),
        (Code::Unavailable, "does not vote", Reason::NotVoting),
        (Code::FailedPrecondition, "must end at a time", Reason::BadDeadline),
        (Code::FailedPrecondition, "can only be raised to", Reason::NotNextVersion),
    ];
    let (_, words, reason) =
        SENTENCES.into_iter().find(|(of, words, _)| *of == code && text.contains(words))?;
    let after = |words: &str| Some(text.split_once(words)?.1);
    let number = |words| after(words)?.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u64>().ok();
    let cause = Cause::from(reason);
    Some(match reason {
        Reason::NoBlock => cause.with("height", number(words)),
        Reason::BlockPruned => {
            cause.with("height", number(words)).with("first_kept", number("it has the blocks from "))
        }
        Reason::EntryPruned => {
            cause.with("index", number(words)).with("first_index", number("it has the entries from "))
        }
        Reason::MissingRight => {
            let scope = match after(words)? {
                right if right.starts_with("read all applications") => "all",
                right if right.contains('*') => "prefix",
                _ => "key",
            };
            cause.with("right", after(words)).with("scope", Some(scope))
        }
        _ => cause,
    })
}

#[cfg(test)]
mod tests;
