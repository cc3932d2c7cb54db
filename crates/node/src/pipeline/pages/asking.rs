//! A gateway's side of one read: it finds a block whose state enough members keep, and collects their signatures.

use super::wire::{Frame, Reply, Request};
use crate::pipeline::channel::lock;
use crate::pipeline::shared::Shared;
use quorate_crypto::Signer;
use quorate_proof::page::Page;
use quorate_types::{LedgerTime, ReplicaId, Seq, Signature};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout_at};

/// How long a gateway waits for a peer before it also asks another, or does without it.
const HEDGE: Duration = Duration::from_millis(250);
/// How long it waits for enough peers. Clients give a gateway up after 5 s.
const PATIENCE: Duration = Duration::from_secs(3);

/// A peer's reply, and when it came.
type Arrival = (ReplicaId, Reply, Instant);

/// The connected peers, and the requests that await their replies.
pub(crate) struct Peers {
    /// How long each peer took for its latest signature. `None` for a peer of release 0.4, which signs no pages.
    took: Mutex<BTreeMap<ReplicaId, Option<Duration>>>,
    awaited: Mutex<BTreeMap<(u64, ReplicaId), mpsc::UnboundedSender<Arrival>>>,
    next_id: AtomicU64,
}

impl Default for Peers {
    fn default() -> Self {
        // A reply that was meant for an earlier run must match no request.
        let first = getrandom::u64().expect("the operating system must have random bytes");
        Self { took: Mutex::default(), awaited: Mutex::default(), next_id: first.into() }
    }
}

impl Peers {
    pub(crate) fn connected(&self, peer: ReplicaId, signs_pages: bool) {
        lock(&self.took).insert(peer, signs_pages.then_some(Duration::ZERO));
    }

    pub(crate) fn disconnected(&self, peer: ReplicaId) {
        lock(&self.took).remove(&peer);
    }

    /// One request buys a peer one reply.
    pub(super) fn deliver(&self, peer: ReplicaId, id: u64, reply: Reply) {
        if let Some(to) = lock(&self.awaited).remove(&(id, peer)) {
            _ = to.send((peer, reply, Instant::now()));
        }
    }

    fn record(&self, peer: ReplicaId, time: Duration) {
        if let Some(Some(took)) = lock(&self.took).get_mut(&peer) {
            *took = time;
        }
    }
}

/// Receives the replies to the requests with one id.
struct Replies {
    shared: Arc<Shared>,
    id: u64,
    to: mpsc::UnboundedSender<Arrival>,
    from: mpsc::UnboundedReceiver<Arrival>,
}

impl Replies {
    fn new(shared: Arc<Shared>) -> Self {
        let ((to, from), id) =
            (mpsc::unbounded_channel(), shared.pages.peers.next_id.fetch_add(1, Ordering::Relaxed));
        Self { shared, id, to, from }
    }

    fn ask(&self, peer: ReplicaId, request: Request) {
        lock(&self.shared.pages.peers.awaited).insert((self.id, peer), self.to.clone());
        self.shared.pages.send(peer, &Frame::Request(self.id, request));
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        let mut awaited = lock(&self.shared.pages.peers.awaited);
        self.shared.other_members().for_each(|peer| drop(awaited.remove(&(self.id, peer))));
    }
}

/// Why a peer has not signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    Away,
    Outdated,
    Silent,
    Gone,
    Unable,
    BadTime,
    Differs,
}

/// The peers that have not signed, if too few have.
pub(crate) type Lacks = BTreeMap<ReplicaId, Lack>;

/// Holds the state of one read, at this node and at its peers, until it is dropped.
pub(crate) struct Read {
    replies: Replies,
    pub(crate) anchor: Seq,
    /// The peers that hold the state, the best signers first.
    peers: Vec<ReplicaId>,
    /// The other peers whose signatures would count.
    absent: Lacks,
    /// How many peers must sign.
    needed: usize,
    /// Whether the read holds a state. One of changes needs none.
    holds: bool,
    /// Whether a later read will go on in this state.
    pub(crate) goes_on: bool,
}

impl Read {
    /// Begins a read that needs no state, and that no peer takes part in.
    pub(crate) fn stateless(shared: &Arc<Shared>, anchor: Seq) -> Self {
        let (replies, peers, absent) = (Replies::new(shared.clone()), Vec::new(), Lacks::new());
        Self { replies, anchor, peers, absent, needed: 0, holds: false, goes_on: false }
    }

    /// Begins a read that no peer takes part in. Without an `anchor`, it uses the newest state.
    pub(crate) fn local(shared: &Arc<Shared>, anchor: Option<Seq>) -> Self {
        let (mut read, kept) = (Self::stateless(shared, Seq::ZERO), &shared.pages.kept);
        let holder = (shared.me, read.replies.id);
        (read.anchor, read.holds) = (anchor.unwrap_or_else(|| kept.hold(&shared.state, holder, None)), true);
        kept.hold(&shared.state, holder, Some(read.anchor));
        read
    }

    /// Lets this many members sign the read. Unless its anchor `is_fixed`, that may move to a later block.
    pub(crate) async fn signed_by(self, signers: usize, is_fixed: bool) -> Result<Self, Lacks> {
        let (shared, mut read) = (self.replies.shared.clone(), self);
        let members = shared.trust.members();
        read.needed = signers - usize::from(members.counts(shared.me));
        if read.needed == 0 {
            return Ok(read);
        }
        let took = lock(&shared.pages.peers.took).clone();
        for peer in shared.other_members().filter(|peer| members.counts(*peer)) {
            match took.get(&peer) {
                Some(Some(_)) => read.peers.push(peer),
                Some(None) => _ = read.absent.insert(peer, Lack::Outdated),
                None => _ = read.absent.insert(peer, Lack::Away),
            }
        }
        if read.peers.len() < read.needed {
            return Err(std::mem::take(&mut read.absent));
        }
        let ready = if is_fixed { BTreeSet::new() } else { read.find_anchor().await? };
        read.peers.sort_by_key(|peer| (!ready.contains(peer), took[peer]));
        read.tell(&Request::Hold(read.anchor));
        Ok(read)
    }

    /// Lets the peers keep all new states, and takes this node's newest one once enough of them have it or will reach
    /// it. Of 2f such peers, f are correct. Returns these peers.
    async fn find_anchor(&mut self) -> Result<BTreeSet<ReplicaId>, Lacks> {
        let (shared, begun) = (self.replies.shared.clone(), Instant::now());
        self.peers.iter().for_each(|peer| self.replies.ask(*peer, Request::HoldAll));
        let (mut firsts, mut progress) = (BTreeMap::new(), shared.proven());
        loop {
            let height = shared.state.read().height();
            let ready = BTreeSet::from_iter(
                firsts.iter().filter(|(_, first)| **first <= height).map(|(peer, _)| *peer),
            );
            // A peer that is ahead may be correct while a ready one is not, so only silent peers are given up early.
            let waited = begun.elapsed();
            let (awaited, until) = match waited {
                _ if waited < HEDGE => (self.peers.len(), begun + HEDGE),
                _ if waited < PATIENCE => (firsts.len(), begun + PATIENCE),
                _ => (0, begun),
            };
            if ready.len() >= awaited.clamp(self.needed, 2 * self.needed) {
                let (kept, holder) = (&shared.pages.kept, (shared.me, self.replies.id));
                self.anchor = kept.hold(&shared.state, holder, None);
                kept.hold(&shared.state, holder, Some(self.anchor));
                return Ok(ready);
            }
            if waited >= PATIENCE {
                let silent =
                    self.peers.iter().filter(|peer| !ready.contains(peer)).map(|peer| (*peer, Lack::Silent));
                return Err(silent.chain(self.absent.clone()).collect());
            }
            tokio::select! {
                Some((peer, reply, _)) = self.replies.from.recv() => if let Reply::Holding(first) = reply {
                    firsts.insert(peer, first);
                },
                Ok(()) = progress.changed() => {}
                () = sleep_until(until) => {}
            }
        }
    }

    fn tell(&self, request: &Request) {
        let frame = Frame::Request(self.replies.id, request.clone());
        self.peers
            .iter()
            .filter(|_| self.holds)
            .for_each(|peer| self.replies.shared.pages.send(*peer, &frame));
    }

    /// Prepares the collection of signatures for the answer to the encoded `question`.
    pub(crate) fn ballot(&self, question: Vec<u8>) -> Ballot {
        Ballot {
            replies: Replies::new(self.replies.shared.clone()),
            anchor: self.anchor,
            time: LedgerTime(0),
            question,
            spare: self.peers.iter().rev().copied().collect(),
            asked: BTreeMap::new(),
            lacks: self.absent.clone(),
            needed: self.needed,
            signed_bytes: Vec::new(),
            votes: Vec::new(),
        }
    }
}

impl Drop for Read {
    fn drop(&mut self) {
        let shared = &self.replies.shared;
        shared.pages.kept.release((shared.me, self.replies.id), self.goes_on);
        self.tell(if self.goes_on { &Request::Pin } else { &Request::Release });
    }
}

/// Collects the signatures on one page.
pub(crate) struct Ballot {
    replies: Replies,
    anchor: Seq,
    time: LedgerTime,
    question: Vec<u8>,
    /// The peers that have not been asked, the best last.
    spare: Vec<ReplicaId>,
    /// The peers whose replies are awaited, and since when.
    asked: BTreeMap<ReplicaId, Instant>,
    lacks: Lacks,
    /// How many more peers must sign.
    needed: usize,
    signed_bytes: Vec<u8>,
    votes: Vec<(ReplicaId, Signature)>,
}

impl Ballot {
    /// Asks the first peers, so that they read while this node does. A call runs at `time`.
    pub(crate) fn open(&mut self, time: LedgerTime) {
        self.time = time;
        (0..self.needed).for_each(|_| self.ask_another());
    }

    /// Adds this node's own `page`, and its signature if that counts.
    pub(crate) fn sign(&mut self, anchor: &quorate_proof::page::Anchor, page: &Page) {
        let shared = &self.replies.shared;
        self.signed_bytes = page.signed_bytes(&shared.trust, anchor, &self.question);
        if shared.trust.members().counts(shared.me) {
            self.votes.push((shared.me, shared.transport.sign(&self.signed_bytes)));
        }
    }

    fn ask_another(&mut self) {
        let Some(peer) = self.spare.pop() else { return };
        let (anchor, time, question) = (self.anchor, self.time, self.question.clone());
        self.asked.insert(peer, Instant::now());
        self.replies.ask(peer, Request::Sign { anchor, time, question });
    }

    /// Waits for enough signatures, and replaces peers that are slow or wrong. This node verifies each signature, or
    /// the client would blame it for a peer's lie.
    pub(crate) async fn votes(mut self) -> Result<Vec<(ReplicaId, Signature)>, Lacks> {
        let (shared, deadline) = (self.replies.shared.clone(), Instant::now() + PATIENCE);
        let peers = &shared.pages.peers;
        while self.needed > 0 {
            if self.asked.len() < self.needed || Instant::now() >= deadline {
                return Err(self.asked.keys().map(|peer| (*peer, Lack::Silent)).chain(self.lacks).collect());
            }
            let until = deadline.min(Instant::now() + HEDGE);
            let Ok(Some((peer, reply, at))) = timeout_at(until, self.replies.from.recv()).await else {
                self.asked.iter().for_each(|(peer, since)| peers.record(*peer, since.elapsed()));
                self.ask_another();
                continue;
            };
            let since = self.asked.remove(&peer).unwrap_or(at);
            let lack = match reply {
                Reply::Signed(signature)
                    if Page::is_vote(shared.trust.members(), &self.signed_bytes, (peer, signature)) =>
                {
                    peers.record(peer, at - since);
                    self.votes.push((peer, signature));
                    self.needed -= 1;
                    continue;
                }
                Reply::Signed(_) | Reply::Holding(_) => Lack::Differs,
                Reply::Gone => Lack::Gone,
                Reply::Unable => Lack::Unable,
                Reply::BadTime => Lack::BadTime,
            };
            // Any client can ask for a state that is gone, so that says little about the peer.
            if lack != Lack::Gone {
                peers.record(peer, PATIENCE);
            }
            self.lacks.insert(peer, lack);
            self.ask_another();
        }
        self.votes.sort_unstable_by_key(|(member, _)| *member);
        Ok(self.votes)
    }
}
