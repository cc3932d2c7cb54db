//! Exchanges proposals to raise the rules with the gateways, which hold them beside the ledger.

use super::Client;
use crate::gateways::Api;
use quorate_api::raises::RaiseProposal;
use quorate_api::v1;
use tonic::{Code, Response, Status};

impl Client {
    /// Hands `proposal` to every gateway. Each answers with the proposal as it then holds it, or
    /// with `None` if its program is too old to hold proposals. Verify the answers with
    /// [`crate::raises::RaiseBoard::add`].
    pub async fn put_raise_proposal(
        &self,
        proposal: &RaiseProposal,
    ) -> Vec<(String, Result<Option<v1::RaiseProposal>, String>)> {
        let wire = &proposal.to_wire();
        let put = |mut api: Api| async move { if_known(api.put_raise_proposal(wire.clone()).await) };
        self.pool.ask_all(put).await
    }

    /// Asks every gateway for the proposals to raise the rules. An answer is `None` if the gateway's
    /// program is too old to hold any. Verify the answers with [`crate::raises::RaiseBoard::unite`].
    pub async fn raise_proposals(&self) -> Vec<(String, Result<Option<v1::RaiseProposals>, String>)> {
        let get = |mut api: Api| async move {
            if_known(api.get_raise_proposals(v1::GetRaiseProposalsRequest {}).await)
        };
        self.pool.ask_all(get).await
    }
}

/// Turns the refusal of an unknown method into `None`.
fn if_known<T>(answer: Result<Response<T>, Status>) -> Result<Response<Option<T>>, Status> {
    match answer {
        Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
        answer => answer.map(|answer| answer.map(Some)),
    }
}
