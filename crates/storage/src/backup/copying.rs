//! Adds a node's new blocks to a backup. No block enters before its proof has been checked.

use super::{Backup, BackupError, Extent, at};
use crate::blocks::following::{Following, Stop};
use crate::blocks::{Entry, KeptBlocks, read_base};
use crate::disk::{Disk, Suffixed};
use crate::frame::Position;
use crate::index::stored_entries;
use crate::state::is_damage;
use quorate_crypto::header_hash;
use quorate_types::{BlockCertificate, Header, Seq};
use std::ops::RangeInclusive;

/// How many bytes of blocks and certificates are added to the backup at a time.
const BYTES_PER_WRITE: u64 = 8 << 20;

/// Verifies the signatures of a certificate. The error says what is wrong.
pub type CertificateCheck<'a> = &'a mut dyn FnMut(&BlockCertificate) -> Result<(), String>;

impl Backup {
    /// Copies the blocks that the backup lacks from `source`, to which a node may be writing. `heights`
    /// bound the new tip: the caller has a proof of the blocks up to their start, and later ones need a
    /// certificate that passes `check`. `see` receives the number of bytes read so far.
    ///
    /// Returns the height of the source's last block, or the backup's if that is higher. If that is too
    /// low, the caller can try again once the node has written more.
    ///
    /// # Errors
    /// If a file cannot be read or written. Also if the next block that the backup needs is missing,
    /// damaged, or not that of the backup's ledger. The backup keeps the blocks before it.
    pub fn copy_blocks<D: Disk>(
        &mut self,
        source: &D,
        heights: RangeInclusive<Seq>,
        check: CertificateCheck<'_>,
        mut see: impl FnMut(u64),
    ) -> Result<Seq, BackupError> {
        match read_base(source, self.ledger) {
            Ok(Some(base)) if base.first() > self.tip().next() => {
                return Err(BackupError::Gap { tip: self.tip(), first: base.first() });
            }
            Err(error) if !is_damage(&error) => return Err(BackupError::Source(error.into())),
            _ => {}
        }
        let (ledger, height, hint) = (self.ledger, self.tip(), self.seen_at);
        let hash = self.header(height)?.as_ref().map(header_hash);
        let (mut pending, mut read, mut added_at, mut added) = (Vec::new(), 0, 0, Ok(()));
        let see = |entry: Entry, position| {
            read += quorate_codec::encoded_len(&entry) as u64;
            pending.extend((height_of(&entry) <= *heights.end()).then_some((entry, position)));
            if read - added_at >= BYTES_PER_WRITE {
                (added_at, added) = (read, self.add_proven(&mut pending, *heights.start(), check));
            }
            see(read);
            added.is_ok()
        };
        let mut following = Following { disk: source, ledger, height, hash, see };
        let stop = following.read(hint).map_err(|error| BackupError::Source(error.into()))?;
        let last = following.height;
        added?;
        if stop == Stop::OtherChain {
            return Err(BackupError::OtherHistory(last));
        }
        self.add_proven(&mut pending, *heights.start(), check)?;
        at(&self.path, self.blocks.sync())?;
        if stop == Stop::Hole && last < *heights.end() {
            Err(BackupError::Hole(last.next()))
        } else {
            Ok(last)
        }
    }

    /// The first certified block of `source` from the damaged block `hole` on. `state` is the header and
    /// certificate of the source's state, which must not be below `hole`.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn first_after_hole<D: Disk>(
        &self,
        (source, hole): (&D, Seq),
        state: (Header, BlockCertificate),
    ) -> Result<(Header, BlockCertificate), BackupError> {
        let anchor = Some((state.0.height, header_hash(&state.0)));
        let found = KeptBlocks::with_suffixes(Suffixed(source, ""), self.ledger, anchor, vec![String::new()])
            .and_then(|blocks| blocks.next_certified(hole))
            .map_err(|error| BackupError::Source(error.into()))?;
        Ok(found.filter(|found| found.0.height < state.0.height).unwrap_or(state))
    }

    /// Lets a backup that has no block, or no state, begin after `header`. The blocks that were copied so far
    /// are set aside, for a reopening.
    ///
    /// # Errors
    /// If the disk fails, or the certificate fails `check`.
    ///
    /// # Panics
    /// If `header` is not above the backup's last block.
    pub fn begin_after(
        &mut self,
        (header, certificate): (Header, BlockCertificate),
        check: CertificateCheck<'_>,
    ) -> Result<(), BackupError> {
        check_proof(&header, &certificate, check)?;
        at(&self.path, self.blocks.keep_all().and_then(|()| self.blocks.restart_after(header, certificate)))?;
        self.extent = Extent::after(self.blocks.base());
        Ok(())
    }

    /// Moves entries from `pending` into the backup: those up to the highest certificate among them, or
    /// up to `proven`.
    fn add_proven(
        &mut self,
        pending: &mut Vec<(Entry, Position)>,
        proven: Seq,
        check: CertificateCheck<'_>,
    ) -> Result<(), BackupError> {
        let (mut headers, mut certificates) = (Vec::new(), Vec::new());
        for (entry, _) in &*pending {
            match entry {
                Entry::Block(stored) => headers.push(&stored.block.header),
                Entry::Certificate(certificate) => certificates.push(certificate),
            }
        }
        let last = headers.last().map_or(self.tip(), |header| header.height);
        let mut limit = proven.clamp(self.tip(), last);
        let highest = certificates.into_iter().filter(|it| it.height <= last).max_by_key(|it| it.height);
        if let Some(certificate) = highest
            && let Some(header) = headers.iter().rfind(|header| header.height == certificate.height)
        {
            check_proof(header, certificate, check)?;
            limit = limit.max(certificate.height);
        }
        // A source that is behind the backup has no block that must follow the backup's last one.
        if let Some(certificate) = highest
            && self.header(certificate.height)?.is_some_and(|own| header_hash(&own) != certificate.header)
        {
            return Err(BackupError::OtherHistory(certificate.height));
        }
        self.add(pending.extract_if(.., |(entry, _)| height_of(entry) <= limit).collect())
    }

    /// Each block is indexed before it is stored. This order ensures that every stored block is indexed,
    /// even after a crash. A crash can, however, leave index entries for a block that was never stored.
    fn add(&mut self, entries: Vec<(Entry, Position)>) -> Result<(), BackupError> {
        let indexed = entries.iter().flat_map(|(entry, _)| match entry {
            Entry::Block(stored) => stored_entries(stored),
            Entry::Certificate(_) => Vec::new(),
        });
        crate::state_file::caught(|| self.state.add_to_index(indexed.collect()))?;
        for (entry, position) in entries {
            match entry {
                Entry::Block(stored) => {
                    let epoch = stored.block.header.epoch;
                    let due = Vec::from_iter(self.announced.extract_if(.., |it| it.header.epoch < epoch));
                    if !due.is_empty() {
                        at(&self.path, self.blocks.sync())?;
                        self.keep_handovers(&due)?;
                    }
                    at(&self.path, self.blocks.append(stored))?;
                    self.seen_at = position;
                }
                Entry::Certificate(certificate) if at(&self.path, self.blocks.lacks(&certificate))? => {
                    self.extent.add(&certificate);
                    at(&self.path, self.blocks.append_certificate(certificate))?;
                }
                Entry::Certificate(_) => {}
            }
        }
        Ok(())
    }
}

fn height_of(entry: &Entry) -> Seq {
    match entry {
        Entry::Block(stored) => stored.block.header.height,
        Entry::Certificate(certificate) => certificate.height,
    }
}

pub(super) fn check_proof(
    header: &Header,
    certificate: &BlockCertificate,
    check: CertificateCheck<'_>,
) -> Result<(), BackupError> {
    check(certificate).map_err(BackupError::Unsigned)?;
    if (certificate.height, certificate.header) == (header.height, header_hash(header)) {
        return Ok(());
    }
    Err(BackupError::Unsigned(format!("the members signed another block at height {}", header.height)))
}
