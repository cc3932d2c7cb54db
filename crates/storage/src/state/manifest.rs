//! The manifest: a file named `checkpoint` that identifies the stored state and lists its files. A
//! commit of the state store takes effect at the moment when this file is replaced.

use super::folder::{Folder, unreadable};
use super::page_files;
use crate::blocks::small_file;
use crate::index::RunInfo;
use bincode::{Decode, Encode};
use quorate_ledger::tree::Tree;
use quorate_ledger::{StateProof, StoredState};
use quorate_types::{BlockCertificate, Digest, Header, Seq};
use std::io;

pub(super) const NAME: &str = "checkpoint";

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Manifest {
    pub(super) height: Seq,
    pub(super) header_hash: Digest,
    pub(super) proof: Option<(Header, BlockCertificate)>,
    /// See [`Tree::roots`].
    pub(super) roots: Vec<u8>,
    /// The start address of each page file, in order.
    pub(super) page_files: Vec<u64>,
    /// The address after the last page of the state.
    pub(super) end: u64,
    /// The files that hold the index of transactions and topic entries, oldest first.
    pub(super) runs: Vec<RunInfo>,
}

impl Manifest {
    pub(super) fn read(folder: &Folder) -> io::Result<Option<Self>> {
        small_file::read(&*folder.disk.by_name(), folder.ledger, NAME)
            .map_err(|error| unreadable("the manifest", error))
    }

    pub(super) fn write(&self, folder: &Folder) -> io::Result<()> {
        small_file::write(&mut *folder.disk.by_name(), folder.ledger, NAME, self)
    }

    /// The names of all files that belong to the state.
    pub(super) fn files(&self) -> impl Iterator<Item = String> {
        self.page_files.iter().copied().map(page_files::name_of).chain(self.runs.iter().map(RunInfo::name))
    }

    /// Opens the stored state. `empty` is an empty tree backed by the store's page files.
    pub(super) fn state(&self, empty: &Tree) -> io::Result<(StoredState, Option<StateProof>)> {
        let state = StoredState {
            height: self.height,
            header_hash: self.header_hash,
            tree: empty.open(&self.roots)?,
        };
        Ok((state, self.proof.clone().map(|(header, certificate)| StateProof { header, certificate })))
    }
}
