//! Carries out approved steps, each with one ordinary raise.

use super::standing::too_old;
use super::{ChangeError, Result, Standing, is_signed};
use crate::raises::RaisePlan;
use crate::{Access, Client, GatewayError, Outcome, Reason, v1};
use quorate_crypto::Signer;
use quorate_types::{Approval, Declaration, LedgerId, PublicKey, Raise, RaiseTarget, Signature, StoreId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How often to try a step whose obstacle tends to pass, such as a view change.
pub const PATIENT_TRIES: usize = 20;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// One raise, with valid approvals of it.
pub type Step = (RaiseTarget, Vec<Approval>);

/// The result of a raise.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Raised {
    /// Whose rules these are. Empty for the ledger's own.
    pub application: String,
    /// The version in force.
    pub version: u32,
    /// A block after which this version is in force.
    pub height: u64,
    /// The version and the block of each raise that this call has sent.
    pub steps: Vec<(u32, u64)>,
}

impl Raised {
    /// The result if no step is left.
    pub fn already(standing: &Standing, application: &str) -> Result<Self> {
        let (version, height) = (standing.report(application)?.active, standing.height);
        Ok(Self { application: application.to_owned(), version, height, steps: Vec::new() })
    }
}

/// The steps of `plan`, without any approval.
pub fn unapproved(plan: &RaisePlan) -> Vec<Step> {
    plan.steps().map(|target| (target, Vec::new())).collect()
}

/// Adds the approval of `key` to each of `steps` that lacks it.
pub fn approve_steps(steps: &mut [Step], ledger: &LedgerId, key: &impl Signer) {
    for (target, approvals) in steps {
        if !approving_keys(approvals).contains(&key.public_key()) {
            approvals.push(Approval {
                key: key.public_key(),
                signature: key.sign(&target.approved_bytes(ledger)),
            });
        }
    }
}

/// The keys that have signed `approvals`.
pub fn approving_keys(approvals: &[Approval]) -> Vec<PublicKey> {
    approvals.iter().map(|approval| approval.key).collect()
}

/// Why a member that answers does not declare that it knows a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hindrance {
    /// By its clock, the deadline has passed or is too far away.
    Deadline,
    /// It does not vote now.
    NotVoting,
    /// It has not executed the last raise yet.
    Behind,
    /// It gives another reason, or a false declaration.
    Unknown,
}

/// Why a step was not taken, and how many tries this cause deserves.
struct Obstacle(ChangeError, usize);

impl<E: Into<ChangeError>> From<E> for Obstacle {
    fn from(error: E) -> Self {
        Self(error.into(), 1)
    }
}

impl Access<'_> {
    /// Takes those of `steps` that the ledger has not taken, and waits for all members after each.
    /// Tries each step at most `most_tries` times.
    ///
    /// # Errors
    /// If a step lacks approvals, or a member does not declare that it knows the version.
    ///
    /// # Panics
    /// If there are no steps.
    pub async fn climb(&self, steps: &[Step], most_tries: usize) -> Result<Raised> {
        let client = self.client;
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
                Err(Obstacle(error, _)) if taken.is_empty() => return Err(error),
                Err(Obstacle(error, _)) => {
                    return Err(ChangeError::Partly { reached: raised.version, cause: Box::new(error) });
                }
            }
        }
    }
}

/// Asks every member to declare that it knows the version of `step`, and sends the raise. Returns
/// the height of its block.
async fn take(client: &Client, standing: &Standing, step: &Step, active: u32) -> Result<u64, Obstacle> {
    let (target, approvals) = (&step.0, standing.counting(&step.1));
    standing.check_next(target, active)?;
    if approvals.len() < standing.needed {
        return Err(standing.too_few(target.version, &approving_keys(&approvals)).into());
    }
    let raise = Raise {
        target: target.clone(),
        declarations: declarations(client, standing, target, &approvals).await?,
        approvals: if standing.has_operators { approvals } else { Vec::new() },
    };
    let done = match client.access().submit(raise.to_payload()).await? {
        Outcome::Failed(done) => done,
        other => return Ok(other.committed()?.verified.height.get()),
    };
    let access = client.access().since(done.verified.height.get());
    if access.rules_version(&target.application).await? >= target.version {
        return Err(Obstacle(ChangeError::Overtaken, usize::MAX));
    }
    let id = done.verified.id;
    Err(match access.membership().await?.next {
        Some(next) => ChangeError::EpochEnds { id, after: next.after.get() }.into(),
        None => Obstacle(ChangeError::RaiseRefused(id), 2),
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
        match answer.and_then(|wire| declaration_from(&wire).filter(is_valid).ok_or_else(|| INVALID.into())) {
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
    refusals: &BTreeMap<String, GatewayError>,
) -> Obstacle {
    let status = |name: &str| statuses.iter().find(|(_, status)| status.node == name);
    let refusal = |name: &str| status(name).and_then(|(endpoint, _)| refusals.get(endpoint));
    let those = |has: &dyn Fn(&str) -> bool| {
        Some(missing.iter().copied().filter(|name| has(name)).collect::<Vec<_>>())
            .filter(|some| !some.is_empty())
    };
    if let Some(silent) = those(&|name| status(name).is_none()) {
        let is_silent = |endpoint: &String| statuses.iter().all(|(answered, _)| answered != endpoint);
        let errors = refusals.iter().filter(|(endpoint, _)| is_silent(endpoint));
        let errors = errors.map(|(endpoint, why)| (endpoint.clone(), why.clone())).collect();
        let members = silent.into_iter().map(str::to_owned).collect();
        return Obstacle(ChangeError::MembersAway { members, errors }, 2);
    }
    let causes = [
        (Reason::BadDeadline, Hindrance::Deadline),
        (Reason::NotVoting, Hindrance::NotVoting),
        (Reason::NotNextVersion, Hindrance::Behind),
    ];
    let found = causes.into_iter().find_map(|(reason, cause)| {
        Some((cause, those(&|name| refusal(name).is_some_and(|why| why.has_reason(reason)))?))
    });
    let (cause, names) = found.unwrap_or((Hindrance::Unknown, missing.to_vec()));
    let with_why =
        |name: &str| (name.to_owned(), refusal(name).map_or(INVALID, |why| &why.message).to_owned());
    let members = names.into_iter().map(with_why).collect();
    let tries = if cause == Hindrance::Deadline { 1 } else { PATIENT_TRIES };
    Obstacle(ChangeError::NotDeclared { cause, members }, tries)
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
    fn each_refusal_has_its_own_cause() {
        let statuses = [("b:1".to_owned(), v1::Status { node: "bob".to_owned(), ..Default::default() })];
        let error = |missing, why: GatewayError| {
            not_declared(&statuses, &[missing], &[("b:1".to_owned(), why)].into()).0
        };
        assert!(
            matches!(error("dave", "".into()), ChangeError::MembersAway { members, .. } if members == ["dave"])
        );
        for (reason, expected) in [
            (Reason::NotVoting, Hindrance::NotVoting),
            (Reason::NotNextVersion, Hindrance::Behind),
            (Reason::BadDeadline, Hindrance::Deadline),
            (Reason::WaitsToJoin, Hindrance::Unknown),
        ] {
            let status = crate::Cause::from(reason).into_status(reason.grpc_code(), "any words".to_owned());
            let found = error("bob", GatewayError::of_status("b:1", &status));
            assert!(matches!(found, ChangeError::NotDeclared { cause, .. } if cause == expected), "{found}");
        }
    }
}
