//! Reads the header or the batch of a block without its results, which can be thousands of times as
//! large.
//!
//! A frame's checksum covers the whole block, so hashes take its place here: a batch must match its
//! header, and a header must lead to a certificate. Whatever fails these checks is read again in
//! full, which reports the damage.

use super::{BlockStore, name_of, read_part};
use crate::disk::Disk;
use bincode::Decode;
use quorate_codec::{DecodeError, decode};
use quorate_crypto::{HashedBatch, header_hash};
use quorate_types::{Batch, Block, BlockCertificate, Digest, Header, Seq};
use std::io;
use std::sync::Arc;

/// The offset of the payload in a frame.
const PAYLOAD_AT: usize = 12;
/// The size of the first read. Each further read is four times as large.
const FIRST_BYTES: usize = 2_048;

/// A block's header, the headers that link it to a certificate, and that certificate (M8).
pub type ProvenHeader = (Header, Vec<Header>, BlockCertificate);

/// Decodes the value with which `bytes` begins.
fn decode_first<T: Decode<()>>(bytes: &[u8]) -> Option<T> {
    match decode(bytes) {
        Err(DecodeError::Trailing(rest)) => decode(&bytes[..bytes.len() - rest]).ok(),
        decoded => decoded.ok(),
    }
}

impl<D: Disk> BlockStore<D> {
    /// Decodes the beginning of the block at `height`, unchecked. Returns `None` if that fails, or
    /// if it would save little over reading the whole block.
    fn beginning<T: Decode<()>>(&self, height: Seq) -> Option<T> {
        let place = self.locate(height).ok()??.block;
        let mut length = FIRST_BYTES;
        while length < place.length() / 2 {
            let bytes = read_part(&self.disk, &name_of(place.file()), place.offset() + PAYLOAD_AT, length);
            // The number is the variant of the entry.
            if let Some((0_u32, found)) = decode_first(&bytes.ok()?) {
                return Some(found);
            }
            length *= 4;
        }
        None
    }

    /// The batch of the block at `height`. `None` if that block is not stored, or has the null
    /// batch.
    ///
    /// # Errors
    /// If the disk fails or the batch is damaged.
    pub fn batch(&self, height: Seq) -> io::Result<Option<Arc<Batch>>> {
        if let Some(Block { header, batch: Some(batch) }) = self.beginning(height)
            && header.height == height
            && HashedBatch::new(batch.clone()).digest() == header.batch_digest
        {
            return Ok(Some(batch));
        }
        Ok(self.block(height)?.and_then(|stored| stored.block.batch))
    }

    /// Returns what [`BlockStore::header`] returns. It reads only the beginning of the block if the
    /// header there has the hash `hash`.
    ///
    /// # Errors
    /// If the disk fails or the header is damaged.
    pub fn header_by_hash(&self, height: Seq, hash: Digest) -> io::Result<Option<Header>> {
        match self.beginning(height).filter(|header| header_hash(header) == hash) {
            Some(header) => Ok(Some(header)),
            None => self.header(height),
        }
    }

    /// How many bytes the block at `height` and its results take in their file, if it is stored.
    ///
    /// # Errors
    /// If the disk fails or the block's location is damaged.
    pub fn stored_bytes(&self, height: Seq) -> io::Result<Option<usize>> {
        Ok(self.locate(height)?.map(|kept| kept.block.length()))
    }

    /// Returns what [`BlockStore::header`] and [`BlockStore::proof`] return, if both exist.
    ///
    /// # Errors
    /// If the disk fails or is damaged.
    pub fn proven_header(&self, height: Seq, most_links: u64) -> io::Result<Option<ProvenHeader>> {
        let last = self.next_certified(height)?.filter(|last| last.above(height) <= most_links);
        let Some(last) = last else { return Ok(None) };
        let Some(certificate) = self.certificate(last)? else { return Ok(None) };
        let (mut headers, mut hash) = (Vec::new(), certificate.header);
        for at in (height.get()..=last.get()).rev().map(Seq::new) {
            let Some(header) = self.header_by_hash(at, hash)? else { return Ok(None) };
            hash = header.parent;
            headers.push(header);
        }
        let header = headers.pop();
        headers.reverse();
        Ok(header.map(|header| (header, headers, certificate)))
    }
}

#[cfg(test)]
mod tests;
