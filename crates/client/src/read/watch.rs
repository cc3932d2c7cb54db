//! Follows what blocks do to some keys, a topic or a contract (X9). All other watches are built on this one.

mod groups;
mod signed;

pub(crate) use groups::Groups;
pub(crate) use signed::Freshness;

use super::following::Blocks;
use crate::checks::invalid;
use crate::client::Client;
use crate::error::ClientError;
use groups::Seat;
use quorate_proof::changes::{Row, Selector};
use signed::{Place, Read};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::task::JoinSet;

/// What one block has done to the subject of a [`Watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockRows {
    /// The height of the block.
    pub height: u64,
    /// The rows in order. Expiries come first.
    pub rows: Vec<Row>,
}

/// The rows of all blocks from some height on, without gaps or repetitions. [`Client::watch`] opens one.
///
/// f + 1 members sign the rows, so the client needs only the right to read what it watches. It leaves a gateway that
/// holds rows back within 10 s. The watches of one client share their requests.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    /// The selector, or how to find out what is wrong with the name of its application.
    selector: Result<Selector, (String, CheckName)>,
    /// Where the next read begins.
    place: Place,
    found: VecDeque<BlockRows>,
    /// Set by [`Watch::proven`].
    blocks: Option<Blocks>,
    seat: Option<Seat>,
    /// The read that the watch makes for itself. As a task, it outlasts a cancelled call.
    own: JoinSet<Result<Arc<Read>, ClientError>>,
}

pub(crate) type CheckName = fn(&str) -> Result<(), ClientError>;

impl Client {
    /// Streams the rows that `selector` selects, beginning with the block at height `from`. [`crate::Kv::watch`],
    /// [`crate::Topic::watch`] and [`crate::Contract::watch`] make the usual selectors.
    pub fn watch(&self, selector: Selector, from: u64) -> Watch {
        Watch::new(self, Ok(selector), from)
    }

    /// Like [`Client::watch`], for a selector of the application `name`, which must pass `check`.
    pub(crate) fn watch_of(
        &self,
        (name, check): (&str, CheckName),
        selector: impl FnOnce() -> Selector,
        from: u64,
    ) -> Watch {
        Watch::new(self, check(name).map(|()| selector()).map_err(|_| (name.to_owned(), check)), from)
    }
}

impl Watch {
    fn new(client: &Client, selector: Result<Selector, (String, CheckName)>, from: u64) -> Self {
        let (client, place) = (client.without_read_timeout(), Place::at(from.max(1)));
        Self {
            client,
            selector,
            place,
            found: VecDeque::new(),
            blocks: None,
            seat: None,
            own: JoinSet::new(),
        }
    }

    /// Takes the rows from whole blocks, which one gateway proves. That works with an archive, and with nodes of release
    /// 0.4. But it needs the right to read everything, and blocks show **no expiries**, and no keys of contracts.
    #[must_use]
    pub fn proven(self) -> Self {
        Self { blocks: Some(self.client.blocks(self.place.next)), seat: None, own: JoinSet::new(), ..self }
    }

    /// Also selects these kinds of row.
    pub(super) fn with_kinds(mut self, kinds: u8) -> Self {
        self.selector.iter_mut().for_each(|selector| selector.kinds |= kinds);
        Self { seat: None, own: JoinSet::new(), ..self }
    }

    /// Waits for the next block that has rows. While the ledger makes only other blocks, returns the newest of them
    /// every few seconds, without rows. This method is cancel safe, and safe to call again after an error.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] if too few members answer within the client's timeout.
    /// [`ClientError::Pruned`] if they keep no record of the next block: read the present state then, and watch from
    /// the block after it. [`ClientError::MayNotRead`] unless one grant covers all that is watched.
    /// [`ClientError::OtherLedger`] if the gateways have come to serve another ledger.
    pub async fn next(&mut self) -> Result<BlockRows, ClientError> {
        loop {
            if let Some(block) = self.found.pop_front() {
                return Ok(block);
            }
            self.read(None).await?;
        }
    }

    /// Returns the rows of all blocks up to `height` that it has not returned yet. That block must exist, so this does
    /// not wait for a row.
    ///
    /// # Errors
    /// Like [`Watch::next`].
    pub async fn through(&mut self, height: u64) -> Result<Vec<Row>, ClientError> {
        while self.place.next <= height {
            self.read(Some(height)).await?;
        }
        let count = self.found.partition_point(|block| block.height <= height);
        Ok(self.found.drain(..count).flat_map(|block| block.rows).collect())
    }

    async fn read(&mut self, known: Option<u64>) -> Result<(), ClientError> {
        let selector = match &self.selector {
            Ok(selector) => selector,
            Err((name, check)) => return check(name),
        };
        if let Some(blocks) = &mut self.blocks {
            if selector.needs_journaled_writes() {
                return Err(invalid(
                    "a `proven` watch",
                    "blocks do not show the keys of a contract".to_owned(),
                ));
            }
            let block = blocks.next_shared().await?;
            let height = block.header.height.get();
            self.found.push_back(BlockRows { height, rows: block.rows(selector) });
            self.place.next = height + 1;
            return Ok(());
        }
        if self.seat.is_none() && self.place.is_at_newest && known.is_none() {
            self.seat = Some(self.client.watch_groups.join(&self.client, selector, &self.place));
        }
        // A group takes a new watch in only with its next request, so the watch reads for itself until then.
        if self.own.is_empty() && (known.is_some() || !self.seat.as_ref().is_some_and(|seat| seat.is_served))
        {
            let (client, selectors, place) =
                (self.client.clone(), vec![selector.clone()], self.place.clone());
            self.own.spawn(async move {
                signed::read(&client, selectors, place, (known, true)).await.map(Arc::new)
            });
        }
        let shared = async {
            match &mut self.seat {
                Some(seat) => seat.next().await,
                None => std::future::pending().await,
            }
        };
        let read = tokio::select! {
            biased;
            shared = shared => shared.inspect(|_| self.own = JoinSet::new()),
            Some(own) = self.own.join_next() => Some(own.map_err(|_| ClientError::Closed)??),
        };
        let Some(read) = read else {
            (self.seat, self.place.is_at_newest) = (None, false);
            return Ok(());
        };
        let is_new =
            |row: &&Row| row.height >= self.place.next && selector.selects(row.event.kind(), &row.key);
        for row in read.rows.iter().filter(is_new) {
            match self.found.back_mut().filter(|block| block.height == row.height) {
                Some(block) => block.rows.push(row.clone()),
                None => self.found.push_back(BlockRows { height: row.height, rows: vec![row.clone()] }),
            }
        }
        let (next, last) = (read.after.next.max(self.place.next), read.after.next - 1);
        if last >= self.place.next && self.found.back().is_none_or(|block| block.height < last) {
            self.found.push_back(BlockRows { height: last, rows: Vec::new() });
        }
        self.place = Place { next, ..read.after.clone() };
        Ok(())
    }
}
