//! Property S16: a replica that learns that it has lost votes signs nothing more (D6).
//!
//! A replica learns of the loss when an answer to its HELLO contains a statement that the replica
//! itself signed, in a higher view than any in its log. Also, after each start a replica signs
//! nothing until q − 1 others have answered its HELLO.

use super::{Violation, own_statement};
use quorate_pbft::{Phase, ReplicaStatus};
use quorate_types::{Epoch, HelloReply, Message, ReplicaId, SignedStatement, Statement, View};
use std::collections::{BTreeMap, BTreeSet};

/// What members have learned from the answers to their HELLOs.
#[derive(Debug, Default)]
pub(crate) struct Amnesia {
    /// For each member that learned of lost votes: how many times the member had started by then,
    /// and the epoch and view of the highest lost vote.
    shown: BTreeMap<ReplicaId, (u64, (Epoch, View))>,
    /// For each member: how many times it has started, and the members that have answered its HELLO
    /// since the latest start.
    answered: BTreeMap<ReplicaId, (u64, BTreeSet<ReplicaId>)>,
}

impl Amnesia {
    /// Records the `reply` of member `from` to the HELLO that member `at` sent on its `start`-th
    /// startup.
    pub(crate) fn hello_answered(
        &mut self,
        from: ReplicaId,
        (at, start): (ReplicaId, u64),
        status: &ReplicaStatus,
        reply: &HelloReply,
    ) {
        let answered = self.answered.entry(at).or_default();
        if answered.0 != start {
            *answered = (start, BTreeSet::new());
        }
        answered.1.insert(from);
        let signed = reply.view.iter().chain(&reply.vote).chain(&reply.commits);
        let own = signed.filter(|signed| signed.signer == status.me);
        let own = own.filter_map(|signed| Some((signed.epoch, signed.statement.view()?)));
        let at_start = (status.epoch, status.view);
        if let Some(view) = own.max().filter(|view| *view > at_start && status.phase == Phase::Starting) {
            self.shown.insert(at, (start, view));
        }
    }

    /// Checks a sent message. The sender and the members that answered its HELLO must form a
    /// quorum, so that the answers reveal lost votes.
    pub(crate) fn sent(
        &self,
        (from, start): (ReplicaId, u64),
        message: &Message,
        quorum: usize,
    ) -> Result<(), Violation> {
        // Two statements are exempt: replicas resend a NEW-VIEW on request (R2), and an ATTEST
        // follows from execution (M8).
        let vote = |signed: &&SignedStatement| {
            !matches!(signed.statement, Statement::Attest { .. } | Statement::NewView { .. })
        };
        let Some(signed) = own_statement(from, message).filter(vote) else { return Ok(()) };
        let statement = &signed.statement;
        let answered = self.answered.get(&from).filter(|(answered, _)| *answered == start);
        let answers = answered.map_or(0, |(_, by)| by.len());
        if answers + 1 < quorum {
            let what = format!(
                "{from} has only {answers} answers to its HELLO in start {start}, but signs {statement:?}"
            );
            return Err(Violation { property: "S16 silent until a quorum answers", what });
        }
        let Some((shown, (epoch, view))) = self.shown.get(&from).filter(|(shown, _)| *shown == start) else {
            return Ok(());
        };
        let what = format!(
            "{from} learned in start {shown} of its lost vote in view {view} of epoch {epoch}, but signs {statement:?}"
        );
        Err(Violation { property: "S16 silent after lost votes", what })
    }
}
