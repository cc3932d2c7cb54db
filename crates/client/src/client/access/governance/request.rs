//! The file in which an organisation asks the operators to admit its node, or its node's new keys.
//! The file holds no secret, and a signature covers all of it, so it may travel by any route.

use quorate_crypto::{
    Claim, Ed25519Verifier, Rule, Signer, Verifier, public_key_from_text, public_key_to_text,
};
use quorate_types::layout::Writer;
use quorate_types::text_file::line_at;
use quorate_types::{Joiner, LedgerId, PublicKey, Signature, StoreId};
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::str::FromStr;

const TAG: &str = "quorate/member-request/v1";
const FORMAT: u32 = 1;

/// A request whose signatures hold.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Request {
    /// The member as it asks to be.
    pub joiner: Joiner,
    /// For a rotation, the member's present vote key, which has signed the request.
    pub replaces: Option<PublicKey>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    format: u32,
    ledger: String,
    name: String,
    peer: String,
    api: String,
    vote: String,
    transport: String,
    store: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaces: Option<String>,
    vote_proof: String,
    transport_proof: String,
    signature: String,
}

/// What the signature of a request covers. The two proofs of a [`Joiner`] leave out the addresses.
fn signed_bytes(ledger: &LedgerId, joiner: &Joiner) -> Vec<u8> {
    let mut writer = Writer::tagged(TAG);
    writer.long(&joiner.signed_bytes(ledger));
    writer.short(joiner.peer.as_bytes()).short(joiner.api.as_bytes()).finish()
}

/// Why a text is no valid request.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum RequestError {
    /// The text has more than [`Request::MAX_BYTES`].
    #[error("the text is too long for a request")]
    TooLong,
    /// The text is no TOML with the fields of a request.
    #[error("line {line}: {message}")]
    Syntax { line: usize, message: String },
    /// Another release has written the request, in this format.
    #[error("this program reads only format {FORMAT}")]
    Format(u32),
    /// A field is malformed.
    #[error("{field} cannot be read: {why}")]
    Field { field: &'static str, why: String },
    /// A field holds `text` in place of a key.
    #[error("{field} is not a public key")]
    NotAKey { field: &'static str, text: String },
    /// The request is for the ledger with this id.
    #[error("the request is for another ledger, {0}")]
    OtherLedger(LedgerId),
    /// The request was changed after it was signed.
    #[error("a signature in the request does not verify")]
    Altered,
}

/// Builds the description of a joining member, signed with `vote` and `transport`. The signatures
/// prove that the member's node owns both keys (G5).
pub fn joiner(
    ledger: &LedgerId,
    (name, store): (String, StoreId),
    (vote, transport): (&impl Signer, &impl Signer),
    (peer, api): (String, String),
) -> Joiner {
    let unsigned = Signature([0; 64]);
    let (vote_key, transport_key) = (vote.public_key(), transport.public_key());
    let mut joiner = Joiner {
        name,
        vote: vote_key,
        transport: transport_key,
        store,
        peer,
        api,
        vote_proof: unsigned,
        transport_proof: unsigned,
    };
    let bytes = joiner.signed_bytes(ledger);
    (joiner.vote_proof, joiner.transport_proof) = (vote.sign(&bytes), transport.sign(&bytes));
    joiner
}

impl Request {
    /// The longest text that is read. A request has less than 2 KiB.
    pub const MAX_BYTES: u64 = 16 * 1024;

    /// Writes a request. `signer` is the vote key of `joiner`, or for a rotation the present vote key.
    pub fn write(ledger: &LedgerId, joiner: &Joiner, signer: &impl Signer) -> String {
        let replaces = Some(signer.public_key()).filter(|key| *key != joiner.vote);
        let file = File {
            format: FORMAT,
            ledger: ledger.to_string(),
            name: joiner.name.clone(),
            peer: joiner.peer.clone(),
            api: joiner.api.clone(),
            vote: public_key_to_text(&joiner.vote),
            transport: public_key_to_text(&joiner.transport),
            store: joiner.store.to_string(),
            replaces: replaces.as_ref().map(public_key_to_text),
            vote_proof: joiner.vote_proof.to_string(),
            transport_proof: joiner.transport_proof.to_string(),
            signature: signer.sign(&signed_bytes(ledger, joiner)).to_string(),
        };
        let command = if replaces.is_some() { "rotate" } else { "add" };
        let fields = toml::to_string(&file).expect("a request must have a TOML form");
        format!(
            "# An operator proposes this request with: quorate member {command} FILE\n{}",
            fields.trim_end()
        )
    }

    /// Reads and verifies a request to `ledger`, as `quorate member request` writes it.
    ///
    /// # Errors
    /// If the text is no request to this ledger, or was changed.
    pub fn from_text(text: &str, ledger: &LedgerId) -> Result<Self, RequestError> {
        // The limit also keeps each field short enough for `Writer::short`.
        if text.len() as u64 > Self::MAX_BYTES {
            return Err(RequestError::TooLong);
        }
        let file: File = toml::from_str(text).map_err(|error| RequestError::Syntax {
            line: line_at(text, error.span()),
            message: error.message().to_owned(),
        })?;
        if file.format != FORMAT {
            return Err(RequestError::Format(file.format));
        }
        let (of_ledger, request, signature) = decode(file)?;
        if of_ledger != *ledger {
            return Err(RequestError::OtherLedger(of_ledger));
        }
        let Request { joiner, replaces } = &request;
        let claim = |key, bytes, signature| Claim::new(key, bytes, signature, Rule::Strict);
        let claims = [
            claim(joiner.vote, joiner.signed_bytes(ledger), joiner.vote_proof),
            claim(joiner.transport, joiner.signed_bytes(ledger), joiner.transport_proof),
            claim(replaces.unwrap_or(joiner.vote), signed_bytes(ledger, joiner), signature),
        ];
        if Ed25519Verifier.verify(&claims) != [true; 3] {
            return Err(RequestError::Altered);
        }
        Ok(request)
    }
}

fn decode(file: File) -> Result<(LedgerId, Request, Signature), RequestError> {
    fn parsed<T: FromStr<Err: Display>>(field: &'static str, text: &str) -> Result<T, RequestError> {
        text.parse::<T>().map_err(|error| RequestError::Field { field, why: error.to_string() })
    }
    let key = |field: &'static str, text: &str| {
        public_key_from_text(text).map_err(|_| RequestError::NotAKey { field, text: text.to_owned() })
    };
    let joiner = Joiner {
        vote: key("vote", &file.vote)?,
        transport: key("transport", &file.transport)?,
        store: parsed("store", &file.store)?,
        vote_proof: parsed("vote-proof", &file.vote_proof)?,
        transport_proof: parsed("transport-proof", &file.transport_proof)?,
        name: file.name,
        peer: file.peer,
        api: file.api,
    };
    let replaces = file.replaces.map(|text| key("replaces", &text)).transpose()?;
    Ok((parsed("ledger", &file.ledger)?, Request { joiner, replaces }, parsed("signature", &file.signature)?))
}
