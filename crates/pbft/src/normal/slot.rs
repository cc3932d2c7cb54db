//! One slot of the window: its proposals, votes, certificates and commit.

use quorate_crypto::{CheckedBlock, HashedBatch, null_batch_digest};
use quorate_types::{CommitCertificate, Digest, Epoch, PreparedCertificate, ReplicaId, Seq, Signature, View};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A PRE-PREPARE that the primary of `view` signed. The slot keeps it even if this replica did not
/// accept the proposal (N5).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PrePrepare {
    pub(crate) view: View,
    pub(crate) digest: Digest,
    pub(crate) signature: Signature,
}

/// N4: the PREPARE or COMMIT of one member for a slot. The slot keeps one PREPARE and one COMMIT
/// per member. Only a vote from a higher view replaces a stored vote.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Vote {
    pub(crate) view: View,
    pub(crate) digest: Digest,
    pub(crate) signature: Signature,
}

/// Whether [`tally`] counted a vote, and if not, why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tallied {
    Counted,
    Known,
    Lower,
    /// The sender has already voted for another digest in the same view. The fields are the digest
    /// and the signature of that earlier vote.
    Contradicts(Digest, Signature),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Slot {
    /// The PRE-PREPAREs of the current view: normally one, and two if the primary equivocates.
    pub(crate) pre_prepares: Vec<PrePrepare>,
    /// The batches that this replica has for the slot, by digest.
    pub(crate) batches: BTreeMap<Digest, Arc<HashedBatch>>,
    /// The digests of the batches that the log holds (N3).
    pub(crate) recorded_batches: BTreeSet<Digest>,
    pub(crate) prepares: BTreeMap<ReplicaId, Vote>,
    pub(crate) commits: BTreeMap<ReplicaId, Vote>,
    /// The prepared certificate from the highest view in which this replica prepared the slot. The
    /// certificate is also in the log.
    pub(crate) prepared: Option<PreparedCertificate>,
    /// N7, N8: a commit certificate. Once the slot is committed, the log holds either this
    /// certificate or a prepared certificate for the committed batch.
    pub(crate) commit_certificate: Option<CommitCertificate>,
    /// T1: the slot's block and its certificate, if a peer sent them. The log holds both.
    pub(crate) block: Option<Arc<CheckedBlock>>,
    /// The digest of the committed batch. No other digest ever replaces it (N9).
    pub(crate) committed: Option<Digest>,
}

impl Slot {
    /// Whether this replica has the batch of `digest`. The null batch has no content, so no replica
    /// lacks it.
    pub(crate) fn holds_batch(&self, digest: &Digest) -> bool {
        self.batches.contains_key(digest) || *digest == null_batch_digest()
    }

    /// The PRE-PREPARE that proposes `digest` in `view`.
    pub(crate) fn pre_prepare(&self, view: View, digest: &Digest) -> Option<&PrePrepare> {
        self.pre_prepares.iter().find(|proposed| proposed.view == view && proposed.digest == *digest)
    }

    /// N5: builds a prepared certificate for `view`, if possible. The replica must hold the
    /// PRE-PREPARE, the proposed batch, and matching PREPAREs from q−1 backups. `strong` is the
    /// quorum size q.
    pub(crate) fn build_prepared_certificate(
        &self,
        (epoch, view, seq): (Epoch, View, Seq),
        primary: ReplicaId,
        strong: usize,
    ) -> Option<PreparedCertificate> {
        self.pre_prepares.iter().filter(|proposed| proposed.view == view).find_map(|proposed| {
            let prepares: Vec<(ReplicaId, Signature)> =
                matching(&self.prepares, view, &proposed.digest, Some(primary)).take(strong - 1).collect();
            (self.holds_batch(&proposed.digest) && prepares.len() == strong - 1).then_some(
                PreparedCertificate {
                    epoch,
                    view,
                    seq,
                    digest: proposed.digest,
                    proposal: proposed.signature,
                    prepares,
                },
            )
        })
    }

    /// N7, N8: the commit certificate, if this replica has q COMMITs for one digest in one view.
    pub(crate) fn build_commit_certificate(
        &self,
        epoch: Epoch,
        seq: Seq,
        strong: usize,
    ) -> Option<CommitCertificate> {
        let mut candidates: Vec<(View, Digest)> =
            self.commits.values().map(|vote| (vote.view, vote.digest)).collect();
        candidates.sort_unstable();
        candidates.dedup();
        candidates.into_iter().find_map(|(view, digest)| {
            let commits: Vec<(ReplicaId, Signature)> =
                matching(&self.commits, view, &digest, None).take(strong).collect();
            (commits.len() == strong).then_some(CommitCertificate { epoch, view, seq, digest, commits })
        })
    }

    /// The digest of the batch for which this replica has a prepared certificate.
    pub(crate) fn prepared_digest(&self) -> Option<Digest> {
        self.prepared.as_ref().map(|certificate| certificate.digest)
    }

    /// V9: the digest of a batch that this replica needs but does not hold, and must therefore
    /// fetch. A batch is needed if it is committed, was proposed in `view`, or has a quorum of
    /// votes.
    pub(crate) fn missing_batch(&self, view: View, strong: usize) -> Option<Digest> {
        let lacking = |digest: Digest| (!self.holds_batch(&digest)).then_some(digest);
        let certified = self.commit_certificate.as_ref().map(|certificate| certificate.digest);
        if let Some(digest) = self.committed.or(certified) {
            return lacking(digest);
        }
        let offered =
            self.pre_prepares.iter().filter(|proposed| proposed.view == view).map(|proposed| proposed.digest);
        let voted = self.prepares.values().chain(self.commits.values()).map(|vote| (vote.view, vote.digest));
        offered.clone().find_map(lacking).or_else(|| {
            voted
                .filter(|(vote_view, digest)| {
                    matching(&self.commits, *vote_view, digest, None).count() >= strong
                        || matching(&self.prepares, *vote_view, digest, None).count() + 1 >= strong
                })
                .find_map(|(_, digest)| lacking(digest))
        })
    }
}

/// N4: counts `vote`, unless `sender` has already voted in the same view or a higher one.
pub(crate) fn tally(votes: &mut BTreeMap<ReplicaId, Vote>, sender: ReplicaId, vote: Vote) -> Tallied {
    match votes.get(&sender) {
        Some(known) if known.view > vote.view => Tallied::Lower,
        Some(known) if known.view == vote.view && known.digest == vote.digest => Tallied::Known,
        Some(known) if known.view == vote.view => Tallied::Contradicts(known.digest, known.signature),
        _ => {
            votes.insert(sender, vote);
            Tallied::Counted
        }
    }
}

/// The votes for `digest` in `view`, ordered by member id. Skips the vote of `except`.
fn matching<'a>(
    votes: &'a BTreeMap<ReplicaId, Vote>,
    view: View,
    digest: &'a Digest,
    except: Option<ReplicaId>,
) -> impl Iterator<Item = (ReplicaId, Signature)> + 'a {
    votes
        .iter()
        .filter(move |(sender, vote)| Some(**sender) != except && vote.view == view && vote.digest == *digest)
        .map(|(sender, vote)| (*sender, vote.signature))
}

/// Encodes `members` as the bitmap used in STATUS.
pub(crate) fn bitmap(members: impl Iterator<Item = ReplicaId>) -> u128 {
    members.fold(0, |bits, member| bits | bit(member))
}

/// The bit of one member in a [`bitmap`].
pub(crate) fn bit(member: ReplicaId) -> u128 {
    1u128.checked_shl(u32::from(member.get())).unwrap_or(0)
}
