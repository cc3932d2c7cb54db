//! Hands the locks of `quorate lock` and `quorate elect` down to the commands that run under them.

use crate::escape::{quoted, shown};
use crate::failure::{Failure, Result};
use quorate_client::Client;
use quorate_types::{ErrorCode, LedgerId, StateKey};

/// The name and the fencing token of the innermost lock. A command without the token is under no lock.
pub(crate) const NAME: &str = "QUORATE_LOCK_NAME";
pub(crate) const TOKEN: &str = "QUORATE_FENCE";
/// All locks, separated by commas. Each is `LEDGER:NAME:TOKEN`, with the name in hex.
pub(crate) const ALL: &str = "QUORATE_LOCK_FENCES";

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The value of [`ALL`] for a command that runs under one more lock.
pub(crate) fn with(ledger: LedgerId, name: &[u8], token: u64) -> String {
    let outer = variable(TOKEN).and(variable(ALL));
    let own = format!("{ledger}:{}:{token}", hex::encode(name));
    Vec::from_iter(outer.into_iter().chain([own])).join(",")
}

/// The names and tokens of the locks on `ledger` under which this process runs.
fn inherited(ledger: LedgerId) -> Result<Vec<(Vec<u8>, u64)>> {
    let found = match (variable(TOKEN), variable(ALL), variable(NAME)) {
        (Some(_), Some(all), _) => on_ledger(&all, ledger),
        // A script has passed only these two on, as through ssh or into a container.
        (Some(token), None, Some(name)) => token.parse().ok().map(|token| vec![(name.into_bytes(), token)]),
        _ => Some(Vec::new()),
    };
    found.ok_or_else(|| {
        Failure::input(format!("{TOKEN} or {ALL} is malformed"), "writes could not be fenced with it")
            .fix(format!("leave both as quorate lock sets them; or, to write without a fence, unset {TOKEN}"))
    })
}

fn on_ledger(all: &str, ledger: LedgerId) -> Option<Vec<(Vec<u8>, u64)>> {
    let mut found = Vec::new();
    for lock in all.split(',') {
        let (of, rest) = lock.split_once(':')?;
        let (name, token) = rest.split_once(':')?;
        if of.parse::<LedgerId>().ok()? == ledger {
            found.push((hex::decode(name).ok()?, token.parse().ok()?));
        }
    }
    Some(found)
}

/// Fences all writes of `client` to `kv` with the locks under which this process runs.
pub(crate) fn apply(client: Client) -> Result<Client> {
    let locks = inherited(client.trust().ledger())?;
    Ok(locks.into_iter().fold(client, |client, (name, token)| client.fenced(name, token)))
}

/// Fails if this process runs under a lock that is lost. This precedes a transaction that cannot carry a guard.
pub(crate) async fn check(client: &Client) -> Result {
    for (name, token) in inherited(client.trust().ledger())? {
        let read = client.read_current(&[StateKey::Lease(&name)]).await?;
        let why = match read.lease(0).filter(|lease| lease.expires.0 > quorate_system::wall_ms()) {
            Some(lease) if lease.fence == token => continue,
            Some(lease) => format!("{} holds it now, with fence {}", shown(&lease.about), lease.fence),
            None => "no process holds it now".to_owned(),
        };
        return Err(Failure::new(ErrorCode::LeaseLost)
            .what(format!(
                "the lock {} is no longer held with fence {token}, so nothing was sent",
                quoted(&name)
            ))
            .why(why));
    }
    Ok(())
}
