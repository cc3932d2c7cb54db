//! Describes the steps and approvers of a raise, and connects to the members that it needs.

use crate::context::Context;
use crate::names::word;
use quorate_client::Client;
use quorate_client::governance::{Standing, statuses};
use quorate_client::raises::RaisePlan;
use quorate_crypto::public_key_to_text;
use quorate_types::{PublicKey, raise, rules};
use std::collections::BTreeSet;

/// The name of the approver with `key`, or else the key.
pub(crate) fn approver_name(standing: &Standing, key: &PublicKey) -> String {
    standing.approver(key).map_or_else(|| public_key_to_text(key), |approver| word(&approver.name))
}

/// Describes what an approval of `plan` signs, with one line for each step that is left.
pub(crate) fn steps_in_words(standing: &Standing, plan: &RaisePlan) -> Vec<String> {
    let active = standing.reports.get(&plan.application).map_or(0, |report| report.active);
    let line = |version| match summary(&plan.application, version) {
        Some(summary) => format!("version {version}: {summary}"),
        None => format!("version {version}"),
    };
    (plan.first..=plan.last).filter(|version| *version > active).map(line).collect()
}

/// How the members of a ledger without operators raise its rules.
pub(crate) const BY_MEMBERS: &str = "let each member run: quorate rules approve [OTHERS.txt] --dir DIR > FILE; \
                                     then run: quorate rules raise FILE...";

/// What `version` of the rules of `application` brings, if this program knows that.
pub(crate) fn summary(application: &str, version: u32) -> Option<&'static str> {
    rules::rules(version).filter(|_| application == raise::LEDGER).map(|rules| rules.summary)
}

/// Connects a client that tries to reach all members. If some member does not answer `client`, the
/// new client also uses the addresses in the ledger's state and in the genesis.
pub(crate) async fn of_all_members(context: &Context, client: Client) -> Client {
    let names: BTreeSet<String> = statuses(&client).await.into_iter().map(|status| status.node).collect();
    let trust = client.trust();
    let is_fixed = context.global.follow_members == crate::options::Follow::Never;
    if is_fixed || trust.members().iter().all(|(_, member)| names.contains(&member.name)) {
        return client;
    }
    let wider = async {
        let newest = client.access().newest().await?;
        let seats = client.access().since(newest.height).membership().await?.set.seats;
        let hints = trust.genesis().members.iter().map(|member| member.api.clone());
        let mut context = context.clone();
        context.global.endpoint = client.endpoints().map(str::to_owned).collect();
        let given = context.global.endpoint.len();
        for api in seats.into_iter().map(|seat| seat.api).chain(hints) {
            let is_known = |known: &String| *known == api || known.strip_prefix("http://") == Some(&api);
            if !api.is_empty() && !context.global.endpoint.iter().any(is_known) {
                context.global.endpoint.push(api);
            }
        }
        if context.global.endpoint.len() == given {
            return Ok(client.clone());
        }
        context.global.genesis = context.global.genesis.take().or_else(|| {
            let genesis = Context::local_network()?.join("genesis.toml");
            Some(genesis.display().to_string())
        });
        context.client(None).await
    };
    // The caller finds out which members are missing, and whether that matters.
    wider.await.unwrap_or(client)
}
