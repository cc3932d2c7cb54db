//! Serves the protocols of etcd, Consul and Kubernetes Leases from a ledger that runs `coord`.
//!
//! The proxy keeps a mirror of `coord` in memory, and builds it only from certified states and
//! blocks. So it trusts no single replica. It answers all reads from the mirror, and sends writes to
//! the ledger in bundles.
//!
//! [`http`] is apart from all this: it offers the client's calls as JSON, and needs no mirror.

#![warn(missing_docs)]

pub mod consul;
mod convert;
pub mod etcd;
pub mod http;
mod judge;
pub mod kubernetes;
mod mirror;
mod serve;
mod store;
#[cfg(any(test, feature = "fuzzing"))]
#[cfg_attr(not(test), expect(dead_code, reason = "only tests inject faults"))]
mod testing;
mod users;

pub use mirror::{Compacted, Diverged, Event, Item, Mirror, Snapshot, Step, Watch, Written};
pub use serve::{Address, Handshake, Health, Listener, Stream};
pub use store::{Cache, Error, Limits, Options, StartError, Store};
pub use users::{Users, UsersError, UsersFile};

/// Serves `GET /quorate/receipts/REVISION`. `client` must be that of `store`. Clones of the router
/// share their limits, so merge the same one into every protocol.
///
/// A receipt shows the writes of all protocols. So with `users`, it needs a token on every port.
pub fn receipts(store: Store, client: quorate_client::Client, users: Option<Users>) -> axum::Router {
    etcd::guarded(store::receipts(store, client), users)
}

/// A store on an empty ledger in memory.
#[cfg(feature = "fuzzing")]
pub async fn store_in_memory() -> Store {
    testing::store().await
}

/// Ignores poisoning: a panic in one of the store's tasks stops the store anyway.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Waits until the value in `sender` fulfils `holds`, and returns that value.
async fn until<T: Clone>(sender: &tokio::sync::watch::Sender<T>, holds: impl FnMut(&T) -> bool) -> T {
    let mut receiver = sender.subscribe();
    let value = receiver.wait_for(holds).await.map(|value| value.clone());
    value.expect("a channel is open while its sender is borrowed")
}

#[derive(Debug)]
struct AbortOnDrop(tokio::task::AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
