//! Raises the version of the rules that a ledger follows, for `quorate rules` and for new testnets.

use super::recent;
use crate::clock::{millis, wall_ms};
use crate::failure::{Failure, Result};
use crate::outcome::committed;
use quorate_client::{Client, Outcome, TrustRoot, v1};
use quorate_crypto::{Claim, Ed25519Signer, Ed25519Verifier, Rule, Signer, Verifier};
use quorate_testnet::{operator_keys, ready};
use quorate_types::{
    Approval, Declaration, ErrorCode, LedgerTime, PublicKey, Raise, RaiseTarget, Signature, StoreId,
    governance, operation, raise, rules,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// How far a gateway's clock may differ from a trusted one before a command disbelieves it.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// The rules versions that the gateways report for one application, or for the ledger itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RulesReport {
    /// The version that the ledger follows.
    pub(crate) active: u32,
    /// Maps each member's name to the newest version that the member supports.
    pub(crate) known: BTreeMap<String, u32>,
}

/// Collects, for each application, the versions of its rules that the replicas report in
/// `statuses`. The ledger's own rules are listed under the name [`raise::LEDGER`]. A replica that
/// does not report an application is taken to support only the first version of its rules. A
/// version counts as active only if f + 1 replicas report it or a later one.
pub(crate) fn reports(trust: &TrustRoot, statuses: &[v1::Status]) -> BTreeMap<String, RulesReport> {
    let own = Some(trust.genesis().app.as_str()).filter(|application| *application != operation::APP);
    let report = |application: &str| {
        let of = |status: &v1::Status| {
            let found = status.rules.iter().find(|rules| rules.application == application);
            found.map_or((rules::FIRST, rules::FIRST), |rules| (rules.active, rules.known))
        };
        let active = confirmed(trust, statuses.iter().map(|status| of(status).0));
        let known = statuses.iter().map(|status| (status.node.clone(), of(status).1)).collect();
        RulesReport { active: active.unwrap_or(0).max(rules::FIRST), known }
    };
    [raise::LEDGER].into_iter().chain(own).map(|name| (name.to_owned(), report(name))).collect()
}

/// Returns the highest value that f + 1 of the gateways' `reported` values reach, so that no liar can
/// raise it. If there are fewer values, returns the lowest.
fn confirmed<T: Ord + Copy>(trust: &TrustRoot, reported: impl Iterator<Item = T>) -> Option<T> {
    let mut values: Vec<T> = reported.collect();
    values.sort_unstable_by(|one, other| other.cmp(one));
    values.get(usize::from(trust.members().quorums().faults())).or(values.last()).copied()
}

/// Returns the newest version of the rules that every member supports. If a member has not
/// answered, returns the version that is already in force, so that the caller does not attempt an
/// upgrade.
pub(crate) fn known_by_all(report: &RulesReport, members: usize) -> u32 {
    let all = report.known.len() >= members;
    report.known.values().copied().min().filter(|_| all).unwrap_or(report.active)
}

pub(crate) async fn statuses(client: &Client) -> Vec<v1::Status> {
    client.status().await.into_iter().filter_map(|(_, status)| status.ok()).collect()
}

/// Returns what the operators must approve: the next version of the rules, and the time at which
/// their approvals expire.
pub(crate) async fn target(
    client: &Client,
    application: Option<&str>,
    valid_for: Duration,
) -> Result<RaiseTarget> {
    let statuses = statuses(client).await;
    let application = application.unwrap_or_default().to_owned();
    let trust = client.trust();
    let found = reports(&trust, &statuses);
    let report = found.get(&application).ok_or_else(|| {
        let known: Vec<&str> = found.keys().map(String::as_str).filter(|name| !name.is_empty()).collect();
        let what = format!("the ledger has no application {application} with rules of its own");
        if known.is_empty() {
            Failure::input(what, "the built-in kv follows the ledger's own rules")
                .fix("leave --application out")
        } else {
            Failure::input(what, format!("the ledger's application is {}", known.join(", ")))
                .fix("use this name, or leave --application out to raise the ledger's own rules")
        }
    })?;
    let lasts = millis(valid_for);
    if lasts > raise::LONGEST_MS {
        return Err(Failure::input("--valid-for is too long", "an approval is valid for a day at most")
            .fix("choose a shorter time"));
    }
    let (active, block_time) = match client.access().newest().await {
        Ok(newest) => {
            (client.access().since(newest.height).rules_version(&application).await?, newest.time.0)
        }
        // A member approves with its vote key, with which it cannot read a private ledger.
        Err(_) if statuses.len() >= trust.members().quorums().weak() => (report.active, 0),
        Err(_) if client.public_key().is_none() && !statuses.is_empty() => (report.active, 0),
        Err(error) => return Err(error.into()),
    };
    // Estimate the current time from the replicas, since this machine's clock may be wrong. Ledger
    // time alone is not enough, because it stands still while the ledger is idle. So for each
    // replica, take the later of ledger time and the replica's clock.
    let times = || statuses.iter().map(|status| status.ledger_time_ms.max(status.wall_ms));
    let own = wall_ms().saturating_add_signed(client.clock_ahead_ms()).max(block_time);
    let mut now = confirmed(&trust, times()).unwrap_or(own);
    if statuses.len() < trust.members().quorums().strong() {
        // Too few replicas have answered to outvote a liar.
        now = now.clamp(own.saturating_sub(CLOCK_TOLERANCE_MS), own.saturating_add(CLOCK_TOLERANCE_MS));
    }
    // The member with the slowest clock must not find the approval valid for too long.
    let slowest = times().min().unwrap_or(now).max(now.saturating_sub(CLOCK_TOLERANCE_MS));
    let until = LedgerTime(now).plus_millis(lasts).min(LedgerTime(slowest).plus_millis(raise::LONGEST_MS));
    Ok(RaiseTarget { application, version: active.saturating_add(1), until })
}

/// Whether `key` made `signature` over `message`.
fn is_signed(key: PublicKey, message: Vec<u8>, signature: Signature) -> bool {
    Ed25519Verifier.verify(&[Claim::new(key, message, signature, Rule::Strict)]) == [true]
}

pub(crate) fn approval(client: &Client, target: &RaiseTarget, key: &Ed25519Signer) -> Approval {
    let message = target.approved_bytes(&client.trust().ledger());
    Approval { key: key.public_key(), signature: key.sign(&message) }
}

/// Asks every member for a signed declaration that it is ready for the version of the rules in
/// `target`. Then submits the transaction that raises the rules, with the declarations attached.
/// Returns the height of the transaction's block.
pub(crate) async fn raise_with(client: &Client, target: &RaiseTarget, approvals: &[Approval]) -> Result<u64> {
    let (members, ledger) = (client.trust().members().clone(), client.trust().ledger());
    // A node verifies only one approval of each operator, so a false one must not take its place.
    let holds =
        |approval: &&Approval| is_signed(approval.key, target.approved_bytes(&ledger), approval.signature);
    let approvals: &[Approval] = &approvals.iter().filter(holds).copied().collect::<Vec<_>>();
    let is_valid = |Declaration { vote, store, signature }: &Declaration| {
        let member = members.iter().find(|(_, member)| member.vote == *vote);
        member.is_some_and(|(_, member)| member.store.is_none_or(|listed| listed == *store))
            && is_signed(*vote, target.declared_bytes(&ledger, members.epoch(), (vote, store)), *signature)
    };
    let mut declared: BTreeMap<PublicKey, Declaration> = BTreeMap::new();
    let mut refusals = Vec::new();
    for (endpoint, answer) in client.declare_rules(target, approvals).await {
        match answer.map(|wire| declaration_from(&wire).filter(is_valid)) {
            Ok(Some(declaration)) => drop(declared.insert(declaration.vote, declaration)),
            Ok(None) => refusals.push(format!("{endpoint} sent no valid declaration")),
            Err(why) => refusals.push(format!("{endpoint}: {why}")),
        }
    }
    let missing = members.iter().filter(|(_, member)| !declared.contains_key(&member.vote));
    let missing: Vec<&str> = missing.map(|(_, member)| member.name.as_str()).collect();
    if !missing.is_empty() {
        let why = if refusals.is_empty() {
            "this command reached none of these members at its client API".to_owned()
        } else {
            refusals.join("; ")
        };
        return Err(Failure::new(ErrorCode::RulesNotRaised)
            .what(format!("{} did not declare themselves ready", missing.join(", ")))
            .why(why)
            .fix(
                "start, upgrade or replace these members, name their client APIs with --endpoint, and try \
                 again",
            ));
    }
    let raise = Raise {
        target: target.clone(),
        approvals: needed(client, approvals).await?,
        declarations: declared.into_values().collect(),
    };
    let signed = client.sign_payload(governance::APP, raise.to_payload())?;
    match client.submit(signed).await? {
        Outcome::Committed(done) => Ok(done.verified.height.get()),
        Outcome::Failed(done) => Err(Failure::new(ErrorCode::RulesNotRaised)
            .txid(done.verified.id)
            .why("the approvals expired, the members changed, or another raise came first")),
        other => committed(other).map(|done| done.verified.height.get()),
    }
}

/// Selects the required number of `approvals`, each from a different operator. Surplus approvals
/// must be dropped, because the ledger accepts only the exact number.
async fn needed(client: &Client, approvals: &[Approval]) -> Result<Vec<Approval>> {
    let access = recent::newest(client).await?;
    let (settings, operators) = (access.settings().await?, access.operators().await?);
    let person = |approval: &Approval| {
        let operator = operators.iter().find(|operator| operator.key == approval.key)?;
        Some((operator.person, *approval))
    };
    let by_person: BTreeMap<PublicKey, Approval> = approvals.iter().filter_map(person).collect();
    Ok(by_person.into_values().take(usize::from(settings.approvals)).collect())
}

fn declaration_from(wire: &v1::RulesDeclaration) -> Option<Declaration> {
    Some(Declaration {
        vote: PublicKey(wire.vote[..].try_into().ok()?),
        store: StoreId(wire.store[..].try_into().ok()?),
        signature: Signature(wire.signature[..].try_into().ok()?),
    })
}

/// Raises a testnet's rules, one version at a time, to the newest version that all members support.
/// Retries a failed step, because another process may have raised the rules concurrently.
async fn raise_to_newest(client: &Client, operators: &[Ed25519Signer]) -> Result {
    const RAISE_LIMIT: Duration = Duration::from_secs(60);
    const TRIES: usize = 5;
    let members = usize::from(client.trust().members().count());
    let mut last = Ok(());
    for _ in 0..TRIES {
        let mut found = reports(&client.trust(), &statuses(client).await).into_iter();
        let next = found.find(|(_, report)| known_by_all(report, members) > report.active);
        let Some((application, _)) = next else { return Ok(()) };
        let target = target(client, Some(&application), RAISE_LIMIT).await?;
        let approvals: Vec<Approval> =
            operators.iter().map(|operator| approval(client, &target, operator)).collect();
        last = raise_with(client, &target, &approvals).await.map(|_| ());
    }
    last
}

/// Waits until the testnet commits a transaction (see [`ready`]). Then upgrades the ledger to the
/// newest version of its rules that all replicas support. If a replica is down, the upgrade does
/// not happen, but this function still succeeds.
pub(crate) async fn ready_with_newest_rules(dir: &Path, limit: Duration) -> Result<Client> {
    let client = ready(dir, limit).await?;
    match raise_to_newest(&client, &operator_keys(dir)?).await {
        Err(failure) if failure.code != ErrorCode::RulesNotRaised => Err(failure),
        _ => Ok(client),
    }
}
