//! `quorate receipt disclose`, and what `receipt verify` says about a disclosure.

use super::documents::{DISCLOSURE_VERIFY, Disclosed};
use super::{Signed, Whole, read, refused};
use crate::commands::ledger::sealing::{Open, does_not_open};
use crate::context::Context;
use crate::escape::{for_terminal, quoted};
use crate::failure::{Failure, Result};
use crate::key_names::KeyNames;
use crate::names::word;
use crate::output::time;
use crate::runtime::online;
use crate::schema::{Hash, Time};
use quorate_api::json::{Bytes, revision};
use quorate_client::sealed::{DisclosureError, SealError, Written};
use quorate_client::{Error, ErrorCode, public_key_to_text};
use quorate_proof::sealed::{VerifiedDisclosure, stored_in};
use quorate_proof::{ProofFile, ProofFileError};
use serde_json::Value;
use std::path::Path;

pub(super) const ASK_AGAIN: &str =
    "do not trust it; ask its sender for a new one from: quorate receipt disclose";
const GET_ONE: &str = "use the receipt of a sealed value's write, or that of a read: quorate kv get KEY --consistency ordered --receipt FILE";

pub(super) fn disclose(
    context: &Context,
    path: &Path,
    open: &Open,
    (operation, whole_transaction): (Option<u32>, bool),
    whole: &Whole,
) -> Result {
    let trust = whole.trust(context)?;
    let opener = open.read(context, trust.ledger())?.0.ok_or_else(|| Failure::new(ErrorCode::Usage))?;
    let opener = if whole_transaction { opener.whole_transaction() } else { opener };
    let what = format!("the value in {}", path.display());
    let cannot = |why: String| {
        Failure::new(ErrorCode::ReceiptInvalid)
            .what(format!("{} cannot be disclosed", path.display()))
            .why(why)
    };
    let proof = read(path)?;
    let ledger = proof.ledger();
    proof.check_beginning(&trust).map_err(|error| refused(path, ledger, &trust, &error))?;
    let ProofFile::Receipt(mut receipt) = proof else {
        return Err(cannot("it is not the receipt of a transaction".to_owned()).only_fix(GET_ONE));
    };
    // Whoever gets the disclosure may have only the genesis.
    receipt.handovers.retain(|handover| handover.header.epoch >= trust.members().epoch());
    receipt.handovers = [trust.handovers_to(receipt.certificate.epoch), receipt.handovers].concat();
    let disclosure = opener.disclose(&trust, receipt, operation).map_err(|error| match error {
        DisclosureError::Receipt(error) => refused(path, ledger, &trust, &ProofFileError::Receipt(error)),
        DisclosureError::Sealed(error) => does_not_open(&what, error),
        DisclosureError::OtherOperations(_) => cannot(error.to_string())
            .recoded(ErrorCode::BadInput)
            .only_fix(
                "disclose a read of the value alone: quorate kv get KEY --consistency ordered --receipt FILE",
            )
            .fix("or hand over all that quorate receipt show FILE lists: --whole-transaction"),
        DisclosureError::Ambiguous(2..) | DisclosureError::NoValue(_) => cannot(error.to_string())
            .only_fix("choose one with --operation INDEX, from 0; to list them: quorate receipt show FILE"),
        other => cannot(other.to_string()).only_fix(GET_ONE),
    })?;
    let proven =
        disclosure.verify(&trust, &open.sealed_on.sealed_on).map_err(|error| cannot(error.to_string()))?;
    if !proven.is_sent_by_author() {
        let (_, name, stored, _) = stored_in(&disclosure.receipt, Some(disclosure.operation))
            .map_err(|error| cannot(error.to_string()))?;
        let written = match proven.written_at {
            Some((height, _)) => Written::Block { height, sender: None },
            None => Written::Block { height: proven.receipt.height.get(), sender: Some(proven.sender) },
        };
        online(async {
            match context.client(None).await?.authors().check(&stored, &name, written).await {
                Ok(_) => Ok(()),
                Err(Error::Sealed(why)) => Err(does_not_open(&what, why)),
                Err(error) => Err(Failure::from(error)),
            }
        })?;
    }
    context.output.bytes_of(&Value::Null, disclosure.to_json().as_bytes());
    Ok(())
}

/// Gives `failure` the advice for a disclosure that does not verify, if `error` is about one.
pub(super) fn advised(failure: Failure, error: &ProofFileError, is_of_this_ledger: bool) -> Failure {
    match error {
        ProofFileError::Disclosure(DisclosureError::Sealed(SealError::Signature)) => failure
            .only_fix(ASK_AGAIN)
            .fix("if you know that this ledger was reopened from another, name that: --sealed-on LEDGER_ID"),
        ProofFileError::Disclosure(_) if is_of_this_ledger => failure.only_fix(ASK_AGAIN),
        _ => failure,
    }
}

pub(super) fn print(context: &Context, signed: &Signed<'_>, value: &[u8], proven: &VerifiedDisclosure) {
    let (trust, sent_by_author) = (signed.trust, proven.is_sent_by_author());
    let read_at = proven.written_at.map(|(height, index)| revision(height, index));
    let names = KeyNames::in_genesis(trust, [proven.author, proven.sender]);
    let (name, block) = (&proven.name, &proven.receipt);
    let found = DISCLOSURE_VERIFY.of(&Disclosed {
        kind: name.kind(),
        name: Bytes::of(name.bytes()),
        value: Bytes::of(value),
        author: public_key_to_text(&proven.author),
        author_name: names.get(&proven.author).map(str::to_owned),
        commitment: Hash::of(proven.commitment),
        read: proven.is_read,
        revision: read_at.clone(),
        sent_by_author,
        txid: Hash::of(block.id),
        height: block.height.get(),
        block_time: Time::of(block.time.0),
        sealed_on: Hash::of(proven.sealed_on),
        sender: names.sender(&proven.sender),
        valid: signed.valid(),
    });
    context.output.checks(&found, || {
        let verb = if proven.is_read { "held this value in" } else { "got this value in" };
        let (name, time) = (format!("{} {}", name.kind(), quoted(name.bytes())), time(block.time.0));
        let mut lines = vec![
            format!("valid  the {name} {verb} block {}  {time}", block.height),
            // Without the quotes and escapes, a value could imitate the lines below it.
            format!("  value    {:?}", for_terminal(value)),
            format!("  author   {}", names.beside(&proven.author)),
        ];
        let part = match (proven.is_read, sent_by_author) {
            (true, _) => "has only read the value",
            (false, true) => "is the author",
            (false, false) => "is not the author",
        };
        lines.push(format!("  sender   {}, who {part}", names.beside(&proven.sender)));
        lines.extend(
            read_at
                .iter()
                .map(|at| format!("  written  at revision {at}; a read does not prove who wrote it")),
        );
        if !sent_by_author {
            lines.push(
                "  caution  the author may have withdrawn the value, or its key may have been revoked"
                    .to_owned(),
            );
        }
        lines.push(format!("  ledger   {} {}", word(&trust.genesis().name), trust.ledger()));
        if proven.sealed_on != trust.ledger() {
            lines.push(format!("  sealed   on the ledger {}", proven.sealed_on));
        }
        format!("{}\n  signed   {signed}", lines.join("\n"))
    });
}
