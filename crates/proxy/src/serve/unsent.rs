//! Limits the bytes of answers that clients have not read yet.
//!
//! A client can ask for large listings and never read them. So when the answers of all connections
//! together exceed the limit, the connection that holds the most is closed.

use crate::lock;
use axum::body::Body;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use tokio::sync::oneshot;

/// The unsent bytes of all connections of one listener.
pub(super) struct Unsent {
    limit: usize,
    connections: Mutex<Connections>,
}

#[derive(Default)]
struct Connections {
    /// The bytes of each connection, and a sender whose drop closes it.
    open: HashMap<u64, (usize, oneshot::Sender<()>)>,
    total: usize,
    next_id: u64,
}

impl Connections {
    fn close(&mut self, id: u64) {
        self.total -= self.open.remove(&id).map_or(0, |(bytes, _)| bytes);
    }
}

impl Unsent {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, connections: Mutex::default() })
    }

    /// Opens an account for a connection, which must end when the returned future does.
    pub(super) fn open(self: &Arc<Self>) -> (Arc<Account>, impl Future + Send + use<>) {
        let (mut connections, (close, closed)) = (lock(&self.connections), oneshot::channel());
        let id = connections.next_id;
        connections.next_id += 1;
        connections.open.insert(id, (0, close));
        (Arc::new(Account { unsent: self.clone(), id }), closed)
    }
}

/// The unsent bytes of one connection.
pub(super) struct Account {
    unsent: Arc<Unsent>,
    id: u64,
}

impl Account {
    /// Counts each piece of `body` from when it is made until it is sent.
    pub(super) fn count(self: Arc<Self>, body: Body) -> Body {
        Body::new(Counted { body, account: self })
    }

    fn charge(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        let all = &mut *lock(&self.unsent.connections);
        if let Some((held, _)) = all.open.get_mut(&self.id) {
            *held += bytes.len();
            all.total += bytes.len();
        }
        while all.total > self.unsent.limit
            && let Some((&id, &(bytes, _))) = all.open.iter().max_by_key(|(_, (bytes, _))| *bytes)
        {
            tracing::warn!(bytes, "closing the connection of a client that does not read its answers");
            all.close(id);
        }
        Bytes::from_owner(Charged { bytes, account: self.clone() })
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        lock(&self.unsent.connections).close(self.id);
    }
}

struct Charged {
    bytes: Bytes,
    account: Arc<Account>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Charged {
    fn drop(&mut self) {
        let all = &mut *lock(&self.account.unsent.connections);
        if let Some((held, _)) = all.open.get_mut(&self.account.id) {
            *held -= self.bytes.len();
            all.total -= self.bytes.len();
        }
    }
}

struct Counted {
    body: Body,
    account: Arc<Account>,
}

impl http_body::Body for Counted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        polled.map_ok(|frame| frame.map_data(|bytes| self.account.charge(bytes)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
