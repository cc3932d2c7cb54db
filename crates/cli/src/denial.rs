//! Explains what a client's roles or budget have stopped, and names the command that allows it.

use crate::failure::Failure;
use crate::governance::roles::arguments;
use quorate_client::{Denial, Outcome};
use quorate_crypto::public_key_to_text;
use quorate_types::roles::{KeyRange, Need, Permission, Verb};
use quorate_types::{ErrorCode, operation};

/// A gateway's refusal of a read has these words before the missing right (A14).
const LACK: &str = "roles lack the right to ";
/// A longer name does not fit into the bound of a range, so a prefix must cover it.
const LONGEST_NAME: usize = 255;

/// Returns the failure for `outcome`, if the sender's roles or budget have caused it.
pub(crate) fn of(outcome: &Outcome) -> Option<Failure> {
    let (denial, mut failure) = (outcome.denial()?, Failure::new(outcome.code()?));
    let (mut sender, mut place, mut operations) = ("CLIENT".to_owned(), String::new(), Vec::new());
    if let Some(done) = outcome.done() {
        let sent = &done.receipt.transaction.transaction;
        sender = public_key_to_text(&sent.sender);
        place = format!(" (decided in block {} index {})", done.verified.height, done.verified.index);
        operations = sent.operations().unwrap_or_default().0;
        failure = failure.txid(done.verified.id);
    } else if let Outcome::Refused { id, .. } = outcome {
        ", according to the gateways".clone_into(&mut place);
        failure = failure.txid(id);
    }
    let grant = |failure: Failure, permission: &Permission| {
        failure.fix(format!("see the key's roles: quorate client show {sender}")).fix(format!(
            "an operator can grant the right: quorate role allow ROLE {}",
            arguments(permission)
        ))
    };
    let raise = |failure: Failure| {
        failure
            .fix(format!(
                "wait, since the use drains by one budget per day; to see it: quorate client show {sender}"
            ))
            .fix("or let an operator raise the budget: quorate role budget ROLE SIZE")
    };
    Some(match denial {
        Denial::MissingRight { operation, need } => grant(
            failure
                .what(format!("this key may not {need}"))
                .why(format!("none of its roles has this right, which operation {operation} needs{place}")),
            &narrowest(operations.get(operation as usize)?.need()),
        ),
        Denial::MayNotCall { app } => grant(
            failure
                .what(format!("this key may not call the application {app:?}"))
                .why(format!("none of its roles has this right{place}")),
            &Permission { app: Some(app), verb: Verb::Call, range: None },
        ),
        Denial::OverBudget => raise(
            failure
                .what("this key has exhausted its budget")
                .why(format!("it has added as many bytes as its roles allow per day{place}")),
        ),
        other => failure.why(format!("{other}{place}")).fix(other.fix()),
    })
}

/// The least that an operator can allow in order to meet `need`.
fn narrowest(need: Need<'_>) -> Permission {
    let range = match need.name.len() > LONGEST_NAME {
        true => KeyRange::prefix(&need.name[..LONGEST_NAME]),
        false => KeyRange::key(need.name),
    };
    Permission { app: Some(operation::APP.to_owned()), verb: need.verb, range: Some(range) }
}

/// Returns the failure for a read, if the gateway's text `why` says that the key's roles do not allow
/// it. A gateway may lie, so none of its text becomes part of a command.
pub(crate) fn of_read(why: &str) -> Option<Failure> {
    let need = why.split_once(LACK)?.1.split("; ").next()?;
    let is_whole = need.starts_with("read all applications");
    let failure = Failure::new(ErrorCode::MayNotRead).what(format!("this key may not {need}"));
    let (why, right) = match is_whole {
        true => ("blocks and the outcomes of others show the data of all clients", "read --all-apps"),
        false if need.contains('*') => {
            ("none of its roles has this right; a list needs one grant for its whole prefix", "read RANGE")
        }
        false => ("none of its roles has this right", "read RANGE"),
    };
    Some(
        failure
            .why(format!("the ledger is private, and {why}"))
            .fix("see the key's roles: quorate client show CLIENT")
            .fix(format!("an operator can grant the right: quorate role allow ROLE {right}")),
    )
}
