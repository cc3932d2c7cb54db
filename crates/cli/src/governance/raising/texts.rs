//! Approvals as text, for operators who send each other files.
//!
//! The text is hex: for each step, the payload of a raise that lacks only the declarations. Released
//! programs write and read the same text for a single step.

use crate::failure::{Failure, Result};
use crate::output::{short, time};
use crate::text_files;
use quorate_client::governance::Step;
use quorate_client::raises::{MAX_STEPS, RaisePlan};
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier};
use quorate_types::layout::Reader;
use quorate_types::text_file::is_control;
use quorate_types::{LedgerId, Raise, RaiseTarget, limits, rules};
use std::collections::BTreeMap;
use std::path::Path;

/// Enough for a thousand operators and twenty steps.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// The digits with which every payload begins: its kind, and the high byte of a short length.
const BEGINNING: &str = "0500";
/// The most digits that a payload has before its first approval.
const HEAD_DIGITS: usize = 2 * (1 + 2 + limits::MAX_APP_BYTES + 4 + 8 + 4);
const APPROVAL_BYTES: usize = 32 + 64;

pub(crate) fn write(steps: &[Step]) -> String {
    let payload = |(target, approvals): &Step| {
        Raise { target: target.clone(), approvals: approvals.clone(), declarations: Vec::new() }.to_payload()
    };
    hex::encode(steps.iter().flat_map(payload).collect::<Vec<u8>>())
}

/// Reads `argument`, which is a file, `-` or the text itself.
pub(crate) fn read(argument: &str) -> Result<Vec<Raise>> {
    let path = Path::new(argument);
    let in_argument = if path.exists() { Some(Vec::new()) } else { find(argument) };
    let is_text = in_argument.as_ref().is_none_or(|found| !found.is_empty())
        || (argument.len() > 64 && argument.bytes().all(|byte| byte.is_ascii_hexdigit()));
    let (name, found) = if is_text {
        (short(argument), in_argument)
    } else {
        let text = text_files::read_at_most(path, MAX_FILE_BYTES);
        (argument.to_owned(), find(&text.map_err(|error| text_files::refused(path, &error))?))
    };
    match found {
        None => Err(Failure::input(
            format!("the approval in {name} is incomplete"),
            "digits are missing or changed",
        )
        .fix("ask for the file again, as an attachment")),
        Some(found) if found.is_empty() => Err(Failure::input(
            format!("{name} is not an approval"),
            "an approval is the output of quorate rules approve, or a file that holds it",
        )
        .fix("create one: quorate rules approve --key FILE")),
        Some(found) => Ok(found),
    }
}

/// Finds the payloads in `text`, among any other words. Returns `None` if one is damaged.
pub(crate) fn find(text: &str) -> Option<Vec<Raise>> {
    // Mail programs wrap long lines, end them with `=`, quote them with `>`, and add invisible
    // places for a break.
    let is_noise = |letter: char| {
        letter.is_whitespace() || is_control(letter) || ">=\u{ad}\u{200b}\u{2060}\u{feff}".contains(letter)
    };
    let text: String = text.chars().filter(|letter| !is_noise(*letter)).collect();
    let mut found = Vec::new();
    for mut digits in text.split(|letter: char| !letter.is_ascii_hexdigit()) {
        while let Some(at) = digits.find(BEGINNING) {
            digits = &digits[at..];
            match length(digits) {
                Some(length) => {
                    found.push(Raise::from_payload(&hex::decode(digits.get(..length)?).ok()?).ok()?);
                    digits = &digits[length..];
                    if digits.starts_with(BEGINNING) && self::length(digits).is_none() {
                        return None;
                    }
                }
                None => digits = &digits[1..],
            }
        }
    }
    Some(found)
}

/// The number of digits of the payload with which `digits` begins, if its head makes sense.
fn length(digits: &str) -> Option<usize> {
    let head = hex::decode(&digits[..digits.len().min(HEAD_DIGITS) & !1]).ok()?;
    let mut reader = Reader::new(&head[1..]);
    let (application, version, _until) = (reader.short().ok()?, reader.u32().ok()?, reader.u64().ok()?);
    let count = reader.count(limits::MAX_GENESIS_KEYS, "approvals").ok()?;
    (version > rules::FIRST && count > 0)
        .then(|| 2 * (1 + 2 + application.len() + 4 + 8 + 4 + count * APPROVAL_BYTES + 4))
}

/// Approvals that belong together.
pub(crate) struct Given {
    pub(crate) plan: RaisePlan,
    pub(crate) steps: Vec<Step>,
}

/// Unites the approvals in `raises`, step by step. Fails if one is not valid.
pub(crate) fn unite(raises: Vec<Raise>, ledger: &LedgerId) -> Result<Given> {
    let mut steps: BTreeMap<RaiseTarget, BTreeMap<_, _>> = BTreeMap::new();
    let invalid = || {
        Failure::input(
            "an approval is not valid for this ledger",
            "its signature does not verify: it is for another ledger, or was changed on the way",
        )
        .fix("compare the ledger's id with the sender (quorate genesis hash), and ask for the file again")
    };
    for Raise { target, approvals, .. } in raises {
        for approval in approvals {
            let is_known =
                steps.get(&target).is_some_and(|known| known.get(&approval.key) == Some(&approval));
            let claim =
                Claim::new(approval.key, target.approved_bytes(ledger), approval.signature, Rule::Strict);
            if !is_known && Ed25519Verifier.verify(&[claim]) != [true] {
                return Err(invalid());
            }
            steps.entry(target.clone()).or_default().insert(approval.key, approval);
        }
    }
    let (first, last) = steps.keys().next().zip(steps.keys().last()).ok_or_else(invalid)?;
    let differs =
        |other: &&RaiseTarget| (&other.application, other.until) != (&first.application, first.until);
    let plan = RaisePlan::new(&first.application, first.version, last.version, first.until);
    let plan = plan.filter(|plan| plan.steps().eq(steps.keys().cloned()));
    let Some(plan) = plan else {
        let of = |target: &RaiseTarget| {
            format!("version {} of {} until {}", target.version, target.subject(), time(target.until.0))
        };
        let why = match steps.keys().find(differs) {
            Some(other) => format!("one is for {}, another for {}", of(first), of(other)),
            None => format!("they leave a version out, or cover more than {MAX_STEPS}"),
        };
        return Err(Failure::input("the approvals are for different raises", why).fix(
            "ask the other operators to approve the same raise as the first operator: quorate rules approve FIRST",
        ));
    };
    let steps = steps.into_iter().map(|(target, approvals)| (target, approvals.into_values().collect()));
    Ok(Given { plan, steps: steps.collect() })
}

#[cfg(test)]
mod tests;
