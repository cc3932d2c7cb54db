//! The judge's reads and probes in a store, and what its findings mean for leases.

use super::{Error, Shared};
use crate::judge::Work;
use quorate_types::coord::{Request, Txn};
use std::time::Duration;
use tokio::time::Instant;

impl Shared {
    /// Waits until a bundle has committed that was signed at `since` or later. Probes if need be, with an
    /// empty txn, which makes no revision.
    ///
    /// # Errors
    /// Why the probe has failed.
    pub(super) async fn prove_writes(&self, since: Instant) -> Result<(), Error> {
        let probe = async {
            self.metrics.probes.inc();
            self.write(&Request::Txn(Txn::default())).await
        };
        tokio::select! {
            biased;
            () = self.judge.pulse.proven(since) => Ok(()),
            written = probe => match written {
                // Only a block can refuse a request.
                Ok(_) | Err(Error::Refused(_) | Error::OverBudget) if !self.judge.standing.lacks_key() => Ok(()),
                result => result.map(drop),
            },
        }
    }
}

impl Work for Shared {
    const READ_LIMIT: Duration = Duration::from_secs(3);
    const NEEDS_CLOCK: bool = true;

    async fn read(&self) {
        self.barrier().await;
    }

    fn why_unread(&self) -> String {
        format!("the mirror cannot be proven current: {}", self.why_no_barrier())
    }

    async fn probe(&self, since: Instant) {
        let _ = self.prove_writes(since).await;
    }

    fn is_writing(&self) -> bool {
        !self.flights.is_empty()
    }

    fn note_quorum(&self, has_quorum: bool) {
        if has_quorum {
            // Holders could not renew meanwhile. So the timers restart before anyone acts on them.
            self.timers.restart(&self.mirror);
        }
        self.quorum.send_replace(has_quorum);
    }

    fn note_lifted_bar(&self) {
        self.timers.reprieve(&self.mirror);
    }
}
