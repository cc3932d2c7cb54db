//! Shows the members, and the changes of members that are proposed or decided.

use super::access::counted;
use super::escaped::Json;
use super::freshness::Freshness;
use super::input::Fresh;
use super::problem::{self, Problem, Query};
use crate::api::access_log;
use crate::api::service::Service;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorate_ledger::State as LedgerState;
use quorate_proof::TrustRoot;
use quorate_types::{Epoch, Genesis, Joiner, MemberSet, Quorums, Seat};
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Members {
    /// The block whose state this answer shows.
    height: u64,
    epoch: u64,
    /// The first block of this epoch.
    from_height: u64,
    /// How many members may be faulty: f.
    faults: u16,
    /// How many members must sign a block. In a pair this is 1, and only the first member counts.
    quorum: usize,
    /// A member's position in this list is its number in the `signers` of this epoch's blocks.
    members: Vec<Member>,
    /// The epoch that follows a decided change; null if there is none.
    next_epoch: Option<NextEpoch>,
    /// How many operators must approve a change.
    approvals: u16,
    /// The changes of members that still need approvals.
    proposals: Vec<MemberProposal>,
}

#[derive(Serialize, ToSchema)]
struct NextEpoch {
    epoch: u64,
    /// The first block of that epoch.
    from_height: u64,
    faults: u16,
    quorum: usize,
    members: Vec<Member>,
}

#[derive(Serialize, ToSchema)]
struct Member {
    name: String,
    /// The public key with which the member signs blocks.
    vote: String,
    /// The public key with which the member connects to the others.
    transport: String,
    /// The id of the member's data directory; null while it uses the one that it began with.
    store: Option<String>,
    /// The address for the other members; empty if the ledger has none.
    peer: String,
    /// The address of the member's client API; empty if the ledger has none.
    api: String,
}

#[derive(Serialize, ToSchema)]
struct MemberProposal {
    id: String,
    proposer: String,
    /// The keys that have approved the proposal.
    approvals: Vec<String>,
    /// How many of these approvals count: one for each person who is still an operator.
    approved: usize,
    until_ms: u64,
    /// The name of the member that leaves, or that gets the keys in `add`.
    remove: Option<String>,
    /// The member that joins.
    add: Option<Member>,
    /// The value of f after the change.
    faults: u16,
}

impl From<Joiner> for Member {
    fn from(Joiner { name, vote, transport, store, peer, api, .. }: Joiner) -> Self {
        let (vote, transport) = (hex::encode(vote.0), hex::encode(transport.0));
        Self { name, vote, transport, store: Some(store.to_string()), peer, api }
    }
}

impl Member {
    /// The state has only the addresses that a change has set. The others are in the genesis.
    fn of(Seat { member, peer, api }: Seat, genesis: &Genesis) -> Self {
        let first = genesis.members.iter().find(|first| first.name == member.name);
        let or =
            |own: String, first: Option<&String>| first.filter(|_| own.is_empty()).cloned().unwrap_or(own);
        Self {
            name: member.name,
            vote: hex::encode(member.vote.0),
            transport: hex::encode(member.transport.0),
            store: member.store.map(|store| store.to_string()),
            peer: or(peer, first.map(|first| &first.peer)),
            api: or(api, first.map(|first| &first.api)),
        }
    }
}

impl NextEpoch {
    fn of(epoch: Epoch, MemberSet { after, faults, seats }: MemberSet, genesis: &Genesis) -> Self {
        let quorums = u16::try_from(seats.len()).ok().and_then(|count| Quorums::declared(count, faults).ok());
        let is_pair = genesis.standby && seats.len() == 2;
        Self {
            epoch: epoch.get(),
            from_height: after.next().get(),
            faults,
            quorum: if is_pair { 1 } else { quorums.map_or(seats.len(), |quorums| quorums.strong()) },
            members: seats.into_iter().map(|seat| Member::of(seat, genesis)).collect(),
        }
    }
}

impl Members {
    fn of(state: &LedgerState, trust: &TrustRoot) -> Self {
        let mut epoch = trust.members().epoch();
        // The node may have executed the last block of the epoch in which its threads run.
        while state.member_set(epoch.next()).is_some_and(|next| next.after <= state.height()) {
            epoch = epoch.next();
        }
        let set = state.member_set(epoch).unwrap_or_else(|| trust.seats().clone());
        let NextEpoch { from_height, faults, quorum, members, .. } =
            NextEpoch::of(epoch, set, trust.genesis());
        let next = state.member_set(epoch.next());
        let open = state.proposals().filter(|(_, pending)| state.time() <= pending.until);
        let proposals = open.map(|(id, pending)| MemberProposal {
            id: id.to_string(),
            proposer: hex::encode(pending.proposer.0),
            approvals: pending.approvals.iter().map(|key| hex::encode(key.0)).collect(),
            approved: counted(state, &pending.approvals),
            until_ms: pending.until.0,
            remove: pending.change.remove,
            add: pending.change.add.map(Member::from),
            faults: pending.change.faults,
        });
        Self {
            height: state.height().get(),
            epoch: epoch.get(),
            from_height,
            faults,
            quorum,
            members,
            next_epoch: next.map(|set| NextEpoch::of(epoch.next(), set, trust.genesis())),
            approvals: state.approvals(),
            proposals: proposals.collect(),
        }
    }
}

/// The members with their keys and addresses, and the changes of members that are under way.
#[utoipa::path(
    get,
    path = "/v1/members",
    params(Fresh),
    responses((status = 200, body = Members), (status = 400, body = Problem, content_type = problem::TYPE), (status = 503, body = Problem, content_type = problem::TYPE))
)]
pub(super) async fn members(
    State(service): State<Service>,
    Query(asked): Query<Fresh>,
) -> Result<Response, Problem> {
    access_log::reads(|| json!({ "access": "members" }));
    let read = Freshness(asked.read, asked.wait_ms).records(&service, |service| {
        service.check_readable()?;
        let (members, time) = {
            let state = service.shared.state.read();
            (Members::of(&state, &service.shared.trust), state.time())
        };
        Ok((members.height, time.0, Json(members).into_response()))
    });
    read.await
}
