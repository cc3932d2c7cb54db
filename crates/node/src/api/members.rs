//! Answers clients' requests for the member set and for the handovers between epochs. Also signs
//! READY and READ-MARK statements for clients.

use crate::api::errors::{Reason, refuse};
use crate::api::service::Service;
use crate::config::FileConfig;
use crate::pipeline::channel::lock;
use crate::pipeline::marks::RelayTurn;
use crate::pipeline::signer::{Lane, Unsigned};
use crate::startup::identity::{has_next_vote_key, vote_keys};
use quorate_api::{handover_to, mark_to, v1};
use quorate_custody::SigningKey;
use quorate_proof::{Nonce, ReadMark};
use quorate_types::{Epoch, LedgerId, PublicKey, Ready, ReplicaId, Seq, Signature, StoreId};
use std::sync::Mutex;
use tonic::Status;

/// The largest number of handovers in one answer.
const MAX_HANDOVERS: usize = 64;

/// The data that a node needs to sign READY and READ-MARK statements for clients. READY says that
/// the node follows the ledger (G3). READ-MARK says how far the node has executed (X1). Neither is
/// a vote.
pub(crate) struct Readiness {
    pub(crate) store: StoreId,
    keys: Mutex<Vec<SigningKey>>,
    config: FileConfig,
}

fn nonce_of(bytes: &[u8]) -> Result<Nonce, Status> {
    bytes.try_into().map_err(|_| refuse(Reason::BadRequest, "a nonce has 32 bytes"))
}

impl Readiness {
    pub(crate) fn new(store: StoreId, keys: Vec<SigningKey>, config: FileConfig) -> Self {
        Self { store, keys: Mutex::new(keys), config }
    }

    /// Returns this node's vote keys. An operator may create the file of a new key while the node
    /// runs. So as long as the newest loaded key is `seated`, the member's key in this epoch, each
    /// call looks for that file.
    fn keys(&self, seated: Option<PublicKey>) -> Vec<SigningKey> {
        let mut keys = lock(&self.keys);
        if keys.last().map(SigningKey::public_key) == seated
            && has_next_vote_key(&self.config)
            && let Ok(found) = vote_keys(&self.config)
        {
            *keys = found;
        }
        keys.clone()
    }
}

impl Service {
    /// Signs something that is no vote.
    pub(crate) async fn sign_in_turn(
        &self,
        lane: Lane,
        key: &SigningKey,
        bytes: Vec<u8>,
    ) -> Result<Signature, Status> {
        self.shared.signer.sign(lane, key, bytes).await.map_err(|why| match why {
            Unsigned::Busy => refuse(Reason::Full, "the agent of this node's vote key is busy"),
            Unsigned::Away(why) => cannot_sign(&why),
        })
    }

    pub(crate) fn handovers(&self, from: u64) -> Result<v1::Handovers, Status> {
        let found = self.shared.handovers.from(Epoch::new(from), MAX_HANDOVERS);
        let found = found.map_err(|error| refuse(Reason::Unreadable, error.to_string()))?;
        Ok(v1::Handovers { handovers: found.iter().map(handover_to).collect() })
    }

    pub(crate) fn members(&self) -> v1::Members {
        let state = self.shared.state.read();
        let mut epoch = self.shared.trust.members().epoch();
        // `epoch` is the core thread's epoch, which may be out of date. If the execution thread has
        // already executed that epoch's last block, answer with the members of the next epoch.
        while state.member_set(epoch.next()).is_some_and(|next| next.after <= state.height()) {
            epoch = epoch.next();
        }
        let leaf = |epoch| state.member_set(epoch).map(|set| set.to_bytes()).unwrap_or_default();
        let proposals = state.proposals().filter(|(_, pending)| state.time() <= pending.until);
        v1::Members {
            epoch: epoch.get(),
            members: leaf(epoch),
            next_members: leaf(epoch.next()),
            approvals: u32::from(state.approvals()),
            proposals: proposals
                .map(|(id, pending)| v1::Proposal { id: id.0.to_vec(), pending: pending.to_bytes() })
                .collect(),
            height: state.height().get(),
        }
    }

    /// If the next epoch's member set admits this node's data directory, returns the first block on
    /// which the node may vote (L2).
    pub(crate) fn named_from(&self) -> Option<Seq> {
        let next = self.shared.state.read().member_set(self.shared.trust.members().epoch().next())?;
        let named = next.seats.iter().any(|seat| seat.member.store == Some(self.readiness.store));
        named.then(|| next.after.next())
    }

    /// X1: supports linearizable reads by signing the height of this member's last executed block.
    pub(crate) async fn read_index(&self, nonce: &[u8]) -> Result<v1::Mark, Status> {
        let nonce = nonce_of(nonce)?;
        let members = self.shared.trust.members();
        if self.shared.is_standby() {
            return Err(refuse(Reason::NotVoting, "a standby serves no linearizable reads: ask the primary"));
        }
        let Some(executed) = self.shared.read_index() else {
            return Err(refuse(Reason::NotVoting, "this node cannot serve linearizable reads now"));
        };
        let bytes = ReadMark::signed_bytes(&self.shared.trust.ledger(), members.epoch(), &nonce, executed);
        let signature = self.sign_in_turn(Lane::Anybody, self.shared.signer.key(), bytes).await?;
        Ok(mark_to(&ReadMark { epoch: members.epoch(), member: self.shared.me, executed, signature }))
    }

    /// X1: fetches another member's mark. This node verifies it, or the client would blame it for a peer's lie.
    pub(crate) async fn relayed_mark(
        &self,
        v1::RelayMarkRequest { nonce, member }: v1::RelayMarkRequest,
        turn: &RelayTurn,
    ) -> Result<v1::Mark, Status> {
        let (peer, trust) = (ReplicaId::new(member.try_into().unwrap_or(u16::MAX)), &self.shared.trust);
        if peer == self.shared.me {
            return self.read_index(&nonce).await;
        }
        let (nonce, epoch) = (nonce_of(&nonce)?, trust.members().epoch());
        let answer = self.shared.marks.relay(peer, nonce, turn).await;
        let mark = answer.map(|(executed, signature)| ReadMark { epoch, member: peer, executed, signature });
        let none = || refuse(Reason::NoMark, format!("member {member} has given this node no mark"));
        mark.filter(|mark| mark.verify(trust, &nonce)).map(|mark| mark_to(&mark)).ok_or_else(none)
    }

    /// G3: signs a READY with each vote key that may give one to whoever asks.
    ///
    /// Any client can send a READY in a RECOVER, and so end the epoch. The ledger accepts it if its
    /// key is a member's, and no epoch has listed its directory. That is also true of the original
    /// directory of a member of the genesis, which needs no admitting. A node on such a directory
    /// therefore signs only with the new key of a rotation, which is no member's yet. The exception
    /// is a standby whose promotion is proposed, since the last approval needs a READY (P6). A sealed
    /// directory must never be admitted, so its node signs with no key (O1).
    pub(crate) async fn ready(&self) -> Result<v1::Ready, Status> {
        let height = self.shared.state.read().height();
        let store = self.readiness.store;
        let member = self.shared.trust.members().get(self.shared.me);
        let seated = member.map(|member| member.vote);
        let is_listed = member.is_some_and(|member| member.store == Some(store));
        let is_original = self.shared.directory.with(|directory| directory.may_vote(None)).unwrap_or(true);
        let is_wanted = is_listed || !is_original || self.is_proposed_as_primary(seated);
        let may_sign = |key: &SigningKey| is_wanted || Some(key.public_key()) != seated;
        let keys = if self.shared.is_sealed { Vec::new() } else { self.readiness.keys(seated) };
        let (ledger, keys) = (self.shared.trust.ledger(), Vec::from_iter(keys.into_iter().filter(may_sign)));
        let sign =
            |key: SigningKey, bytes| async move { self.sign_in_turn(Lane::Anybody, &key, bytes).await };
        signed_ready(&ledger, (store, height), keys, sign).await
    }

    /// Whether this node is a standby, and a pending proposal names its `vote` key and its directory.
    fn is_proposed_as_primary(&self, vote: Option<PublicKey>) -> bool {
        let state = self.shared.state.read();
        let open = state.proposals().filter(|(_, pending)| state.time() <= pending.until);
        let mut joiners = open.filter_map(|(_, pending)| pending.change.add);
        self.shared.is_standby()
            && joiners.any(|joiner| Some(joiner.vote) == vote && joiner.store == self.readiness.store)
    }
}

pub(crate) fn cannot_sign(why: &dyn std::fmt::Display) -> Status {
    refuse(Reason::NotVoting, format!("this node cannot sign: {why}"))
}

/// Signs a READY with each of `keys`. One signature is enough, so that a member can rotate away from an agent
/// that has failed.
pub(crate) async fn signed_ready<F: Future<Output = Result<Signature, Status>>>(
    ledger: &LedgerId,
    (store, height): (StoreId, Seq),
    keys: Vec<SigningKey>,
    sign: impl Fn(SigningKey, Vec<u8>) -> F,
) -> Result<v1::Ready, Status> {
    let (mut of, mut failure) = (Vec::new(), None);
    for key in keys {
        let vote = key.public_key();
        let ready = Ready { vote, store, height, signature: Signature([0; 64]) };
        match sign(key, ready.signed_bytes(ledger)).await {
            Ok(signature) => of.push(v1::ReadyOf { vote: vote.0.to_vec(), signature: signature.0.to_vec() }),
            Err(status) => failure = Some(status),
        }
    }
    match failure.filter(|_| of.is_empty()) {
        Some(status) => Err(status),
        None => Ok(v1::Ready { store: store.0.to_vec(), height: height.get(), of }),
    }
}
