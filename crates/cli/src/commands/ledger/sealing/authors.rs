//! Proves how the authors of opened values stand with the ledger. The ledger checks a sender, but a seal has no
//! time, and a revoked key can go on making them.

use crate::governance::words;
use quorate_client::{Client, KeyRights, PublicKey};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long a look-up, or its failure, serves a long list or a watch that is catching up.
const KEPT_FOR: Duration = Duration::from_secs(5);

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
pub(crate) struct Authors(Option<Round>);

struct Round {
    began: Instant,
    /// No standing is older than this block. `None` if the gateways have failed.
    height: Option<u64>,
    standings: BTreeMap<PublicKey, Standing>,
}

impl Round {
    fn at(height: Option<u64>) -> Self {
        Self { began: Instant::now(), height, standings: BTreeMap::new() }
    }

    /// Without a quorum, only the block of the values keeps a gateway from showing a state before a removal.
    async fn begin(client: &Client, proven_at: Option<u64>) -> Self {
        let newest = client.access().newest().await.ok();
        let newest = newest.filter(|newest| newest.is_current || proven_at.is_some());
        Self::at(newest.map(|newest| newest.height.max(proven_at.unwrap_or(0))))
    }

    fn serves(&self, proven_at: Option<u64>) -> bool {
        self.began.elapsed() < KEPT_FOR && self.height.is_none_or(|height| Some(height) >= proven_at)
    }
}

impl Authors {
    /// The standings of `keys`, without those that no gateway proves. `proven_at` is the block that proves
    /// their values, if one does. No standing is older than that.
    pub(super) async fn look_up(
        &mut self,
        client: &Client,
        keys: BTreeSet<PublicKey>,
        proven_at: Option<u64>,
    ) -> &BTreeMap<PublicKey, Standing> {
        let mut round = match self.0.take().filter(|round| round.serves(proven_at)) {
            Some(round) => round,
            None => Round::begin(client, proven_at).await,
        };
        if let Some(height) = round.height {
            let new = Vec::from_iter(keys.into_iter().filter(|key| !round.standings.contains_key(key)));
            match client.access().since(height).rights_of(&new).await {
                Ok(found) => round.standings.extend(found.iter().map(|one| (one.key, Standing::of(one)))),
                Err(_) => round = Round::at(None),
            }
        }
        &self.0.insert(round).standings
    }
}
