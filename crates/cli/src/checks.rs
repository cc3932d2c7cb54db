//! Precondition checks shared by several commands. Operation sizes are not checked in this module,
//! because the client library checks them before signing.

use crate::failure::{Failure, Result};
use crate::names::word;
use quorate_client::Client;
use quorate_types::operation::APP;

/// One gateway's yes is enough, so that the weaker reads need no quorum. It cannot make a false answer pass.
async fn has_application(client: &Client, name: &str) -> Result<bool> {
    let is_in = |names: Vec<String>| names.iter().any(|found| found == name);
    let access = client.access();
    Ok(access.local().applications().await.is_ok_and(is_in) || is_in(access.applications().await?))
}

/// Fails unless the ledger has the application `kv`, which alone has keys, topics and locks.
pub(crate) async fn has_keys(client: &Client) -> Result {
    let trust = client.trust();
    let app = &trust.genesis().app;
    if app == APP || has_application(client, APP).await? {
        return Ok(());
    }
    Err(Failure::input(
        "this ledger has no keys, topics or locks",
        format!("its application is {app}, not {APP}"),
    )
    .fix("send the application a payload: quorate tx submit --payload TEXT")
    .fix("read its state: quorate app get KEY")
    .fix("or let the operators add kv: quorate app add kv"))
}

/// The application that the user has `named`, or else that of the genesis. Fails if the ledger lacks it.
pub(crate) async fn application(client: &Client, named: Option<String>) -> Result<String> {
    let Some(app) = named else { return Ok(client.trust().genesis().app.clone()) };
    if has_application(client, &app).await? {
        return Ok(app);
    }
    Err(Failure::input(
        format!("the ledger has no application {}", word(&app)),
        "a name must be spelled exactly as in the ledger",
    )
    .fix("list the applications: quorate app list"))
}

/// Fails if members do not keep the changes of the keys of `app`.
pub(crate) fn has_past(app: &str) -> Result {
    if app == APP || quorate_types::state::keeps_writes(app) {
        return Ok(());
    }
    Err(Failure::input(
        format!("members keep no changes of the keys of {}", word(app)),
        "it is built in, and has its own interface",
    )
    .fix("for coord, use a client of etcd, such as: etcdctl watch KEY"))
}

/// Fails if `name` is empty. `what` is the noun to use in the error message, such as "key".
pub(crate) fn named(what: &str, name: &[u8]) -> Result {
    if !name.is_empty() {
        return Ok(());
    }
    Err(Failure::input(format!("the {what} is empty"), "perhaps it came from a variable that is not set")
        .fix(format!("give the {what}")))
}
