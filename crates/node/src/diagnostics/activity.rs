//! What a replica has seen of the protocol: the votes for recent slots, and the steps of view
//! changes. These phases last milliseconds, so no snapshot of the replica would show them.
//!
//! The record is in memory, and lasts as long as the process. The core thread adds the messages of
//! peers once they are verified. The dispatcher adds this replica's own as they leave: recorded any
//! earlier, a vote could reach a client before it is durable (D1).

pub(crate) mod events;
pub(crate) mod votes;

use events::{Event, Events};
use quorate_crypto::CheckedMessage;
use quorate_pbft::{Effect, ReplicaStatus};
use quorate_types::{
    Epoch, Members, Message, NewView, Notice, ReplicaId, Seq, SignedStatement, Statement, Suspicion, View,
};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use votes::{Vote, Votes};

/// A peer's message counts only if its view is at most this far above this replica's. A faulty
/// member can sign messages for any number of views, and would otherwise fill the record with them.
const VIEWS_AHEAD: u64 = 2;

/// The record of one process.
pub(crate) struct Activity {
    run: u64,
    start: Instant,
    record: Mutex<Record>,
}

struct Record {
    members: Members,
    me: ReplicaId,
    view: View,
    votes: Votes,
    events: Events,
}

/// What the record needs of a peer's message. Making it allocates nothing.
pub(crate) struct Received {
    from: ReplicaId,
    at_us: u64,
    content: Option<Content>,
}

enum Content {
    Statement(SignedStatement),
    NewView(Arc<NewView>),
    Status { epoch: Epoch, view: View, suspicion: Option<Suspicion> },
}

/// A copy of a part of the record.
pub(crate) struct Excerpt {
    pub(crate) run: u64,
    pub(crate) now_us: u64,
    pub(crate) events: Vec<Event>,
    /// In order of time.
    pub(crate) votes: Vec<Vote>,
}

impl Activity {
    /// Begins the record of the replica `me`.
    pub(crate) fn new(members: &Members, me: ReplicaId) -> Self {
        let (votes, events) = (Votes::default(), Events::new(me));
        let record = Record { members: members.clone(), me, view: View::ZERO, votes, events };
        Self { run: RandomState::new().hash_one(me), start: Instant::now(), record: Mutex::new(record) }
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now_us(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Call this whenever the replica starts, for a new epoch too, before it sends anything.
    pub(crate) fn begin(&self, members: &Members, status: &ReplicaStatus) {
        let mut record = self.record();
        if members.epoch() != record.members.epoch() {
            record.votes.forget_unexecuted();
        }
        (record.members, record.me) = (members.clone(), status.me);
        record.events.begin(members.count(), status);
        record.follow(status, || self.now_us());
    }

    /// Notes the time of a verified message, for [`Activity::handled`].
    pub(crate) fn received(&self, from: ReplicaId, message: &CheckedMessage) -> Received {
        let content = match message {
            CheckedMessage::Proposal { pre_prepare: signed, .. } | CheckedMessage::Vote(signed) => {
                Some(Content::Statement(signed.clone()))
            }
            CheckedMessage::ViewChange(change) => Some(Content::Statement(change.statement.clone())),
            CheckedMessage::NewView(new_view) => Some(Content::NewView(new_view.clone())),
            CheckedMessage::Notice(Notice::Status(status)) if status.active => {
                Some(Content::Status { epoch: status.epoch, view: status.view, suspicion: status.suspicion })
            }
            _ => None,
        };
        Received { from, at_us: self.now_us(), content }
    }

    /// Call this after the core has handled an input, and before its effects are performed. Only then
    /// is it known whether a NEW-VIEW for a distant view was real.
    pub(crate) fn handled(&self, received: Option<Received>, status: &ReplicaStatus) {
        let mut record = self.record();
        record.view = status.view;
        if let Some(received) = received {
            record.receive(received);
        }
        record.follow(status, || self.now_us());
    }

    /// Records the message or report in `effect`, which is being performed.
    pub(crate) fn performed(&self, effect: &Effect) {
        let message = match effect {
            Effect::Send { message, .. } | Effect::Broadcast(message) => message,
            Effect::Report(report) => return self.record().events.report(report, self.now_us()),
            _ => return,
        };
        let signed = match message {
            Message::Proposal(proposal) => &proposal.pre_prepare,
            Message::Vote(signed) => signed,
            Message::ViewChange(change) => &change.statement,
            Message::NewView(new_view) => &new_view.statement,
            _ => return,
        };
        let (at_us, mut record) = (self.now_us(), self.record());
        match message {
            // The replica also passes on the messages of others.
            _ if signed.signer != record.me => {}
            Message::NewView(new_view) => record.new_view(new_view, at_us),
            _ => record.statement(signed, at_us),
        }
    }

    /// Copies the events with an index above `after`, and the votes of `slot`.
    pub(crate) fn excerpt(&self, after: u64, slot: Seq) -> Excerpt {
        let (events, mut votes) = {
            let record = self.record();
            (record.events.after(after), record.votes.of(slot).to_vec())
        };
        votes.sort_by_key(|vote| vote.at_us);
        Excerpt { run: self.run, now_us: self.now_us(), events, votes }
    }
}

impl Record {
    fn follow(&mut self, status: &ReplicaStatus, now_us: impl FnOnce() -> u64) {
        self.view = status.view;
        self.votes.follow(status);
        self.events.follow(status, now_us);
    }

    fn is_near(&self, view: View) -> bool {
        view <= self.view.plus(VIEWS_AHEAD)
    }

    fn receive(&mut self, Received { from, at_us, content }: Received) {
        self.events.heard(from, at_us);
        // An own statement that a peer sends back says nothing about when it left.
        let counts = |signed: &SignedStatement| {
            signed.signer != self.me && signed.statement.view().is_none_or(|view| self.is_near(view))
        };
        match content {
            Some(Content::Statement(signed)) if counts(&signed) => self.statement(&signed, at_us),
            Some(Content::NewView(new_view)) if counts(&new_view.statement) => {
                self.new_view(&new_view, at_us)
            }
            Some(Content::Status { epoch, view, suspicion })
                if epoch == self.members.epoch() && self.is_near(view) =>
            {
                self.events.status(from, view, suspicion, at_us);
            }
            _ => {}
        }
    }

    fn statement(&mut self, signed: &SignedStatement, at_us: u64) {
        let is_primary = |view| self.members.primary(view) == signed.signer;
        match signed.statement {
            Statement::PrePrepare { view, .. } if !is_primary(view) => return,
            Statement::PrePrepare { view, .. } if view > View::ZERO => self.events.signed(signed, at_us),
            Statement::ViewChange { .. } => self.events.signed(signed, at_us),
            _ => {}
        }
        self.votes.add(signed, at_us);
    }

    /// Records a NEW-VIEW, and the PRE-PREPAREs in it.
    fn new_view(&mut self, new_view: &NewView, at_us: u64) {
        let signed = &new_view.statement;
        let Statement::NewView { view, chosen, min, proposals } = &signed.statement else { return };
        // Verification has limited the proposals to a window, so the signed bytes stay below 12 KiB.
        if self.members.primary(*view) != signed.signer || chosen.len() > usize::from(self.members.count()) {
            return;
        }
        self.events.signed(signed, at_us);
        let mut seq = *min;
        for (digest, signature) in proposals.iter().zip(&new_view.proposals) {
            seq = seq.next();
            let statement = Statement::PrePrepare { view: *view, seq, digest: *digest };
            self.votes.add(&SignedStatement { statement, signature: *signature, ..*signed }, at_us);
        }
    }
}

#[cfg(test)]
mod tests;
