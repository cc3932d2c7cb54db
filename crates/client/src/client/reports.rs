//! What gateways report about themselves. None of these reports carries a proof.

use super::Client;
use crate::error::ClientError;
use crate::failures::{Failures, GatewayError};
use crate::gateways::Api;
use quorate_api::{header_from, v1};
use quorate_crypto::header_hash;
use quorate_types::{Approval, Digest, RaiseTarget};

impl Client {
    /// The status that each gateway reports.
    pub async fn status(&self) -> Vec<(String, Result<v1::Status, GatewayError>)> {
        self.pool.statuses().await
    }

    /// What the gateways of another ledger report, if the ledger was reopened or replaced: they are more than
    /// can lie, and more than those that answer for this ledger.
    pub async fn replacement(&self) -> Option<Vec<v1::Status>> {
        let answers = self.status().await.into_iter().filter_map(|(_, status)| status.ok());
        let ledger = self.trust().ledger();
        let (own, strays): (Vec<_>, Vec<_>) = answers.partition(|status| status.ledger_id == ledger.0);
        self.pool.is_replaced(strays.len(), own.len()).then_some(strays)
    }

    /// Says why the client cannot connect to a gateway, if TLS is the cause: for example, one side
    /// refuses the other's certificate. Unlike an outage, such a problem lasts until somebody
    /// replaces a file. The answer describes the latest attempts to connect, and sends no request.
    pub fn tls_problem(&self) -> Option<Failures> {
        self.pool.gateways().iter().find_map(|gateway| gateway.tls_problem())
    }

    /// Asks each gateway what it is waiting for, such as missing votes. The answers help to explain
    /// why nothing commits.
    pub async fn waits(&self) -> Vec<(String, Result<v1::Waits, GatewayError>)> {
        self.pool.ask_all(|mut api: Api| async move { api.get_waits(v1::GetWaitsRequest {}).await }).await
    }

    /// The list of members that each gateway reports.
    pub async fn member_lists(&self) -> Vec<(String, Result<v1::Members, GatewayError>)> {
        self.pool.ask_all(|mut api: Api| async move { api.get_members(v1::GetMembersRequest {}).await }).await
    }

    /// Asks all gateways for the list of members, and returns the answer of the gateway that
    /// reports the greatest height. The list comes without a proof, so a faulty gateway can falsify
    /// it. [`crate::Access::membership`] checks the list.
    ///
    /// # Errors
    /// If no gateway answers.
    pub async fn members(&self) -> Result<v1::Members, ClientError> {
        let mut whys = Vec::new();
        let mut best: Option<v1::Members> = None;
        for (url, answer) in self.member_lists().await {
            match answer {
                Ok(found) => {
                    if best.as_ref().is_none_or(|best| best.height < found.height) {
                        best = Some(found);
                    }
                }
                Err(error) => whys.push(Failures::of(&url, error)),
            }
        }
        best.ok_or_else(|| ClientError::Unreachable(whys.into_iter().collect()))
    }

    /// Asks each gateway for a READY message. In this signed message, a node states up to which
    /// block it has caught up (G3).
    pub async fn readies(&self) -> Vec<(String, Result<v1::Ready, GatewayError>)> {
        self.pool.ask_all(|mut api: Api| async move { api.get_ready(v1::GetReadyRequest {}).await }).await
    }

    /// Asks every gateway to declare that its software supports the next version of the rules.
    ///
    /// Each member records the declaration in its data directory. From then on, only software that
    /// supports the declared version can open that directory. A member therefore declares only with
    /// authorization: `approvals` must hold the operators' signatures. If the ledger has no
    /// operators, each member instead looks in `approvals` for a signature made with its own vote
    /// key.
    pub async fn declare_rules(
        &self,
        target: &RaiseTarget,
        approvals: &[Approval],
    ) -> Vec<(String, Result<v1::RulesDeclaration, GatewayError>)> {
        let approval = |approval: &Approval| v1::RulesApproval {
            key: approval.key.0.to_vec(),
            signature: approval.signature.0.to_vec(),
        };
        let request = v1::DeclareRulesRequest {
            application: target.application.clone(),
            version: target.version,
            until_ms: target.until.0,
            approvals: approvals.iter().map(approval).collect(),
        };
        let request = &request;
        self.pool.ask_all(|mut api: Api| async move { api.declare_rules(request.clone()).await }).await
    }

    /// Asks each gateway for the block header at `height`, and returns the hash of each header.
    /// Compare the hashes to see whether the gateways agree. This method verifies no certificate
    /// for the headers.
    pub async fn hashes_at(&self, height: u64) -> Vec<(String, Result<Digest, GatewayError>)> {
        let ask = |mut api: Api| async move {
            api.get_block(v1::GetBlockRequest { height, without_outputs: true }).await
        };
        let hash = |answer: v1::Block| {
            let header =
                header_from(&answer.header.ok_or("no header")?).map_err(|error| error.to_string())?;
            Ok(header_hash(&header))
        };
        let answers = self.pool.ask_all(ask).await;
        answers.into_iter().map(|(url, answer)| (url, answer.and_then(hash))).collect()
    }
}
