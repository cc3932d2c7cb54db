//! Carries out approved steps, each with one ordinary raise.

use super::standing::{Standing, too_old};
use crate::failure::{Failure, Result};
use crate::names::{word, words};
use crate::outcome::committed;
use crate::output::time;
use quorate_client::raises::RaisePlan;
use quorate_client::{Client, Outcome, v1};
use quorate_crypto::{Claim, Ed25519Signer, Ed25519Verifier, Rule, Signer, Verifier};
use quorate_types::{
    Approval, Declaration, ErrorCode, LedgerId, PublicKey, Raise, RaiseTarget, Signature, StoreId,
    governance, raise,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// How often a command tries a step whose obstacle tends to pass, such as a view change.
pub(crate) const PATIENT_TRIES: usize = 20;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// One raise, with valid approvals of it.
pub(crate) type Step = (RaiseTarget, Vec<Approval>);

/// The result of a climb.
#[derive(Clone, Debug)]
pub(crate) struct Raised {
    pub(crate) application: String,
    /// The version in force.
    pub(crate) version: u32,
    /// A block after which this version is in force.
    pub(crate) height: u64,
    /// The version and the block of each raise that this command has sent.
    pub(crate) steps: Vec<(u32, u64)>,
}

impl Raised {
    /// The result if no step is left.
    pub(crate) fn already(standing: &Standing, application: &str) -> Result<Self> {
        let (version, height) = (standing.report(application)?.active, standing.height);
        Ok(Self { application: application.to_owned(), version, height, steps: Vec::new() })
    }

    pub(crate) fn text(&self) -> String {
        let subject = raise::subject(&self.application);
        let step = |(version, height): &(u32, u64)| {
            format!("{subject} follows version {version} of its rules from block {} on", height + 1)
        };
        let mut lines: Vec<String> = self.steps.iter().map(step).collect();
        if self.steps.last().is_none_or(|(version, _)| *version < self.version) {
            lines.push(format!("{subject} follows version {} of its rules", self.version));
        }
        lines.join("\n")
    }
}

/// The steps of `plan`, without any approval.
pub(crate) fn unapproved(plan: &RaisePlan) -> Vec<Step> {
    plan.steps().map(|target| (target, Vec::new())).collect()
}

/// Adds the approval of `key` to each of `steps` that lacks it.
pub(crate) fn approve(steps: &mut [Step], ledger: &LedgerId, key: &Ed25519Signer) {
    for (target, approvals) in steps {
        if !keys(approvals).contains(&key.public_key()) {
            approvals.push(Approval {
                key: key.public_key(),
                signature: key.sign(&target.approved_bytes(ledger)),
            });
        }
    }
}

pub(crate) fn keys(approvals: &[Approval]) -> Vec<PublicKey> {
    approvals.iter().map(|approval| approval.key).collect()
}

/// Whether `key` made `signature` over `message`.
pub(crate) fn is_signed(key: PublicKey, message: Vec<u8>, signature: Signature) -> bool {
    Ed25519Verifier.verify(&[Claim::new(key, message, signature, Rule::Strict)]) == [true]
}

/// Why a step was not taken, and how many tries this cause deserves.
struct Obstacle(Failure, usize);

impl<E: Into<Failure>> From<E> for Obstacle {
    fn from(error: E) -> Self {
        Self(error.into(), 1)
    }
}

/// Takes those of `steps` that the ledger has not taken, and waits for all members after each.
/// Tries each step at most `most_tries` times.
///
/// # Panics
/// If there are no steps.
pub(crate) async fn climb(client: &Client, steps: &[Step], most_tries: usize) -> Result<Raised> {
    let application = &steps[0].0.application;
    let (mut taken, mut tries): (Vec<(u32, u64)>, _) = (Vec::new(), 0);
    loop {
        let standing = Standing::read(client).await?;
        let mut raised = Raised::already(&standing, application)?;
        // A receipt outweighs an older state that a gateway has proven.
        if let Some((version, height)) = taken.last().filter(|(version, _)| *version >= raised.version) {
            (raised.version, raised.height) = (*version, *height);
        }
        let Some(step) = steps.iter().find(|(target, _)| target.version > raised.version) else {
            return Ok(Raised { steps: taken, ..raised });
        };
        tries += 1;
        match take(client, &standing, step, raised.version).await {
            Ok(height) => {
                tries = 0;
                taken.push((step.0.version, height));
                client.access().settle(height).await;
            }
            Err(Obstacle(_, deserved)) if tries < deserved.min(most_tries) => {
                tokio::time::sleep(RETRY_DELAY).await
            }
            Err(Obstacle(failure, _)) if taken.is_empty() => return Err(failure),
            Err(Obstacle(failure, _)) => {
                return Err(failure
                    .fix(format!("version {} is reached; the next try goes on from there", raised.version)));
            }
        }
    }
}

/// Fails if `target` cannot be the next step after version `active`.
pub(crate) fn check_next(standing: &Standing, target: &RaiseTarget, active: u32) -> Result {
    let failure = Failure::new(ErrorCode::RulesNotRaised);
    let failure = if target.until <= standing.now {
        failure
            .what("the approvals have expired")
            .why(format!("they were valid until {}", time(target.until.0)))
    } else if target.version - 1 > active {
        failure
            .what(format!("the approvals do not cover version {}", active + 1))
            .why(format!("{} follows version {active} of its rules, and cannot skip one", target.subject()))
    } else {
        return Ok(());
    };
    Err(failure.fix("begin again, without the old approvals: quorate rules raise, or quorate rules approve"))
}

/// Asks every member to declare that it knows the version of `step`, and sends the raise. Returns
/// the height of its block.
async fn take(client: &Client, standing: &Standing, step: &Step, active: u32) -> Result<u64, Obstacle> {
    let (target, approvals) = (&step.0, standing.counting(&step.1));
    check_next(standing, target, active)?;
    if approvals.len() < standing.needed {
        let failure = standing.too_few(target.version, &keys(&approvals));
        return Err(failure.fix("the operators have changed meanwhile: run this command again").into());
    }
    let raise = Raise {
        target: target.clone(),
        declarations: declarations(client, standing, target, &approvals).await?,
        approvals: if standing.has_operators { approvals } else { Vec::new() },
    };
    let done = match client.submit(client.sign_payload(governance::APP, raise.to_payload())?).await? {
        Outcome::Failed(done) => done,
        other => return Ok(committed(other)?.verified.height.get()),
    };
    let access = client.access().since(done.verified.height.get());
    if access.rules_version(&target.application).await? >= target.version {
        // Another command was first.
        return Err(Obstacle(
            Failure::new(ErrorCode::RulesNotRaised).why("another raise came first"),
            usize::MAX,
        ));
    }
    let failure = Failure::new(ErrorCode::RulesNotRaised).txid(done.verified.id);
    Err(match access.membership().await?.next {
        Some(next) => failure
            .what("the members are about to change")
            .why(format!("the epoch ends after block {}, and the next members must agree too", next.after))
            .fix("run this command again once the change is complete: quorate member list")
            .into(),
        None => Obstacle(
            failure
                .what("the ledger refused the raise")
                .why("the deadline passed, or the members or operators changed, while it was under way")
                .fix("run this command again"),
            2,
        ),
    })
}

/// Collects a valid declaration from every member.
async fn declarations(
    client: &Client,
    standing: &Standing,
    target: &RaiseTarget,
    approvals: &[Approval],
) -> Result<Vec<Declaration>, Obstacle> {
    let (members, ledger) = (client.trust().members().clone(), client.trust().ledger());
    let is_valid = |Declaration { vote, store, signature }: &Declaration| {
        let member = members.iter().find(|(_, member)| member.vote == *vote);
        member.is_some_and(|(_, member)| member.store.is_none_or(|listed| listed == *store))
            && is_signed(*vote, target.declared_bytes(&ledger, members.epoch(), (vote, store)), *signature)
    };
    let (mut declared, mut refusals) = (BTreeMap::new(), BTreeMap::new());
    for (endpoint, answer) in client.declare_rules(target, approvals).await {
        match answer
            .and_then(|wire| declaration_from(&wire).filter(is_valid).ok_or_else(|| INVALID.to_owned()))
        {
            Ok(declaration) => drop(declared.insert(declaration.vote, declaration)),
            Err(why) => drop(refusals.insert(endpoint, why)),
        }
    }
    let missing = members.iter().filter(|(_, member)| !declared.contains_key(&member.vote));
    let missing: Vec<&str> = missing.map(|(_, member)| member.name.as_str()).collect();
    if missing.is_empty() {
        return Ok(declared.into_values().collect());
    }
    let report = standing.report(&target.application)?;
    if missing.iter().any(|name| report.known.get(*name).is_some_and(|known| *known < target.version)) {
        return Err(too_old(&target.application, report, target.version).into());
    }
    Err(not_declared(&standing.statuses, &missing, &refusals))
}

const INVALID: &str = "its declaration is not valid";

/// Says why the members `missing` have not declared themselves. `refusals` has the gateways' own
/// reasons, by address.
fn not_declared(
    statuses: &[(String, v1::Status)],
    missing: &[&str],
    refusals: &BTreeMap<String, String>,
) -> Obstacle {
    let failure = Failure::new(ErrorCode::RulesNotRaised);
    let status = |name: &str| statuses.iter().find(|(_, status)| status.node == name);
    let refusal = |name: &str| status(name).and_then(|(endpoint, _)| refusals.get(endpoint));
    let those = |has: &dyn Fn(&str) -> bool| {
        Some(missing.iter().copied().filter(|name| has(name)).collect::<Vec<_>>())
            .filter(|some| !some.is_empty())
    };
    let reasons = |names: &[&str]| {
        let reason =
            |name: &&str| format!("{}: {}", word(name), refusal(name).map_or(INVALID, String::as_str));
        names.iter().map(reason).collect::<Vec<_>>().join("; ")
    };
    if let Some(silent) = those(&|name| status(name).is_none()) {
        let is_silent = |endpoint: &String| statuses.iter().all(|(answered, _)| answered != endpoint);
        let errors = refusals.iter().filter(|(endpoint, _)| is_silent(endpoint));
        let errors: String = errors.map(|(endpoint, why)| format!("; {endpoint}: {why}")).collect();
        let failure = failure
            .what(format!("no answer from {}", words(silent)))
            .why(format!("a raise needs every member{errors}"))
            .fix("start each such member, or add its client API with --endpoint, and try again");
        return Obstacle(failure, 2);
    }
    let says = |name: &str, text: &str| refusal(name).is_some_and(|why| why.contains(text));
    if let Some(names) = those(&|name| says(name, "must end at a time")) {
        let failure = failure.what(format!("the deadline is not acceptable to {}", words(names.clone())));
        return failure.why(reasons(&names)).fix("correct the clocks that quorate status warns of").into();
    }
    let (names, what, fix) = if let Some(names) = those(&|name| says(name, "does not vote")) {
        (
            names,
            "the raise needs the vote of",
            "try again once quorate status shows every member as normal or standby",
        )
    } else if let Some(names) = those(&|name| says(name, "can only be raised to")) {
        (
            names,
            "the raise waits for the blocks of",
            "try again once quorate status shows the same block for all",
        )
    } else {
        (missing.to_vec(), "no declaration from", "try again; to look for the cause: quorate why")
    };
    let failure = failure.what(format!("{what} {}", words(names.clone()))).why(reasons(&names)).fix(fix);
    Obstacle(failure, PATIENT_TRIES)
}

fn declaration_from(wire: &v1::RulesDeclaration) -> Option<Declaration> {
    Some(Declaration {
        vote: PublicKey(wire.vote[..].try_into().ok()?),
        store: StoreId(wire.store[..].try_into().ok()?),
        signature: Signature(wire.signature[..].try_into().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_has_its_own_headline_and_fix() {
        let statuses = [("b:1".to_owned(), v1::Status { node: "bob".to_owned(), ..Default::default() })];
        for (missing, refusal, what, fix) in [
            ("dave", "", "no answer from dave", "start each"),
            ("bob", "this replica does not vote now", "needs the vote of bob", "as normal"),
            (
                "bob",
                "and can only be raised to the next version",
                "waits for the blocks of bob",
                "same block",
            ),
            ("bob", "the raise must end at a time in the future", "not acceptable to bob", "clocks"),
            ("bob", INVALID, "no declaration from bob", "quorate why"),
        ] {
            let refusals = [("b:1".to_owned(), refusal.to_owned())].into();
            let text = not_declared(&statuses, &[missing], &refusals).0.text(true);
            assert!(text.contains(what) && text.contains(fix) && text.contains(refusal), "{text}");
        }
    }
}
