//! The work of two operators, without a command.

use quorate::audit::{Options, Report, audit};
use quorate_client::governance::{Change, RaiseOutcome, ReadyFrom, Request, Seating};
use quorate_client::{Client, TrustRoot};
use std::path::Path;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Returns the first block on which the newcomer votes.
pub(crate) async fn add_member(first: &Client, second: &Client, request: &str) -> Result<u64> {
    let joiner = Request::from_text(request, &first.trust().ledger())?.joiner;
    let known = first.access().current().await?.membership().await?;
    let faults = Seating::new(first, known.newest()).faults_with_newcomer();
    let (change, ready) = (Change { add: Some(joiner), remove: None, faults }, ReadyFrom::default());
    let proposed = first.access().propose_members(&change, &ready).await?.committed()?;
    let decided = second.access().approve_members(proposed.verified.id, &ready).await?.committed()?;
    Ok(second.access().wait_for_epoch(decided.verified.height.get()).await?)
}

/// Returns the new version.
pub(crate) async fn raise_rules(first: &Client, second: &Client) -> Result<u32> {
    first.access().raise_rules("", None).await?;
    match second.access().raise_rules("", None).await? {
        RaiseOutcome::Raised(raised) => Ok(raised.version),
        _ => Err("a further operator must approve".into()),
    }
}

pub(crate) fn audit_backup(backup: &Path, genesis: &Path) -> Result<Report> {
    let mut options = Options::default();
    options.replay = true;
    Ok(audit(backup, TrustRoot::read_file(genesis)?, options)?)
}
