//! Whether the ledger lets the proxy's key write. Proven reads show that, and cost no budget.

use super::{Judge, Source, Work};
use quorate_types::roles::KeyRange;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

/// The pause between two reads, if blocks arrive or the key is barred.
const PAUSE: Duration = Duration::from_secs(2);
/// The same otherwise. A key that was rotated ends without a block.
const IDLE_PAUSE: Duration = Duration::from_secs(30);
/// The least pause, however many writes are refused.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// Why the ledger does not let the key write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bar {
    /// Operators have removed the client, for good.
    Removed,
    /// The key is frozen, replaced or not registered.
    Suspended,
    /// Its roles do not cover the scope.
    NoRight,
    OverBudget,
}

impl Bar {
    pub(super) fn explain(self, scope: Option<&KeyRange>) -> String {
        match self {
            Self::Removed => {
                "operators have removed the proxy's key; restart it with another: --key FILE".into()
            }
            Self::Suspended => {
                "the proxy's key is frozen, replaced or not registered; to see which: quorate client show"
                    .into()
            }
            Self::NoRight => format!(
                "the proxy's key may no longer write its scope; ask an operator for the right: quorate role \
                 allow ROLE write '{}' --app coord",
                scope.unwrap_or(&KeyRange::ALL)
            ),
            Self::OverBudget => crate::Error::OverBudget.to_string(),
        }
    }
}

/// What a proven read says about the key.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) bar: Option<Bar>,
    /// The key's budget and its use, in bytes. `None` if there is no limit.
    pub(crate) budget: Option<(u64, u64)>,
}

#[derive(Debug, Default)]
pub(crate) struct Standing {
    bar: watch::Sender<Option<Bar>>,
    wanted: Notify,
}

impl Standing {
    pub(crate) fn bar(&self) -> Option<Bar> {
        *self.bar.borrow()
    }

    pub(crate) fn lacks_key(&self) -> bool {
        matches!(self.bar(), Some(Bar::Removed | Bar::Suspended))
    }

    /// Asks for a read soon.
    pub(crate) fn doubt(&self) {
        self.wanted.notify_one();
    }

    /// Whether a write is pointless. Reads again first, since operators may just have unfrozen the key.
    pub(crate) async fn refuses_writes(&self) -> bool {
        if self.bar() == Some(Bar::Suspended) {
            let mut verdicts = self.bar.subscribe();
            // The first read may have begun before this call.
            for _ in 0..2 {
                self.doubt();
                let _ = verdicts.changed().await;
            }
        }
        self.lacks_key()
    }
}

impl Judge {
    pub(super) async fn watch_key(&self, source: &impl Source, work: &impl Work) {
        let standing = &self.standing;
        loop {
            let (height, begun) = (*self.proven.borrow(), Instant::now());
            let verdict = source.standing(self.scope.as_ref()).await;
            match &verdict {
                Ok(Verdict { bar, .. }) => {
                    if bar.is_none() && standing.bar().is_some() {
                        work.note_lifted_bar();
                    }
                    self.change(|_| _ = standing.bar.send_replace(*bar));
                }
                Err(why) => tracing::debug!("the rights of the proxy's key cannot be read: {why}"),
            }
            let is_settled = verdict.is_ok_and(|verdict| verdict.bar.is_none());
            sleep(MIN_PAUSE).await;
            while timeout(PAUSE, standing.wanted.notified()).await.is_err()
                && is_settled
                && *self.proven.borrow() == height
                && begun.elapsed() < IDLE_PAUSE
            {}
        }
    }
}
