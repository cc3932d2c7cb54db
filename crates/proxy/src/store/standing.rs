//! Whether the ledger lets the proxy's key write. Proven reads show that, and cost no budget.

use super::Shared;
use super::ledger::Ledger;
use quorate_types::roles::KeyRange;
use std::sync::Arc;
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
    pub(super) fn explain(self, scope: &KeyRange) -> String {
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
                 allow ROLE write '{scope}' --app coord"
            ),
            Self::OverBudget => super::Error::OverBudget.to_string(),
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

#[derive(Default)]
pub(super) struct Standing {
    bar: watch::Sender<Option<Bar>>,
    wanted: Notify,
}

impl Standing {
    pub(super) fn bar(&self) -> Option<Bar> {
        *self.bar.borrow()
    }

    pub(super) fn lacks_key(&self) -> bool {
        matches!(self.bar(), Some(Bar::Removed | Bar::Suspended))
    }

    /// Asks for a read soon.
    pub(super) fn doubt(&self) {
        self.wanted.notify_one();
    }

    /// Whether a write is pointless. Reads again first, since operators may just have unfrozen the key.
    pub(super) async fn refuses_writes(&self) -> bool {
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

/// Reads the key's standing for as long as the store runs.
pub(super) async fn watch_key(shared: Arc<Shared>, ledger: impl Ledger) -> String {
    let standing = &shared.standing;
    loop {
        let (height, begun) = (*shared.proven.borrow(), Instant::now());
        let verdict = ledger.standing(&shared.scope).await;
        match &verdict {
            Ok(Verdict { bar, .. }) => {
                if *bar != standing.bar() {
                    match bar {
                        Some(bar) => tracing::warn!("{}", bar.explain(&shared.scope)),
                        None => {
                            shared.timers.reprieve(&shared.mirror);
                            tracing::info!("the proxy's key may write again");
                        }
                    }
                }
                standing.bar.send_replace(*bar);
            }
            Err(why) => tracing::debug!("the rights of the proxy's key cannot be read: {why}"),
        }
        let is_settled = verdict.is_ok_and(|verdict| verdict.bar.is_none());
        sleep(MIN_PAUSE).await;
        while timeout(PAUSE, standing.wanted.notified()).await.is_err()
            && is_settled
            && *shared.proven.borrow() == height
            && begun.elapsed() < IDLE_PAUSE
        {}
    }
}
