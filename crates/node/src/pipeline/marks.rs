//! Makes linearizable reads on behalf of clients that cannot ask the members themselves (X7).
//!
//! The node does what an SDK does (X1), but over its links to the other members, so it needs
//! neither the addresses nor the certificates of their client APIs. It works in rounds. A round has
//! one nonce, and serves all reads that arrived before it began. However many reads wait, the other
//! members therefore get one request at a time.

mod relay;
pub(crate) mod wire;

use crate::pipeline::channel::lock;
use crate::pipeline::shared::Shared;
use crate::pipeline::signer::Lane;
use quorate_network::{Network, Stream};
use quorate_proof::{Nonce, ReadIndex, ReadMark, TrustRoot};
use quorate_types::{ReplicaId, Seq, Signature, View};
use relay::Relay;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::pending;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};
use wire::Frame;

pub(crate) use relay::RelayTurn;

/// The least time between the beginnings of two rounds, and between two marks for one peer. It
/// limits the signatures that a client, or a faulty member, can demand.
const PACE: Duration = Duration::from_millis(2);
/// How soon a round asks a silent member again. The member may have been starting or reconnecting.
const REPEAT: Duration = Duration::from_millis(100);
/// The requests that wait for each peer: a window of relayed ones, and room for its rounds.
const ASKS: usize = 2 * relay::WINDOW;

/// What the rounds need from the node.
pub(crate) trait Replica {
    fn trust(&self) -> &TrustRoot;
    fn me(&self) -> ReplicaId;
    /// This member's READ-MARK, if it may give one.
    async fn mark(&self, nonce: &Nonce) -> Option<(Seq, Signature)>;
    /// The height of the state from which the node answers reads.
    fn height(&self) -> Seq;
    /// Changes soon after [`Replica::height`] has grown.
    fn progress(&self) -> watch::Receiver<Seq>;
    fn send(&self, to: ReplicaId, frame: Vec<u8>);
}

/// The [`Replica`] of a running node.
pub(crate) struct Running<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) network: &'a Network,
}

impl Replica for Running<'_> {
    fn trust(&self) -> &TrustRoot {
        &self.shared.trust
    }

    fn me(&self) -> ReplicaId {
        self.shared.me
    }

    async fn mark(&self, nonce: &Nonce) -> Option<(Seq, Signature)> {
        let (trust, executed) = (self.trust(), self.shared.read_index()?);
        let bytes = ReadMark::signed_bytes(&trust.ledger(), trust.members().epoch(), nonce, executed);
        let signer = &self.shared.signer;
        Some((executed, signer.sign(Lane::Known, signer.key(), bytes).await.ok()?))
    }

    fn height(&self) -> Seq {
        self.shared.state.read().height()
    }

    fn progress(&self) -> watch::Receiver<Seq> {
        self.shared.proven()
    }

    fn send(&self, to: ReplicaId, frame: Vec<u8>) {
        self.network.send(to, Stream::Votes, frame.into());
    }
}

/// The rounds of one node, and the requests of its peers.
#[derive(Default)]
pub(crate) struct Marks {
    mail: Mutex<Mail>,
    relay: Relay,
    /// The round that has not begun yet. Its value becomes `true` when it has succeeded.
    next: Mutex<watch::Sender<bool>>,
    is_wanted: Notify,
    is_asked: Notify,
    is_answered: Notify,
}

#[derive(Default)]
struct Mail {
    /// The connected peers.
    peers: BTreeSet<ReplicaId>,
    /// The latest requests of each peer.
    asks: BTreeMap<ReplicaId, VecDeque<Nonce>>,
    /// The nonce of the latest round, and each peer's latest answer to it.
    nonce: Nonce,
    answers: BTreeMap<ReplicaId, (Seq, Signature)>,
    /// The members with a valid mark in that round, and the read index that results.
    marked: BTreeSet<ReplicaId>,
    index: Option<Seq>,
}

impl Marks {
    pub(crate) fn connected(&self, peer: ReplicaId) {
        lock(&self.mail).peers.insert(peer);
    }

    pub(crate) fn disconnected(&self, peer: ReplicaId) {
        lock(&self.mail).peers.remove(&peer);
    }

    /// Takes a frame from `peer` if it concerns marks, and returns whether it does.
    pub(crate) fn receive(&self, peer: ReplicaId, bytes: &[u8]) -> bool {
        match Frame::decode(bytes) {
            None => return false,
            Some(Frame::Ask(nonce)) => {
                let mut mail = lock(&self.mail);
                let asks = mail.asks.entry(peer).or_default();
                asks.truncate(ASKS - 1);
                asks.push_front(nonce);
                self.is_asked.notify_one();
            }
            Some(Frame::Mark(nonce, executed, signature)) => {
                self.relay.deliver((peer, nonce), (executed, signature));
                let mut mail = lock(&self.mail);
                if nonce == mail.nonce {
                    mail.answers.insert(peer, (executed, signature));
                    self.is_answered.notify_one();
                }
            }
        }
        true
    }

    /// Resolves once this node has executed every write that was acknowledged before the first
    /// poll. Without a quorum it never resolves, so the caller must limit the wait.
    pub(crate) async fn caught_up(&self) {
        // A round that is running may have collected marks before the caller's write.
        let mut round = lock(&self.next).subscribe();
        self.is_wanted.notify_one();
        if round.wait_for(|has_succeeded| *has_succeeded).await.is_err() {
            pending::<()>().await;
        }
    }

    /// Says what the latest round lacks, on a node whose state is at `height`.
    pub(crate) fn obstacle(&self, trust: &TrustRoot, height: Seq) -> String {
        let (mail, members) = (lock(&self.mail), trust.members());
        match mail.index {
            Some(index) if index > height => {
                return format!("it has executed block {height}, but other members report block {index}");
            }
            Some(_) => return "the other members did not answer in time".to_owned(),
            None => {}
        }
        if let Some(primary) = members.get(members.primary(View::ZERO)).filter(|_| members.is_pair()) {
            return format!("the primary, {}, must report its last block, but has not", primary.name);
        }
        let silent = members
            .iter()
            .filter(|(id, _)| !mail.marked.contains(id))
            .map(|(_, member)| member.name.as_str());
        format!(
            "{} members must report their last block, but there is no answer from {}",
            members.quorums().strong(),
            Vec::from_iter(silent).join(", ")
        )
    }

    /// Runs the rounds and answers the peers, until the future is dropped.
    pub(crate) async fn run(&self, replica: &impl Replica) {
        tokio::join!(self.answer_peers(replica), self.make_rounds(replica), self.relay.run(replica));
    }

    async fn answer_peers(&self, replica: &impl Replica) {
        loop {
            let oldest = |(peer, asks): (&ReplicaId, &mut VecDeque<Nonce>)| Some((*peer, asks.pop_back()?));
            let asks = Vec::from_iter(lock(&self.mail).asks.iter_mut().filter_map(oldest));
            if asks.is_empty() {
                self.is_asked.notified().await;
                continue;
            }
            for (peer, nonce) in asks {
                if let Some((executed, signature)) = replica.mark(&nonce).await {
                    replica.send(peer, Frame::Mark(nonce, executed, signature).encode());
                }
            }
            sleep(PACE).await;
        }
    }

    async fn make_rounds(&self, replica: &impl Replica) {
        loop {
            self.is_wanted.notified().await;
            let (round, begun) = (std::mem::take(&mut *lock(&self.next)), Instant::now());
            tokio::select! {
                biased;
                () = round.closed() => {}
                () = self.round(replica) => round.send_modify(|has_succeeded| *has_succeeded = true),
            }
            sleep_until(begun + PACE).await;
        }
    }

    /// Collects marks until this node has reached their read index. The round goes on after a
    /// quorum has answered, because further marks lower an index that a faulty member has inflated.
    async fn round(&self, replica: &impl Replica) {
        let mut nonce = Nonce::default();
        getrandom::fill(&mut nonce).expect("the operating system must have random bytes");
        {
            let mut mail = lock(&self.mail);
            (mail.nonce, mail.answers) = (nonce, BTreeMap::new());
        }
        let (trust, mut progress) = (replica.trust(), replica.progress());
        let (mut index, mut marked) = (ReadIndex::new(nonce), BTreeSet::new());
        let (mut awaited, mut ask_at) = (BTreeSet::new(), Instant::now());
        loop {
            let mut marks = Vec::new();
            if Instant::now() >= ask_at {
                ask_at = Instant::now() + REPEAT;
                awaited = self.ask(replica, nonce, &marked);
                if !marked.contains(&replica.me()) {
                    marks.extend(replica.mark(&nonce).await.map(|mark| (replica.me(), mark)));
                }
            }
            // One request buys a peer one check of a signature.
            let answers = std::mem::take(&mut lock(&self.mail).answers);
            marks.extend(answers.into_iter().filter(|(peer, _)| awaited.remove(peer)));
            for (member, (executed, signature)) in marks {
                let mark = ReadMark { epoch: trust.members().epoch(), member, executed, signature };
                if index.add(trust, &mark) {
                    marked.insert(member);
                }
            }
            let needed = index.height(trust);
            {
                let mut mail = lock(&self.mail);
                (mail.marked, mail.index) = (marked.clone(), needed);
            }
            if needed.is_some_and(|needed| needed <= replica.height()) {
                return;
            }
            tokio::select! {
                () = self.is_answered.notified() => {}
                Ok(()) = progress.changed() => {}
                () = sleep_until(ask_at) => {}
            }
        }
    }

    /// Sends `nonce` to the connected peers that are not `marked`, and returns them.
    fn ask(&self, replica: &impl Replica, nonce: Nonce, marked: &BTreeSet<ReplicaId>) -> BTreeSet<ReplicaId> {
        let peers = lock(&self.mail).peers.clone();
        let is_needed = |peer: &ReplicaId| replica.trust().members().counts(*peer) && !marked.contains(peer);
        peers
            .into_iter()
            .filter(is_needed)
            .inspect(|peer| replica.send(*peer, Frame::Ask(nonce).encode()))
            .collect()
    }
}

#[cfg(test)]
mod tests;
