//! `quorate receipt`: checks and shows receipts, statements and other proofs offline.

mod disclosure;
mod documents;
mod notary;
mod statement;

pub(crate) use statement::{PastValue, collect, save};

use crate::commands::ledger::sealing::{Open, SealedOn};
use crate::commands::ledger::tx::{Contents, operation_texts, result_text};
use crate::context::Context;
use crate::escape::{shell_word, shown};
use crate::failure::{Failure, Result};
use crate::governance::{Rights, rights_text};
use crate::key_names::KeyNames;
use crate::names::{word, words};
use crate::outcome::Expect;
use crate::output::time;
use crate::safe_files;
use crate::schema::{Hash, Schema, Written};
use crate::text_files;
use clap::{Args, Subcommand};
use documents::{
    DISCLOSURE_VERIFY, EXPIRY_SHOW, EXPIRY_VERIFY, ExpiryDocument, ExpiryShown, ExpiryVerified, RECEIPT_SHOW,
    RECEIPT_VERIFY, RIGHTS_SHOW, RIGHTS_VERIFY, ReceiptShown, ReceiptVerified, RightsShown, RightsVerified,
    STATE_SHOW, STATE_VERIFY, STATEMENT_SHOW, STATEMENT_VERIFY, StateDocument, StateShown, StateVerified,
    StatementShown, StatementVerified, Unverified, Valid,
};
use notary::{Claim, Found};
use quorate_client::sealed::Disclosure;
use quorate_client::{Client, ErrorCode, Expiry, ProvenOutcome, ProvenRead, TrustRoot, VerifiedReceipt};
use quorate_proof::{
    Facts, KeyProof, KeyRights, ProofFile, ProofFileError, StateProof, Subject, VerifiedProof,
};
use quorate_types::state::split_namespace;
use quorate_types::text_file::TextFileError;
use quorate_types::{LedgerId, RegistryMode, StateKey, TransactionResult, operation};
use serde_json::Value;
use statement::StatedDocument;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Check a receipt, a disclosure or another proof against the genesis, offline
    ///
    /// If the proof is valid, but its transaction has failed or expired, the exit code is 4.
    Verify {
        /// The receipt; - for stdin
        file: PathBuf,
        /// Succeed only if the proof also holds this file or its SHA-256; - for stdin
        ///
        /// The hash must be in a key, value or entry that the transaction has written, or in the request
        /// of a committed call. In the proof of a key, it must be in that key or its value. It counts as
        /// exactly 32 bytes, or as a word of 64 hex digits within any text. A value or an entry may also
        /// be the file itself.
        #[arg(long = "file", value_name = "DOCUMENT")]
        notarised: Option<PathBuf>,
        #[command(flatten)]
        sealed_on: SealedOn,
        #[command(flatten)]
        expect: Expect,
        #[command(flatten)]
        whole: Whole,
    },
    /// Prove a sealed value to somebody who is not among its readers
    ///
    /// Prints a disclosure: the receipt, with the value that its transaction has written or read. Whoever has
    /// that and the genesis can read the value and verify it. It opens no other sealed value.
    ///
    /// The receipt of the author's own write needs no gateway. For any other, the command proves that the author
    /// could send when the value was written.
    #[command(
        mut_arg("open", |open| open.required(true)),
        after_help = "Example:\n  quorate kv put deals/17 40 --for bob --receipt r.json\n  quorate receipt \
                      disclose r.json --open reader.pem > deal.json\n  quorate receipt verify deal.json"
    )]
    Disclose {
        /// The receipt; - for stdin
        file: PathBuf,
        /// Which operation, from 0. Needed if several have a sealed value
        #[arg(long, value_name = "INDEX")]
        operation: Option<u32>,
        /// Also hand over the transaction's other operations, with their names and values
        #[arg(long)]
        whole_transaction: bool,
        #[command(flatten)]
        open: Open,
        #[command(flatten)]
        whole: Whole,
    },
    /// Print the content of a receipt without checking it
    Show {
        /// The receipt; - for stdin
        file: PathBuf,
    },
}

/// The proof that has the handovers which a short one leaves out.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Whole {
    /// For a short proof: take the handovers that it leaves out from this whole receipt or proof
    #[arg(long, value_name = "FILE")]
    handovers: Option<PathBuf>,
}

impl Whole {
    /// The genesis, with the epochs that the whole proof adds.
    fn trust(&self, context: &Context) -> Result<TrustRoot> {
        let trust = context.trust()?;
        let Some(path) = &self.handovers else { return Ok(trust) };
        if path.as_os_str() == "-" {
            return Err(Failure::new(ErrorCode::Usage)
                .what("--handovers cannot read standard input")
                .why("that is kept for the short proof")
                .fix("give the path of the whole one"));
        }
        read(path)?.extend(&trust).map_err(|error| {
            invalid(path, &error.to_string()).fix(
                "give --handovers a whole proof of this ledger; to get one: quorate tx status TXID \
                 --receipt FILE",
            )
        })
    }
}

pub(crate) fn run(context: &Context, command: &Command) -> Result {
    match command {
        Command::Verify { file, notarised, sealed_on, expect, whole } => {
            verify(context, file, notarised.as_deref(), &sealed_on.sealed_on, expect, whole)
        }
        Command::Disclose { file, operation, whole_transaction, open, whole } => {
            disclosure::disclose(context, file, open, (*operation, *whole_transaction), whole)
        }
        Command::Show { file } => show(context, file),
    }
}

/// Exit code: the proof is valid, and shows that its transaction has failed or expired.
const NO_EFFECT_EXIT: u8 = 4;

/// The largest size of a proof file in bytes. The limit is high because a proof grows by up to 70
/// KiB with each epoch of the ledger.
const MAX_PROOF_BYTES: u64 = 128 * 1024 * 1024;

fn read(path: &Path) -> Result<ProofFile> {
    let text = text_files::read_at_most(path, MAX_PROOF_BYTES).map_err(|error| match error {
        TextFileError::Io(error) => Failure::io(path, &error),
        error => unreadable(path, &error.to_string()),
    })?;
    ProofFile::from_json(&text).map_err(|error| {
        let failure = unreadable(path, &error.to_string());
        match error {
            ProofFileError::Disclosure(_) => failure.fix(disclosure::ASK_AGAIN),
            ProofFileError::WholeAnswer => {
                let words = match path.as_os_str().as_bytes() {
                    b"-" => "ANSWER".to_owned(),
                    name => shell_word(name),
                };
                failure.fix(format!("save this field alone: jq -r .receipt {words} > receipt.json"))
            }
            ProofFileError::NoProof(schema) => unreadable(
                path,
                &format!("the file has the format {}, which contains no proof", word(&schema)),
            )
            .fix("to get a proof, run the original command with --receipt FILE"),
            _ if error.code() == ErrorCode::ReceiptInvalid => invalid(path, &error.to_string()),
            _ => failure,
        }
    })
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

fn invalid(path: &Path, why: &str) -> Failure {
    Failure::new(ErrorCode::ReceiptInvalid).what(format!("{} does not verify", path.display())).why(why)
}

/// Says why the proof in `path`, which names `ledger`, does not verify, and what to do.
fn refused(path: &Path, ledger: LedgerId, trust: &TrustRoot, error: &ProofFileError) -> Failure {
    let (why, is_of_this_ledger) = (error.to_string(), ledger == trust.ledger());
    let failure = match error {
        _ if !is_of_this_ledger => Failure::new(ErrorCode::ReceiptInvalid)
            .what(format!("{} is the proof of another ledger", path.display()))
            .why(why)
            .fix("name the genesis of that ledger: --genesis FILE"),
        ProofFileError::Short { .. } => invalid(path, &why)
            .fix("do not trust it yet; name a whole receipt that has these handovers: --handovers FILE"),
        _ => invalid(path, &why),
    };
    disclosure::advised(failure, error, is_of_this_ledger)
}

fn unknown_kind(path: &Path) -> Failure {
    unreadable(path, "this command does not know its kind")
}

fn verify(
    context: &Context,
    path: &Path,
    notarised: Option<&Path>,
    sealed_on: &[LedgerId],
    expect: &Expect,
    whole: &Whole,
) -> Result {
    if path == Path::new("-") && notarised == Some(path) {
        return Err(Failure::new(ErrorCode::Usage)
            .what("the receipt and --file both name standard input")
            .why("it can hold only one of them")
            .fix("give the path of the other"));
    }
    let trust = whole.trust(context)?;
    let (proof, claim) = (read(path)?, notarised.map(|file| Claim::of(file, &trust)).transpose()?);
    let ledger = proof.ledger();
    let VerifiedProof { facts, signed_by, needed, .. } =
        proof.verify(&trust, sealed_on).map_err(|error| refused(path, ledger, &trust, &error))?;
    let signed = Signed { names: signed_by, needed, trust: &trust };
    let without_effect = match &facts {
        Facts::Receipt(_, VerifiedReceipt { id, result: TransactionResult::Failed { reason, .. }, .. }) => {
            Some((ErrorCode::from(*reason), *id))
        }
        Facts::Expiry(_, verified) => Some((ErrorCode::Expired, verified.id)),
        _ => None,
    };
    match (facts, claim) {
        (Facts::Receipt(receipt, verified), claim) => {
            let held =
                claim.map(|claim| claim.in_transaction(&receipt.transaction.transaction, &verified.result));
            print_receipt(context, &signed, &ProvenOutcome::new(receipt, verified), held.transpose()?);
        }
        (Facts::State(proof), claim) => {
            let subject = proof.subject(&trust.genesis().app);
            let held = claim.map(|claim| claim.in_state(&subject)).transpose()?;
            let found = STATE_VERIFY.of(&StateVerified {
                state: StateDocument::of(&proof, &subject),
                valid: signed.valid(),
                file: held.as_ref().map(Found::document),
            });
            signed.print(context, &found, &state_text(&proof, &subject), held);
        }
        (Facts::Expiry(expiry, verified), None) => {
            let text = format!(
                "expired, never executed: its number was still unused at block {}  {}\n  tx       {}",
                verified.height,
                time(verified.time.0),
                verified.id,
            );
            let found = ExpiryVerified { expiry: ExpiryDocument::of(&expiry), valid: signed.valid() };
            signed.print(context, &EXPIRY_VERIFY.of(&found), &text, None);
        }
        (Facts::Rights(rights), None) => {
            let found = RightsVerified { rights: Rights::of(&rights), valid: signed.valid() };
            signed.print(context, &RIGHTS_VERIFY.of(&found), &rights_text(&rights), None);
        }
        (Facts::Disclosure(value, proven), None) => disclosure::print(context, &signed, &value, &proven),
        (Facts::Statement(stated), None) => {
            let found = StatementVerified { stated: StatedDocument::of(&stated), valid: signed.valid() };
            let (ledger, name) = (trust.ledger(), word(&trust.genesis().name));
            context.output.checks(&STATEMENT_VERIFY.of(&found), || {
                format!(
                    "valid  {}\n  ledger   {name} {ledger}\n  stated   by {signed} with their transport keys; no Merkle proof",
                    statement::text(&stated)
                )
            });
        }
        (Facts::Statement(_), Some(claim)) => {
            return Err(claim.refused("it is a statement of members, whose rows you can read without --file"));
        }
        (Facts::Expiry(..), Some(claim)) => {
            return Err(claim.refused("it is about a transaction that never ran"));
        }
        (Facts::Rights(_), Some(claim)) => return Err(claim.refused("it is about the rights of a client")),
        (Facts::Disclosure(..), Some(claim)) => {
            return Err(claim.refused("it is a disclosure, whose value you can read without --file"));
        }
        _ => return Err(unknown_kind(path)),
    }
    let Some((code, id)) = without_effect.filter(|_| !expect.is_any()) else { return Ok(()) };
    Err(Failure::new(code)
        .what("the proof is valid, but its transaction had no effect")
        .why(code.text().what)
        .txid(id)
        .fix("to accept the proof of any outcome, add: --expect any")
        .exiting(NO_EFFECT_EXIT))
}

fn print_receipt(context: &Context, signed: &Signed<'_>, done: &ProvenOutcome, held: Option<Found>) {
    let sender = done.receipt.transaction.transaction.sender;
    let names = KeyNames::in_genesis(signed.trust, [sender]);
    let found = RECEIPT_VERIFY.of(&ReceiptVerified {
        written: Written::of(done),
        sender: names.sender(&sender),
        valid: signed.valid(),
        file: held.as_ref().map(Found::document),
    });
    let text = format!(
        "{}  block {} index {}  {}\n  tx       {}\n  sender   {}",
        if done.failure().is_none() { "committed" } else { "failed" },
        done.verified.height,
        done.verified.index,
        time(done.verified.time.0),
        done.verified.id,
        names.beside(&sender),
    );
    signed.print(context, &found, &text, held);
}

/// The members that signed the block of a verified proof, and their ledger.
struct Signed<'t> {
    names: Vec<String>,
    /// How many members had to sign.
    needed: usize,
    trust: &'t TrustRoot,
}

impl Signed<'_> {
    fn valid(&self) -> Valid {
        Valid { valid: true, signed_by: self.names.clone(), ledger: Hash::of(self.trust.ledger()) }
    }

    /// Prints what is proven, and where the proof holds the hash of a file.
    fn print(&self, context: &Context, found: &Value, text: &str, held: Option<Found>) {
        let held = held.as_ref().map(Found::text).unwrap_or_default();
        let (name, ledger) = (word(&self.trust.genesis().name), self.trust.ledger());
        context
            .output
            .checks(found, || format!("valid  {text}\n  ledger   {name} {ledger}\n  signed   {self}{held}"));
    }
}

impl std::fmt::Display for Signed<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({} needed)", words(self.names.iter().map(String::as_str)), self.needed)
    }
}

/// Prints the access rights that `proof` shows for a key. The rights depend on the ledger's
/// registry mode, which sets who may read and who may send transactions. The proof contains the
/// mode only if the operators have changed it since the genesis. Otherwise this function takes the
/// mode from the genesis, or assumes `Closed` if no genesis is available.
fn show_key(context: &Context, path: &Path, proof: &KeyProof) -> Result {
    let registry = context.trust().map_or(RegistryMode::Closed, |trust| trust.genesis().registry);
    let rights = KeyRights::read(proof.key, &proof.state, registry);
    let rights = rights.map_err(|error| unreadable(path, &error.to_string()))?;
    let found =
        RightsShown { rights: Rights::of(&rights), unverified: Unverified::of(proof.state.header.ledger) };
    context.output.data(&RIGHTS_SHOW.of(&found), || rights_text(&rights));
    Ok(())
}

/// Describes `proof` in one line. Puts keys and values in quotes. Without quotes, a key whose name
/// is `a = 1` would look like the key `a` with the value `1`.
fn state_text(proof: &StateProof, subject: &Subject<'_>) -> String {
    let quoted = |bytes: &[u8]| format!("{:?}", shown(bytes));
    let of = |app: &str, key: &[u8]| format!("{} of {}", quoted(key), quoted(app.as_bytes()));
    let is = |value: Option<&[u8]>| value.map_or("absent".to_owned(), |value| format!("= {}", quoted(value)));
    let held = match subject {
        Subject::Key { app: operation::APP, key, value } => {
            format!("key {} {}", quoted(key), is(value.as_deref()))
        }
        Subject::Key { app, key, value } => format!("key {} {}", of(app, key), is(value.as_deref())),
        Subject::Lease(name, None) => format!("lease {} not held", quoted(name)),
        Subject::Lease(name, Some(lease)) => {
            format!("lease {} fence {} held by {}", quoted(name), lease.fence, quoted(&lease.about))
        }
        _ => {
            let named = split_namespace(&proof.key).filter(|(app, _)| !app.is_empty());
            let name = named.map_or_else(|| quoted(&proof.key), |(app, key)| of(app, key));
            format!("internal record {name} {}", is(proof.value()))
        }
    };
    let header = &proof.state.header;
    format!("{held}  at block {}  {}", header.height, time(header.time.0))
}

fn show_expiry(context: &Context, expiry: &Expiry) {
    let (transaction, header) = (&expiry.transaction.transaction, &expiry.state.header);
    let found = ExpiryShown { expiry: ExpiryDocument::of(expiry), unverified: Unverified::of(header.ledger) };
    context.output.data(&EXPIRY_SHOW.of(&found), || {
        [
            format!("txid         {}", quorate_crypto::transaction_id(transaction)),
            "outcome      expired".to_owned(),
            format!("valid_until  {}", time(transaction.valid_until.0)),
            format!("height       {}", header.height),
            format!("block_time   {}", time(header.time.0)),
            format!("ledger       {}", header.ledger),
        ]
        .join("\n")
    });
}

fn show(context: &Context, path: &Path) -> Result {
    context.output.note("not verified; to check the file against the genesis: quorate receipt verify");
    let receipt = match read(path)? {
        ProofFile::Receipt(receipt) | ProofFile::Disclosure(Disclosure { receipt, .. }) => receipt,
        ProofFile::Expiry(expiry) => {
            show_expiry(context, &expiry);
            return Ok(());
        }
        ProofFile::State(state) => {
            let subject =
                state.subject(&context.trust().map(|trust| trust.genesis().app.clone()).unwrap_or_default());
            let found = STATE_SHOW.of(&StateShown {
                state: StateDocument::of(&state, &subject),
                unverified: Unverified::of(state.state.header.ledger),
            });
            context.output.data(&found, || state_text(&state, &subject));
            return Ok(());
        }
        ProofFile::Statement(file) => {
            let stated = file.stated().map_err(|error| invalid(path, &error.to_string()))?;
            let found = StatementShown {
                stated: StatedDocument::of(&stated),
                unverified: Unverified::of(file.ledger),
            };
            context.output.data(&STATEMENT_SHOW.of(&found), || statement::text(&stated));
            return Ok(());
        }
        ProofFile::Key(key) => return show_key(context, path, &key),
        _ => return Err(unknown_kind(path)),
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
    let done = ProvenOutcome::new(receipt.clone(), claimed);
    // The sender's name comes from the genesis. If no genesis is available, omit the name.
    let names = context.trust().map(|trust| KeyNames::in_genesis(&trust, [transaction.sender]));
    let names = names.unwrap_or_default();
    let found = RECEIPT_SHOW.of(&ReceiptShown {
        written: Written::of(&done),
        sender: names.sender(&transaction.sender),
        contents: Contents::of(transaction, &receipt.result),
        unverified: Unverified::of(receipt.header.ledger),
        links: receipt.links.len(),
        certificate_height: receipt.certificate.height.get(),
    });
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

pub(super) const DOCUMENTS: &[Schema] = &[
    DISCLOSURE_VERIFY.schema(),
    EXPIRY_SHOW.schema(),
    EXPIRY_VERIFY.schema(),
    RECEIPT_SHOW.schema(),
    RECEIPT_VERIFY.schema(),
    RIGHTS_SHOW.schema(),
    RIGHTS_VERIFY.schema(),
    STATE_SHOW.schema(),
    STATE_VERIFY.schema(),
    STATEMENT_SHOW.schema(),
    STATEMENT_VERIFY.schema(),
];
