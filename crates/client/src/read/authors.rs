//! Proves the entries of a topic together with their authors.
//!
//! A gateway's page only says which transactions to ask for. Their receipts or blocks prove each
//! entry and its index. Indexes are consecutive, so no gateway can leave an entry out.

use super::certified::Offer;
use super::scan::LIMIT;
use super::sources::{Lack, Progress, ask, forged, from_any};
use super::topic::{TopicEntry, listed};
use crate::error::ClientError;
use crate::failures::Failures;
use crate::gateways::{Api, Gateway, Pool, READ_TIMEOUT, epoch_of};
use crate::submit::outcome_of;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use quorate_api::v1;
use quorate_types::effects::Effect;
use quorate_types::{Header, LedgerTime, PublicKey, Transaction, TransactionId, TransactionResult};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How many proofs the client downloads at once. They can be large, and on a slow link each must
/// still get enough of the bandwidth.
const PROOFS_AT_ONCE: usize = 8;
/// A block replaces the receipts if it holds at least this many transactions of a page.
const CROWD: usize = 16;

/// An entry whose fields are all proven, with the place of its transaction in the block.
#[derive(Debug)]
pub(crate) struct Authored {
    pub(crate) entry: TopicEntry,
    pub(crate) sender: PublicKey,
    pub(crate) position: u32,
    pub(crate) time: LedgerTime,
}

/// A gateway's claim that a transaction has appended the entries at `indexes`.
#[derive(Clone, Debug)]
struct Hint {
    indexes: Range<u64>,
    id: TransactionId,
    height: u64,
    by_block: bool,
}

/// Reads proven entries in short steps, and stays with a gateway while it delivers.
#[derive(Debug)]
pub(crate) struct Authors {
    pool: Arc<Pool>,
    topic: Vec<u8>,
    /// The gateway of the last step, and what is left of its page.
    source: String,
    hints: Vec<Hint>,
    /// A gateway could drip entries. So one that needs more than `patience` for a page's worth must
    /// let the next one try. These fields count since the last such amount.
    spent: Duration,
    delivered: usize,
    patience: Duration,
}

impl Authors {
    pub(crate) fn new(pool: Arc<Pool>, topic: Vec<u8>) -> Self {
        let (source, hints) = (String::new(), Vec::new());
        Self { pool, topic, source, hints, spent: Duration::ZERO, delivered: 0, patience: 2 * READ_TIMEOUT }
    }

    /// Proves the first of the entries at `indexes`, which must exist: at least one.
    pub(crate) fn step(&mut self, indexes: Range<u64>) -> BoxFuture<'_, Result<Vec<Authored>, Lack>> {
        Box::pin(async move {
            let (gateways, start) = (self.pool.gateways(), Instant::now());
            let mut order = Vec::from_iter(self.pool.in_order(&gateways));
            let is_slow = self.spent > self.patience;
            let last = order.iter().position(|gateway| gateway.url == self.source);
            order.rotate_left(last.map_or(0, |last| last + usize::from(is_slow)));
            let read = |gateway| self.step_at(gateway, indexes.clone());
            let (source, found, hints) = from_any(&self.pool, order, &Progress::default(), read).await?;
            (self.source, self.hints) = (source, hints);
            (self.spent, self.delivered) = (self.spent + start.elapsed(), self.delivered + found.len());
            if is_slow {
                self.patience *= 2;
            }
            if is_slow || self.delivered >= LIMIT as usize {
                (self.spent, self.delivered) = (Duration::ZERO, 0);
            }
            Ok(found)
        })
    }

    async fn step_at(
        &self,
        gateway: &Gateway,
        mut wanted: Range<u64>,
    ) -> Result<(String, Vec<Authored>, Vec<Hint>), Lack> {
        let goes_on = self.hints.first().is_some_and(|hint| hint.indexes.start == wanted.start);
        let mut hints = match goes_on && gateway.url == self.source {
            true => self.hints.clone(),
            false => hints_in(&listed(gateway, &self.topic, wanted.clone()).await?),
        };
        let mut proofs = FuturesOrdered::new();
        for same in hints.chunk_by(|one, next| one.by_block && one.height == next.height).take(PROOFS_AT_ONCE)
        {
            proofs.push_back(self.prove(gateway, same[0].clone()));
        }
        let mut found = Vec::new();
        while let Some(proof) = proofs.next().await {
            let entries = match proof {
                Ok(entries) => entries,
                Err(why) if found.is_empty() => return Err(lack(why, &hints)),
                // The next step begins here, and may turn to another gateway.
                Err(_) => break,
            };
            for one in entries {
                if one.entry.index == wanted.start && wanted.next().is_some() {
                    found.push(one);
                }
            }
        }
        hints.retain(|hint| hint.indexes.start >= wanted.start);
        // If a block is proven only in part, the key may read only receipts.
        if hints
            .first()
            .zip(found.last())
            .is_some_and(|(next, last)| next.by_block && next.height == last.entry.height)
        {
            hints.iter_mut().for_each(|hint| hint.by_block = false);
        }
        Ok((gateway.url.clone(), found, hints))
    }

    /// The topic's entries in the receipt or the block that `hint` names. They include the hint's first.
    async fn prove(&self, gateway: &Gateway, hint: Hint) -> Result<Vec<Authored>, ClientError> {
        let receipt = if hint.by_block { None } else { self.in_receipt(gateway, hint.id).await? };
        let entries = match receipt {
            Some(entries) => entries,
            None => match self.in_block(gateway, hint.height).await {
                Err(denied @ ClientError::MayNotRead(_)) if hint.by_block => {
                    self.in_receipt(gateway, hint.id).await?.ok_or(denied)?
                }
                entries => entries?,
            },
        };
        let index = hint.indexes.start;
        if !entries.iter().any(|one| one.entry.index == index) {
            return Err(forged(gateway, format!("it names a transaction that did not append entry {index}")));
        }
        Ok(entries)
    }

    /// `None` if the gateway has no receipt.
    async fn in_receipt(
        &self,
        gateway: &Gateway,
        id: TransactionId,
    ) -> Result<Option<Vec<Authored>>, ClientError> {
        let request = |mut api: Api| async move {
            api.get_outcome(v1::GetOutcomeRequest { txid: id.0.to_vec(), wait_ms: 0 }).await
        };
        let outcome = ask(gateway, request).await?;
        self.learn(gateway, epoch_of(&outcome)).await?;
        let Some(v1::outcome::Result::Receipt(receipt)) = outcome.result else { return Ok(None) };
        let outcome = outcome_of(receipt, &self.pool.trust, id, None).map_err(|why| forged(gateway, why))?;
        Ok(outcome.done().map(|done| {
            let (receipt, position) = (&done.receipt, done.verified.index);
            appended(
                &self.topic,
                &receipt.header,
                position,
                (id, &receipt.transaction.transaction, &receipt.result),
            )
        }))
    }

    async fn in_block(&self, gateway: &Gateway, height: u64) -> Result<Vec<Authored>, ClientError> {
        let offer = ask(gateway, |api| Offer::ask(&self.pool, api, height)).await?;
        self.learn(gateway, offer.certified().map_or(0, |header| header.epoch)).await?;
        let block = offer.check(&self.pool, height).map_err(|why| forged(gateway, why))?;
        let entries = (0..).zip(&block.transactions).flat_map(|(position, (id, signed, result))| {
            appended(&self.topic, &block.header, position, (*id, &signed.transaction, result))
        });
        Ok(entries.collect())
    }

    async fn learn(&self, gateway: &Gateway, epoch: u64) -> Result<(), ClientError> {
        let silent =
            || ClientError::Unreachable(Failures::of(&gateway.url, "it does not send the new members"));
        self.pool.trust.learn(&mut gateway.api(), epoch).await.then_some(()).ok_or_else(silent)
    }
}

/// One hint for each transaction of `page`.
fn hints_in(page: &[TopicEntry]) -> Vec<Hint> {
    let mut hints = Vec::new();
    for block in page.chunk_by(|one, next| one.height == next.height) {
        let transactions = Vec::from_iter(block.chunk_by(|one, next| one.id == next.id));
        let by_block = transactions.len() >= CROWD;
        hints.extend(transactions.into_iter().map(|entries| {
            let TopicEntry { index, id, height, .. } = entries[0];
            Hint { indexes: index..index + entries.len() as u64, id, height, by_block }
        }));
    }
    hints
}

/// What it means that a gateway has listed `hints`, but fails to prove the first.
fn lack(why: ClientError, hints: &[Hint]) -> Lack {
    match &why {
        ClientError::MayNotRead(_) => Lack::NoProof { until: u64::MAX, why },
        ClientError::Pruned(failures) => {
            let kept = failures.first_kept().unwrap_or(u64::MAX);
            let last = hints.iter().take_while(|hint| hint.height < kept).last().unwrap_or(&hints[0]);
            Lack::NoProof { until: last.indexes.end, why }
        }
        _ => Lack::Failed(why),
    }
}

/// The entries that the transaction at `position` in the block with `header` has appended to `topic`.
fn appended(
    topic: &[u8],
    header: &Header,
    position: u32,
    (id, transaction, result): (TransactionId, &Transaction, &TransactionResult),
) -> Vec<Authored> {
    let (height, sender) = (header.height.get(), transaction.sender);
    let entries = transaction.effects(result).into_iter().filter_map(Effect::into_entry);
    let authored = entries.filter(|(of, ..)| of == topic).map(|(_, index, entry)| {
        let entry = TopicEntry { index, entry, id, height, sender: Some(sender), unproven: &[] };
        Authored { entry, sender, position, time: header.time }
    });
    authored.collect()
}
