//! What the next connection must know about sessions that were left without a goodbye.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio_postgres::SimpleQueryMessage;

/// How many left sessions are remembered. Each new connection ends those of its server.
const MOST_LEFT: usize = 16;

/// A process of a server, while it serves one of our sessions. Times are in microseconds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Backend {
    pub(super) pid: i64,
    /// The start of the server, which tells it from the others.
    pub(super) server: i64,
    /// The start of one of our transactions.
    pub(super) transaction: i64,
    /// Whether it is ours beyond that transaction.
    pub(super) is_own: bool,
}

impl Backend {
    pub(super) const QUERY: &str = "select pg_backend_pid(),
        (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint,
        (extract(epoch from now()) * 1000000)::bigint";

    /// Reads the answer to [`Backend::QUERY`].
    pub(super) fn of(answer: &[SimpleQueryMessage]) -> Option<Self> {
        let row = answer.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        })?;
        let number = |at: usize| row.try_get(at).ok()??.parse().ok();
        Some(Self { pid: number(0)?, server: number(1)?, transaction: number(2)?, is_own: false })
    }

    /// SQL that selects it from the rows `a` of `pg_stat_get_activity`, but no later process with its number.
    pub(super) fn condition(self) -> String {
        let Self { pid, server, transaction, is_own } = self;
        let since = if is_own { "a.backend_start) * 1000000 <=" } else { "a.xact_start) * 1000000 =" };
        format!(
            "(a.pid = {pid} and extract(epoch from pg_postmaster_start_time()) * 1000000 = {server}
              and extract(epoch from {since} {transaction})"
        )
    }
}

#[derive(Default)]
struct Known {
    left: Vec<Backend>,
    avoided: Option<String>,
}

/// Shared by all sessions with one database.
#[derive(Clone, Default)]
pub(super) struct Troubles(Arc<Mutex<Known>>);

impl Troubles {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a session whose server may not know that it has ended, and so keep its locks.
    pub(super) fn leave(&self, backend: Option<Backend>) {
        let left = &mut self.known().left;
        left.extend(backend.filter(|backend| !left.contains(backend)));
        left.drain(..left.len().saturating_sub(MOST_LEFT));
    }

    /// Like [`Backend::condition`], for all sessions that were left. `None` if there are none.
    pub(super) fn left(&self) -> Option<String> {
        let each: Vec<String> = self.known().left.iter().map(|backend| backend.condition()).collect();
        (!each.is_empty()).then(|| each.join(" or "))
    }

    /// Lets the next connection try `server` last, since a login there may take the whole timeout.
    pub(super) fn avoid(&self, server: &str) {
        self.known().avoided = Some(server.to_owned());
    }

    pub(super) fn take_avoided(&self) -> Option<String> {
        self.known().avoided.take()
    }
}
