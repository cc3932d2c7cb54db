//! Property S16: a replica stops signing once it learns that its log has lost votes (D6).
//!
//! A replica sends HELLO to its peers when it starts. They answer with statements that the replica
//! signed earlier. If such a statement has a higher view than anything in the replica's log, the
//! log has lost votes. S16 has a second rule: after each start, a replica must not sign until q − 1
//! peers have answered its HELLO.

use super::{Violation, own_statement};
use quorate_pbft::{Phase, ReplicaStatus};
use quorate_types::{Epoch, HelloReply, Message, ReplicaId, SignedStatement, Statement, View};
use std::collections::{BTreeMap, BTreeSet};

/// Checks property S16: a replica that has lost votes must stop signing. After each start, a
/// replica sends HELLO to ask its peers for its own earlier votes. This checker tracks the answers.
#[derive(Debug, Default)]
pub(crate) struct Amnesia {
    /// The members that have learned from their peers that their log has lost votes. Each entry
    /// holds how many times the member had started by then, and the epoch and view of its highest
    /// lost vote.
    shown: BTreeMap<ReplicaId, (u64, (Epoch, View))>,
    /// For each member: how many times it has started, and the members that have answered its HELLO
    /// since the latest start.
    answered: BTreeMap<ReplicaId, (u64, BTreeSet<ReplicaId>)>,
}

impl Amnesia {
    /// Records an answer to a HELLO. `from` is the member that answered, and `at` is the member
    /// that sent the HELLO. `start` counts how many times the HELLO's sender has started.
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

    /// Checks that member `from` was allowed to sign `message`. After a start, a member must wait
    /// until at least q − 1 peers have answered its HELLO. With fewer answers, it might not learn
    /// that its log has lost votes.
    pub(crate) fn sent(
        &self,
        (from, start): (ReplicaId, u64),
        message: &Message,
        quorum: usize,
    ) -> Result<(), Violation> {
        // NEW-VIEWs and ATTESTs are exempt, because neither is a new vote. A replica resends an old
        // NEW-VIEW on request (R2), and an ATTEST only reports the result of execution (M8).
        let vote = |signed: &&SignedStatement| {
            !matches!(signed.statement, Statement::Attest { .. } | Statement::NewView { .. })
        };
        let Some(signed) = own_statement(from, message).filter(vote) else { return Ok(()) };
        let statement = &signed.statement;
        let answered = self.answered.get(&from).filter(|(answered, _)| *answered == start);
        let answers = answered.map_or(0, |(_, by)| by.len());
        if answers + 1 < quorum {
            let what = format!(
                "{from} has only {answers} answers to its HELLO since start number {start}, \
                 but signs {statement:?}"
            );
            return Err(Violation { property: "S16 silent until a quorum answers", what });
        }
        let Some((shown, (epoch, view))) = self.shown.get(&from).filter(|(shown, _)| *shown == start) else {
            return Ok(());
        };
        let what = format!(
            "{from} learned after start number {shown} that it had lost a vote \
             in view {view} of epoch {epoch}, but still signs {statement:?}"
        );
        Err(Violation { property: "S16 silent after lost votes", what })
    }
}
