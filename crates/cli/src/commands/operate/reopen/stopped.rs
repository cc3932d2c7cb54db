//! Asks the old members whether they still vote. A seal cannot show that, since it may be on a copy.

use super::choices::Options;
use super::members;
use crate::context::Context;
use crate::diagnosis::quorum::Voters;
use crate::diagnosis::survey::{Report, Survey};
use crate::failure::{Failure, Result};
use crate::names::{word, words};
use crate::options::KeyUse;
use crate::reopen::Ending;
use crate::runtime::online;
use axum::http::Uri;
use futures_util::future::join_all;
use quorate_api::Tls;
use quorate_client::{Client, GatewayError, Reason};
use quorate_types::{ErrorCode, GenesisMember, LedgerId};
use std::time::Duration;
use tokio::net::TcpStream;

/// How long a machine may take to accept a connection, before it counts as switched off.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

/// A context that asks `members` about the old ledger, unless the user has named other gateways.
pub(super) fn asking(context: &Context, ending: &Ending<'_>, members: &[GenesisMember]) -> Context {
    let old = ending.old;
    let mut context = context.clone();
    let global = &mut context.global;
    (global.genesis, global.key_use) = (Some(old.genesis_file.display().to_string()), KeyUse::Nothing);
    let mut configs = old.places.iter().filter_map(|place| place.config.as_ref());
    if let Some(config) =
        configs.find(|config| config.peer.gateways_trust.as_ref().is_some_and(|file| file.exists()))
    {
        global.use_node_tls(config);
    }
    if !global.has_endpoint_option {
        global.endpoint =
            members.iter().map(|member| member.api.clone()).filter(|api| !api.is_empty()).collect();
    }
    context
}

/// Fails if a quorum of the old members still votes, or may do so unseen. Two ledgers would then grant the
/// same locks.
pub(super) fn check_stopped(context: &Context, ending: &Ending<'_>, options: &Options) -> Result {
    if ending.choices.clone.is_some() {
        return Ok(());
    }
    let (old, context) = (ending.old, asking(context, ending, &members::last(ending)));
    online(async {
        let survey = match Survey::take(&context).await {
            Ok(survey) => survey,
            Err(failure) if failure.is_silence() || options.assume_stopped => return Ok(()),
            Err(failure) => return check_seen(&context, old.trust.ledger(), Some(failure)).await,
        };
        let trust = survey.client.trust();
        // The new nodes may run at the old addresses already.
        let statuses = || survey.statuses().filter(|status| status.ledger_id == old.trust.ledger().0);
        let is_alive = match trust.members().is_pair() {
            true => statuses().any(|status| {
                status.state == "normal"
                    || status.pair.as_ref().is_some_and(|pair| pair.state == "following" && !status.sealed)
            }),
            false => {
                Voters::connected(statuses(), &survey.down()).present() >= trust.members().quorums().strong()
            }
        };
        if !is_alive {
            if options.assume_stopped || !survey.reports.iter().any(Report::is_refused) {
                return Ok(());
            }
            return check_seen(&context, old.trust.ledger(), None).await;
        }
        Err(Failure::new(ErrorCode::StoreLocked)
            .what("a quorum of the old members still votes")
            .why(format!(
                "a second ledger would grant the same locks; these nodes answer: {}",
                words(statuses().map(|status| status.node.as_str()))
            ))
            .fix(
                "to replace a lost disk, use quorate node recover; for a copy to test with, add --clone NAME",
            )
            .fix("to reopen all the same, stop the nodes, and seal their own directories, not only copies"))
    })
}

/// Fails if a server at one of the addresses may be a node of the ledger `old` that the survey has not
/// counted. `failed` says why there is no survey at all.
async fn check_seen(context: &Context, old: LedgerId, failed: Option<Failure>) -> Result {
    let (builder, failed) = (context.with_tls(Client::builder()), failed.map(|failure| failure.sentence()));
    let doubt = async |address: &String| {
        let answer = match &builder {
            Ok(builder) => builder.status_of(address).await,
            Err(failure) => Err(GatewayError::from(failure.sentence())),
        };
        let why = match answer {
            Ok(status) => failed.clone().filter(|_| status.ledger_id == old.0 && !status.sealed)?,
            Err(why) if why.is_silence() || why.has_reason(Reason::WaitsToJoin) => return None,
            // Without a trusted certificate, the client does not even try an address.
            Err(why) => is_listening(address).await.then_some(why.message)?,
        };
        Some(format!("{}: {why}", word(address)))
    };
    let doubts =
        Vec::from_iter(join_all(context.global.endpoint.iter().map(doubt)).await.into_iter().flatten());
    if doubts.is_empty() {
        return Ok(());
    }
    Err(Failure::new(ErrorCode::StoreLocked)
        .what("old members may still vote")
        .why(format!("something listens at their addresses, but gives no status; {}", doubts.join("; ")))
        .fix("stop the old nodes, or let this command ask them: --tls-trust FILE, and if they demand it --tls-identity FILE")
        .fix("if you know that no old node runs there, add: --assume-stopped"))
}

/// Whether a server accepts connections where a client would dial `address`.
async fn is_listening(address: &str) -> bool {
    let Ok(url) = Tls::default().url(address).parse::<Uri>() else { return false };
    let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
    let place = format!("{}:{port}", url.host().unwrap_or_default());
    matches!(tokio::time::timeout(CONNECT_LIMIT, TcpStream::connect(place)).await, Ok(Ok(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_found_by_each_form_of_its_address() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let place = server.local_addr().unwrap();
        for address in [format!(" {place}"), format!("http://{place}/"), format!("https://{place}")] {
            assert!(online(async { Ok(is_listening(&address).await) }).unwrap(), "{address}");
        }
    }
}
