//! Serves the headers of consecutive blocks with their certificates.
//!
//! A block can have 32 MiB, so only its first bytes are read. The checksum of a stored block covers
//! all of it. Hashes take its place: the walk begins at a certificate, and follows the parents down.

use crate::api::access_log;
use crate::api::blocks::{lacks, unless_given_up};
use crate::api::errors;
use crate::api::service::{Service, with_blocks};
use prost::Message;
use quorate_api::{certificate_to, header_to, v1};
use quorate_types::{Header, Seq};
use serde_json::json;
use std::ops::RangeInclusive;
use tonic::{Code, Status};

/// The most headers in one answer. With the signatures of 100 members, they take less than 2 MiB.
const MAX_HEADERS: u32 = 256;
/// About how much more a transaction and its result take in an answer than on disk.
const BYTES_PER_TRANSACTION: u64 = 64;

/// The heights that `asked` means for a node with the blocks `oldest..=certified`. The range may be
/// empty. `None` if it would begin below `oldest`.
fn heights(asked: v1::GetHeadersRequest, oldest: u64, certified: u64) -> Option<RangeInclusive<u64>> {
    let more = u64::from(if asked.limit == 0 { MAX_HEADERS } else { asked.limit.min(MAX_HEADERS) }) - 1;
    match asked.from_height {
        0 => Some(certified.saturating_sub(more).max(oldest)..=certified),
        from => (from >= oldest).then(|| from..=from.saturating_add(more).min(certified)),
    }
}

impl Service {
    /// Answers `GetHeaders`. This is a slow read. It locks the block store for one block at a time,
    /// so that execution can go on.
    pub(crate) fn headers(&self, asked: v1::GetHeadersRequest) -> Result<v1::Headers, Status> {
        access_log::reads(|| json!({ "headers-from": asked.from_height }));
        let (oldest, certified) =
            with_blocks(&self.shared, |blocks| Ok((blocks.first(), blocks.proven().get())))?;
        let removed = |height| lacks(&self.shared, (Code::OutOfRange, height));
        let heights = heights(asked, self.shared.oldest_served(oldest).get(), certified)
            .ok_or_else(|| removed(Seq::new(asked.from_height)))?;
        let (mut headers, mut hash) = (Vec::new(), None);
        for height in heights.rev().map(Seq::new) {
            let header = match hash {
                Some(hash) => with_blocks(&self.shared, |blocks| blocks.header_by_hash(height, hash)),
                None => self.header_at(height),
            };
            let header = unless_given_up(&self.shared, height, header)?;
            hash = header.as_ref().map(|header| header.parent);
            match header.map(|header| self.certified_header(&header)).transpose()?.flatten() {
                Some(header) => headers.push(header),
                // The node has pruned the block during this call.
                None if asked.from_height == 0 => break,
                None => return Err(removed(height)),
            }
        }
        headers.reverse();
        let oldest = self.shared.oldest_kept().map_err(|_| errors::stopping())?.get();
        Ok(v1::Headers { headers, certified, oldest })
    }

    /// The header at `height`. Its block is read in full only if no certificate is near.
    pub(super) fn header_at(&self, height: Seq) -> Result<Option<Header>, Status> {
        let most_links = self.shared.trust.genesis().parameters.most_links();
        with_blocks(&self.shared, |blocks| match blocks.proven_header(height, most_links)? {
            Some((header, ..)) => Ok(Some(header)),
            None => blocks.header(height),
        })
    }

    /// Adds the certificate and the size to `header`. `None` if its block is not stored.
    fn certified_header(&self, header: &Header) -> Result<Option<v1::CertifiedHeader>, Status> {
        let (stored, certificate) = with_blocks(&self.shared, |blocks| {
            Ok((blocks.stored_bytes(header.height)?, blocks.certificate(header.height)?))
        })?;
        let stored = stored.or((self.shared.opening() == Some(header.height)).then_some(0));
        let (header, certificate) = (header_to(header), certificate.as_ref().map(certificate_to));
        let beside = u64::from(header.tx_count) * BYTES_PER_TRANSACTION
            + certificate.as_ref().map_or(0, Message::encoded_len) as u64;
        Ok(stored.map(|stored| v1::CertifiedHeader {
            header: Some(header),
            certificate,
            block_bytes: stored as u64 + beside,
        }))
    }
}

#[cfg(test)]
mod tests;
