//! Proposes and approves changes of members, each with a READY that is new enough (G3).

use super::ready::{is_early, retry};
use super::{ChangeError, Node, ReadyFrom, Result, Seating};
use crate::{Access, Membership, Outcome, SigningKey};
use quorate_types::access::counted_approvals;
use quorate_types::{Change, Governance, PublicKey, Refusal, TransactionId};
use std::time::Duration;

/// On a busy ledger, a READY can become too old between signing and execution. A refused transaction
/// changes nothing, so another attempt is safe.
fn lacks_ready(result: &Result<Outcome>) -> bool {
    matches!(result, Ok(Outcome::Failed(done)) if done.refusal() == Some(Refusal::NotReady))
}

impl Access<'_> {
    /// Proposes `change` as an operator, after [`Access::check_quorum`]. Take its f from the membership of
    /// [`Access::current`]: [`Seating::faults_with_newcomer`] for an addition, and else the present one. The outcome is as for [`Access::propose`].
    ///
    /// # Errors
    /// If the change would stop the ledger, lose history or swap a pair, or its new node is not ready.
    pub async fn propose_members(&self, change: &Change, ready: &ReadyFrom) -> Result<Outcome> {
        self.ready(change, ready).await?;
        self.check_members(&self.current().await?.membership().await?, change).await?;
        self.send_proposal(change, ready).await
    }

    /// Approves the change of members `id` as an operator. Read it first: [`Access::member_proposal`].
    ///
    /// # Errors
    /// If no such proposal waits, or [`Access::check_faults`] fails. The last approval also fails as [`Access::propose_members`] does.
    pub async fn approve_members(&self, id: TransactionId, ready: &ReadyFrom) -> Result<Outcome> {
        let access = self.current().await?;
        let pending = access.member_proposal(id).await?.ok_or(ChangeError::NoSuchProposal(id))?;
        let (known, rights) = (access.membership().await?, access.rights_of(&pending.approvals).await?);
        access.check_faults(&known, id, &pending.change).await?;
        let person_of = |key: &PublicKey| {
            let rights = rights.iter().find(|rights| rights.key == *key && rights.operator.is_some())?;
            Some(rights.operator_record.as_ref().map_or(*key, |record| record.person))
        };
        if counted_approvals(&pending.approvals, person_of).len() + 1 >= usize::from(known.approvals) {
            self.check_members(&known, &pending.change).await?;
        }
        self.send_approval(id, &pending.change, ready).await
    }

    async fn check_members(&self, known: &Membership, change: &Change) -> Result {
        if Seating::new(self.client, known.newest()).is_promotion(change) {
            return Err(ChangeError::Promotion);
        }
        self.check_quorum(known, change, async { self.client.clone() }).await.map(drop)
    }

    /// The last step of [`Access::propose_members`]. It does not check that the ledger can go on.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::ready`] and [`crate::Client::execute`].
    pub async fn send_proposal(&self, change: &Change, from: &ReadyFrom) -> Result<Outcome> {
        let attempt = || async {
            self.send(Governance::Propose { change: change.clone(), ready: self.ready(change, from).await? })
                .await
        };
        retry(self.patience(from), lacks_ready, attempt).await
    }

    /// The last step of [`Access::approve_members`]. It does not check that the ledger can go on.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::send_proposal`].
    pub async fn send_approval(
        &self,
        proposal: TransactionId,
        change: &Change,
        from: &ReadyFrom,
    ) -> Result<Outcome> {
        let send = |ready| self.send(Governance::Approve { proposal, ready });
        // Only the last approval needs a READY. So the ledger decides whether a silent node matters.
        if !matches!(from, ReadyFrom::Given(_)) {
            let first = send(self.ask_ready(change, from).await.ok().flatten()).await;
            if !lacks_ready(&first) {
                return first;
            }
        }
        retry(self.patience(from), lacks_ready, || async { send(self.ready(change, from).await?).await })
            .await
    }

    /// Asks the members to admit the new data directory of the member with the key `vote` (L2). Its `node`
    /// must be among the client's gateways.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::send_proposal`].
    pub async fn recover_member(&self, vote: impl Into<SigningKey>, node: &Node) -> Result<Outcome> {
        let vote = &vote.into();
        let attempt = || async {
            let ready = retry(self.client.timeout, is_early, || self.sign_ready(vote, node)).await?;
            self.send(Governance::Recover { ready }).await
        };
        retry(self.client.timeout, lacks_ready, attempt).await
    }

    /// How long it pays to ask `from` for a newer READY.
    fn patience(&self, from: &ReadyFrom) -> Duration {
        if let ReadyFrom::Given(_) = from { Duration::ZERO } else { self.client.timeout }
    }

    async fn send(&self, call: Governance) -> Result<Outcome> {
        Ok(self.submit(call.to_payload()).await?)
    }
}
