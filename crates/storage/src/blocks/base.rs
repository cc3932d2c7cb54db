//! The base of a pruned block store. The base consists of the header and certificate of the block
//! just before the first stored block. The store writes its base into a small file before it
//! removes any block file.

use super::{places, small_file};
use crate::disk::{Disk, is_full};
use bincode::{Decode, Encode};
use quorate_types::{BlockCertificate, Header, LedgerId, Seq};
use std::io;

pub(super) const NAME: &str = "base";

/// The block before the first stored one.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Base {
    /// The base block's header.
    pub header: Header,
    /// The certificate for exactly this block. Elsewhere, a later block's certificate can prove a
    /// block, but not here.
    pub certificate: BlockCertificate,
    /// The number of the first block file in use. The store removes earlier files right after it
    /// has written the base. If a crash prevents that, the store removes them at the next start.
    pub(super) first_file: u64,
}

impl Base {
    /// The height of the first stored block.
    pub fn first(&self) -> Seq {
        self.header.height.next()
    }
}

/// Reads the base of the store on `disk`; `None` if the store begins with block 1.
///
/// # Errors
/// If the disk fails or the file is damaged.
pub fn read_base<D: Disk>(disk: &D, ledger: LedgerId) -> io::Result<Option<Base>> {
    let Some(base) = small_file::read::<Base, D>(disk, ledger, NAME)? else { return Ok(None) };
    let whole = base.certificate.height == base.header.height && base.header.ledger == ledger;
    if whole { Ok(Some(base)) } else { Err(small_file::damaged(NAME)) }
}

/// Replaces the base durably.
pub(super) fn write_base<D: Disk>(disk: &mut D, ledger: LedgerId, base: &Base) -> io::Result<()> {
    small_file::write(disk, ledger, NAME, base)
}

/// Like [`write_base`], but also works on a full disk. It makes room by removing the `*.places`
/// files of the blocks that `base` prunes. If a crash follows, the next start rebuilds them.
pub(super) fn write_base_making_room<D: Disk>(disk: &mut D, ledger: LedgerId, base: &Base) -> io::Result<()> {
    match write_base(disk, ledger, base) {
        Err(error) if is_full(&error) => {
            places::remove(disk, |file| file < base.first_file)?;
            disk.sync_directory()?;
            write_base(disk, ledger, base)
        }
        written => written,
    }
}
