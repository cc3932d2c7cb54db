//! Exchanges proposals to raise the rules with the gateways, which hold them beside the ledger.

use super::Client;
use crate::failures::GatewayError;
use crate::gateways::Api;
use quorate_api::raises::RaiseProposal;
use quorate_api::v1;

impl Client {
    /// Hands `proposal` to every gateway. Each answers with the proposal as it then holds it. Verify the
    /// answers with [`crate::raises::RaiseBoard::add`].
    pub async fn put_raise_proposal(
        &self,
        proposal: &RaiseProposal,
    ) -> Vec<(String, Result<v1::RaiseProposal, GatewayError>)> {
        let wire = &proposal.to_wire();
        self.pool.ask_all(|mut api: Api| async move { api.put_raise_proposal(wire.clone()).await }).await
    }

    /// Asks every gateway for the proposals to raise the rules. Verify the answers with
    /// [`crate::raises::RaiseBoard::unite`].
    pub async fn raise_proposals(&self) -> Vec<(String, Result<v1::RaiseProposals, GatewayError>)> {
        let get =
            |mut api: Api| async move { api.get_raise_proposals(v1::GetRaiseProposalsRequest {}).await };
        self.pool.ask_all(get).await
    }
}
