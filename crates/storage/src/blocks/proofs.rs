//! Builds the proofs of stored blocks (M8). The proofs go into receipts, and to peers that fetch
//! blocks.

use super::BlockStore;
use crate::disk::Disk;
use quorate_types::{BlockCertificate, CertifiedBlock, Header, Seq};
use std::collections::VecDeque;
use std::io;

/// The approximate size of a header in a message.
const HEADER_BYTES: usize = 256;

impl<D: Disk> BlockStore<D> {
    /// The first block at or above `height` that has a certificate of its own. `None` if the block
    /// at `height` is not stored.
    pub(super) fn next_certified(&self, height: Seq) -> io::Result<Option<Seq>> {
        if self.base.as_ref().is_some_and(|base| base.header.height == height) {
            return Ok(Some(height));
        }
        if height < self.first() {
            return Ok(None);
        }
        if let Some(head) = self.sealed_from(height).iter().find(|head| head.proven >= height) {
            let mut next = height.max(head.first);
            while next < head.proven {
                let group = self.noting(head.end.file, head.locations_from(&self.disk, self.ledger, next))?;
                if let Some(at) = group.iter().position(|kept| kept.certificate.is_some()) {
                    return Ok(Some(next.plus(at as u64)));
                }
                next = next.plus(group.len() as u64);
            }
            return Ok(Some(head.proven));
        }
        let next = height.max(self.last_sealed().next());
        let Some(from) = self.at(next) else { return Ok(None) };
        let at = self.blocks.range(from..).position(|kept| kept.certificate.is_some());
        Ok(at.map(|at| next.plus(at as u64)))
    }

    /// Returns the proof of the block at `height` (M8). If the block has its own certificate, that
    /// is the proof. Otherwise the proof is the next certificate of a later block, plus the headers
    /// that link the two blocks. Returns `None` if there is no certificate within `most_links`
    /// blocks.
    ///
    /// # Errors
    /// If the disk fails or is damaged.
    pub fn proof(&self, height: Seq, most_links: u64) -> io::Result<Option<(Vec<Header>, BlockCertificate)>> {
        let Some(at) = self.next_certified(height)?.filter(|at| at.above(height) <= most_links) else {
            return Ok(None);
        };
        let mut links = VecDeque::new();
        self.extend_links(&mut links, height, at)?;
        Ok(self.certificate(at)?.map(|certificate| (links.into(), certificate)))
    }

    /// Returns blocks with their proofs for a peer, starting at height `from`. The list has at most
    /// `most` blocks. It ends early once its size reaches `most_bytes`. It also ends if the next
    /// block's proof would need more than `most_links` headers (M8).
    ///
    /// # Errors
    /// If the disk fails.
    pub fn certified_blocks(
        &self,
        from: Seq,
        most: usize,
        most_bytes: usize,
        most_links: u64,
    ) -> io::Result<Vec<CertifiedBlock>> {
        let mut found = Vec::new();
        match self.add_certified_blocks(&mut found, from, (most, most_bytes), most_links) {
            // The blocks before a damaged one are still of use.
            Err(error) if found.is_empty() || error.kind() != io::ErrorKind::InvalidData => Err(error),
            _ => Ok(found),
        }
    }

    fn add_certified_blocks(
        &self,
        found: &mut Vec<CertifiedBlock>,
        from: Seq,
        (most, most_bytes): (usize, usize),
        most_links: u64,
    ) -> io::Result<()> {
        let mut bytes = 0;
        let mut height = from.max(Seq::new(1));
        let mut links = VecDeque::new();
        while found.len() < most && bytes < most_bytes {
            let Some(certified) = self.next_certified(height)? else { break };
            let (Some(stored), Some(certificate)) = (self.block(height)?, self.certificate(certified)?)
            else {
                break;
            };
            if certified.above(height) > most_links {
                break;
            }
            self.extend_links(&mut links, height, certified)?;
            bytes += HEADER_BYTES * (1 + links.len());
            bytes += stored.block.batch.as_ref().map_or(0, |batch| batch.size());
            found.push(CertifiedBlock { block: stored.block, links: links.clone().into(), certificate });
            height = height.next();
        }
        Ok(())
    }

    /// Updates `links` to hold the headers at heights `height + 1 ..= last`. `links` may already
    /// have some of these headers from the proof of the previous block.
    fn extend_links(&self, links: &mut VecDeque<Header>, height: Seq, last: Seq) -> io::Result<()> {
        while links.front().is_some_and(|link| link.height <= height) {
            links.pop_front();
        }
        let mut next = links.back().map_or(height, |link| link.height).next();
        while next <= last {
            let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("block {next} is missing"));
            links.push_back(self.header(next)?.ok_or_else(damaged)?);
            next = next.next();
        }
        Ok(())
    }
}
