//! Streams of blocks, changes, calls, entries and past writes. Python takes them in pages, since a call for each
//! item would cost more than the item.

use crate::call::Call;
use crate::connection::{Connection, OfProcess};
use crate::convert::{Any, Boxed, ToPy, marked, new, unknown};
use crate::failure::Failure;
use crate::reads::Block;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use pyo3::prelude::*;
use quorate_client::{
    Blocks, By, Calls, Change, Changes, Client, ClientError, Event, KeyHistory, ProvenEntries, Row, Selector,
    TopicEntry, TopicHistory, VerifiedBlock, Watch, v1,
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

/// A page has the items, and the next height. It may have no item, so that Python keeps up with the place of a quiet
/// watch.
impl Source for Changes {
    fn page(&mut self) -> BoxFuture<'_, Result<Boxed, Failure>> {
        Box::pin(async {
            let (mut items, mut block) = (Vec::new(), self.next_block().await.map_err(Failure::of_stream)?);
            loop {
                items.extend(block.changes.into_iter().map(|(change, _)| (block.height, change)));
                match (items.len() < PAGE).then(|| self.next_block().now_or_never()) {
                    Some(Some(Ok(next))) => block = next,
                    _ => return Ok(Box::new((items, block.height + 1)) as Boxed),
                }
            }
        })
    }
}

/// The new entries of a topic. Its pages are like those of [`Changes`].
struct Appends(Watch);

struct Appended(Row);

impl ToPy for Appended {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let Row { height, by: Some(By { id, sender, .. }), event: Event::Appended { index, entry }, .. } =
            &self.0
        else {
            return Err(unknown(&self.0));
        };
        new!(py, "Entry", self.0.name().to_vec(), *index, *entry, *id, *height, *sender)
    }
}

impl Source for Appends {
    fn page(&mut self) -> BoxFuture<'_, Result<Boxed, Failure>> {
        Box::pin(async {
            let block = self.0.next().await.map_err(Failure::of_stream)?;
            Ok(Box::new((Vec::from_iter(block.rows.into_iter().map(Appended)), block.height + 1)) as Boxed)
        })
    }
}

/// Whole blocks, each with the keys that have expired in it. Its pages are like those of [`Changes`].
struct WholeBlocks {
    blocks: Blocks,
    /// `None` for a `proven` stream.
    expiries: Option<Watch>,
    /// The blocks whose expiries have yet to arrive.
    found: Vec<VerifiedBlock>,
}

impl Source for WholeBlocks {
    fn page(&mut self) -> BoxFuture<'_, Result<Boxed, Failure>> {
        Box::pin(async {
            if self.found.is_empty() {
                self.found.push(self.blocks.next().await.map_err(Failure::of_stream)?);
            }
            while self.found.iter().map(|block| PAGE / 16 + block.transactions.len()).sum::<usize>() < PAGE
                && let Some(Ok(block)) = self.blocks.next().now_or_never()
            {
                self.found.push(block);
            }
            let last = self.found.last().map_or(0, |block| block.header.height.get());
            let mut expired = match &mut self.expiries {
                Some(expiries) => expiries.through(last).await.map_err(Failure::of_stream)?,
                None => Vec::new(),
            }
            .into_iter()
            .peekable();
            let blocks = self.found.drain(..).map(|block| {
                let own =
                    std::iter::from_fn(|| expired.next_if(|row| row.height == block.header.height.get()));
                let own = own.map(Change::from).collect();
                Block(block, own)
            });
            Ok(Box::new((Vec::from_iter(blocks), last + 1)) as Boxed)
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
    #[staticmethod]
    fn blocks(connection: &Connection, from: u64, is_proven: bool) -> PyResult<Self> {
        Self::open(connection, |client| {
            let expiries = (!is_proven).then(|| client.watch(Selector::expiries(), from));
            WholeBlocks { blocks: client.blocks(from), expiries, found: Vec::new() }
        })
    }

    /// Streams the changes of the keys of `kv` or of a `contract`.
    #[staticmethod]
    fn watch(
        connection: &Connection,
        contract: Option<&str>,
        prefix: Vec<u8>,
        from: u64,
        is_proven: bool,
    ) -> PyResult<Self> {
        Self::open(connection, |client| {
            let changes = match contract {
                Some(name) => client.contract(name).watch_keys(prefix, from),
                None => client.kv().watch(prefix, from),
            };
            if is_proven { changes.proven() } else { changes }
        })
    }

    #[staticmethod]
    fn appends(connection: &Connection, topic: Vec<u8>, from: u64, is_proven: bool) -> PyResult<Self> {
        Self::open(connection, |client| {
            let watch = client.topic(topic).watch(from);
            Appends(if is_proven { watch.proven() } else { watch })
        })
    }

    #[staticmethod]
    fn calls(
        connection: &Connection,
        name: &str,
        from: u64,
        failed: bool,
        is_proven: bool,
    ) -> PyResult<Self> {
        Self::open(connection, |client| {
            let calls = client.contract(name).watch(from);
            let calls = if failed { calls.with_failed() } else { calls };
            if is_proven { calls.proven() } else { calls }
        })
    }

    #[staticmethod]
    fn entries(connection: &Connection, topic: Vec<u8>, start: u64, authors: bool) -> PyResult<Self> {
        Self::open(connection, |client| Entries { client, topic, start, authors, pages: None })
    }

    #[staticmethod]
    fn history(
        connection: &Connection,
        app: &str,
        key: Vec<u8>,
        before: Option<(u64, Option<u32>)>,
        down_to: u64,
    ) -> PyResult<Self> {
        Self::open(connection, |client| {
            let history = client.app_history(app, key).down_to(down_to);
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
