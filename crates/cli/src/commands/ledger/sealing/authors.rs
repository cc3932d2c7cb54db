//! Proves how the authors of opened values stand with the ledger. The ledger checks a sender, but a seal has no
//! time, and a revoked key can go on making them.

use super::open::Item;
use crate::governance::words;
use quorate_client::{Access, Client, ClientError, KeyRights, PublicKey, StateKey};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long a look-up serves a long list or a watch that is catching up.
const KEPT_FOR: Duration = Duration::from_secs(5);
/// How long a local read waits for a quorum.
const QUORUM_WAIT: Duration = Duration::from_secs(2);

/// How an author's key stands now.
#[derive(Clone)]
pub(crate) struct Standing {
    pub(super) state: &'static str,
    /// Why the author's name must not stand alone.
    pub(super) warning: Option<String>,
}

impl Standing {
    pub(super) fn unproven() -> Self {
        Self { state: "unproven", warning: Some("no proof that this key is still valid".to_owned()) }
    }

    fn of(rights: &KeyRights) -> Self {
        let words::Standing { state, text } = words::of_key(rights);
        let is_plain = rights.may_send() && matches!(state, "active" | "operator" | "unregistered");
        Self { state, warning: (!is_plain).then_some(text) }
    }
}

/// The authors that a command has looked up lately.
#[derive(Default)]
pub(crate) struct Authors {
    round: Option<Round>,
    failed_at: Option<Instant>,
}

struct Round {
    began: Instant,
    /// No standing is older than this block.
    height: u64,
    standings: BTreeMap<PublicKey, Standing>,
}

impl Round {
    /// Without a quorum, only the block of the values keeps a gateway from showing a state before a removal.
    async fn begin(client: &Client, proven_at: Option<u64>) -> Result<Self, ClientError> {
        let height = match proven_at {
            Some(height) => client.access().newest().await?.height.max(height),
            None => {
                let (hasty, keys) = (client.with_timeout(QUORUM_WAIT), [StateKey::Registry]);
                hasty.read_current(&keys).await?.state.header.height.get()
            }
        };
        Ok(Self { began: Instant::now(), height, standings: BTreeMap::new() })
    }

    fn serves(&self, proven_at: Option<u64>) -> bool {
        self.began.elapsed() < KEPT_FOR && Some(self.height) >= proven_at
    }
}

impl Authors {
    /// Like [`Authors::prove`], but a failure leaves these and all later items unproven.
    pub(crate) async fn judge(&mut self, client: &Client, proven_at: Option<u64>, mut items: Vec<&mut Item>) {
        if self.failed_at.is_none() && self.prove(client, proven_at, &mut items).await.is_err() {
            self.failed_at = Some(Instant::now());
        }
    }

    /// Lets [`Authors::judge`] ask again, unless it has only just failed.
    pub(super) fn forget_old_failure(&mut self) {
        self.failed_at = self.failed_at.filter(|at| at.elapsed() < KEPT_FOR);
    }

    /// Gives each opened item the standing of its author. `proven_at` is the block that proves the items, if
    /// one does. No standing is older than that.
    pub(super) async fn prove(
        &mut self,
        client: &Client,
        proven_at: Option<u64>,
        items: &mut [&mut Item],
    ) -> Result<(), ClientError> {
        let keys = BTreeSet::from_iter(items.iter().filter_map(|item| item.author()));
        if keys.is_empty() {
            return Ok(());
        }
        let mut round = match self.round.take().filter(|round| round.serves(proven_at)) {
            Some(round) => round,
            None => Round::begin(client, proven_at).await?,
        };
        let new = Vec::from_iter(keys.into_iter().filter(|key| !round.standings.contains_key(key)));
        let found = standings(client.access().since(round.height), &new).await?;
        round.standings.extend(found);
        for item in items {
            if let Item::Opened(opened, standing) = &mut **item
                && let Some(found) = round.standings.get(&opened.author)
            {
                standing.clone_from(found);
            }
        }
        self.round = Some(round);
        Ok(())
    }
}

/// A freeze or a removal does not mark the keys that have ended, so it is taken from the client's newest key.
async fn standings(
    access: Access<'_>,
    keys: &[PublicKey],
) -> Result<BTreeMap<PublicKey, Standing>, ClientError> {
    let (mut found, mut replaced, mut firsts) = (BTreeMap::new(), Vec::new(), Vec::new());
    for rights in access.rights_of(keys).await? {
        found.insert(rights.key, Standing::of(&rights));
        if let Some(record) = rights.record.as_ref().filter(|record| record.ends.is_some()) {
            replaced.push(rights.key);
            firsts.push(record.first);
        }
    }
    let firsts = access.rights_of(&firsts).await?;
    let newest =
        Vec::from_iter(firsts.iter().map(|one| one.record.as_ref().map_or(one.key, |its| its.newest)));
    let newest = access.rights_of(&newest).await?;
    for (key, newest) in replaced.into_iter().zip(newest) {
        if newest.record.as_ref().is_some_and(|record| record.removed || record.frozen) {
            found.insert(key, Standing::of(&newest));
        }
    }
    Ok(found)
}
