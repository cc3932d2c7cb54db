//! Finds out which rules a ledger follows, how far they can be raised, and who must approve that.

use super::versions::confirmed;
use super::{ChangeError, Result, RulesReport, approving_keys, reports};
use crate::gateways::wall_ms;
use crate::raises::{MAX_STEPS, RaiseFacts, RaisePlan};
use crate::{Client, ClientError, v1};
use quorate_types::access::counted_approvals;
use quorate_types::{Approval, LedgerTime, PublicKey, RaiseTarget, raise};
use std::collections::BTreeMap;
use std::time::Duration;

/// How far a gateway's clock may differ from a trusted one before the client disbelieves it.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// A key whose approval counts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Approver {
    /// The key.
    pub key: PublicKey,
    /// The name of the operator or member.
    pub name: String,
    person: PublicKey,
}

/// Everything that a raise depends on, at one moment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Standing {
    /// The statuses of the gateways that have answered, each with its address.
    pub(super) statuses: Vec<(String, v1::Status)>,
    /// The versions of each set of rules. The active ones are proven, if the client may read.
    pub reports: BTreeMap<String, RulesReport>,
    /// The newest block.
    pub height: u64,
    /// The time, according to the members.
    pub now: LedgerTime,
    /// The latest deadline that all members accept.
    latest: LedgerTime,
    /// Whether operators approve a raise. Otherwise the members do.
    pub has_operators: bool,
    /// The operators' keys or, on a ledger without operators, the members' vote keys.
    pub approvers: Vec<Approver>,
    /// How many persons must approve.
    pub needed: usize,
}

impl Standing {
    /// Asks the gateways of `client`. Fails if too few answer, or the operators cannot be read.
    pub async fn read(client: &Client) -> Result<Self> {
        let (answers, newest) = tokio::join!(client.status(), async { client.access().newest().await });
        let answers: Vec<_> =
            answers.into_iter().filter_map(|(api, found)| Some((api, found.ok()?))).collect();
        let statuses: Vec<v1::Status> = answers.iter().map(|(_, status)| status.clone()).collect();
        let trust = client.trust();
        let (quorums, mut reports) = (trust.members().quorums(), reports(&trust, &statuses));
        let (access, height, block_time) = match newest {
            Ok(newest) => {
                let access = client.access().since(newest.height);
                for (application, report) in &mut reports {
                    report.active = access.rules_version(application).await?;
                }
                (access, newest.height, newest.time.0)
            }
            // A member approves with its vote key, with which it cannot read a private ledger.
            Err(_) if statuses.len() >= quorums.weak() => (client.access(), 0, 0),
            Err(lie @ ClientError::BadAnswer { .. }) => return Err(lie.into()),
            Err(_) if client.public_key().is_none() && !statuses.is_empty() => (client.access(), 0, 0),
            Err(error) => return Err(error.into()),
        };
        let has_operators = !trust.genesis().operators.is_empty();
        let (approvers, needed) = if has_operators {
            // What a raise signs does not depend on this list, and the ledger counts the approvals itself.
            let operators = access.known_operators().await?.0.into_iter();
            let operators =
                operators.map(|one| Approver { key: one.key, name: one.name, person: one.person });
            (operators.collect(), access.settings().await?.approvals)
        } else {
            let members = trust.members().iter();
            let members =
                members.map(|(_, one)| Approver { key: one.vote, name: one.name.clone(), person: one.vote });
            (members.collect(), trust.members().count())
        };
        // Estimate the current time from the replicas, since this machine's clock may be wrong. Ledger
        // time alone is not enough, because it stands still while the ledger is idle. So for each
        // replica, take the later of ledger time and the replica's clock.
        let times = || statuses.iter().map(|status| status.ledger_time_ms.max(status.wall_ms));
        let own = wall_ms().saturating_add_signed(client.clock_ahead_ms()).max(block_time);
        let mut now = confirmed(&trust, times()).unwrap_or(own);
        if statuses.len() < quorums.strong() {
            // Too few replicas have answered to outvote a liar.
            now = now.clamp(own.saturating_sub(CLOCK_TOLERANCE_MS), own.saturating_add(CLOCK_TOLERANCE_MS));
        }
        // The member with the slowest clock must not find the approval valid for too long.
        let slowest = times().min().unwrap_or(now).clamp(now.saturating_sub(CLOCK_TOLERANCE_MS), now);
        Ok(Self {
            statuses: answers,
            reports,
            height,
            now: LedgerTime(now),
            latest: LedgerTime(slowest).plus_millis(raise::LONGEST_MS),
            has_operators,
            approvers,
            needed: usize::from(needed),
        })
    }

    /// What proposals are checked against.
    pub(super) fn facts(&self) -> RaiseFacts {
        let operators = self.approvers.iter().filter(|_| self.has_operators).map(|operator| operator.key);
        let active = self.reports.iter().map(|(application, report)| (application.clone(), report.active));
        RaiseFacts::new(self.now, operators.collect(), active.collect())
    }

    /// The versions of the rules of `application`.
    pub fn report(&self, application: &str) -> Result<&RulesReport> {
        self.reports.get(application).ok_or_else(|| {
            let known = self.reports.keys().find(|name| *name != raise::LEDGER).cloned();
            ChangeError::NoSuchRules { application: application.to_owned(), known }
        })
    }

    /// Plans the steps up to version `to`, or else to the newest version that the members know.
    /// Returns `None` if no step is left. While only some members know the next version, plans that
    /// step: the operators can approve it already, and the raise names those who lack it.
    pub fn plan(&self, application: &str, to: Option<u32>, lasts: Duration) -> Result<Option<RaisePlan>> {
        let report = self.report(application)?;
        let (next, known) = (report.active.saturating_add(1), || report.known.values().copied());
        let (by_all, by_some) = (known().min().unwrap_or(0), known().max().unwrap_or(0));
        // A program that reports no versions is older than any raise, so it is not the newest.
        let is_outdated = self.statuses.iter().any(|(_, status)| status.rules.is_empty());
        let last = match to {
            Some(to) if to >= next && to > by_all => return Err(too_old(application, report, to)),
            Some(to) => to,
            None if by_some >= next || is_outdated => by_all.max(next),
            None => report.active,
        };
        let until = self.deadline(lasts)?;
        Ok(RaisePlan::new(application, next, last.min(report.active.saturating_add(MAX_STEPS)), until))
    }

    /// The deadline of approvals that are valid for `lasts`.
    pub fn deadline(&self, lasts: Duration) -> Result<LedgerTime> {
        let lasts = u64::try_from(lasts.as_millis()).ok().filter(|lasts| *lasts <= raise::LONGEST_MS);
        Ok(self.now.plus_millis(lasts.ok_or(ChangeError::ValidTooLong)?).min(self.latest))
    }

    /// How long approvals are valid unless the user chooses. A failed raise binds the members to
    /// their program until its deadline, so a raise that waits for nobody gets a short one.
    pub fn usual_time(&self) -> Duration {
        Duration::from_millis(if self.needed > 1 {
            raise::LONGEST_MS - CLOCK_TOLERANCE_MS
        } else {
            3_600_000
        })
    }

    /// The approver with `key`, if its approval counts.
    pub fn approver(&self, key: &PublicKey) -> Option<&Approver> {
        self.approvers.iter().find(|approver| approver.key == *key)
    }

    /// Counts the persons who own `keys`.
    pub fn count(&self, keys: &[PublicKey]) -> usize {
        self.counted(keys).len()
    }

    fn counted(&self, keys: &[PublicKey]) -> BTreeMap<PublicKey, PublicKey> {
        counted_approvals(keys, |key| Some(self.approver(key)?.person))
    }

    /// Selects one of `approvals` for each person, and no more than are needed: the ledger accepts
    /// only the exact number.
    pub fn counting(&self, approvals: &[Approval]) -> Vec<Approval> {
        let keys = self.counted(&approving_keys(approvals)).into_values().take(self.needed);
        keys.filter_map(|key| approvals.iter().find(|one| one.key == key).copied()).collect()
    }

    /// Fails unless an approval with `key` counts.
    pub fn check_approver(&self, key: &PublicKey) -> Result {
        if self.approver(key).is_some() {
            return Ok(());
        }
        Err(ChangeError::NotAnApprover { key: *key, has_operators: self.has_operators })
    }

    /// Fails if `target` cannot be the next step after version `active`.
    pub fn check_next(&self, target: &RaiseTarget, active: u32) -> Result {
        if target.until <= self.now {
            Err(ChangeError::Expired(target.until))
        } else if target.version.saturating_sub(1) > active {
            Err(ChangeError::SkipsVersion { application: target.application.clone(), active })
        } else {
            Ok(())
        }
    }

    /// The error for a step to `version` that only `keys` have approved.
    pub fn too_few(&self, version: u32, keys: &[PublicKey]) -> ChangeError {
        let by =
            self.approvers.iter().filter(|one| keys.contains(&one.key)).map(|one| one.name.clone()).collect();
        let (have, needed, has_operators) = (self.count(keys), self.needed, self.has_operators);
        ChangeError::TooFewApprovals { version, have, needed, by, has_operators }
    }
}

pub(super) fn too_old(application: &str, report: &RulesReport, version: u32) -> ChangeError {
    ChangeError::ProgramTooOld { application: application.to_owned(), version, report: report.clone() }
}
