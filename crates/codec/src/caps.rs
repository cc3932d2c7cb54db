//! Caps on the sizes of messages and lists, computed from the ledger's parameters (M4). If a cap
//! were too low, replicas would refuse valid VIEW-CHANGE and NEW-VIEW messages, and no view change
//! could succeed. If a cap were too high, a peer could make this replica allocate a large amount of
//! memory.

use quorate_types::{
    BlockCertificate, CheckpointProof, Members, Message, NewView, Notice, Parameters, PreparedCertificate,
    StateSlice, Statement, ViewChange, limits,
};

/// Upper limits on the sizes of messages and their lists. The limits follow from the ledger's
/// parameters and an epoch's members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caps {
    members: usize,
    strong: usize,
    /// The most signatures with a block or a state. The epoch's first state has the certificate of
    /// the previous epoch, whose quorum may have been larger.
    proof: usize,
    window: usize,
    batch_transactions: usize,
    /// The size of the largest valid message, in bytes.
    pub frame: usize,
    /// The size of the largest valid proposal, vote, block or VIEW-CHANGE, in bytes.
    pub small_frame: usize,
}

/// The maximum size of an encoded header, or of a signed statement without its lists.
const STATEMENT_BYTES: usize = 256;
/// The size of one signature entry: 2 bytes for the signer's id and 64 for the signature.
const SIGNATURE_BYTES: usize = 66;
/// An encoded list begins with its entry count, which takes 8 bytes.
const LENGTH_BYTES: usize = 8;

impl Caps {
    /// Computes the caps for `members` and `parameters`.
    pub fn new(members: &Members, parameters: &Parameters) -> Self {
        let quorums = members.quorums();
        let n = usize::from(members.count());
        let strong = quorums.strong();
        let window = usize::try_from(parameters.window).unwrap_or(usize::MAX);
        let certificate = STATEMENT_BYTES + LENGTH_BYTES + strong * SIGNATURE_BYTES;
        let view_change = 2 * STATEMENT_BYTES + certificate + window * certificate;
        let new_view = STATEMENT_BYTES + n * 34 + window * (32 + 64) + strong * (LENGTH_BYTES + view_change);
        let transactions = parameters.block_max_transactions as usize;
        let batch = parameters.block_max_bytes as usize
            + transactions * limits::TRANSACTION_ENCODING_BYTES
            + STATEMENT_BYTES;
        let small_frame = (batch
            + 2 * certificate
            + 2 * STATEMENT_BYTES
            + limits::LINK_WINDOWS as usize * window * STATEMENT_BYTES)
            .max(view_change);
        let state_parts = STATEMENT_BYTES + certificate + limits::MAX_STATE_PARTS * 65;
        let caps = Self {
            members: n,
            strong,
            proof: members.closing().map_or(0, |closing| closing.signatures.len()).max(strong),
            window,
            batch_transactions: transactions,
            frame: small_frame.max(new_view).max(state_parts),
            small_frame,
        };
        debug_assert!(caps.frame < super::MAX_MEMORY_BYTES / 4, "the memory limit must be above the caps");
        caps
    }

    /// How many bytes of encoded leaves fit into a [`Message::StateLeaves`].
    pub fn part_bytes(&self) -> usize {
        // Subtract the message's other fields: 16 bytes for the variant tag, height and part index,
        // and `LENGTH_BYTES` for the number of leaves.
        self.frame - 16 - LENGTH_BYTES
    }

    /// How many bytes of encoded leaves fit into a [`Message::StateSlice`] whose proof has the
    /// maximum length.
    pub fn slice_bytes(&self) -> usize {
        self.part_bytes() - 32 - LENGTH_BYTES - 32 * StateSlice::MAX_DEPTH
    }

    /// Whether all lists of a message are within their caps.
    pub(crate) fn admit(&self, message: &Message) -> bool {
        match message {
            Message::Proposal(proposal) => proposal.batch.transactions.len() <= self.batch_transactions,
            Message::Batch(batch) => batch.transactions.len() <= self.batch_transactions,
            Message::Vote(signed) => self.statement(&signed.statement),
            Message::ViewChange(view_change) => self.view_change(view_change),
            Message::NewView(new_view) => self.new_view(new_view),
            Message::CommitCertificate(certificate) => certificate.commits.len() <= self.strong,
            Message::BlockCertificate(certificate) => self.block_certificate(certificate),
            Message::Block(block) => {
                let batch = block.block.batch.as_ref();
                block.certificate.signatures.len() <= self.proof
                    && block.links.len() <= limits::LINK_WINDOWS as usize * self.window
                    && batch.is_none_or(|batch| batch.transactions.len() <= self.batch_transactions)
            }
            Message::Forward(transactions) => transactions.len() <= limits::MAX_BATCH_TRANSACTIONS as usize,
            Message::Evidence(pair) => self.statement(&pair.0.statement) && self.statement(&pair.1.statement),
            Message::Notice(notice) => self.notice(notice),
            Message::StateParts(state) => {
                state.certificate.signatures.len() <= self.proof
                    && state.parts.len() <= limits::MAX_STATE_PARTS
            }
            // The leaves need no cap of their own, because the size of the whole message is capped.
            Message::StateLeaves(_) => true,
            Message::StateSlice(slice) => slice.siblings.len() <= StateSlice::MAX_DEPTH,
        }
    }

    fn statement(&self, statement: &Statement) -> bool {
        match statement {
            Statement::NewView { chosen, proposals, .. } => {
                chosen.len() <= self.members && proposals.len() <= self.window
            }
            _ => true,
        }
    }

    fn block_certificate(&self, certificate: &BlockCertificate) -> bool {
        certificate.signatures.len() <= self.strong
    }

    fn prepared(&self, certificate: &PreparedCertificate) -> bool {
        certificate.prepares.len() < self.strong.max(1)
    }

    fn view_change(&self, view_change: &ViewChange) -> bool {
        let proof = match &view_change.checkpoint_proof {
            CheckpointProof::Genesis | CheckpointProof::Opening(_) => true,
            CheckpointProof::Checkpoint(certificate) => self.block_certificate(certificate),
        };
        proof
            && self.statement(&view_change.statement.statement)
            && view_change.prepared.len() <= self.window
            && view_change.prepared.iter().all(|certificate| self.prepared(certificate))
    }

    fn new_view(&self, new_view: &NewView) -> bool {
        self.statement(&new_view.statement.statement)
            && new_view.proposals.len() <= self.window
            && new_view.view_changes.len() <= self.strong
            && new_view.view_changes.iter().all(|view_change| self.view_change(view_change))
    }

    fn notice(&self, notice: &Notice) -> bool {
        match notice {
            Notice::Status(status) => status.slots.len() <= limits::STATUS_SLOTS,
            Notice::HelloReply(reply) => {
                let mut shown = reply.view.iter().chain(&reply.vote).chain(&reply.commits);
                reply.commits.len() <= self.window && shown.all(|signed| self.statement(&signed.statement))
            }
            Notice::Ping { .. }
            | Notice::Pong { .. }
            | Notice::Fetch(_)
            | Notice::Hello(_)
            | Notice::Pruned { .. }
            | Notice::Stored { .. } => true,
        }
    }
}
