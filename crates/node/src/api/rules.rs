//! Handles the API requests that prepare a *raise*. A raise upgrades the ledger to the next version
//! of its rules. Before a raise, members sign a declaration that their program supports that
//! version.

use crate::api::errors::{self, Reason, refuse};
use crate::api::service::Service;
use crate::diagnostics::fatal::disk_failed;
use crate::pipeline::rules::known;
use crate::pipeline::signer::Lane;
use quorate_api::v1;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier};
use quorate_pbft::Phase;
use quorate_storage::directory::newest_known;
use quorate_types::{Approval, LedgerTime, PublicKey, RaiseTarget, Signature, operation, raise};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// After this many false signatures, a node looks at no further approval of a request. Anybody may
/// send the request, and each signature costs a verification.
const MAX_FALSE_APPROVALS: usize = 4;

impl Service {
    /// Returns which versions of the rules are in force, and the newest versions that this program
    /// supports.
    pub(crate) fn rules(&self) -> Vec<v1::RulesStatus> {
        let application = self.shared.trust.genesis().app.clone();
        let (active, known) = (self.shared.state.read().versions(), known(&application));
        let mut rules = vec![v1::RulesStatus {
            application: raise::LEDGER.to_owned(),
            active: active.ledger,
            known: known.ledger,
        }];
        if application != operation::APP {
            let (active, known) = (active.application, known.application);
            rules.push(v1::RulesStatus { application, active, known });
        }
        rules
    }

    /// Signs a declaration that this program supports the rules version that the request names.
    /// That version must be the one after the active version. Before signing, this method records
    /// the version in the data directory, so that older programs refuse to open the directory.
    pub(crate) async fn declare_rules(
        &self,
        asked: v1::DeclareRulesRequest,
    ) -> Result<v1::RulesDeclaration, Status> {
        let refused = |why: String| refuse(Reason::RaiseRefused, why);
        let approvals: Vec<Approval> =
            asked.approvals.iter().map(approval_from).collect::<Option<_>>().ok_or_else(|| {
                refuse(Reason::BadRequest, "an approval needs a 32-byte key and a 64-byte signature")
            })?;
        let target = RaiseTarget {
            application: asked.application,
            version: asked.version,
            until: LedgerTime(asked.until_ms),
        };
        let (subject, version) = (target.subject(), target.version);
        let application = self.shared.trust.genesis().app.as_str();
        if target.application != raise::LEDGER && target.application != application {
            return Err(refused(format!("the ledger has no {subject}")));
        }
        let (active, time) = {
            let state = self.shared.state.read();
            let versions = state.versions();
            let is_own = target.application == raise::LEDGER;
            (if is_own { versions.ledger } else { versions.application }, state.time())
        };
        let newest = newest_known(&target.application);
        if version != active + 1 {
            return Err(errors::not_next_version(subject, active));
        }
        if version > newest {
            return Err(refused(format!(
                "this program knows the rules of {subject} only up to version {newest}"
            )));
        }
        // The deadline of a raise may be at most a day from now. "Now" is the later of ledger time
        // and the wall clock. Ledger time alone could be far in the past, because it stands still
        // while no blocks are executed.
        let now = time.max(LedgerTime(self.shared.clock.now_ms()));
        if target.until <= time || target.until > now.plus_millis(raise::LONGEST_MS) {
            return Err(errors::bad_deadline());
        }
        let members = self.shared.trust.members();
        let phase = self.shared.published().shown().phase;
        let key = self.shared.signer.key();
        if !self.shared.may_vote || phase != Phase::Normal || self.shared.signer.why_away().is_some() {
            return Err(errors::cannot_declare());
        }
        self.check_approvals(&target, &approvals, &key.public_key()).map_err(refused)?;
        match self.shared.directory.with(|directory| directory.mark_for(&target)) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => disk_failed("data directory", &error),
            Err(_) => return Err(errors::stopping()),
        }
        tracing::info!(
            event = "rules_declared",
            version,
            until_ms = target.until.0,
            "declared that this program knows version {version} of the rules of {subject}: older programs can no longer open the data directory"
        );
        let (vote, store) = (key.public_key(), self.readiness.store);
        let ledger = self.shared.trust.ledger();
        let declared = target.declared_bytes(&ledger, members.epoch(), (&vote, &store));
        let signature = self.sign_in_turn(Lane::Known, key, declared).await?;
        Ok(v1::RulesDeclaration {
            node: self.shared.member_name(self.shared.me).to_owned(),
            vote: vote.0.to_vec(),
            store: store.0.to_vec(),
            signature: signature.0.to_vec(),
        })
    }

    /// Checks that enough operators have approved `target`. On a ledger without operators, the
    /// approval must be signed with this member's vote key.
    fn check_approvals(
        &self,
        target: &RaiseTarget,
        approvals: &[Approval],
        own: &PublicKey,
    ) -> Result<(), String> {
        let message = target.approved_bytes(&self.shared.trust.ledger());
        let holds = |approval: &Approval| {
            let claim = Claim::new(approval.key, message.clone(), approval.signature, Rule::Strict);
            Ed25519Verifier.verify(&[claim]) == [true]
        };
        // Release the state's lock before verifying: execution waits for it.
        let (mut persons, mut needed): (BTreeMap<_, _>, _) = {
            let state = self.shared.state.read();
            (
                state.operators().map(|(key, _, person)| (key, person)).collect(),
                usize::from(state.approvals()),
            )
        };
        let no_operators = persons.is_empty();
        if no_operators {
            (persons, needed) = ([(*own, *own)].into(), 1);
        }
        let approving = approving_persons(approvals, &persons, needed, holds);
        if approving >= needed {
            return Ok(());
        }
        Err(match no_operators {
            true => {
                "the ledger has no operators, so the raise needs an approval with this member's vote key: \
                     quorate rules approve --dir DIR, on the machine of this node"
                    .to_owned()
            }
            false => {
                format!("{needed} operators must approve the raise; so far, {approving} have approved it")
            }
        })
    }
}

/// Counts the persons who have approved, up to `needed` (A4). `persons` maps each operator's key to
/// its owner. `holds` verifies a signature, and is called for at most one approval of each person.
fn approving_persons(
    approvals: &[Approval],
    persons: &BTreeMap<PublicKey, PublicKey>,
    needed: usize,
    mut holds: impl FnMut(&Approval) -> bool,
) -> usize {
    let (mut seen, mut valid) = (BTreeSet::new(), 0);
    for approval in approvals {
        if valid == needed || seen.len() - valid == MAX_FALSE_APPROVALS {
            break;
        }
        if persons.get(&approval.key).is_some_and(|person| seen.insert(person)) && holds(approval) {
            valid += 1;
        }
    }
    valid
}

fn approval_from(wire: &v1::RulesApproval) -> Option<Approval> {
    let key = PublicKey(wire.key[..].try_into().ok()?);
    Some(Approval { key, signature: Signature(wire.signature[..].try_into().ok()?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts approvals by the keys `by`, of which `needed` are required. Keys 0 to 99 belong to
    /// operators, and key 1 is a spare of key 0. Returns the count, and the number of verifications.
    fn count(by: impl IntoIterator<Item = u8>, needed: usize, are_valid: bool) -> (usize, usize) {
        let key = |id: u8| PublicKey([id; 32]);
        let persons = (0..100).map(|id| (key(id), key(if id == 1 { 0 } else { id }))).collect();
        let approval = |id| Approval { key: key(id), signature: Signature([0; 64]) };
        let (approvals, mut verified) = (by.into_iter().map(approval).collect::<Vec<_>>(), 0);
        let valid = approving_persons(&approvals, &persons, needed, |_| {
            verified += 1;
            are_valid
        });
        (valid, verified)
    }

    #[test]
    fn a_stranger_cannot_choose_how_many_approvals_are_verified() {
        assert_eq!(count([7; 5_000], 2, false), (0, 1));
        assert_eq!(count([7; 5_000], 2, true), (1, 1));
        assert_eq!(count(0..100, 60, false), (0, MAX_FALSE_APPROVALS));
        assert_eq!(count(0..100, 2, true), (2, 2));
        assert_eq!(count(100..200, 1, true), (0, 0));
    }

    #[test]
    fn a4_a_spare_key_is_no_second_approval_of_a_raise() {
        assert_eq!(count([0, 1], 2, true).0, 1);
        assert_eq!(count([0, 1, 2], 2, true).0, 2);
    }
}
