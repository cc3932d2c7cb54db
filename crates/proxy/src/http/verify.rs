//! `verify`: checks a proof file against the genesis, and says what it proves.

use super::Service;
use super::body::{Json, Text};
use super::bytes::split;
use super::operations::{Flat, Held};
use super::problem::Problem;
use super::writes::Outcome;
use axum::extract::State;
use axum::http::StatusCode;
use quorate_client::{
    ErrorCode, Expiry, Header, KeyProof, Lease, ProvenOutcome, Receipt, StateKey, StateProof, StoredValue,
    Transaction, TrustRoot, public_key_to_text,
};
use quorate_types::state::split_namespace;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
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
}

#[derive(Deserialize)]
struct Kind {
    schema: Option<String>,
}

/// What a valid proof shows. Check that it is what you expect: a failed transaction has a receipt too.
#[derive(Default, Serialize, ToSchema)]
pub(super) struct Proven {
    /// `receipt` or `expiry` for a transaction, `state` for a key or a lease, or `rights` for a public key.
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
        match body.parse::<Kind>().map_err(wrong)?.schema {
            Some(_) => proven(&trust, &body.text),
            None => proven(
                &trust,
                body.parse::<VerifyRequest>().map_err(wrong)?.proof.trim_start_matches('\u{feff}'),
            ),
        }
    });
    checked.await.map_err(|_| Problem::busy("it is stopping"))?.map(Json)
}

fn refused(code: ErrorCode, why: impl Display) -> Problem {
    Problem::new(
        StatusCode::UNPROCESSABLE_ENTITY,
        code,
        why.to_string().chars().take(600).collect::<String>(),
    )
}

fn unreadable(why: impl Display) -> Problem {
    refused(ErrorCode::ProofUnreadable, why).fix(WHAT_TO_SEND)
}

fn invalid(why: impl Display) -> Problem {
    refused(ErrorCode::ReceiptInvalid, why).titled("the proof is invalid").fix("do not trust it")
}

fn proven(trust: &TrustRoot, text: &str) -> Result<Proven, Problem> {
    match serde_json::from_str::<Kind>(text).map_err(unreadable)?.schema.as_deref() {
        Some(Receipt::SCHEMA) => {
            let receipt = Receipt::from_json(text).map_err(unreadable)?;
            let done = ProvenOutcome { verified: receipt.verify(trust).map_err(invalid)?, receipt };
            let proven = Proven {
                outcome: Some(Outcome::executed(&done)),
                ..Proven::at("receipt", &done.receipt.header)
            };
            Ok(proven.with_content(done.receipt.transaction.transaction))
        }
        Some(Expiry::SCHEMA) => {
            let expiry = Expiry::from_json(text).map_err(unreadable)?;
            expiry.verify(trust).map_err(invalid)?;
            let proven = Proven {
                outcome: Some(Outcome::expired(&expiry)),
                ..Proven::at("expiry", &expiry.state.header)
            };
            Ok(proven.with_content(expiry.transaction.transaction))
        }
        Some(StateProof::SCHEMA) => {
            let proof = StateProof::from_json(text).map_err(unreadable)?;
            proof.verify(trust).map_err(invalid)?;
            Ok(Proven::of_state(&proof))
        }
        Some(KeyProof::SCHEMA) => {
            let proof = KeyProof::from_json(text).map_err(unreadable)?;
            let (rights, _) = proof.verify(trust).map_err(invalid)?;
            let (may_send, may_read) = (Some(rights.may_send()), Some(rights.may_read()));
            let sender = Some(public_key_to_text(&proof.key));
            Ok(Proven { sender, may_send, may_read, ..Proven::at("rights", &proof.state.header) })
        }
        _ => Err(unreadable("its field `schema` names no kind of proof")),
    }
}

impl Proven {
    fn at(kind: &'static str, header: &Header) -> Self {
        Self { kind, height: header.height.get(), time_ms: header.time.0, ..Self::default() }
    }

    fn with_content(self, transaction: Transaction) -> Self {
        let operations =
            transaction.operations().map(|all| Vec::from_iter(all.0.into_iter().map(Flat::from)));
        let (request, request_hex) = split(operations.is_none().then_some(transaction.payload));
        let (sender, app) = (Some(public_key_to_text(&transaction.sender)), Some(transaction.app));
        Self { sender, app, operations, request, request_hex, ..self }
    }

    fn of_state(proof: &StateProof) -> Self {
        let (leaf, header) = (proof.value(), &proof.state.header);
        let below = |kind: StateKey<'_>| proof.key.strip_prefix(&kind.to_bytes()[..]).map(<[u8]>::to_vec);
        let (app, inner) = split_namespace(&proof.key).unwrap_or(("", &proof.key));
        let proven = Self { app: Some(app.to_owned()), ..Self::at("state", header) };
        if let Some(name) = below(StateKey::Lease(b"")) {
            let lease =
                leaf.and_then(|leaf| Lease::from_bytes(leaf).ok()).filter(|one| one.holds_at(header.time));
            let (name, name_hex) = split(name);
            return Self {
                name,
                name_hex,
                found: Some(lease.is_some()),
                lease: lease.map(Held::from),
                ..proven
            };
        }
        let (proven, key, value) = match below(StateKey::Kv(b"")) {
            Some(key) => {
                let stored = leaf.and_then(|leaf| StoredValue::from_bytes(leaf).ok());
                (proven, key, stored.filter(|stored| stored.holds_at(header.time)).map(|stored| stored.value))
            }
            // Other leaves of `kv`, such as a topic's, must not pass for its keys.
            None if app == quorate_types::operation::APP => {
                (Self { app: Some(String::new()), ..proven }, proof.key.clone(), leaf.map(<[u8]>::to_vec))
            }
            None => (proven, inner.to_vec(), leaf.map(<[u8]>::to_vec)),
        };
        let (found, (key, key_hex), (value, value_hex)) = (Some(value.is_some()), split(key), split(value));
        Self { found, key, key_hex, value, value_hex, ..proven }
    }
}
