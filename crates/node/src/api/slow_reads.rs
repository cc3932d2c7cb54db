//! Runs slow reads on threads of their own. The threads that handle calls also serve the peers, so
//! they must never scan the state, read blocks or encode a large answer as JSON.

use crate::api::access_log;
use crate::api::budget::{Call, Line};
use crate::api::changes::Watchers;
use crate::api::contracts::Queries;
use crate::api::errors;
use crate::api::pages::Places;
use crate::api::receipts::Receipts;
use crate::api::service::Service;
use quorate_storage::blocks::ProvenHeader;
use std::sync::{Arc, Mutex};
use tokio::sync::Semaphore;
use tonic::Status;

/// How many slow reads run at the same time. This also limits the memory of answers that are being
/// made, which the budget does not count yet.
const THREADS: usize = 4;

/// What the reads of one node share.
pub(crate) struct Reading {
    threads: Arc<Semaphore>,
    line: Arc<Line>,
    pub(super) queries: Queries,
    pub(super) receipts: Mutex<Receipts>,
    pub(super) watchers: Watchers,
    pub(super) places: Places,
    /// The header with which a state was last proven.
    pub(super) last_proven: Mutex<Option<ProvenHeader>>,
}

impl Default for Reading {
    fn default() -> Self {
        let threads = Arc::new(Semaphore::new(THREADS));
        Self {
            threads,
            line: Arc::default(),
            queries: Queries::default(),
            receipts: Mutex::default(),
            watchers: Watchers::default(),
            places: Places::default(),
            last_proven: Mutex::default(),
        }
    }
}

impl Service {
    /// Waits for the turn of the current call, then runs `read` on another thread. All clients share
    /// these threads, so the work of one `read` must have a limit.
    pub(crate) async fn slowly<T, E>(
        &self,
        read: impl FnOnce(&Self) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<Status> + Send + 'static,
    {
        let call = Call::current();
        let of_connection = call.turn().await;
        let first = self.reading.line.turn(call.waits_since()).await;
        let of_node = self.reading.threads.clone().acquire_owned().await;
        drop(first);
        self.on_thread((of_connection, of_node), read).await
    }

    /// Runs `read` on another thread, and holds `permits` meanwhile.
    pub(super) async fn on_thread<T, E>(
        &self,
        permits: impl Send + 'static,
        read: impl FnOnce(&Self) -> Result<T, E> + Send + 'static,
    ) -> Result<T, E>
    where
        T: Send + 'static,
        E: From<Status> + Send + 'static,
    {
        let service = self.clone();
        // The permits travel with the read. So a client gains no turn by cancelling its call, and
        // finished answers cannot pile up while the network's threads are busy.
        let read = access_log::on_thread(move || (read(&service), permits));
        match tokio::task::spawn_blocking(read).await {
            Ok((found, ..)) => found,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => Err(errors::stopping().into()),
        }
    }
}
