//! The source's keys in a file. Servers send keys by name, but a copy writes them by age, and no
//! server sorts that many. Memory holds only 24 bytes for each.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;

use prost::Message;
use quorate_types::coord::{LeaseId, Revision};

use super::pages::Pages;
use super::{Error, Server};
use crate::etcd::pb;

pub(super) struct Spool {
    file: File,
    /// For each key, by name: its creation revision, and where it ends in the file.
    places: Vec<(Revision, u64)>,
}

impl Spool {
    pub(super) fn new(file: File) -> Self {
        Self { file, places: Vec::new() }
    }

    pub(super) fn len(&self) -> u64 {
        self.places.len() as u64
    }

    pub(super) fn append(&mut self, page: &[pb::KeyValue]) -> io::Result<()> {
        let (start, mut bytes) = (self.places.last().map_or(0, |(_, end)| *end), Vec::new());
        for entry in page {
            entry.encode(&mut bytes)?;
            self.places.push((entry.create_revision, start + bytes.len() as u64));
        }
        self.file.write_all(&bytes)
    }

    fn entry(&self, index: usize) -> io::Result<pb::KeyValue> {
        let start = index.checked_sub(1).map_or(0, |before| self.places[before].1);
        let mut bytes = vec![0; usize::try_from(self.places[index].1 - start).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, start)?;
        Ok(pb::KeyValue::decode(&bytes[..])?)
    }

    pub(super) fn by_name(&self) -> impl Iterator<Item = io::Result<pb::KeyValue>> {
        (0..self.places.len()).map(|index| self.entry(index))
    }

    pub(super) fn by_age(&self) -> impl Iterator<Item = io::Result<pb::KeyValue>> {
        let mut order: Vec<usize> = (0..self.places.len()).collect();
        order.sort_unstable_by_key(|index| self.places[*index]);
        order.into_iter().map(|index| self.entry(index))
    }

    /// The creation revision of each key.
    pub(super) fn ages(&self) -> impl Iterator<Item = Revision> {
        self.places.iter().map(|(created, _)| *created)
    }

    /// The first key that `server` lacks at `revision`, has in addition, or has with another value or
    /// lease. The keys of the leases `ended` do not count, if they are missing or the same. `report`
    /// is told how many keys have been compared.
    pub(super) async fn first_difference(
        &self,
        server: &Server,
        revision: Revision,
        ended: &BTreeSet<LeaseId>,
        report: &dyn Fn(u64),
    ) -> Result<Option<Vec<u8>>, Error> {
        let (mut pages, mut own, mut done) = (Pages::at(revision), self.by_name(), 0);
        while let Some(page) = pages.next(server).await? {
            done += page.len() as u64;
            for theirs in page {
                let may_lack = |own: &pb::KeyValue| own.key < theirs.key && ended.contains(&own.lease);
                match own.find(|own| !own.as_ref().is_ok_and(may_lack)).transpose()? {
                    Some(own)
                        if (&own.key, &own.value, own.lease)
                            == (&theirs.key, &theirs.value, theirs.lease) => {}
                    Some(own) => return Ok(Some(own.key.min(theirs.key))),
                    None => return Ok(Some(theirs.key)),
                }
            }
            report(done);
        }
        let lacking = own.find(|own| !own.as_ref().is_ok_and(|own| ended.contains(&own.lease)));
        Ok(lacking.transpose()?.map(|own| own.key))
    }
}
