//! The network of the model. An envelope pairs a message with its sender. Once sent, an envelope
//! stays in the network forever. It can reach every replica at any time, any number of times, or
//! never.

use quorate_crypto::{Cache, CheckedMessage, Verified, verify_one};
use quorate_test_signer::TestVerifier;
use quorate_types::{Members, Message, ReplicaId, Seq, Statement};
use std::collections::HashMap;

pub(crate) type EnvelopeId = u32;

/// A verified message and its sender.
pub(crate) struct Envelope {
    pub(crate) from: ReplicaId,
    pub(crate) message: Message,
    pub(crate) verified: Verified<CheckedMessage>,
    /// The statements in `message` whose signer is `from`.
    pub(crate) statements: Vec<Statement>,
}

/// All distinct envelopes, indexed by id.
#[derive(Default)]
pub(crate) struct Envelopes {
    all: Vec<Envelope>,
    by_message: HashMap<Message, EnvelopeId>,
}

impl Envelopes {
    pub(crate) fn get(&self, id: EnvelopeId) -> &Envelope {
        &self.all[id as usize]
    }

    pub(crate) fn is_commit(&self, id: EnvelopeId) -> bool {
        matches!(self.get(id).statements.as_slice(), [Statement::Commit { .. }])
    }

    /// Returns the envelope id for `message`. Verifies the message if it is new.
    ///
    /// # Panics
    /// If verification fails. Even the Byzantine member sends only messages that pass verification.
    pub(crate) fn intern(
        &mut self,
        members: &Members,
        cache: &Cache,
        from: ReplicaId,
        message: Message,
    ) -> EnvelopeId {
        if let Some(known) = self.by_message.get(&message) {
            return *known;
        }
        let verified = verify_one(members, &TestVerifier, cache, message.clone())
            .unwrap_or_else(|refused| panic!("{refused}: {message:?}"));
        let id = EnvelopeId::try_from(self.all.len())
            .expect("the number of envelopes must fit into an EnvelopeId");
        let statements = statements(&message);
        self.all.push(Envelope { from, message: message.clone(), verified, statements });
        self.by_message.insert(message, id);
        id
    }

    /// Describes a message in one line.
    pub(crate) fn describe(&self, id: EnvelopeId) -> String {
        let envelope = self.get(id);
        if let Message::Batch(batch) = &envelope.message {
            return format!("batch of {:?}", batch.time);
        }
        let statements: Vec<String> = envelope.statements.iter().map(describe).collect();
        let proven = match &envelope.message {
            Message::ViewChange(view_change) => {
                let prepared = view_change.prepared.iter();
                prepared.map(|entry| format!(" proving {}@{}", entry.seq, entry.view)).collect()
            }
            _ => String::new(),
        };
        format!("{} sends {}{proven}", envelope.from, statements.join(", "))
    }
}

/// Lists the statements in `message`. For a NEW-VIEW, the list includes the PRE-PREPARE of each
/// slot that it proposes.
fn statements(message: &Message) -> Vec<Statement> {
    match message {
        Message::Vote(signed) => vec![signed.statement.clone()],
        Message::Proposal(proposal) => vec![proposal.pre_prepare.statement.clone()],
        Message::ViewChange(view_change) => vec![view_change.statement.statement.clone()],
        Message::NewView(new_view) => {
            let own = new_view.statement.statement.clone();
            let mut statements = vec![own.clone()];
            if let Statement::NewView { view, min, proposals, .. } = own {
                let slots = proposals.iter().zip(1..);
                statements.extend(slots.map(|(digest, offset)| Statement::PrePrepare {
                    view,
                    seq: min.plus(offset),
                    digest: *digest,
                }));
            }
            statements
        }
        _ => Vec::new(),
    }
}

fn describe(statement: &Statement) -> String {
    let slot = |kind: &str, view: &quorate_types::View, seq: &Seq, digest: &quorate_types::Digest| {
        format!("{kind} v{view} s{seq} {:02x}{:02x}", digest.0[0], digest.0[1])
    };
    match statement {
        Statement::PrePrepare { view, seq, digest } => slot("PRE-PREPARE", view, seq, digest),
        Statement::Prepare { view, seq, digest } => slot("PREPARE", view, seq, digest),
        Statement::Commit { view, seq, digest } => slot("COMMIT", view, seq, digest),
        Statement::Attest { seq, .. } => format!("ATTEST s{seq}"),
        Statement::Checkpoint { seq, .. } => format!("CHECKPOINT s{seq}"),
        Statement::ViewChange { view, stable_checkpoint, .. } => {
            format!("VIEW-CHANGE v{view} stable {stable_checkpoint}")
        }
        Statement::NewView { view, chosen, min, .. } => {
            let senders: Vec<String> = chosen.iter().map(|(sender, _)| sender.to_string()).collect();
            format!("NEW-VIEW v{view} of {} min {min}", senders.join("+"))
        }
    }
}
