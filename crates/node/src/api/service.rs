//! The gRPC service: a short entry point for each method, and the helpers that the methods share.
//!
//! The answer to a write, or to a read with a proof, carries signatures of the members. A client
//! can verify such an answer itself, so it need not trust this node.

use crate::api::auth::{Need, Reader};
use crate::api::certificate::RenewedTls;
use crate::api::delivery::Encoded;
use crate::api::errors::{self, Reason, refuse};
use crate::api::members::Readiness;
use crate::api::raise_proposals::HeldRaises;
use crate::api::slow_reads::Reading;
use crate::pipeline::channel::{Sender, post};
use crate::pipeline::inputs::{CoreInput, Explanation, StateInput};
use crate::pipeline::shared::{Closed, Shared};
use crate::pipeline::verify::VerifyQueue;
use quorate_api::v1;
use quorate_api::v1::ledger_server::Ledger;
use quorate_storage::state::is_damage;
use quorate_storage::{BlockStore, Index, RealDisk};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tonic::{Request, Response, Status, Streaming};

/// Answers the methods of the client API. Clones share all data.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) shared: Arc<Shared>,
    pub(crate) network: quorate_network::Statistics,
    pub(crate) verify: VerifyQueue,
    pub(crate) core: Sender<CoreInput>,
    pub(crate) state_server: Sender<StateInput>,
    /// Signs two statements that clients ask for: READY (this node follows the ledger) and
    /// READ-MARK (the height of its last executed block).
    pub(crate) readiness: Arc<Readiness>,
    /// Limits the number of block subscriptions. Each subscription holds one permit.
    pub(crate) subscriptions: Arc<Semaphore>,
    pub(crate) reading: Arc<Reading>,
    pub(crate) raises: Arc<HeldRaises>,
    /// `None` if this API has no TLS.
    pub(crate) tls: Option<Arc<RenewedTls>>,
}

fn stopping(_: Closed) -> Status {
    errors::stopping()
}

fn reader_of<T>(request: &Request<T>) -> Reader {
    request.extensions().get().cloned().expect("every call that is not public must have a reader")
}

/// Runs `work` on the block store. If the store is damaged or closed, returns a gRPC error.
pub(crate) fn with_blocks<R>(
    shared: &Shared,
    work: impl FnOnce(&mut BlockStore<RealDisk>) -> std::io::Result<R>,
) -> Result<R, Status> {
    let failed = |error| {
        if is_damage(&error) { errors::damaged(error) } else { refuse(Reason::Unreadable, error.to_string()) }
    };
    shared.with_blocks(work).map_err(stopping)?.map_err(failed)
}

impl Service {
    /// Unwraps the result of reading the state or the index. An error normally means a broken disk,
    /// and ends the process. But the node sometimes restarts its replica within the process, for
    /// example at the end of an epoch. The restarted replica may truncate files that an older
    /// `Service` still reads, so a read can fail on a healthy disk. If this service's replica has
    /// stopped, an error therefore fails only the client's call.
    pub(crate) fn or_stop<T>(&self, result: std::io::Result<T>) -> Result<T, Status> {
        if result.is_err() && self.shared.has_ended() {
            return Err(stopping(Closed));
        }
        Ok(self.shared.or_stop(result))
    }

    /// Runs `lookup` on the index of transactions and topic entries.
    pub(crate) fn look_up<R>(&self, lookup: impl FnOnce(&Index) -> std::io::Result<R>) -> Result<R, Status> {
        let store = self.shared.state_store.with(|store| store.clone()).map_err(stopping)?;
        self.or_stop(lookup(store.index()))
    }

    /// Awaits `future`. Gives up and returns `None` when `limit` passes, the epoch ends or the node
    /// stops.
    pub(crate) async fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            found = tokio::time::timeout(limit, future) => found.ok(),
            () = self.shared.ended() => None,
        }
    }

    /// Asks the core thread what the replica waits for.
    pub(crate) async fn explanation(&self) -> Result<Explanation, Status> {
        let (to, answer) = oneshot::channel();
        post(&self.core, CoreInput::Explain(to));
        answer.await.map_err(|_| errors::stopping())
    }
}

#[tonic::async_trait]
impl Ledger for Service {
    /// The outcomes take the place of this stream: see [`Encoded`].
    type SubmitStreamStream = tokio_stream::Empty<Result<v1::Outcome, Status>>;

    async fn submit_stream(
        &self,
        request: Request<Streaming<v1::SubmitRequest>>,
    ) -> Result<Response<Self::SubmitStreamStream>, Status> {
        let mut response = Response::new(tokio_stream::empty());
        response.extensions_mut().insert(Encoded::new(Self::submit_stream(self, request.into_inner())));
        Ok(response)
    }

    async fn submit_and_wait(
        &self,
        request: Request<v1::SubmitAndWaitRequest>,
    ) -> Result<Response<v1::Outcome>, Status> {
        Ok(Response::new(Self::submit_and_wait(self, request.into_inner()).await))
    }

    async fn get_outcome(
        &self,
        request: Request<v1::GetOutcomeRequest>,
    ) -> Result<Response<v1::Outcome>, Status> {
        Self::get_outcome(self, &reader_of(&request), request.into_inner()).await.map(Response::new)
    }

    async fn read_local(
        &self,
        request: Request<v1::ReadLocalRequest>,
    ) -> Result<Response<v1::ReadLocalResponse>, Status> {
        reader_of(&request).needs(request.get_ref().query.as_ref().and_then(Need::of_query))?;
        Self::read_local(self, request.into_inner()).await.map(Response::new)
    }

    async fn read_list(
        &self,
        request: Request<v1::ReadListRequest>,
    ) -> Result<Response<v1::ListPage>, Status> {
        Self::read_list(self, &reader_of(&request), request.into_inner()).await.map(Response::new)
    }

    async fn prove_state(
        &self,
        request: Request<v1::ProveStateRequest>,
    ) -> Result<Response<v1::ProvenState>, Status> {
        Self::prove_state(self, &reader_of(&request), request.into_inner()).await.map(Response::new)
    }

    async fn get_mark(&self, request: Request<v1::GetMarkRequest>) -> Result<Response<v1::Mark>, Status> {
        self.read_index(&request.into_inner().nonce).await.map(Response::new)
    }

    async fn relay_mark(&self, request: Request<v1::RelayMarkRequest>) -> Result<Response<v1::Mark>, Status> {
        let turn = request.extensions().get().cloned().expect("every connection must have a turn");
        self.relayed_mark(request.into_inner(), &turn).await.map(Response::new)
    }

    async fn get_block(&self, request: Request<v1::GetBlockRequest>) -> Result<Response<v1::Block>, Status> {
        self.slowly(|service| service.block(request.into_inner())).await.map(Response::new)
    }

    async fn get_headers(
        &self,
        request: Request<v1::GetHeadersRequest>,
    ) -> Result<Response<v1::Headers>, Status> {
        self.slowly(|service| service.headers(request.into_inner())).await.map(Response::new)
    }

    /// The blocks take the place of this stream: see [`Encoded`].
    type SubscribeStream = tokio_stream::Empty<Result<v1::Block, Status>>;

    async fn subscribe(
        &self,
        request: Request<v1::SubscribeRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let mut response = Response::new(tokio_stream::empty());
        response.extensions_mut().insert(Encoded::new(self.grpc_blocks(request.into_inner())?));
        Ok(response)
    }

    async fn get_status(
        &self,
        _request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::Status>, Status> {
        Ok(Response::new(self.status(&self.shared.published())))
    }

    async fn get_waits(&self, request: Request<v1::GetWaitsRequest>) -> Result<Response<v1::Waits>, Status> {
        self.waits(&reader_of(&request)).await.map(Response::new)
    }

    async fn get_activity(
        &self,
        request: Request<v1::GetActivityRequest>,
    ) -> Result<Response<v1::Activity>, Status> {
        self.slowly(|service| Ok(Response::new(service.activity(request.into_inner())))).await
    }

    async fn get_handovers(
        &self,
        request: Request<v1::GetHandoversRequest>,
    ) -> Result<Response<v1::Handovers>, Status> {
        self.handovers(request.into_inner().from_epoch).map(Response::new)
    }

    async fn get_members(
        &self,
        _request: Request<v1::GetMembersRequest>,
    ) -> Result<Response<v1::Members>, Status> {
        Ok(Response::new(self.members()))
    }

    async fn get_access(
        &self,
        request: Request<v1::GetAccessRequest>,
    ) -> Result<Response<v1::Access>, Status> {
        self.slowly(|service| service.access(&request.into_inner())).await.map(Response::new)
    }

    async fn get_ready(&self, _request: Request<v1::GetReadyRequest>) -> Result<Response<v1::Ready>, Status> {
        self.ready().await.map(Response::new)
    }

    async fn declare_rules(
        &self,
        request: Request<v1::DeclareRulesRequest>,
    ) -> Result<Response<v1::RulesDeclaration>, Status> {
        Self::declare_rules(self, request.into_inner()).await.map(Response::new)
    }

    async fn put_raise_proposal(
        &self,
        request: Request<v1::RaiseProposal>,
    ) -> Result<Response<v1::RaiseProposal>, Status> {
        self.slowly(|service| service.hold_raise(&request.into_inner())).await.map(Response::new)
    }

    async fn get_raise_proposals(
        &self,
        _request: Request<v1::GetRaiseProposalsRequest>,
    ) -> Result<Response<v1::RaiseProposals>, Status> {
        self.slowly(Self::held_raises).await.map(Response::new)
    }

    async fn get_state(
        &self,
        request: Request<v1::GetStateRequest>,
    ) -> Result<Response<v1::StateMessage>, Status> {
        self.state_message(request.into_inner()).await.map(Response::new)
    }

    async fn get_state_slice(
        &self,
        request: Request<v1::GetStateSliceRequest>,
    ) -> Result<Response<v1::StateMessage>, Status> {
        self.state_slice(request.into_inner()).await.map(Response::new)
    }

    async fn query_contract(
        &self,
        request: Request<v1::QueryContractRequest>,
    ) -> Result<Response<v1::ContractAnswer>, Status> {
        Self::query_contract(self, &reader_of(&request), request.into_inner()).await.map(Response::new)
    }

    async fn get_contract_calls(
        &self,
        request: Request<v1::GetContractCallsRequest>,
    ) -> Result<Response<v1::ContractCalls>, Status> {
        Ok(Response::new(self.shared.metrics.contracts.calls_of(&request.get_ref().name)))
    }

    async fn read_pages(&self, request: Request<v1::PagesRequest>) -> Result<Response<v1::Pages>, Status> {
        Self::read_pages(self, &reader_of(&request), request.into_inner()).await.map(Response::new)
    }

    async fn read_signed(
        &self,
        request: Request<v1::ReadSignedRequest>,
    ) -> Result<Response<v1::SignedAnswer>, Status> {
        Self::read_signed(self, &reader_of(&request), request.into_inner()).await.map(Response::new)
    }

    async fn get_genesis(
        &self,
        _request: Request<v1::GetGenesisRequest>,
    ) -> Result<Response<v1::Genesis>, Status> {
        Ok(Response::new(v1::Genesis { text: self.shared.genesis_text.to_string() }))
    }
}
