//! Decides how new a proven state must be before a program signs something that depends on it. A proof
//! alone is not enough, because a gateway can replay an old one.

use super::{ChangeError, Result};
use crate::{Access, ClientError, Operations, Outcome};

impl Access<'_> {
    /// Returns a handle that reads only proven states, none of them older than the newest block that
    /// any gateway proves now. If the client reaches a quorum, these states are current.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`].
    pub async fn recent(self) -> Result<Self, ClientError> {
        Ok(self.at_least(self.newest().await?.height))
    }

    /// Like [`Access::recent`], but the states are current even if the client has only one gateway. Use
    /// this before you copy a setting into a transaction, because the ledger cannot tell an outdated value
    /// from an intended one.
    ///
    /// If no quorum confirms the newest block, commits an empty transaction. Its block cannot be older
    /// than this call.
    ///
    /// # Errors
    /// Fails in the same cases as [`Access::newest`], and if that transaction gets into no block.
    pub async fn current(self) -> Result<Self> {
        let newest = self.newest().await?;
        if newest.is_current {
            return Ok(self.at_least(newest.height));
        }
        let done = match self.client.execute(&Operations::default()).await? {
            // The transaction fails if the application is not `kv`, but is in a block all the same.
            Outcome::Failed(done) => *done,
            other => other.committed().map_err(ChangeError::NotCurrent)?,
        };
        Ok(self.at_least(done.verified.height.get()))
    }

    fn at_least(self, height: u64) -> Self {
        self.since(height.max(self.since.unwrap_or(0)))
    }
}
