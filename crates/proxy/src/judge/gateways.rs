//! The [`Source`] behind a [`Client`].

use super::{Bar, Source, Trouble, Verdict, survey};
use quorate_client::Client;
use quorate_types::LedgerTime;
use quorate_types::coord::{APP, ENTRY};
use quorate_types::roles::{Allowance, KeyRange, Rights};

impl Source for Client {
    fn has_key(&self) -> bool {
        self.public_key().is_some()
    }

    async fn standing(&self, scope: Option<&KeyRange>) -> Result<Verdict, String> {
        let Some(key) = self.public_key() else { return Ok(Verdict::default()) };
        let mut registered = self.access().rights(key).await.map_err(|error| error.to_string())?;
        // The time of an idle ledger stands still.
        registered.time = registered.time.max(LedgerTime(quorate_system::wall_ms()));
        if !registered.may_send() {
            let is_removed = registered.record.is_some_and(|record| record.removed);
            return Ok(Verdict {
                bar: Some(if is_removed { Bar::Removed } else { Bar::Suspended }),
                budget: None,
            });
        }
        let rights = self.access().since(registered.height.get()).client_rights(key).await;
        let rights = rights.map_err(|error| error.to_string())?;
        let bar = if scope.is_none_or(|scope| rights.may(APP, Rights::Write, &scope.behind(ENTRY))) {
            // A key that may only read needs no budget.
            let writes = rights.roles.iter().flat_map(|role| &role.grants).any(|grant| grant.rights.writes());
            (writes && rights.allowance.as_ref().is_some_and(Allowance::is_exhausted))
                .then_some(Bar::OverBudget)
        } else {
            Some(Bar::NoRight)
        };
        Ok(Verdict { bar, budget: rights.allowance.map(|limit| (limit.budget.0, limit.usage.bytes())) })
    }

    async fn survey(&self, sets_clock: bool) -> Option<Trouble> {
        survey::survey(self, sets_clock).await
    }

    async fn failed_signature(&self) -> String {
        self.signer_failure().await.to_string()
    }

    async fn trial(&self) -> Result<(), String> {
        self.try_signer().await.map_err(|error| error.to_string())
    }
}
