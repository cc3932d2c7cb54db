//! Reads ranges of the ledger's own leaves from the state after one block.

use super::Access;
use super::proven::Leaves;
use crate::error::ClientError;
use crate::read::{Level, Pages};
use futures_util::future::BoxFuture;
use quorate_proof::page::{self, Question};
use quorate_types::{LedgerTime, PublicKey, StateKey};
use std::collections::BTreeMap;
use std::ops::Bound;

/// All leaves under some prefixes, after the block at `height`.
pub(super) struct Rows {
    pub(super) height: u64,
    pub(super) time: LedgerTime,
    pub(super) leaves: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Rows {
    pub(super) fn get(&self, key: StateKey<'_>) -> Option<&[u8]> {
        self.leaves.get(&key.to_bytes()).map(Vec::as_slice)
    }

    /// The leaves whose keys begin with `prefix`, each with the rest of its key.
    pub(super) fn under<'r>(&'r self, prefix: &'r [u8]) -> impl Iterator<Item = (&'r [u8], &'r [u8])> {
        let later = self.leaves.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        later.map_while(move |(key, leaf)| Some((key.strip_prefix(prefix)?, &leaf[..])))
    }

    /// Like [`Rows::under`], where the rest is a public key.
    pub(super) fn by_key<'r>(&'r self, prefix: &'r [u8]) -> impl Iterator<Item = (PublicKey, &'r [u8])> {
        self.under(prefix).filter_map(|(key, leaf)| Some((PublicKey(key.try_into().ok()?), leaf)))
    }
}

impl Access<'_> {
    /// Returns a handle that takes lists, roles and settings on one gateway's word. They then need no other member,
    /// but **may be old or false**. Sign nothing that depends on them.
    #[must_use]
    pub fn local(self) -> Self {
        Self { is_local: true, ..self }
    }

    /// Returns a handle whose lists fail as soon as each gateway has failed once. Otherwise they wait for enough
    /// members until the client's timeout. This suits a caller that can do without a list.
    #[must_use]
    pub fn without_retries(self) -> Self {
        Self { retries: false, ..self }
    }

    /// What is only a gateway's word in this handle's lists: nothing, or `*` after [`Access::local`].
    pub fn unproven(&self) -> &'static [&'static str] {
        if self.is_local { &["*"] } else { &[] }
    }

    /// Reads the leaves under up to eight `prefixes`.
    pub(super) fn rows(&self, prefixes: &[&[u8]]) -> BoxFuture<'_, Result<Rows, ClientError>> {
        let list = |prefix: &&[u8]| page::Leaves { prefix: prefix.to_vec(), ..page::Leaves::default() };
        let questions = prefixes.iter().map(list).map(Question::Leaves).collect();
        Box::pin(async move {
            let level = match self.since {
                _ if self.is_local => Level::Local,
                Some(_) => Level::Since(self.floor().await?),
                None => Level::Current,
            };
            let (mut pages, mut leaves) =
                (Pages::new(self.client.clone(), questions, level), BTreeMap::new());
            pages.retries = self.retries;
            while let Some((_, page)) = pages.next().await? {
                // `Pages` has checked that all rows can be read.
                leaves.extend(page.leaves().flatten().map(|(key, leaf)| (key.to_vec(), leaf.to_vec())));
            }
            let (_, anchor) = pages.source().expect("each question has a page");
            Ok(Rows { height: anchor.height.get(), time: anchor.time, leaves })
        })
    }

    /// Like [`Access::leaves`], but as new and as trustworthy as this handle's lists. Takes up to eight keys.
    pub(super) async fn listed_leaves(&self, keys: &[StateKey<'_>]) -> Result<Leaves, ClientError> {
        Ok(self.leaves_and_rows(keys, &[]).await?.0)
    }

    /// Like [`Access::listed_leaves`], with the leaves under `prefixes` in the same state.
    pub(super) async fn leaves_and_rows(
        &self,
        keys: &[StateKey<'_>],
        prefixes: &[&[u8]],
    ) -> Result<(Leaves, Rows), ClientError> {
        let keys = Vec::from_iter(keys.iter().map(StateKey::to_bytes));
        let all = Vec::from_iter(keys.iter().map(Vec::as_slice).chain(prefixes.iter().copied()));
        let (rows, epoch) = (self.rows(&all).await?, self.client.trust().members().epoch());
        let values = keys.iter().map(|key| rows.leaves.get(key).cloned()).collect();
        Ok((Leaves { height: rows.height, time: rows.time, epoch, values }, rows))
    }
}
