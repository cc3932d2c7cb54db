//! Reading the ledger through a client.

use super::Client;
use crate::checks::{check_keys, named};
use crate::error::ClientError;
use crate::read::{
    AppKeys, Blocks, Freshness, Guarantee, LocalRead, ProvenEntries, ProvenRead, TopicEntry, VerifiedBlock,
    Wanted, read_block, read_index, read_keys, read_local,
};
use futures_util::future::BoxFuture;
use quorate_api::v1;
use quorate_types::{StateKey, limits};
use std::time::Duration;

/// How long the client waits for a quorum to say which block is the newest, if it can do without.
const QUORUM_WAIT: Duration = Duration::from_secs(2);

impl Client {
    /// Reads from the state of the first gateway that answers. The answer is not proven: the
    /// gateway may be behind, and it may lie.
    ///
    /// # Errors
    /// If no gateway answers.
    pub async fn read_local(&self, query: v1::read_local_request::Query) -> Result<LocalRead, ClientError> {
        self.in_time(read_local(&self.pool, query)).await
    }

    /// Reads `keys` from the state as of a certified block. The block header proves each key's
    /// value or absence. The client submits no transaction for this read. The values can be out of
    /// date, because later blocks may have changed them.
    ///
    /// An idle ledger makes no blocks, so even its newest block can be older than `freshness`
    /// allows. In that case, the client falls back to [`Client::read_current`] (X2).
    ///
    /// # Errors
    /// If no gateway has a block that is new enough, or no answer passes verification. Also fails
    /// if `keys` is empty or has more than 64 entries.
    pub async fn read_proven(
        &self,
        keys: &[StateKey<'_>],
        freshness: Freshness,
    ) -> Result<ProvenRead, ClientError> {
        check_keys(keys)?;
        let encoded = keys.iter().map(StateKey::to_bytes).collect();
        let read = self.in_time(read_keys(&self.pool, encoded, freshness)).await;
        if !matches!(read, Err(ClientError::TooOld(_))) || freshness.max_age.is_none() {
            return read;
        }
        match self.read_current(keys).await {
            Ok(current) if current.state.header.height.get() >= freshness.height => Ok(current),
            _ => read,
        }
    }

    /// Reads the current values of `keys`, with proofs. The read is linearizable: it sees every
    /// write that was acknowledged to any client before this call. The client submits no
    /// transaction for this read.
    ///
    /// The client first asks a quorum of members which block they executed last, directly or through
    /// one correct gateway. In a pair, it must reach the primary's. If several reads run
    /// concurrently on the same client, they share one round of these requests.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
    /// use quorate_client::StateKey;
    /// let read = client.read_current(&[StateKey::Kv(b"hello")]).await?;
    /// match read.kv(0) {
    ///     Some(stored) => println!("{}", String::from_utf8_lossy(&stored.value)),
    ///     None => println!("the key is absent"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If too few members answer within the client's
    /// timeout. Also fails if no gateway proves a state that is new enough, or if `keys` is empty
    /// or has more than 64 entries.
    pub async fn read_current(&self, keys: &[StateKey<'_>]) -> Result<ProvenRead, ClientError> {
        check_keys(keys)?;
        self.read_current_boxed(keys).await
    }

    fn read_current_boxed<'a>(
        &'a self,
        keys: &'a [StateKey<'a>],
    ) -> BoxFuture<'a, Result<ProvenRead, ClientError>> {
        Box::pin(self.with_quorum(self.current_reads.read(keys)))
    }

    /// The height of a block that was the newest at some time during this call. 0 if a quorum has
    /// signed that the ledger has no block yet, and its genesis has format 1 or 2.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::read_current`].
    pub async fn current_height(&self) -> Result<u64, ClientError> {
        Ok(self.current_block().await?.1)
    }

    /// Like [`Client::current_height`], with the gateway that has proven the block.
    pub(crate) async fn current_block(&self) -> Result<(Option<String>, u64), ClientError> {
        let read = match self.read_current(&[StateKey::Registry]).await {
            Err(ClientError::TooOld(_)) if self.in_time(read_index(&self.pool, true)).await? == 0 => {
                return Ok((None, 0));
            }
            // The first block may have come meanwhile.
            Err(ClientError::TooOld(_)) => self.read_current(&[StateKey::Registry]).await?,
            read => read?,
        };
        Ok((Some(read.endpoint), read.state.header.height.get()))
    }

    /// Lists the keys of the application `app` that start with `prefix`, with their values.
    /// For a contract, use [`crate::Contract::keys`], and for `kv`, [`crate::Kv::keys`].
    pub fn app_keys(&self, app: &str, prefix: impl Into<Vec<u8>>) -> AppKeys {
        let check = |name: &str| named("the application's name", name.as_bytes(), limits::MAX_APP_BYTES);
        AppKeys::of_application(self, app, check, prefix.into())
    }

    /// See [`crate::Topic::read_from`].
    pub(crate) async fn topic_entries(&self, wanted: Wanted) -> Result<Vec<TopicEntry>, ClientError> {
        let height = self.current_height().await?;
        let read = async {
            let (mut pages, mut entries) =
                (ProvenEntries::new(self, wanted, (Guarantee::Current, height)).await?, Vec::new());
            while let Some(page) = pages.next().await? {
                entries.extend(page);
            }
            Ok(entries)
        };
        self.in_time(read).await
    }

    /// See [`crate::Topic::proven_pages`].
    pub(crate) async fn proven_entries(
        &self,
        wanted: Wanted,
        guarantee: Guarantee,
    ) -> Result<ProvenEntries, ClientError> {
        let height = if guarantee == Guarantee::Current { self.current_height().await? } else { 0 };
        self.in_time(ProvenEntries::new(self, wanted, (guarantee, height))).await
    }

    /// Awaits `read`, which needs answers from a quorum. Fails if the client's timeout elapses
    /// first.
    async fn with_quorum<T>(
        &self,
        read: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let read = tokio::time::timeout(self.timeout, read);
        read.await.map_err(|_| ClientError::NotCurrent(self.pool.quorum()))?
    }

    /// Reads one block, which its own certificate or that of a later block proves. If `height` is
    /// 0, reads the newest block, which includes every write that was acknowledged before this
    /// call. If no quorum answers, that is the newest certified block of one gateway.
    ///
    /// # Errors
    /// If no gateway has the block and a certificate for it, or no answer verifies.
    pub async fn block(&self, height: u64) -> Result<VerifiedBlock, ClientError> {
        let read = async {
            if height == 0 {
                let hasty = self.with_timeout(QUORUM_WAIT.min(self.timeout / 2));
                if let Ok(current) = hasty.read_current(&[StateKey::Registry]).await {
                    return read_block(&self.pool, current.state.header.height.get()).await;
                }
            }
            read_block(&self.pool, height).await
        };
        self.in_time(read).await
    }

    /// Streams every block, beginning with the one at height `from`. To stream the whole ledger,
    /// pass 1. The stream yields existing blocks immediately, and new blocks as they are committed.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
    /// let mut blocks = client.blocks(1);
    /// loop {
    ///     let block = blocks.next().await?;
    ///     println!("block {} has {} transactions", block.header.height, block.transactions.len());
    /// }
    /// # }
    /// ```
    pub fn blocks(&self, from: u64) -> Blocks {
        Blocks::new(self.followers.clone(), from)
    }
}
