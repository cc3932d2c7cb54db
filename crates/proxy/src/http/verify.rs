//! `verify`: checks a proof file against the genesis, and says what it proves.

use super::Service;
use super::body::{Json, Text};
use super::bytes::split;
use super::operations::{Flat, Held};
use super::problem::{Problem, beginning};
use super::sealing::ledger_ids;
use super::writes::Outcome;
use axum::extract::State;
use axum::http::StatusCode;
use quorate_api::json::revision;
use quorate_client::{
    ErrorCode, LedgerId, ProvenOutcome, StateProof, Transaction, TrustRoot, public_key_to_text,
};
use quorate_proof::sealed::{DisclosureError, Name, SealError, VerifiedDisclosure};
use quorate_proof::{Facts, ProofFile, ProofFileError, Subject, VerifiedProof};
use quorate_types::state::split_namespace;
use quorate_types::{coord, operation};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A proof grows with the transaction, its output, and the epochs of the ledger.
const MAX_BYTES: usize = 16 << 20;
const WHAT_TO_SEND: &str = "send the `receipt` of `submit` or the `proof` of `get` in the field `proof`; or save \
    it with `jq -r .receipt`, and send that file";

/// The body may also be the file itself.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct VerifyRequest {
    /// The text of a proof file, such as the `receipt` of `submit` or the `proof` of `get`.
    proof: String,
    /// For a disclosure: the ids of ledgers from which this one was reopened, and on which the value may be sealed.
    #[serde(default)]
    sealed_on: Vec<String>,
    /// With `committed`, the default, the proof of a failed or expired transaction gets 409. With `any`, 200.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    expect: Expected,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Expected {
    #[default]
    Committed,
    Any,
}

#[derive(Deserialize)]
struct Kind {
    schema: Option<String>,
}

/// What a valid proof shows. Check that it is about the transaction or key that you expect.
#[derive(Default, Serialize, ToSchema)]
pub(super) struct Proven {
    /// `receipt` or `expiry` for a transaction, `state` for a key or a lease, `rights` for a public key, or
    /// `disclosure` for a sealed value.
    kind: &'static str,
    /// The block that the members have signed, and its ledger time.
    height: u64,
    time_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<Outcome>,
    /// The key that has signed the transaction, or whose rights are proven.
    #[serde(skip_serializing_if = "Option::is_none")]
    sender: Option<String>,
    /// The application of the transaction or the key. Empty for the ledger's own records.
    #[serde(skip_serializing_if = "Option::is_none")]
    app: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    operations: Option<Vec<Flat>>,
    /// What the transaction has sent to a contract or an application.
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hex: Option<String>,
    /// The name of a lease, in place of `key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name_hex: Option<String>,
    /// The topic of a disclosed entry, in place of `key`. The entry is in `value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_hex: Option<String>,
    /// Who has sealed a disclosed value. Unless `sent_by_author`, this key may have been revoked before it did.
    #[serde(skip_serializing_if = "Option::is_none")]
    author: Option<String>,
    /// Whether the transaction has only read the disclosed value.
    #[serde(skip_serializing_if = "Option::is_none")]
    read: Option<bool>,
    /// For such a read: the place of the write that it has found. A read does not prove who sent that.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<String>,
    /// Whether the author has written the disclosed value by this transaction. Otherwise somebody may have put
    /// back what the author had withdrawn.
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_by_author: Option<bool>,
    /// True if `key` and `value` are those of an internal record, and not what a client has written.
    #[serde(skip_serializing_if = "Option::is_none")]
    internal: Option<bool>,
    /// Whether the key was set, or the lease held.
    #[serde(skip_serializing_if = "Option::is_none")]
    found: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_hex: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<Held>,
    /// The rights of `sender`.
    #[serde(skip_serializing_if = "Option::is_none")]
    may_send: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    may_read: Option<bool>,
}

/// Checks a proof file against the genesis, without asking any node
#[utoipa::path(post, path = "/verify", request_body = VerifyRequest, responses(
    (status = 200, description = "What the file proves", body = Proven),
    (status = 409, description = "The file is valid, but its transaction has failed or expired. `outcome` says which"),
    (status = 422, description = "The file is no proof, or does not verify"),
))]
pub(super) async fn verify(
    State(service): State<Service>,
    body: Text<MAX_BYTES>,
) -> Result<Json<Proven>, Problem> {
    let (trust, turn) = (service.0.client.trust(), service.0.verifying.clone().acquire_owned().await);
    let checked = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        let wrong = |problem: Problem| problem.fix(WHAT_TO_SEND);
        if body.parse::<Kind>().map_err(wrong)?.schema.is_some() {
            return proven(&trust, &body.text, &[], Expected::Committed);
        }
        let VerifyRequest { proof, sealed_on, expect } = body.parse().map_err(wrong)?;
        proven(&trust, &proof, &ledger_ids(&sealed_on)?, expect)
    });
    checked.await.map_err(|_| Problem::busy("it is stopping"))?.map(Json)
}

fn refused(error: ProofFileError) -> Problem {
    let (code, why) = (error.code(), beginning(error.to_string()));
    let problem = Problem::new(StatusCode::UNPROCESSABLE_ENTITY, code, why);
    match code {
        ErrorCode::ProofUnreadable => problem.fix(WHAT_TO_SEND),
        _ if matches!(error, ProofFileError::Short { .. }) => problem
            .titled("the proxy does not know the proof's epoch")
            .fix("do not trust it yet: send a whole proof, or try again once the proxy's /health passes"),
        _ if matches!(error, ProofFileError::Disclosure(DisclosureError::Sealed(SealError::Signature))) => {
            problem.titled("the proof is invalid").fix(
                "do not trust it; if you know that this ledger was reopened from another, send the file in \
                 `proof`, and that ledger's id in `sealed_on`",
            )
        }
        _ => problem.titled("the proof is invalid").fix("do not trust it"),
    }
}

fn without_effect(code: ErrorCode, outcome: Outcome) -> Problem {
    let mut problem = Problem::new(StatusCode::CONFLICT, code, code.text().what)
        .titled("the proof is valid, but its transaction had no effect")
        .fix("to check the proof of any outcome, send the file in `proof`, with \"expect\": \"any\"");
    problem.0.outcome = Some(outcome);
    problem
}

fn proven(
    trust: &TrustRoot,
    text: &str,
    sealed_on: &[LedgerId],
    expect: Expected,
) -> Result<Proven, Problem> {
    let VerifiedProof { facts, height, time, .. } =
        ProofFile::from_json(text).and_then(|file| file.verify(trust, sealed_on)).map_err(refused)?;
    let block = (height, time.0);
    Ok(match facts {
        Facts::Receipt(receipt, verified) => {
            let done = ProvenOutcome::new(receipt, verified);
            if let Some((reason, _)) = done.failure().filter(|_| expect == Expected::Committed) {
                return Err(without_effect(reason.into(), Outcome::executed(&done)));
            }
            let proven = Proven { outcome: Some(Outcome::executed(&done)), ..Proven::at("receipt", block) };
            proven.with_content(done.receipt.transaction.transaction)
        }
        Facts::Expiry(expiry, _) if expect == Expected::Committed => {
            return Err(without_effect(ErrorCode::Expired, Outcome::expired(&expiry)));
        }
        Facts::Expiry(expiry, _) => {
            let proven = Proven { outcome: Some(Outcome::expired(&expiry)), ..Proven::at("expiry", block) };
            proven.with_content(expiry.transaction.transaction)
        }
        Facts::State(proof) => Proven::at("state", block).with_leaf(&proof, &trust.genesis().app),
        Facts::Rights(rights) => {
            let (may_send, may_read) = (Some(rights.may_send()), Some(rights.may_read()));
            let sender = Some(public_key_to_text(&rights.key));
            Proven { sender, may_send, may_read, ..Proven::at("rights", block) }
        }
        Facts::Disclosure(value, verified) => Proven::at("disclosure", block).with_sealed(value, verified),
        Facts::Statement(_) => {
            let why = "the file is a statement of members, whose rows this route cannot show";
            let problem = Problem::new(StatusCode::UNPROCESSABLE_ENTITY, ErrorCode::ProofUnreadable, why);
            return Err(problem.fix("check it with: quorate receipt verify FILE"));
        }
        _ => return Err(refused(ProofFileError::NoProof(String::new()))),
    })
}

impl Proven {
    fn at(kind: &'static str, (height, time_ms): (u64, u64)) -> Self {
        Self { kind, height, time_ms, ..Self::default() }
    }

    fn with_content(self, transaction: Transaction) -> Self {
        let operations =
            transaction.operations().map(|all| Vec::from_iter(all.0.into_iter().map(Flat::from)));
        let (request, request_hex) = split(operations.is_none().then_some(transaction.payload));
        let (sender, app) = (Some(public_key_to_text(&transaction.sender)), Some(transaction.app));
        Self { sender, app, operations, request, request_hex, ..self }
    }

    fn with_key(self, app: &str, key: &[u8], value: Option<Vec<u8>>) -> Self {
        let (found, (key, key_hex), (value, value_hex)) =
            (Some(value.is_some()), split(Vec::from(key)), split(value));
        Self { app: Some(app.to_owned()), found, key, key_hex, value, value_hex, ..self }
    }

    fn with_leaf(self, proof: &StateProof, genesis_app: &str) -> Self {
        match proof.subject(genesis_app) {
            Subject::Key { app, key, value } => self.with_key(app, key, value),
            Subject::Lease(name, lease) => {
                let ((name, name_hex), app) = (split(Vec::from(name)), Some(operation::APP.to_owned()));
                Self {
                    app,
                    name,
                    name_hex,
                    found: Some(lease.is_some()),
                    lease: lease.map(Held::from),
                    ..self
                }
            }
            _ => {
                // Programs that do not know `internal` must not take a record for a key of its application.
                let is_distinct = |(app, key): &(&str, &[u8])| {
                    *app != operation::APP && coord::check_leaf(genesis_app, app, key).is_ok()
                };
                let (app, key) = split_namespace(&proof.key).filter(is_distinct).unwrap_or(("", &proof.key));
                Self { internal: Some(true), ..self.with_key(app, key, proof.value().map(<[u8]>::to_vec)) }
            }
        }
    }

    fn with_sealed(self, value: Vec<u8>, verified: VerifiedDisclosure) -> Self {
        let [author, sender] = [verified.author, verified.sender].map(|key| Some(public_key_to_text(&key)));
        let keyed = self.with_key(operation::APP, verified.name.bytes(), Some(value));
        let sent_by_author = Some(verified.is_sent_by_author());
        let revision = verified.written_at.map(|(height, index)| revision(height, index));
        let proven = Self { author, sender, sent_by_author, revision, read: Some(verified.is_read), ..keyed };
        match verified.name {
            Name::Key(_) => proven,
            _ => Self { key: None, key_hex: None, topic: proven.key, topic_hex: proven.key_hex, ..proven },
        }
    }
}
