//! Handles the API requests that prepare a *raise*. A raise upgrades the ledger to the next version
//! of its rules. Before a raise, members sign a declaration that their program supports that
//! version.

use crate::api::service::Service;
use crate::diagnostics::fatal::disk_failed;
use crate::pipeline::rules::known;
use crate::pipeline::shared::wall_millis;
use quorate_api::v1;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Signer, Verifier};
use quorate_pbft::Phase;
use quorate_storage::directory::newest_known;
use quorate_types::{Approval, LedgerTime, PublicKey, RaiseTarget, Signature, StateKey, operation, raise};
use std::collections::BTreeSet;
use tonic::Status;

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
    pub(crate) fn declare_rules(
        &self,
        asked: v1::DeclareRulesRequest,
    ) -> Result<v1::RulesDeclaration, Status> {
        let refused = |why: String| Status::failed_precondition(why);
        let approvals: Vec<Approval> =
            asked.approvals.iter().map(approval_from).collect::<Option<_>>().ok_or_else(|| {
                Status::invalid_argument("an approval needs a 32-byte key and a 64-byte signature")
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
            return Err(refused(format!(
                "{subject} follows version {active} of its rules, and can only be raised to the next \
                 version, {}",
                active + 1
            )));
        }
        if version > newest {
            return Err(refused(format!(
                "this program knows the rules of {subject} only up to version {newest}"
            )));
        }
        // The deadline of a raise may be at most a day from now. "Now" is the later of ledger time
        // and the wall clock. Ledger time alone could be far in the past, because it stands still
        // while no blocks are executed.
        let now = time.max(LedgerTime(wall_millis()));
        if target.until <= time || target.until > now.plus_millis(raise::LONGEST_MS) {
            return Err(refused(
                "the raise must end at a time in the future, at most a day from now".to_owned(),
            ));
        }
        let members = self.shared.trust.members();
        let vote = members.get(self.shared.me).map(|member| member.vote);
        let phase = self.shared.status().phase;
        let key = self.readiness.keys().into_iter().find(|key| Some(key.public_key()) == vote);
        let Some(key) = key.filter(|_| self.shared.may_vote && phase == Phase::Normal) else {
            return Err(Status::unavailable(
                "this replica does not vote now, so it cannot declare that its program knows the new rules",
            ));
        };
        self.check_approvals(&target, &approvals, &key.public_key()).map_err(refused)?;
        match self.shared.directory.with(|directory| directory.mark_for(&target)) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => disk_failed("data directory", &error),
            Err(_) => return Err(Status::unavailable("this node is stopping")),
        }
        tracing::info!(
            event = "rules_declared",
            version,
            until_ms = target.until.0,
            "declared that this program knows version {version} of the rules of {subject}: older programs can no longer open the data directory"
        );
        let (vote, store) = (key.public_key(), self.readiness.store);
        let ledger = self.shared.trust.ledger();
        let signature = key.sign(&target.declared_bytes(&ledger, members.epoch(), (&vote, &store)));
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
        let holds = |approval: &&Approval| {
            let claim = Claim::new(approval.key, message.clone(), approval.signature, Rule::Strict);
            Ed25519Verifier.verify(&[claim]) == [true]
        };
        let state = self.shared.state.read();
        let no_operators = state.operators().next().is_none();
        let may_approve = |approval: &&Approval| match no_operators {
            true => approval.key == *own,
            false => state.get(&StateKey::Operator(approval.key)).is_some(),
        };
        let approving = approvals.iter().filter(may_approve).take(usize::from(u16::MAX)).filter(holds);
        let approving: BTreeSet<PublicKey> = approving.map(|approval| approval.key).collect();
        let needed = if no_operators { 1 } else { usize::from(state.approvals()) };
        if approving.len() >= needed {
            return Ok(());
        }
        Err(match no_operators {
            true => {
                "the ledger has no operators, so the raise needs an approval with this member's vote key: \
                     quorate rules approve --dir DIR, on the machine of this node"
                    .to_owned()
            }
            false => {
                format!(
                    "{needed} operators must approve the raise; so far, {} have approved it",
                    approving.len()
                )
            }
        })
    }
}

fn approval_from(wire: &v1::RulesApproval) -> Option<Approval> {
    let key = PublicKey(wire.key[..].try_into().ok()?);
    Some(Approval { key, signature: Signature(wire.signature[..].try_into().ok()?) })
}
