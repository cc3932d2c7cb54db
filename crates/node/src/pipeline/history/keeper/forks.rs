//! Notices that a peer has another certified block than this replica (P5). That takes a quorum that has
//! forgotten its votes, which in a pair is one disk.

use super::HistoryKeeper;
use crate::pipeline::channel::lock;
use crate::pipeline::history::gap::Fork;
use quorate_pbft::Phase;
use quorate_storage::blocks::{Keeper, Wanted};
use std::io;

impl HistoryKeeper {
    /// Asks each peer that has connected for this replica's last certified block, until the peer has it.
    pub(super) fn compare_histories(&mut self) -> io::Result<()> {
        let is_halted = self.shared.status().phase == Phase::Halted;
        if self.uncompared.is_empty() || !(is_halted || self.shared.trust.members().is_pair()) {
            return Ok(());
        }
        let Some(own) = self.with_store(|blocks| blocks.certificate(blocks.proven()))? else { return Ok(()) };
        let wanted = Wanted { top: own.height, lowest: own.height, hash: None, is_for_certificate: true };
        for peer in self.peers() {
            if !self.uncompared.remove(&peer) {
                continue;
            }
            // Only an empty answer is cheap enough to ask again and again.
            let Some(answer) = self.ask_for_blocks(peer, &wanted)? else { continue };
            if answer.is_empty() {
                self.uncompared.insert(peer);
            } else if !wanted.verify(&answer, |certificate| self.is_signed(certificate)) {
                continue;
            } else if answer[0].certificate.as_ref().is_some_and(|theirs| theirs.header == own.header) {
                lock(&self.shared.history.mail).forks.remove(&peer);
            } else {
                let fork = Fork { height: own.height.get(), peer: self.shared.member_name(peer).to_owned() };
                tracing::error!(
                    event = "two_histories",
                    peer = fork.peer,
                    height = fork.height,
                    "{fork}. Keep both data directories, and run: quorate why"
                );
                lock(&self.shared.history.mail).forks.insert(peer, fork);
            }
        }
        Ok(())
    }
}
