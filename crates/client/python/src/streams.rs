//! Streams of blocks, changes, calls, entries and past writes. Python takes them in pages, since a call for each
//! item would cost more than the item.

use crate::call::Call;
use crate::connection::{Connection, OfProcess};
use crate::convert::{Any, Boxed, ToPy, marked, new};
use crate::failure::Failure;
use crate::reads::Block;
use crate::records::Marked;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use pyo3::prelude::*;
use quorate_client::{
    Calls, Change, Changes, Client, ClientError, KeyHistory, ProvenEntries, TopicEntry, TopicHistory, v1,
};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

exports!(; Stream);

/// A page ends after this many items, or when no more are at hand.
const PAGE: usize = 1_024;

trait Source: Send {
    /// Waits for the next page. After an error, the stream goes on where it stopped.
    fn page(&mut self) -> BoxFuture<'_, Result<Boxed, Failure>>;
}

struct Watch {
    changes: Changes,
    is_of_blocks: bool,
    /// The marks of an expiry. Few gateways could all lie about the times that were set before the first block.
    unproven: &'static [&'static str],
}

impl Watch {
    fn mark(&self, change: Change) -> Marked<Change> {
        let unproven = if change.is_expiry() { self.unproven } else { &[] };
        Marked(change, unproven)
    }
}

/// A page has the items, the next height, the words for a gap in the expiries, and whether these are hearsay. It may
/// have no item, so that Python keeps up with the place of a quiet watch.
impl Source for Watch {
    fn page(&mut self) -> BoxFuture<'_, Result<Boxed, Failure>> {
        Box::pin(async {
            let gap = self.changes.expiry_gap().await.map_err(Failure::of_stream)?.map(|gap| gap.to_string());
            let (mut items, mut next, mut size) = (Vec::<Boxed>::new(), 0, 0);
            while size < PAGE {
                let block = match items.is_empty() {
                    true => Some(self.changes.next_whole_block().await.map_err(Failure::of_stream)?),
                    false => self.changes.next_whole_block().now_or_never().and_then(Result::ok),
                };
                let Some((block, changes)) = block else { break };
                let height = block.header.height.get();
                next = height + 1;
                if self.is_of_blocks {
                    size += PAGE / 16 + block.transactions.len() + changes.len();
                    let expired =
                        changes.into_iter().filter(Change::is_expiry).map(|change| self.mark(change));
                    items.push(Box::new(Block(block, expired.collect())));
                } else {
                    size += PAGE / 64 + changes.len();
                    items.extend(
                        changes.into_iter().map(|change| Box::new((height, self.mark(change))) as Boxed),
                    );
                }
            }
            Ok(Box::new((items, next, gap, !self.unproven.is_empty())) as Boxed)
        })
    }
}

impl Source for Calls {
    fn page(&mut self) -> BoxFuture<'_, Result<Boxed, Failure>> {
        Box::pin(async {
            let mut calls = vec![self.next().await.map_err(Failure::of_stream)?];
            calls.extend(std::iter::from_fn(|| self.next().now_or_never()?.ok()).take(PAGE));
            Ok(Box::new(calls) as Boxed)
        })
    }
}

struct Entries {
    client: Client,
    topic: Vec<u8>,
    start: u64,
    authors: bool,
    pages: Option<ProvenEntries>,
}

struct EntryPage(Vec<u8>, Vec<TopicEntry>);

impl ToPy for EntryPage {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let topic = self.0.to_py(py)?;
        let entry = |one: &TopicEntry| {
            let sender = one.sender.map(|key| key.0.to_vec()).unwrap_or_default();
            let entry = new!(py, "Entry", topic, one.index, one.entry, one.id, one.height, sender)?;
            let renamed = |name: &&'static str| if *name == "id" { "txid" } else { *name };
            match one.unproven() {
                [] => Ok(entry),
                names => marked(entry, &Vec::from_iter(names.iter().map(renamed))),
            }
        };
        self.1.iter().map(entry).collect::<PyResult<Vec<_>>>()?.to_py(py)
    }
}

/// An empty page is the last.
impl Source for Entries {
    fn page(&mut self) -> BoxFuture<'_, Result<Boxed, Failure>> {
        Box::pin(async {
            let pages = match &mut self.pages {
                Some(pages) => pages,
                none => {
                    let topic = self.client.topic(self.topic.clone());
                    let topic = if self.authors { topic } else { topic.without_authors() };
                    none.insert(topic.pages_from(self.start).await?)
                }
            };
            Ok(Box::new(EntryPage(self.topic.clone(), pages.next().await?.unwrap_or_default())) as Boxed)
        })
    }
}

impl ToPy for v1::Predecessor {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        new!(py, "Predecessor", self.ledger_id, self.end_height, self.opening_height)
    }
}

/// A page has the writes, how far back the history is complete, the predecessor, and whether the newest writes may
/// be missing. An empty page is the last.
macro_rules! history {
    ($history:ty, $failure:expr) => {
        impl Source for $history {
            fn page(&mut self) -> BoxFuture<'_, Result<Boxed, Failure>> {
                Box::pin(async {
                    let mut writes = Vec::from_iter(self.next().await.map_err($failure)?);
                    if !writes.is_empty() {
                        writes.extend(std::iter::from_fn(|| self.next().now_or_never()?.ok()?).take(PAGE));
                    }
                    let (old, is_stale) = (self.predecessor().cloned(), self.stale_at().is_some());
                    Ok(Box::new((writes, self.complete_from(), old, is_stale)) as Boxed)
                })
            }
        }
    };
}

history!(KeyHistory, Failure::of_stream);
history!(TopicHistory, |error: ClientError| Failure::from(error));

#[pyclass(frozen, module = "quorate_client._native")]
struct Stream(OfProcess<(Handle, Arc<Mutex<dyn Source>>)>);

impl Stream {
    fn open<S: Source + 'static>(
        connection: &Connection,
        source: impl FnOnce(Client) -> S,
    ) -> PyResult<Self> {
        let _in_runtime = connection.runtime.enter();
        let source = Arc::new(Mutex::new(source(connection.client()?)));
        Ok(Self(OfProcess::new((connection.runtime.clone(), source))))
    }
}

#[pymethods]
impl Stream {
    /// Streams the changes under `prefix`, or without one whole blocks.
    #[staticmethod]
    fn watch(
        connection: &Connection,
        prefix: Option<Vec<u8>>,
        from: u64,
        look_back: Option<u64>,
    ) -> PyResult<Self> {
        Self::open(connection, |client| {
            let is_hearsay = from > 1 && client.gateways().len() < client.trust().members().quorums().weak();
            let is_of_blocks = prefix.is_none();
            let changes = client.kv().watch(prefix.unwrap_or_default(), from);
            let changes = look_back.into_iter().fold(changes, Changes::look_back);
            Watch { changes, is_of_blocks, unproven: if is_hearsay { &["*"] } else { &[] } }
        })
    }

    #[staticmethod]
    fn calls(connection: &Connection, name: &str, from: u64, failed: bool) -> PyResult<Self> {
        Self::open(connection, |client| {
            let calls = client.contract(name).watch(from);
            if failed { calls.with_failed() } else { calls }
        })
    }

    #[staticmethod]
    fn entries(connection: &Connection, topic: Vec<u8>, start: u64, authors: bool) -> PyResult<Self> {
        Self::open(connection, |client| Entries { client, topic, start, authors, pages: None })
    }

    #[staticmethod]
    fn history(
        connection: &Connection,
        key: Vec<u8>,
        before: Option<(u64, Option<u32>)>,
        down_to: u64,
    ) -> PyResult<Self> {
        Self::open(connection, |client| {
            let history = client.kv().history(key).down_to(down_to);
            before.into_iter().fold(history, |history, (height, index)| history.before(height, index))
        })
    }

    #[staticmethod]
    fn topic_history(connection: &Connection, topic: Vec<u8>, before: Option<u64>) -> PyResult<Self> {
        Self::open(connection, |client| {
            before.into_iter().fold(client.topic(topic).history(), TopicHistory::before)
        })
    }

    fn page(&self) -> Call {
        let (runtime, source) = &*self.0;
        let source = source.clone();
        Call::spawn(runtime, async move { source.lock().await.page().await })
    }
}
