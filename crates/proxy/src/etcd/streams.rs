//! Ends streams when the quorum is lost, if their clients asked for that.

use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use tokio::sync::watch::Receiver;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::errors::status;
use crate::{Error, Store};

/// The responses of a streaming method.
pub(super) type Responses<T> = BoxStream<'static, Result<T, Status>>;

/// Whether one call depends on a quorum. Holders of locks ask for this with the metadata `hasleader`.
pub(super) struct LeaderGuard(Option<Receiver<bool>>);

impl LeaderGuard {
    /// Fails if the call needs a quorum and there is none.
    pub(super) fn new(store: &Store, metadata: &MetadataMap) -> Result<Self, Status> {
        super::require_leader(store, metadata)?;
        Ok(Self(metadata.get("hasleader").is_some_and(|value| value == "true").then(|| store.quorum())))
    }

    /// Waits until the call must end, and returns its error.
    pub(super) async fn lost(&mut self) -> Status {
        let Some(quorum) = &mut self.0 else { return std::future::pending().await };
        let stopped = quorum.wait_for(|quorum| !quorum).await.is_err();
        status(if stopped { Error::Stopped } else { Error::NoQuorum })
    }

    /// Passes on `responses` up to their first error, or until the quorum is lost.
    pub(super) fn protect<T: Send + 'static>(
        self,
        responses: impl Stream<Item = Result<T, Status>> + Send + 'static,
    ) -> Responses<T> {
        let guarded = stream::unfold(Some((self, responses.boxed())), |state| async {
            let (mut guard, mut responses) = state?;
            let response = tokio::select! {
                biased;
                error = guard.lost() => Err(error),
                response = responses.next() => response?,
            };
            let state = response.is_ok().then_some((guard, responses));
            Some((response, state))
        });
        guarded.fuse().boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_lost_quorum_ends_the_stream_with_no_leader() {
        let (quorum, receiver) = tokio::sync::watch::channel(true);
        let mut responses =
            LeaderGuard(Some(receiver)).protect(stream::iter([Ok(1)]).chain(stream::pending()));
        assert_eq!(responses.next().await.unwrap().unwrap(), 1);
        quorum.send(false).unwrap();
        let error = responses.next().await.unwrap().unwrap_err();
        assert_eq!((error.code(), error.message()), (tonic::Code::Unavailable, "etcdserver: no leader"));
        assert!(responses.next().await.is_none());
    }

    #[tokio::test]
    async fn only_calls_with_hasleader_depend_on_the_quorum() {
        let (store, mut metadata) = (crate::testing::store().await, MetadataMap::new());
        assert!(LeaderGuard::new(&store, &metadata).unwrap().0.is_none());
        metadata.insert("hasleader", "true".parse().unwrap());
        assert!(LeaderGuard::new(&store, &metadata).unwrap().0.is_some());
    }
}
