//! `quorate rules approve` and `quorate rules show FILE`: approvals that travel as files. Also the
//! options that say what to raise.

use super::documents::{Approvals, Approved, ApprovedStep, RULES_APPROVAL, RULES_APPROVE};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::as_operator;
use crate::governance::raising::proposals::in_words;
use crate::governance::raising::standing::{approver_name, of_all_members, steps_in_words, summary};
use crate::governance::raising::texts;
use crate::names::word;
use crate::options::{NodeFile, duration};
use crate::output::time;
use crate::schema::Hash;
use clap::Args;
use quorate_client::Client;
use quorate_client::governance::{Standing, Step, approve_steps, approving_keys, unapproved};
use quorate_client::raises::RaisePlan;
use quorate_crypto::public_key_to_text;
use quorate_types::{Raise, raise};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Raising {
    /// Raise the rules of this application instead of the ledger's own rules
    #[arg(long, visible_alias = "app", value_name = "NAME")]
    pub(crate) application: Option<String>,
    /// Stop at this version, instead of the newest one that all members know
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) to: Option<u32>,
    /// Time limit for completing the raise; at most a day [default: almost a day, or 1h if one
    /// approval is enough]
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) valid_for: Option<Duration>,
}

impl Raising {
    pub(super) fn application(&self) -> &str {
        self.application.as_deref().unwrap_or(raise::LEDGER)
    }

    /// The steps that these options ask for. `None` if no step is left.
    pub(super) fn plan(&self, standing: &Standing) -> Result<Option<RaisePlan>> {
        Ok(standing.plan(self.application(), self.to, self.valid_for.unwrap_or(standing.usual_time()))?)
    }
}

pub(super) fn read(arguments: &[String]) -> Result<Vec<Raise>> {
    Ok(arguments.iter().map(|argument| texts::read(argument)).collect::<Result<Vec<_>>>()?.concat())
}

/// Verifies the approvals in `raises`. Returns their plan, and those of its steps that the ledger
/// has not taken and that `raising` asks for.
pub(super) fn given(
    (client, standing): (&Client, &Standing),
    raises: Vec<Raise>,
    raising: &Raising,
) -> Result<(RaisePlan, Vec<Step>)> {
    let texts::Given { plan, mut steps } = texts::unite(raises, &client.trust().ledger())?;
    let active = standing.report(&plan.application)?.active;
    let is_other = raising.application.as_ref().is_some_and(|application| *application != plan.application);
    if is_other || raising.to.is_some_and(|to| to > plan.last) {
        return Err(Failure::input(
            "the options ask for another raise",
            format!("the approvals {}", in_words(&plan)),
        )
        .fix("leave --application and --to out, or begin again without these approvals"));
    }
    steps.retain(|(target, _)| target.version > active && raising.to.is_none_or(|to| target.version <= to));
    let (Some((first, _)), Some((last, _))) = (steps.first(), steps.last()) else { return Ok((plan, steps)) };
    standing.check_next(first, active)?;
    let left = RaisePlan::new(&plan.application, first.version, last.version, plan.until);
    Ok((left.expect("a part of a plan is a plan"), steps))
}

/// Describes what an approval of `plan` signs, and who has approved `steps`.
fn described(client: &Client, standing: &Standing, plan: &RaisePlan, steps: &[Step]) -> (String, Approvals) {
    let (trust, approvers) =
        (client.trust(), steps.last().map_or_else(Vec::new, |(_, approvals)| approving_keys(approvals)));
    let (have, needed) = (standing.count(&approvers), standing.needed);
    let name = |key| match standing.approver(key) {
        Some(_) => approver_name(standing, key),
        None => format!("{} (does not count)", approver_name(standing, key)),
    };
    let names: Vec<String> = approvers.iter().map(name).collect();
    let mut lines =
        vec![in_words(plan), format!("ledger: {} {}", word(&trust.genesis().name), trust.ledger())];
    lines.extend(steps_in_words(standing, plan));
    lines.push(format!("valid until {}", time(plan.until.0)));
    lines.push(match steps {
        [] => "the ledger has reached this version already".to_owned(),
        _ => format!("{have} of {needed} approvals: {}", names.join(", ")),
    });
    let step = |(target, approvals): &Step| ApprovedStep {
        version: target.version,
        summary: summary(&target.application, target.version),
        approvers: approving_keys(approvals).iter().map(public_key_to_text).collect(),
    };
    let approvals = Approvals {
        ledger: Hash::of(trust.ledger()),
        application: plan.application.clone(),
        version: plan.last,
        until_ms: plan.until.0,
        steps: steps.iter().map(step).collect(),
        approvals: have,
        approvals_needed: needed,
    };
    (lines.join("\n  "), approvals)
}

pub(super) async fn show(context: &Context, arguments: &[String]) -> Result {
    let raises = read(arguments)?;
    let client = context.client(None).await?;
    let standing = Standing::read(&client).await?;
    let (plan, steps) = given((&client, &standing), raises, &Raising::default())?;
    let (text, approvals) = described(&client, &standing, &plan, &steps);
    context.output.data(&RULES_APPROVAL.of(&approvals), || text);
    Ok(())
}

pub(super) async fn approve(
    context: &Context,
    arguments: &[String],
    raising: &Raising,
    dir: Option<PathBuf>,
) -> Result {
    let raises = read(arguments)?;
    let (context, key) = match dir {
        None => (as_operator(context), as_operator(context).own_key()?),
        Some(dir) => {
            let config = context.config_with_keys(&NodeFile { dir, config: None })?;
            (context.near(&config, true)?, quorate_node::Keys::load(&config)?.in_use().0.into())
        }
    };
    let client = of_all_members(&context, context.client(None).await?).await;
    let standing = Standing::read(&client).await?;
    standing.check_approver(&key.public_key())?;
    let (plan, mut steps) = if raises.is_empty() {
        let plan = raising.plan(&standing)?.map_or_else(|| ahead(&context, &standing, raising), Ok)?;
        (plan.clone(), unapproved(&plan))
    } else {
        given((&client, &standing), raises, raising)?
    };
    if steps.is_empty() {
        return Err(reached(&standing, &plan.application));
    }
    key.signing(|key| approve_steps(&mut steps, &client.trust().ledger(), key))?;
    let (description, approvals) = described(&client, &standing, &plan, &steps);
    context.output.note(format!("you approve: {description}"));
    let text = texts::write(&steps);
    let document = RULES_APPROVE.of(&Approved { approvals, approval: text.clone() });
    context.output.data(&document, || text);
    let is_complete =
        steps.iter().all(|(_, approvals)| standing.counting(approvals).len() == standing.needed);
    context.output.note(if is_complete {
        "next: quorate rules raise FILE"
    } else {
        "next: send the file on; each further approver runs quorate rules approve FILE, and the last one quorate \
         rules raise FILE"
    });
    Ok(())
}

/// Plans the next version although no member knows it, so that an approval can precede the upgrade.
fn ahead(context: &Context, standing: &Standing, raising: &Raising) -> Result<RaisePlan> {
    let application = raising.application();
    let next = standing.report(application)?.active.saturating_add(1);
    let until = standing.deadline(raising.valid_for.unwrap_or(standing.usual_time()))?;
    let plan = RaisePlan::new(application, next, next, until).filter(|_| raising.to.is_none());
    let plan = plan.ok_or_else(|| reached(standing, application))?;
    context.output.note(format!("warning: no member knows version {next} yet"));
    Ok(plan)
}

fn reached(standing: &Standing, application: &str) -> Failure {
    let active = standing.reports.get(application).map_or(0, |report| report.active);
    let why = format!("{} follows version {active} of its rules already", raise::subject(application));
    Failure::input("nothing is left to approve", why)
        .fix("to see whether a newer version is known: quorate rules show")
}
