//! Asks the old members whether they still vote. A seal cannot show that, since it may be on a copy.

use super::members;
use crate::context::Context;
use crate::diagnosis::quorum::Voters;
use crate::diagnosis::survey::Survey;
use crate::failure::{Failure, Result};
use crate::names::words;
use crate::options::KeyUse;
use crate::reopen::Ending;
use crate::runtime::online;
use quorate_types::{ErrorCode, GenesisMember};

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

/// Fails if a quorum of the old members still votes. Two ledgers would then grant the same locks.
pub(super) fn check_stopped(context: &Context, ending: &Ending<'_>) -> Result {
    if ending.choices.clone.is_some() {
        return Ok(());
    }
    let (old, context) = (ending.old, asking(context, ending, &members::last(ending)));
    let unseen = |why: &str| {
        context.output.note(format!(
            "warning: cannot tell whether old members still vote ({why}); make sure that they are stopped"
        ));
    };
    online(async {
        let survey = match Survey::take(&context).await {
            Ok(survey) => survey,
            Err(failure) => {
                if !failure.is_silence() && failure.code != ErrorCode::WrongLedger {
                    unseen(&failure.sentence());
                }
                return Ok(());
            }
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
            survey.reports.iter().filter(|report| report.is_refused()).for_each(|report| {
                unseen(&format!("{} turns this command away", report.subject()));
            });
            return Ok(());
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
