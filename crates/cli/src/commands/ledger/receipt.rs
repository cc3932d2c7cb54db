//! `quorate receipt`: checks and shows receipts, expiry proofs and state proofs offline.

mod disclosure;
mod notary;

use crate::commands::ledger::sealing::{Open, SealedOn};
use crate::commands::ledger::tx::{add_contents, operation_texts, result_text};
use crate::context::Context;
use crate::escape::{shell_word, shown};
use crate::failure::{Failure, Result};
use crate::governance::{rights_document, rights_text};
use crate::key_names::KeyNames;
use crate::names::{word, words};
use crate::outcome::{document, lease_document};
use crate::output::{bytes, time};
use crate::safe_files;
use crate::schema::{Document, Fields, RIGHTS, WRITTEN};
use crate::text_files;
use clap::Subcommand;
use notary::{Claim, Found};
use quorate_client::sealed::Disclosure;
use quorate_client::{
    Client, ErrorCode, Expiry, Lease, ProvenOutcome, ProvenRead, Receipt, TrustRoot, VerifiedReceipt,
};
use quorate_proof::{KeyProof, KeyRights, StateProof};
use quorate_types::operation::StoredValue;
use quorate_types::state::split_namespace;
use quorate_types::text_file::TextFileError;
use quorate_types::{
    BlockCertificate, Handover, LedgerId, RegistryMode, ReplicaId, StateKey, Transaction, TransactionResult,
};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Check a receipt, a disclosure or another proof against the genesis, offline
    Verify {
        /// The receipt; - for stdin
        file: PathBuf,
        /// Succeed only if the proof also holds the SHA-256 of this file; - for stdin
        ///
        /// The hash must be in a key, value or entry that the transaction has written, or in the request
        /// of a committed call. In the proof of a key, it must be in that key or its value. It counts as
        /// exactly 32 bytes, or as a word of 64 hex digits within any text.
        #[arg(long = "file", value_name = "DOCUMENT")]
        notarised: Option<PathBuf>,
        #[command(flatten)]
        sealed_on: SealedOn,
    },
    /// Prove a sealed value to somebody who is not among its readers, offline
    ///
    /// Prints a disclosure: the receipt, with the value that its transaction has written or read. Whoever has
    /// that and the genesis can read the value and verify it. It opens no other sealed value.
    #[command(
        mut_arg("open", |open| open.required(true)),
        after_help = "Example:\n  quorate kv get deals/17 --open reader.pem --receipt r.json\n  quorate receipt \
                      disclose r.json --open reader.pem > deal.json\n  quorate receipt verify deal.json"
    )]
    Disclose {
        /// The receipt; - for stdin
        file: PathBuf,
        /// Which operation, from 0. Needed if several have a sealed value
        #[arg(long, value_name = "INDEX")]
        operation: Option<u32>,
        #[command(flatten)]
        open: Open,
    },
    /// Print the content of a receipt without checking it
    Show {
        /// The receipt; - for stdin
        file: PathBuf,
    },
}

pub(crate) fn run(context: &Context, command: &Command) -> Result {
    match command {
        Command::Verify { file, notarised, sealed_on } => {
            verify(context, file, notarised.as_deref(), &sealed_on.sealed_on)
        }
        Command::Disclose { file, operation, open } => disclosure::disclose(context, file, open, *operation),
        Command::Show { file } => show(context, file),
    }
}

/// The contents of a proof file, with one variant for each kind of proof.
enum Proof {
    /// Proves the outcome of a transaction.
    Receipt(Receipt),
    /// Proves that a transaction expired without being executed.
    Expiry(Expiry),
    /// Proves the value of a key, or the holder of a lock, at a given height.
    State(StateProof),
    /// Proves the access rights of a client or operator key at a given height.
    Key(KeyProof),
    /// Proves the contents of a sealed value.
    Disclosure(Disclosure),
}

/// The largest size of a proof file in bytes. The limit is high because a proof grows by up to 70
/// KiB with each epoch of the ledger.
const MAX_PROOF_BYTES: u64 = 128 * 1024 * 1024;

/// The fields that distinguish the kinds of JSON proof files.
#[derive(Default, Deserialize)]
struct Kind {
    #[serde(default)]
    schema: String,
    /// Present if the user saved a whole response of the HTTP API. Such a response holds the
    /// receipt as text in this field.
    receipt: Option<IgnoredAny>,
}

fn read(path: &Path) -> Result<Proof> {
    let text = text_files::read_at_most(path, MAX_PROOF_BYTES).map_err(|error| match error {
        TextFileError::Io(error) => Failure::io(path, &error),
        error => unreadable(path, &error.to_string()),
    })?;
    let kind: Kind = serde_json::from_str(&text).unwrap_or_default();
    if kind.schema == Disclosure::SCHEMA {
        let read = Disclosure::from_json(&text).map(Proof::Disclosure);
        return read.map_err(|error| unreadable(path, &error.to_string()).fix(disclosure::ASK_AGAIN));
    }
    if kind.receipt.is_some() {
        let words = match path.as_os_str().as_bytes() {
            b"-" => "ANSWER".to_owned(),
            name => shell_word(name),
        };
        return Err(unreadable(
            path,
            "the file holds a node's whole response; the proof is only the field `receipt`",
        )
        .fix(format!("save this field alone: jq -r .receipt {words} > receipt.json")));
    }
    let proof = match kind.schema.as_str() {
        Expiry::SCHEMA => Expiry::from_json(&text).map(Proof::Expiry),
        StateProof::SCHEMA => StateProof::from_json(&text).map(Proof::State),
        KeyProof::SCHEMA => KeyProof::from_json(&text).map(Proof::Key),
        other if other.starts_with("quorate.") && other != Receipt::SCHEMA => {
            return Err(unreadable(
                path,
                &format!("the file has the format {}, which contains no proof", word(other)),
            )
            .fix("to get a proof, run the original command with --receipt FILE"));
        }
        _ => Receipt::from_json(&text).map(Proof::Receipt),
    };
    proof.map_err(|error| match has_other_result(&text) {
        true => Failure::new(ErrorCode::ReceiptInvalid)
            .what(format!("{} does not verify", path.display()))
            .why("its result belongs to another transaction, so one of the two was altered"),
        false => unreadable(path, &error.to_string()),
    })
}

/// Whether `text` has the transaction and the result of a receipt, and they do not belong together.
fn has_other_result(text: &str) -> bool {
    #[derive(Deserialize)]
    struct Parts {
        transaction: String,
        result: String,
    }
    let ids = || {
        let parts: Parts = serde_json::from_str(text).ok()?;
        let transaction = Transaction::from_signed_bytes(&hex::decode(parts.transaction).ok()?).ok()?;
        let (id, _) = TransactionResult::from_leaf_bytes(&hex::decode(parts.result).ok()?).ok()?;
        Some((id, quorate_crypto::transaction_id(&transaction)))
    };
    ids().is_some_and(|(of_result, of_transaction)| of_result != of_transaction)
}

/// Writes the proof of `key`'s value to `path`. `key` must be the first key in `read`.
pub(crate) fn write_proof(client: &Client, key: &StateKey<'_>, read: &ProvenRead, path: &Path) -> Result {
    let handovers = client.trust().handovers_to(read.state.certificate.epoch);
    let proof = StateProof { key: key.to_bytes(), state: read.state.clone(), handovers };
    safe_files::write(path, proof.to_json()).map_err(|error| Failure::io(path, &error))
}

fn unreadable(path: &Path, why: &str) -> Failure {
    Failure::new(ErrorCode::ProofUnreadable)
        .what(format!("{} cannot be read as a proof", path.display()))
        .why(why)
}

fn refused(path: &Path, ledger: LedgerId, trust: &TrustRoot, why: &str) -> Failure {
    let failure = Failure::new(ErrorCode::ReceiptInvalid);
    if ledger != trust.ledger() {
        return failure
            .what(format!("{} is the proof of another ledger", path.display()))
            .why(why)
            .fix("name the genesis of that ledger: --genesis FILE");
    }
    failure.what(format!("{} does not verify", path.display())).why(why)
}

fn verify(context: &Context, path: &Path, notarised: Option<&Path>, sealed_on: &[LedgerId]) -> Result {
    if path == Path::new("-") && notarised == Some(path) {
        return Err(Failure::new(ErrorCode::Usage)
            .what("the receipt and --file both name standard input")
            .why("it can hold only one of them")
            .fix("give the path of the other"));
    }
    let trust = context.trust()?;
    let (proof, claim) = (read(path)?, notarised.map(Claim::of).transpose()?);
    let receipt = match (proof, &claim) {
        (Proof::Receipt(receipt), _) => receipt,
        (Proof::State(state), _) => return verify_state(context, path, &trust, &state, claim.as_ref()),
        (Proof::Disclosure(one), _) => {
            return disclosure::verify(context, (path, &one), (&trust, sealed_on), claim.as_ref());
        }
        (Proof::Expiry(expiry), None) => return verify_expiry(context, path, &trust, &expiry),
        (Proof::Key(key), None) => return verify_key(context, path, &trust, &key),
        (Proof::Expiry(_), Some(claim)) => {
            return Err(claim.refused("it is about a transaction that never ran"));
        }
        (Proof::Key(_), Some(claim)) => return Err(claim.refused("it is about the rights of a client")),
    };
    let verified = receipt
        .verify(&trust)
        .map_err(|error| refused(path, receipt.header.ledger, &trust, &error.to_string()))?;
    let signed = Signed::new(&trust, &receipt.handovers, &receipt.certificate, &verified.signers);
    let held = claim
        .map(|claim| claim.in_transaction(&receipt.transaction.transaction, &verified.result))
        .transpose()?;
    let done = ProvenOutcome { receipt, verified };
    let mut found = document("quorate.receipt.verify.v1", &done);
    found["valid"] = json!(true);
    found["signed_by"] = json!(signed.names);
    found["ledger"] = json!(trust.ledger().to_string());
    let sender = done.receipt.transaction.transaction.sender;
    let names = KeyNames::in_genesis(&trust, [sender]);
    names.add_sender(&mut found, &sender);
    let held = add_file(&mut found, held);
    context.output.checks(&found, || {
        let outcome = if done.failure().is_none() { "committed" } else { "failed" };
        format!(
            "valid  {outcome}  block {} index {}  {}\n  tx       {}\n  sender   {}\n  \
             ledger   {} {}\n  signed   {signed}{held}",
            done.verified.height,
            done.verified.index,
            time(done.verified.time.0),
            done.verified.id,
            names.beside(&sender),
            word(&trust.genesis().name),
            trust.ledger(),
        )
    });
    Ok(())
}

/// Adds to `document` where the proof holds the hash of a file, and returns the same as text.
fn add_file(document: &mut Value, held: Option<Found>) -> String {
    let Some(held) = held else { return String::new() };
    document["file"] = held.document();
    held.text()
}

/// The members that signed the block of a verified proof.
struct Signed {
    names: Vec<String>,
    /// How many members had to sign.
    needed: usize,
}

impl Signed {
    fn new(
        trust: &TrustRoot,
        handovers: &[Handover],
        certificate: &BlockCertificate,
        signers: &[ReplicaId],
    ) -> Self {
        let mut trust = trust.clone();
        for handover in handovers {
            // Errors from `follow` can be ignored: verifying the proof has already checked these
            // handovers.
            let _ = trust.follow(handover);
        }
        let members = trust.members_of(certificate.epoch).unwrap_or_else(|| trust.members());
        let signers = signers.iter().filter_map(|signer| members.get(*signer));
        Self {
            names: signers.map(|member| member.name.clone()).collect(),
            needed: members.quorums().strong(),
        }
    }
}

impl std::fmt::Display for Signed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({} needed)", words(self.names.iter().map(String::as_str)), self.needed)
    }
}

fn verify_expiry(context: &Context, path: &Path, trust: &TrustRoot, expiry: &Expiry) -> Result {
    let verified = expiry
        .verify(trust)
        .map_err(|error| refused(path, expiry.state.header.ledger, trust, &error.to_string()))?;
    let (handovers, certificate) = (&expiry.handovers, &expiry.state.certificate);
    let signed = Signed::new(trust, handovers, certificate, &verified.signers);
    let mut found = expiry_document("quorate.expiry.verify.v1", expiry);
    found["valid"] = json!(true);
    found["signed_by"] = json!(signed.names);
    context.output.checks(&found, || {
        format!(
            "valid  expired, never executed: its number was still unused at block {}  {}\n  tx       {}\n  \
             ledger   {} {}\n  signed   {signed}",
            verified.height,
            time(verified.time.0),
            verified.id,
            word(&trust.genesis().name),
            trust.ledger(),
        )
    });
    Ok(())
}

fn verify_state(
    context: &Context,
    path: &Path,
    trust: &TrustRoot,
    proof: &StateProof,
    claim: Option<&Claim>,
) -> Result {
    let signers = proof
        .verify(trust)
        .map_err(|error| refused(path, proof.state.header.ledger, trust, &error.to_string()))?;
    let signed = Signed::new(trust, &proof.handovers, &proof.state.certificate, &signers);
    let held = claim.map(|claim| match subject(proof) {
        Subject::Value(key, value) => claim.in_state(&proof.key, &key, value.as_deref()),
        Subject::Lease(..) => Err(claim.refused("it is about a lock")),
    });
    let mut found = state_document("quorate.state.verify.v1", proof);
    let held = add_file(&mut found, held.transpose()?);
    found["valid"] = json!(true);
    found["signed_by"] = json!(signed.names);
    context.output.checks(&found, || {
        format!(
            "valid  {}\n  ledger   {} {}\n  signed   {signed}{held}",
            state_text(proof),
            word(&trust.genesis().name),
            trust.ledger(),
        )
    });
    Ok(())
}

fn verify_key(context: &Context, path: &Path, trust: &TrustRoot, proof: &KeyProof) -> Result {
    let (rights, signers) = proof
        .verify(trust)
        .map_err(|error| refused(path, proof.state.header.ledger, trust, &error.to_string()))?;
    let signed = Signed::new(trust, &proof.handovers, &proof.state.certificate, &signers);
    let mut found = rights_document("quorate.rights.verify.v1", &rights);
    found["valid"] = json!(true);
    found["signed_by"] = json!(signed.names);
    found["ledger"] = json!(trust.ledger().to_string());
    context.output.checks(&found, || {
        let (text, name, ledger) = (rights_text(&rights), word(&trust.genesis().name), trust.ledger());
        format!("valid  {text}\n  ledger   {name} {ledger}\n  signed   {signed}")
    });
    Ok(())
}

/// Prints the access rights that `proof` shows for a key. The rights depend on the ledger's
/// registry mode, which sets who may read and who may send transactions. The proof contains the
/// mode only if the operators have changed it since the genesis. Otherwise this function takes the
/// mode from the genesis, or assumes `Closed` if no genesis is available.
fn show_key(context: &Context, path: &Path, proof: &KeyProof) -> Result {
    let registry = context.trust().map_or(RegistryMode::Closed, |trust| trust.genesis().registry);
    let rights = KeyRights::read(proof.key, &proof.state, registry);
    let rights = rights.map_err(|error| unreadable(path, &error.to_string()))?;
    let mut found = rights_document("quorate.rights.show.v1", &rights);
    mark_unverified(&mut found);
    found["ledger"] = json!(proof.state.header.ledger.to_string());
    context.output.data(&found, || rights_text(&rights));
    Ok(())
}

/// What a state proof says: the value of a key, or the holder of a lock.
enum Subject {
    /// A key and its value. The value is `None` if the key is not set. For applications other than
    /// `kv`, the key and the value are the raw bytes in the state.
    Value(Vec<u8>, Option<Vec<u8>>),
    /// The name of a lock, and its lease. The lease is `None` if the lock is free.
    Lease(Vec<u8>, Option<Lease>),
}

fn subject(proof: &StateProof) -> Subject {
    let (leaf, at) = (proof.value(), proof.state.header.time);
    let below = |key: StateKey<'_>| proof.key.strip_prefix(&key.to_bytes()[..]).map(<[u8]>::to_vec);
    if let Some(key) = below(StateKey::Kv(b"")) {
        let stored = leaf.and_then(|leaf| StoredValue::from_bytes(leaf).ok());
        Subject::Value(key, stored.filter(|stored| stored.holds_at(at)).map(|stored| stored.value))
    } else if let Some(name) = below(StateKey::Lease(b"")) {
        let lease = leaf.and_then(|leaf| Lease::from_bytes(leaf).ok());
        Subject::Lease(name, lease.filter(|lease| lease.holds_at(at)))
    } else {
        Subject::Value(proof.key.clone(), leaf.map(<[u8]>::to_vec))
    }
}

/// Describes `proof` in one line. Puts keys and values in quotes. Without quotes, a key whose name
/// is `a = 1` would look like the key `a` with the value `1`.
fn state_text(proof: &StateProof) -> String {
    let quoted = |bytes: &[u8]| format!("{:?}", shown(bytes));
    // Outside `kv`, a key begins with the name of its application. The ledger's own keys have none.
    let named = |key: &[u8]| match split_namespace(key) {
        Some((app, rest)) if key == proof.key && !app.is_empty() => {
            format!("{} of {}", quoted(rest), quoted(app.as_bytes()))
        }
        _ => quoted(key),
    };
    let held = match subject(proof) {
        Subject::Value(key, None) => format!("key {} absent", named(&key)),
        Subject::Value(key, Some(value)) => format!("key {} = {}", named(&key), quoted(&value)),
        Subject::Lease(name, None) => format!("lease {} not held", quoted(&name)),
        Subject::Lease(name, Some(lease)) => {
            format!("lease {} fence {} held by {}", quoted(&name), lease.fence, quoted(&lease.about))
        }
    };
    let header = &proof.state.header;
    format!("{held}  at block {}  {}", header.height, time(header.time.0))
}

fn state_document(schema: &str, proof: &StateProof) -> Value {
    let header = &proof.state.header;
    let mut document = json!({
        "schema": schema,
        "height": header.height.get(),
        "block_time": time(header.time.0),
        "signers": proof.state.certificate.signatures.iter().map(|(signer, _)| signer.get()).collect::<Vec<_>>(),
        "ledger": header.ledger.to_string(),
    });
    match subject(proof) {
        Subject::Value(key, value) => {
            document["key"] = bytes(&key);
            document["value"] = json!(value.as_deref().map(bytes));
        }
        Subject::Lease(name, lease) => {
            document["name"] = bytes(&name);
            document["lease"] = json!(lease.as_ref().map(lease_document));
        }
    }
    document
}

fn expiry_document(schema: &str, expiry: &Expiry) -> Value {
    let (transaction, header) = (&expiry.transaction.transaction, &expiry.state.header);
    json!({
        "schema": schema,
        "txid": quorate_crypto::transaction_id(transaction).to_string(),
        "outcome": "expired",
        "valid_until": time(transaction.valid_until.0),
        "height": header.height.get(),
        "block_time": time(header.time.0),
        "signers": expiry.state.certificate.signatures.iter().map(|(signer, _)| signer.get()).collect::<Vec<_>>(),
        "ledger": header.ledger.to_string(),
    })
}

fn mark_unverified(document: &mut serde_json::Value) {
    document["verified"] = json!(false);
    document["unproven"] = json!(["*"]);
}

fn show_expiry(context: &Context, expiry: &Expiry) {
    let mut found = expiry_document("quorate.expiry.show.v1", expiry);
    mark_unverified(&mut found);
    context.output.data(&found, || {
        ["txid", "outcome", "valid_until", "height", "block_time", "ledger"]
            .map(|field| format!("{field:<12} {}", found[field].to_string().trim_matches('"')))
            .join("\n")
    });
}

fn show(context: &Context, path: &Path) -> Result {
    context.output.note("not verified; to check the file against the genesis: quorate receipt verify");
    let receipt = match read(path)? {
        Proof::Receipt(receipt) | Proof::Disclosure(Disclosure { receipt, .. }) => receipt,
        Proof::Expiry(expiry) => {
            show_expiry(context, &expiry);
            return Ok(());
        }
        Proof::State(state) => {
            let mut found = state_document("quorate.state.show.v1", &state);
            mark_unverified(&mut found);
            context.output.data(&found, || state_text(&state));
            return Ok(());
        }
        Proof::Key(key) => return show_key(context, path, &key),
    };
    let transaction = &receipt.transaction.transaction;
    let claimed = VerifiedReceipt {
        id: quorate_crypto::transaction_id(transaction),
        height: receipt.header.height,
        index: receipt.transaction_path.index,
        time: receipt.header.time,
        result: receipt.result.clone(),
        signers: receipt.certificate.signatures.iter().map(|(signer, _)| *signer).collect(),
    };
    let done = ProvenOutcome { receipt: receipt.clone(), verified: claimed };
    let mut found = document("quorate.receipt.show.v1", &done);
    mark_unverified(&mut found);
    found["ledger"] = json!(receipt.header.ledger.to_string());
    found["links"] = json!(receipt.links.len());
    found["certificate_height"] = json!(receipt.certificate.height.get());
    add_contents(&mut found, transaction, &receipt.result);
    // The sender's name comes from the genesis. If no genesis is available, omit the name.
    let names = context.trust().map(|trust| KeyNames::in_genesis(&trust, [transaction.sender]));
    let names = names.unwrap_or_default();
    names.add_sender(&mut found, &transaction.sender);
    context.output.data(&found, || {
        let mut lines = vec![
            format!("tx       {}", done.verified.id),
            format!("outcome  {}", result_text(&receipt.result)),
            format!(
                "block    {} index {}  {}",
                done.verified.height,
                done.verified.index,
                time(done.verified.time.0)
            ),
            format!("ledger   {}", receipt.header.ledger),
            format!("sender   {}", names.beside(&transaction.sender)),
            format!("signers  {}, of block {}", done.verified.signers.len(), receipt.certificate.height),
        ];
        lines.extend(operation_texts(transaction, &receipt.result).map(|text| format!("op       {text}")));
        lines.join("\n")
    });
    Ok(())
}

const EXPIRY: Fields = &[
    ("txid", "hash"),
    ("outcome", "string"),
    ("valid_until", "time"),
    ("height", "integer"),
    ("block_time", "time"),
    ("signers", "integers"),
    ("ledger", "hash"),
];

/// The fields of a state proof. A proof for a key has `key` and `value`. A proof for a lock has
/// `name` and `lease`.
const STATE: Fields = &[
    ("key?", "bytes"),
    ("value?", "bytes|null"),
    ("name?", "bytes"),
    ("lease?", "lease|null"),
    ("height", "integer"),
    ("block_time", "time"),
    ("signers", "integers"),
    ("ledger", "hash"),
];

/// Where a proof holds the hash of the file that `--file` names.
const FILE: (&str, &str) =
    ("file?", "{sha256: hash, operation: integer|null, kind: string, name: bytes, part: string}");

pub(super) const DOCUMENTS: &[Document] = &[
    disclosure::DOCUMENT,
    ("rights.show", RIGHTS, &[("verified", "boolean"), ("ledger", "hash")]),
    ("rights.verify", RIGHTS, &[("valid", "boolean"), ("signed_by", "strings"), ("ledger", "hash")]),
    ("expiry.show", EXPIRY, &[("verified", "boolean")]),
    ("expiry.verify", EXPIRY, &[("valid", "boolean"), ("signed_by", "strings")]),
    (
        "receipt.show",
        WRITTEN,
        &[
            ("verified", "boolean"),
            ("ledger", "hash"),
            ("links", "integer"),
            ("app?", "string"),
            ("payload?", "bytes"),
            ("certificate_height", "integer"),
            ("operations", "[operation]|null"),
            ("sender", "string"),
            ("sender_name", "any"),
        ],
    ),
    (
        "receipt.verify",
        WRITTEN,
        &[
            ("valid", "boolean"),
            FILE,
            ("signed_by", "strings"),
            ("ledger", "hash"),
            ("sender", "string"),
            ("sender_name", "any"),
        ],
    ),
    ("state.show", STATE, &[("verified", "boolean")]),
    ("state.verify", STATE, &[("valid", "boolean"), ("signed_by", "strings"), FILE]),
];
