//! Explains what a client's roles or budget have stopped, and names the command that allows it.

use crate::escape::shell_word;
use crate::failure::Failure;
use quorate_client::{Denial, Operation, Outcome, ProvenOutcome};
use quorate_crypto::public_key_to_text;
use quorate_types::operation;
use quorate_types::roles::{KeyRange, Need, Permission, Verb};

/// A longer name does not fit into the bound of a range, so a prefix must cover it.
const LONGEST_NAME: usize = 255;

/// Where the outcome `done` was decided.
pub(crate) fn place_of(done: &ProvenOutcome) -> String {
    match done.withheld {
        Some(_) => "by the gateways, so no block stores it".to_owned(),
        None => format!("in block {} index {}", done.verified.height, done.verified.index),
    }
}

/// Returns the failure for `outcome`, if the sender's roles or budget have caused it.
pub(crate) fn of(outcome: &Outcome) -> Option<Failure> {
    let (denial, mut failure) = (outcome.denial()?, Failure::new(outcome.code()?));
    let (mut sender, mut place, mut operations) = ("CLIENT".to_owned(), String::new(), Vec::new());
    if let Some(done) = outcome.done() {
        let sent = done.transaction();
        sender = public_key_to_text(&sent.sender);
        place = format!(" (decided {})", place_of(done));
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
        Denial::MissingRight { operation, need }
            if matches!(operations.get(operation as usize), Some(Operation::Guard { .. })) =>
        {
            grant(
                failure
                    .what(format!("this key may not {need}"))
                    .why(format!("a write that is fenced by a lock needs this right{place}")),
                &narrowest(operations.get(operation as usize)?.need()),
            )
        }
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
        Denial::NoBudget => failure
            .what("this key may not write")
            .why(format!("its budget is zero{place}"))
            .fix(format!("see the key's roles: quorate client show {sender}"))
            .fix("an operator can give one of them a budget: quorate role budget ROLE SIZE"),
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

/// The arguments of `role allow` and `role revoke` that state `permission`.
pub(crate) fn arguments(Permission { app, verb, range }: &Permission) -> String {
    let range = range.as_ref().map(|range| shell_word(range.to_string().as_bytes()));
    let app = match app.as_deref() {
        None => Some("--all-apps".to_owned()),
        Some(app) => Some(format!("--app {}", shell_word(app.as_bytes()))),
    };
    let words = match range {
        Some(range) if range.starts_with('-') => [Some(verb.to_string()), app, Some(format!("-- {range}"))],
        range => [Some(verb.to_string()), range, app],
    };
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
