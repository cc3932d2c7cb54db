//! How a pair's primary finds out that it runs on an old copy of its disk (P5).
//!
//! The primary logs each proposal and CHECKPOINT before it sends them, and nobody else can decide
//! a slot or end the epoch. So the standby can be ahead of the primary's log only if that log has
//! lost something.

use crate::outbox::Outbox;
use crate::replica::Replica;
use quorate_crypto::{CheckedMessage, Signer};
use quorate_types::probes::hit;
use quorate_types::{Epoch, Notice, Seq};
use std::cmp::Ordering;

impl<S: Signer> Replica<S> {
    /// P5: checks the log of a pair's primary against `message`, which its standby sent. Returns
    /// whether the message has just shown that votes are lost.
    ///
    /// Certificates count as well as the standby's own reports. They may come first, and would
    /// then fill the gap in the log before a report could reveal it.
    pub(crate) fn finds_lost_votes(&mut self, message: &CheckedMessage, out: &mut Outbox) -> bool {
        if self.role.primary().is_none() || self.learner {
            return false;
        }
        let (epoch, height) = match message {
            CheckedMessage::Notice(Notice::Status(status)) => (status.epoch, status.executed),
            CheckedMessage::Notice(Notice::Stored { epoch, height, .. }) => (*epoch, *height),
            CheckedMessage::CommitCertificate(certificate) => (certificate.epoch, certificate.seq),
            CheckedMessage::BlockCertificate(certificate) => (certificate.epoch, certificate.height),
            CheckedMessage::Block(block) => (block.header.epoch, block.header.height),
            _ => return false,
        };
        let is_lost = self.is_beyond_log(epoch, height);
        if is_lost {
            hit("pair: the primary finds that its disk is outdated");
            self.lose_votes(out);
        }
        is_lost
    }

    /// Whether the standby can have reached `height` in `epoch` only with votes that the log lacks.
    fn is_beyond_log(&mut self, epoch: Epoch, height: Seq) -> bool {
        match epoch.cmp(&self.epoch()) {
            Ordering::Less => false,
            Ordering::Equal => height > self.end_of_log(),
            Ordering::Greater => {
                hit("pair: the standby is in a later epoch");
                if let Some(primary) = self.role.primary_mut() {
                    primary.is_superseded = true;
                }
                // The primary has signed the epoch's last checkpoint, so that must be its stable
                // one. It can tell only once it has executed the blocks up to there.
                let stable = self.progress.stable_checkpoint();
                self.progress.executed() >= stable && self.closes != Some(stable)
            }
        }
    }

    /// The last slot that this replica knows to be taken. The stable checkpoint is above all slots
    /// of a replica that still lacks the state with which it begins.
    pub(super) fn end_of_log(&self) -> Seq {
        self.facts().highest_proposed().max(self.progress.stable_checkpoint())
    }
}
