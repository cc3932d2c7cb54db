//! Says why the client has not changed the members or the rules, and what the user can do about it.

use super::raising::standing::BY_MEMBERS;
use crate::failure::Failure;
use crate::names::{word, words};
use crate::outcome::committed;
use crate::output::time;
use quorate_client::governance::{ChangeError, Hindrance, LastCopy, Presence, Roll, RulesReport};
use quorate_client::raises::RaiseRefusal;
use quorate_client::{GatewayError, NotCommitted, Reason};
use quorate_crypto::public_key_to_text;
use quorate_types::{ErrorCode, raise};

const OVERRIDE: &str = "to make the change all the same, add: --allow-no-quorum";
const BEGIN_AGAIN: &str =
    "begin again, without the old approvals: quorate rules raise, or quorate rules approve";
const NOT_HELD: &str = "the members do not take the proposal";

impl From<ChangeError> for Failure {
    fn from(error: ChangeError) -> Self {
        let of_outcome =
            |error: NotCommitted| committed(error.into_outcome()).expect_err("it did not commit");
        let (failure, text) = (Self::new(error.code()), error.to_string());
        match error {
            ChangeError::Client(error) => error.into(),
            ChangeError::NotCommitted(error) => of_outcome(error),
            ChangeError::NotCurrent(error) => of_outcome(error)
                .what("nothing is proposed: an empty transaction to find the newest block did not commit"),
            ChangeError::Partly { reached, cause } => Self::from(*cause)
                .fix(format!("version {reached} is reached; the next try goes on from there")),
            ChangeError::OnlyMember => failure
                .what(text)
                .why("the new node would have no member from which to fetch the state")
                .fix("add the new member, and remove the old one once both vote")
                .fix(OVERRIDE),
            ChangeError::NoQuorum(roll) => no_quorum(failure.what(text), &roll),
            ChangeError::LastCopy(copy) => last_copy(failure, &copy),
            ChangeError::NodeAway => failure
                .what(text)
                .why("only the node itself knows how far it has caught up with the ledger")
                .fix("start the node, and add its client API address to --endpoint HOST:PORT,...")
                .fix("if the node runs, check that it can read its key files, and sign: quorate node check --dir DIR"),
            ChangeError::NodeBehind { .. } => {
                failure.what("the node that uses this directory has not caught up yet").why(text).fix(
                    "wait until quorate status shows the same height for all nodes, then run this command \
                     again",
                ).fix("a node in the state no-signer cannot catch up; if its key is lost: quorate member add --replace NAME")
            }
            ChangeError::NoReady { joiner: None, url, why } => not_following("the node", &url, &why),
            ChangeError::NoReady { joiner: Some(name), url, why } => silent_joiner(&name, &url, &why),
            ChangeError::OtherReady(name) => {
                let name = word(&name);
                failure
                    .what(format!("the text after --ready is not a statement of {name}"))
                    .why("it is for other keys, another data directory or another ledger")
                    .fix(format!(
                        "run quorate member ready on the machine of {name}, and copy its whole output"
                    ))
            }
            other => of_approvals(other, failure, text),
        }
    }
}

/// Explains what is wrong with the plan of a raise, or with its approvals. `text` is that of `error`.
fn of_approvals(error: ChangeError, failure: Failure, text: String) -> Failure {
    match error {
        ChangeError::NoSuchRules { application, known } => {
            let failure = failure
                .what(format!("the ledger has no application {} with rules of its own", word(&application)));
            match known {
                None => failure
                    .why("the built-in kv follows the ledger's own rules")
                    .fix("leave --application out"),
                Some(known) => failure
                    .why(format!("the ledger's application is {known}"))
                    .fix("use this name, or leave --application out to raise the ledger's own rules"),
            }
        }
        ChangeError::ValidTooLong => {
            failure.what("--valid-for is too long").why(text).fix("choose a shorter time")
        }
        ChangeError::NotAnApprover { key, has_operators } => {
            let (failure, key) = (failure.what(text), public_key_to_text(&key));
            match has_operators {
                true => failure.why(format!("{key} is not an operator's key")).fix(
                    "sign with the key of an operator: --key FILE; to see the operators: quorate operator \
                     list",
                ),
                false => failure
                    .why(format!("the ledger has no operators, and {key} is not a member's vote key"))
                    .fix(BY_MEMBERS),
            }
        }
        ChangeError::TooFewApprovals { needed, by, has_operators, .. } => {
            let names = if by.is_empty() { "none".to_owned() } else { words(by.iter().map(String::as_str)) };
            let who = if has_operators { "operators" } else { "members" };
            failure
                .what(text)
                .why(format!("{needed} {who} must approve the raise; approved by: {names}"))
                .fix("the operators have changed meanwhile: run this command again")
        }
        ChangeError::Expired(until) => {
            failure.what(text).why(format!("they were valid until {}", time(until.0))).fix(BEGIN_AGAIN)
        }
        ChangeError::SkipsVersion { application, active } => failure
            .what(format!("the approvals do not cover version {}", active + 1))
            .why(format!(
                "{} follows version {active} of its rules, and cannot skip one",
                raise::subject(&application)
            ))
            .fix(BEGIN_AGAIN),
        ChangeError::Withdrawn(_) => failure
            .what(text)
            .why("its proposer does not want the raise any more")
            .fix("to propose it again: quorate rules propose"),
        other => of_members(other, failure, text),
    }
}

/// Explains why the members do not take a raise. `text` is that of `error`.
fn of_members(error: ChangeError, failure: Failure, text: String) -> Failure {
    match error {
        ChangeError::ProgramTooOld { application, version, report } => {
            too_old(&application, &report, version)
        }
        ChangeError::Overtaken => failure.why(text),
        ChangeError::EpochEnds { id, .. } => failure
            .txid(id)
            .what("the members are about to change")
            .why(text)
            .fix("run this command again once the change is complete: quorate member list"),
        ChangeError::RaiseRefused(id) => failure
            .txid(id)
            .what("the ledger refused the raise")
            .why("the deadline passed, or the members or operators changed, while it was under way")
            .fix("run this command again"),
        ChangeError::MembersAway { members, errors } => {
            let errors: String =
                errors.iter().map(|(endpoint, why)| format!("; {endpoint}: {why}")).collect();
            failure
                .what(format!("no answer from {}", words(members.iter().map(String::as_str))))
                .why(format!("a raise needs every member{errors}"))
                .fix("start each such member, or add its client API with --endpoint, and try again")
        }
        ChangeError::NotDeclared { cause, members } => {
            let (what, fix) = hindrance(cause);
            let reasons = Vec::from_iter(members.iter().map(|(name, why)| format!("{}: {why}", word(name))));
            let names = words(members.iter().map(|(name, _)| name.as_str()));
            failure.what(format!("{what} {names}")).why(reasons.join("; ")).fix(fix)
        }
        ChangeError::BadProposal(refusal) => {
            failure.what(NOT_HELD).why(refusal.to_string()).fix(match refusal {
                RaiseRefusal::TooMany => "let another operator propose the raise",
                _ => "propose the raise again: quorate rules propose",
            })
        }
        ChangeError::NotHeld(why) => {
            failure.what(NOT_HELD).why(why).fix("try again; to look for the cause: quorate status")
        }
        _ => failure.what(text),
    }
}

/// The words before the members' names, and the advice.
fn hindrance(cause: Hindrance) -> (&'static str, &'static str) {
    match cause {
        Hindrance::Deadline => {
            ("the deadline is not acceptable to", "correct the clocks that quorate status warns of")
        }
        Hindrance::NotVoting => (
            "the raise needs the vote of",
            "try again once quorate status shows every member as normal or standby",
        ),
        Hindrance::Behind => (
            "the raise waits for the blocks of",
            "try again once quorate status shows the same block for all",
        ),
        _ => ("no declaration from", "try again; to look for the cause: quorate why"),
    }
}

/// The failure for a raise to `version`, which some members do not know.
fn too_old(application: &str, report: &RulesReport, version: u32) -> Failure {
    let behind = report.known.iter().filter(|(_, known)| **known < version);
    let (names, known): (Vec<&str>, Vec<u32>) = behind.map(|(name, known)| (name.as_str(), *known)).unzip();
    let (subject, known) = (raise::subject(application), known.into_iter().min().unwrap_or(report.active));
    let failure = Failure::new(ErrorCode::RulesNotRaised)
        .what(format!("the program of {} lacks version {version} of the rules", words(names)))
        .why(format!(
            "every member must know the new version, but for {subject} all know only version {known}"
        ))
        .fix("install a newer program there, and try again");
    if known > report.active { failure.fix(format!("or go less far: --to {known}")) } else { failure }
}

fn presence(presence: Presence) -> &'static str {
    match presence {
        Presence::Votes => "votes",
        Presence::Joins => "must first connect and fetch the state",
        Presence::Heard => "is connected, but does not tell this machine whether it votes",
        Presence::Behind => "is starting or catching up",
        Presence::CutOff => "hears no other member",
        Presence::Learner => "is a learner",
        Presence::NoSigner => "cannot sign",
        Presence::Halted => "has halted",
        _ => "does not answer",
    }
}

/// Describes the members in `roll` that are not known to vote.
pub(crate) fn doubts(roll: &Roll) -> String {
    let doubtful = roll.signers.iter().filter(|(found, _)| *found != Presence::Votes);
    Vec::from_iter(doubtful.map(|(found, name)| format!("{} {}", word(name), presence(*found)))).join("; ")
}

fn no_quorum(failure: Failure, roll: &Roll) -> Failure {
    let missing = roll.signers.iter().filter(|(found, _)| *found > Presence::Heard);
    let (missing, doubts) = (words(missing.map(|(_, name)| name.as_str())), doubts(roll));
    let failure = match roll.is_pair {
        true => failure
            .what(format!("{missing} would be the primary of a pair, but does not vote"))
            .why(format!("a pair commits only through its first member, and {doubts}")),
        false => failure.why(format!(
            "commits would need {} of {} members, but {doubts}",
            roll.needed,
            roll.signers.len()
        )),
    };
    failure
        .fix(format!("first bring back, replace or remove {missing}; to see how: quorate why"))
        .fix(OVERRIDE)
}

fn last_copy(failure: Failure, copy: &LastCopy) -> Failure {
    let names = |names: &[String]| words(names.iter().map(String::as_str));
    let (leaver, wanted_by) = (word(&copy.leaver), names(&copy.wanted_by));
    let mut why = format!("no remaining member says that it has them, and {wanted_by} would never get them");
    if !copy.silent.is_empty() {
        why += &format!("; no answer from {}", names(&copy.silent));
    }
    failure
        .what(format!("{leaver} may have the last copy of {}", copy.subject()))
        .why(why)
        .fix(format!("let {leaver} run until a remaining member has fetched them; to see how far that is: quorate why"))
        .fix("if no member keeps them but a new one, add the new member first, and remove the old one afterwards")
        .fix("to make the change all the same, add: --accept-loss")
}

/// The failure for the node `name` at `url`, which gives no READY.
pub(crate) fn not_following(name: &str, url: &str, why: &GatewayError) -> Failure {
    let failure = Failure::new(ErrorCode::NotReady).why(format!("{}: {why}", word(url)));
    if why.has_reason(Reason::WaitsToJoin) {
        return failure.what(format!("{name} runs, but does not reach the members")).fix(
            "on the node's machine, check the firewall and peer.gateways-trust; if the genesis has old \
             addresses, list the present ones in peer.gateways",
        );
    }
    failure.what(format!("{name} does not confirm that it runs and follows the ledger"))
}

fn silent_joiner(name: &str, url: &str, why: &GatewayError) -> Failure {
    let failure = not_following(&format!("the node of {}", word(name)), url, why);
    if why.has_reason(Reason::WaitsToJoin) {
        return failure;
    }
    failure
        .fix("have the node started; with TLS, add its organisation's CA to your trusted certificates")
        .fix(
            "if this machine cannot reach the node, have quorate member ready run there, and pass the \
             output with --ready TEXT",
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_has_its_own_headline_and_fix() {
        for (cause, what, fix) in [
            (Hindrance::NotVoting, "needs the vote of bob", "as normal"),
            (Hindrance::Behind, "waits for the blocks of bob", "same block"),
            (Hindrance::Deadline, "not acceptable to bob", "clocks"),
            (Hindrance::Unknown, "no declaration from bob", "quorate why"),
        ] {
            let members = vec![("bob".to_owned(), "his words".to_owned())];
            let text = Failure::from(ChangeError::NotDeclared { cause, members }).text(true);
            assert!(text.contains(what) && text.contains(fix) && text.contains("bob: his words"), "{text}");
        }
    }
}
