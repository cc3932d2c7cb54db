//! The Byzantine member, called the liar. It signs two conflicting digests for every view and slot
//! that the model explores. It also builds certificates from other members' messages. The model
//! assumes that the liar has sent every message it can sign. Each replica may or may not receive
//! each message.

use crate::envelopes::EnvelopeId;
use crate::fixtures::{N, sign};
use crate::node::Context;
use quorate_crypto::{
    HashedBatch, checkpoint_proof_digest, null_batch_digest, prepared_set_digest, view_change_digest,
};
use quorate_types::{
    Batch, CheckpointProof, Digest, Epoch, Message, NewView, PreparedCertificate, Proposal, ReplicaId, Seq,
    Signature, Statement, View, ViewChange,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A kind of message that the liar sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lie {
    /// Two conflicting PRE-PREPAREs for every slot, in each view in which the liar is primary.
    Propose,
    /// Two conflicting PREPAREs for every slot, even if the liar is primary.
    Prepare,
    /// Two conflicting COMMITs for every slot.
    Commit,
    /// VIEW-CHANGE without prepared certificates.
    Empty,
    /// One VIEW-CHANGE for each combination of certificates that the liar can build.
    Proven,
    /// One NEW-VIEW for each combination of q VIEW-CHANGEs.
    NewView,
    /// NEW-VIEW whose proposals do not follow from its VIEW-CHANGEs.
    FalseNewView,
}

/// The two batches that primaries propose for a slot.
fn batches(slot: u64) -> [Arc<Batch>; 2] {
    [Context::batch(slot, 0), Context::batch(slot, 1)]
}

fn digests(slot: u64) -> [Digest; 2] {
    batches(slot).map(|batch| HashedBatch::new(batch).digest())
}

/// Returns a message for every possible batch, two per slot. A real replica fetches a missing batch
/// from its peers (V9). The model has no FETCH, so it offers these messages instead.
pub(crate) fn batch_messages(context: &mut Context) -> Vec<EnvelopeId> {
    let liar = context.row.liar.unwrap_or_default();
    let slots = 1..=context.row.slots;
    slots
        .flat_map(batches)
        .map(|batch| context.envelope(ReplicaId::new(liar), Message::Batch(batch)))
        .collect()
}

/// All messages that the liar (the model's Byzantine replica) can send after receiving the
/// envelopes in `pool`.
pub(crate) fn lies(context: &mut Context, pool: &[EnvelopeId]) -> Vec<EnvelopeId> {
    let Some(liar) = context.row.liar.map(ReplicaId::new) else { return Vec::new() };
    let known = KnownSignatures::gather(context, liar, pool);
    let mut messages = Vec::new();
    for view in (0..context.row.views).map(View::new) {
        votes(context, liar, view, &mut messages);
        if view > View::ZERO {
            let own = view_changes(context, liar, view, &known);
            if allows(context, Lie::NewView) && context.members.primary(view) == liar {
                new_views(context, liar, view, &known, &own, &mut messages);
            }
            messages.extend(own.into_iter().map(Message::ViewChange));
        }
    }
    let mut lies: Vec<EnvelopeId> =
        messages.into_iter().map(|message| context.envelope(liar, message)).collect();
    lies.sort_unstable();
    lies.dedup();
    lies
}

fn allows(context: &Context, lie: Lie) -> bool {
    context.row.lies.contains(&lie)
}

fn votes(context: &Context, liar: ReplicaId, view: View, messages: &mut Vec<Message>) {
    for slot in 1..=context.row.slots {
        let seq = Seq::new(slot);
        for (batch, digest) in batches(slot).into_iter().zip(digests(slot)) {
            if allows(context, Lie::Propose) && context.members.primary(view) == liar {
                let pre_prepare = sign(liar, Statement::PrePrepare { view, seq, digest });
                messages.push(Message::Proposal(Proposal { pre_prepare, batch }));
            }
            if allows(context, Lie::Prepare) {
                messages.push(Message::Vote(sign(liar, Statement::Prepare { view, seq, digest })));
            }
            if allows(context, Lie::Commit) {
                messages.push(Message::Vote(sign(liar, Statement::Commit { view, seq, digest })));
            }
        }
    }
}

/// The signatures and VIEW-CHANGEs that the liar can use in its own messages.
struct KnownSignatures {
    proposals: BTreeMap<(View, Seq, Digest), Signature>,
    prepares: BTreeMap<(View, Seq, Digest), BTreeMap<ReplicaId, Signature>>,
    view_changes: Vec<Arc<ViewChange>>,
}

impl KnownSignatures {
    fn gather(context: &Context, liar: ReplicaId, pool: &[EnvelopeId]) -> Self {
        let mut known =
            Self { proposals: BTreeMap::new(), prepares: BTreeMap::new(), view_changes: Vec::new() };
        for envelope in pool.iter().map(|id| context.envelopes.get(*id)) {
            match &envelope.message {
                Message::Proposal(proposal) => {
                    let signed = &proposal.pre_prepare;
                    if let Statement::PrePrepare { view, seq, digest } = signed.statement {
                        known.proposals.insert((view, seq, digest), signed.signature);
                    }
                }
                Message::Vote(signed) => {
                    if let Statement::Prepare { view, seq, digest } = signed.statement {
                        let votes = known.prepares.entry((view, seq, digest)).or_default();
                        votes.insert(signed.signer, signed.signature);
                    }
                }
                Message::NewView(new_view) => {
                    if let Statement::NewView { view, min, proposals, .. } = &new_view.statement.statement {
                        let slots = proposals.iter().zip(&new_view.proposals).zip(1..);
                        known.proposals.extend(slots.map(|((digest, signature), offset)| {
                            ((*view, min.plus(offset), *digest), *signature)
                        }));
                    }
                }
                Message::ViewChange(view_change) => known.view_changes.push(view_change.clone()),
                _ => {}
            }
        }
        known.add_own(context, liar);
        known
    }

    fn add_own(&mut self, context: &Context, liar: ReplicaId) {
        for view in (0..context.row.views).map(View::new) {
            for seq in (1..=context.row.slots).map(Seq::new) {
                for digest in digests(seq.get()) {
                    if context.members.primary(view) == liar {
                        let own = sign(liar, Statement::PrePrepare { view, seq, digest });
                        self.proposals.insert((view, seq, digest), own.signature);
                    } else {
                        let own = sign(liar, Statement::Prepare { view, seq, digest });
                        let votes = self.prepares.entry((view, seq, digest)).or_default();
                        votes.insert(liar, own.signature);
                    }
                }
            }
        }
    }

    /// The prepared certificates that the liar can build for slot `seq` in views below `before`.
    /// There is at most one per view and digest. Each certificate uses the first q−1 PREPAREs from
    /// backups. The model does not try other subsets of the PREPAREs.
    fn certificates(&self, context: &Context, seq: Seq, before: View) -> Vec<PreparedCertificate> {
        let strong = context.members.quorums().strong();
        let provable = self.proposals.iter().filter(|((view, of, _), _)| *of == seq && *view < before);
        provable
            .filter_map(|((view, seq, digest), proposal)| {
                let votes = self.prepares.get(&(*view, *seq, *digest))?;
                let primary = context.members.primary(*view);
                let backups = votes.iter().filter(|(sender, _)| **sender != primary);
                let prepares: Vec<_> =
                    backups.take(strong - 1).map(|(sender, signature)| (*sender, *signature)).collect();
                (prepares.len() == strong - 1).then_some(PreparedCertificate {
                    epoch: Epoch::ZERO,
                    view: *view,
                    seq: *seq,
                    digest: *digest,
                    proposal: *proposal,
                    prepares,
                })
            })
            .collect()
    }
}

fn view_changes(
    context: &Context,
    liar: ReplicaId,
    view: View,
    known: &KnownSignatures,
) -> Vec<Arc<ViewChange>> {
    let mut choices: Vec<Vec<PreparedCertificate>> = vec![Vec::new()];
    if allows(context, Lie::Proven) {
        for seq in (1..=context.row.slots).map(Seq::new) {
            let provable = known.certificates(context, seq, view);
            let longer: Vec<_> = choices
                .iter()
                .flat_map(|chosen| {
                    provable
                        .iter()
                        .map(|certificate| [&chosen[..], std::slice::from_ref(certificate)].concat())
                })
                .collect();
            choices.extend(longer);
        }
    }
    if !allows(context, Lie::Empty) {
        choices.retain(|prepared| !prepared.is_empty());
    }
    let whole = |prepared: Vec<PreparedCertificate>| {
        let statement = Statement::ViewChange {
            view,
            stable_checkpoint: Seq::ZERO,
            checkpoint_proof: checkpoint_proof_digest(&CheckpointProof::Genesis),
            prepared: prepared_set_digest(&prepared),
        };
        Arc::new(ViewChange {
            statement: sign(liar, statement),
            checkpoint_proof: CheckpointProof::Genesis,
            prepared,
        })
    };
    choices.into_iter().map(whole).collect()
}

/// Adds to `messages` a NEW-VIEW for every way of choosing q senders and one VIEW-CHANGE per
/// sender. Each NEW-VIEW carries the proposals that follow from the chosen VIEW-CHANGEs.
fn new_views(
    context: &Context,
    liar: ReplicaId,
    view: View,
    known: &KnownSignatures,
    own: &[Arc<ViewChange>],
    messages: &mut Vec<Message>,
) {
    let of_view = known.view_changes.iter().chain(own).filter(|held| held.view() == view);
    let mut by_sender: BTreeMap<ReplicaId, Vec<Arc<ViewChange>>> = BTreeMap::new();
    for view_change in of_view {
        by_sender.entry(view_change.statement.signer).or_default().push(view_change.clone());
    }
    let strong = context.members.quorums().strong();
    let mut chosen: Vec<Vec<Arc<ViewChange>>> = vec![Vec::new()];
    for sender in ReplicaId::all(N) {
        for view_change in by_sender.get(&sender).into_iter().flatten() {
            let shorter = chosen.iter().filter(|some| {
                some.len() < strong && some.last().is_none_or(|last| last.statement.signer != sender)
            });
            let longer: Vec<_> =
                shorter.map(|some| [&some[..], std::slice::from_ref(view_change)].concat()).collect();
            chosen.extend(longer);
        }
    }
    for named in chosen.into_iter().filter(|named| named.len() == strong) {
        let follows = reproposals(&named);
        messages.push(new_view(context, liar, view, &named, &follows));
        if allows(context, Lie::FalseNewView) {
            let others: BTreeSet<Vec<Digest>> =
                digests(1).into_iter().map(|digest| vec![digest]).chain([Vec::new()]).collect();
            let others = others.into_iter().filter(|other| *other != follows);
            messages.extend(others.map(|other| new_view(context, liar, view, &named, &other)));
        }
    }
}

/// A second implementation of V7, which computes the proposals of a NEW-VIEW. There is one proposal
/// for each slot up to the last prepared slot. The proposal is the digest from the slot's prepared
/// certificate with the highest view. A slot without a certificate gets the null batch.
fn reproposals(named: &[Arc<ViewChange>]) -> Vec<Digest> {
    let entries: Vec<&PreparedCertificate> =
        named.iter().flat_map(|view_change| &view_change.prepared).collect();
    let last = entries.iter().map(|entry| entry.seq.get()).max().unwrap_or(0);
    let digest = |slot: u64| {
        let of_slot = entries.iter().filter(|entry| entry.seq.get() == slot);
        of_slot.max_by_key(|entry| entry.view).map_or_else(null_batch_digest, |entry| entry.digest)
    };
    (1..=last).map(digest).collect()
}

fn new_view(
    context: &Context,
    liar: ReplicaId,
    view: View,
    named: &[Arc<ViewChange>],
    proposals: &[Digest],
) -> Message {
    let ledger = context.members.ledger();
    let chosen = named
        .iter()
        .map(|view_change| (view_change.statement.signer, view_change_digest(view_change, ledger)))
        .collect();
    let statement = Statement::NewView { view, chosen, min: Seq::ZERO, proposals: proposals.to_vec() };
    let slots = proposals.iter().zip(1..);
    let signatures = slots
        .map(|(digest, slot)| {
            sign(liar, Statement::PrePrepare { view, seq: Seq::new(slot), digest: *digest }).signature
        })
        .collect();
    Message::NewView(Arc::new(NewView {
        statement: sign(liar, statement),
        proposals: signatures,
        view_changes: named.to_vec(),
    }))
}
