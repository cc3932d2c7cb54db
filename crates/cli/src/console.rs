//! Starts the web console, for `quorate console` and `quorate dev`.

mod verdict;

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema::{Document, Hash};
use quorate_testnet::{Testnet, is_same_address};
use quorate_types::{ErrorCode, LedgerId, RegistryMode};
use serde::Serialize;
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpListener;
use utoipa::ToSchema;
use verdict::Why;

/// How many threads the runtime of a console needs.
pub(crate) const THREADS: usize = 2;

/// A console that runs until its runtime ends.
pub(crate) struct Console {
    /// The address of the page, with the secret.
    pub(crate) url: String,
    /// The document `quorate.console.v1`.
    pub(crate) document: Value,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct Started {
    url: String,
    ledger: Hash,
    /// Whether the page can disturb a local testnet.
    testnet: bool,
}

pub(crate) const CONSOLE: Document<Started> = Document::new("console");

/// Starts a console on `port` for the ledger of `context`. With port 0, the system chooses one.
pub(crate) async fn start(context: &Context, port: u16) -> Result<Console> {
    let relay = context.relay().await?;
    let trust = relay.trust();
    if trust.genesis().registry == RegistryMode::Private && !context.has_key() {
        context.output.note("warning: this ledger is private; to read it, pass a registered key: --key FILE");
    }
    let testnet = local_testnet(context, trust.ledger());
    let has_controls = testnet.is_some();
    let why = Why::new(testnet.as_ref().map(|(dir, _)| dir.clone()), !context.global.endpoint.is_empty());

    let wanted = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let refused =
        |error| Failure::listen("tcp", wanted, &error).only_fix("choose another port, or 0 for a free one");
    let listener = TcpListener::bind(wanted).await.map_err(refused)?;
    let address = listener.local_addr().map_err(refused)?;
    let secret = new_secret()?;
    quorate_console::start(listener, &secret, relay, testnet, Arc::new(why))?;

    let url = format!("http://{address}/#{secret}");
    let document =
        CONSOLE.of(&Started { url: url.clone(), ledger: Hash::of(trust.ledger()), testnet: has_controls });
    Ok(Console { url, document })
}

fn new_secret() -> Result<String> {
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).map_err(|error| Failure::new(ErrorCode::Io).what(error.to_string()))?;
    Ok(hex::encode(secret))
}

/// The local testnet and its directory, if it runs `ledger` and the user means it.
fn local_testnet(context: &Context, ledger: LedgerId) -> Option<(PathBuf, Testnet)> {
    let dir = context.network()?;
    let testnet = Testnet::load(&dir).ok().filter(|testnet| testnet.ledger == ledger.to_string())?;
    let (named, own) = (&context.global.endpoint, testnet.endpoints());
    let is_meant = context.global.genesis.is_some()
        || named.iter().all(|named| own.iter().any(|own| is_same_address(own, named)));
    is_meant.then_some((dir, testnet))
}
