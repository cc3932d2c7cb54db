//! `quorate rules`: shows and raises the version of the rules that a ledger follows.

mod documents;
mod files;
mod raise;

use crate::context::Context;
use crate::failure::Result;
use crate::governance::raising::reports::option_for;
use crate::governance::raising::standing::summary;
use crate::governance::wait::Wait;
use crate::names::words;
use crate::schema::{ALL_UNPROVEN, Hash, Schema};
use clap::Subcommand;
use documents::{
    RULES_APPROVAL, RULES_APPROVE, RULES_PROPOSE, RULES_RAISE, RULES_SHOW, RulesEntry, RulesShown,
};
use files::Raising;
use quorate_client::governance::{RulesReport, known_by_all, reports, statuses};
use quorate_client::raises::MAX_STEPS;
use quorate_types::raise::subject;
use std::path::PathBuf;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the ledger's active rules version, and the newest version that each member supports
    Show {
        /// Show what these approvals, or files that contain them, would do. This signs nothing
        approvals: Vec<String>,
    },
    /// As an operator, propose to raise the rules to the newest version that all members know
    ///
    /// The members hold the proposal for almost a day. The approval that completes the required
    /// number carries the raise out.
    #[command(
        after_help = "Example, with two operators:\n  quorate rules propose --key first.pem\n  quorate \
                            proposal approve ID --key second.pem"
    )]
    Propose {
        #[command(flatten)]
        raising: Raising,
        #[command(flatten)]
        wait: Wait,
    },
    /// Raise the rules to the newest version that all members know
    ///
    /// Sends one transaction for each version, and succeeds if none is left. If other operators must
    /// approve too, this command leaves a proposal for them, and fails unless you give --wait.
    #[command(after_help = "Example:\n  quorate rules raise --key operator.pem\n\nThe command asks each \
                            member to declare itself ready. A member that has done so cannot go back to an \
                            older program. If the raise fails, this restriction ends when --valid-for expires.")]
    Raise {
        /// Approvals printed by `rules approve`, or files that contain them. The command adds your
        /// own approval, signed with --key
        approvals: Vec<String>,
        #[command(flatten)]
        raising: Raising,
        #[command(flatten)]
        wait: Wait,
    },
    /// Approve a raise of the rules, and print the approval, to be sent as a file
    ///
    /// Files are needed only if the ledger has no operators. Otherwise, use `rules propose`.
    #[command(after_help = "Each approval includes those that it was given:\n  quorate rules approve --key \
                            first.pem > first.txt\n  quorate rules show first.txt\n  quorate rules approve \
                            first.txt --key second.pem > second.txt\n  quorate rules raise second.txt --key \
                            third.pem")]
    Approve {
        /// Approvals of others, or files that contain them. You then approve the same versions,
        /// with the same deadline
        approvals: Vec<String>,
        #[command(flatten)]
        raising: Raising,
        /// Sign the approval with the vote key of the node in DIR. Use this option only if the
        /// ledger has no operators. Every member must then approve
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
}

pub(crate) async fn run(context: &Context, command: Command) -> Result {
    match command {
        Command::Show { approvals } if approvals.is_empty() => show(context).await,
        Command::Show { approvals } => files::show(context, &approvals).await,
        Command::Propose { raising, wait } => raise::propose(&wait.onto(context), &raising).await,
        Command::Raise { approvals, raising, wait } => {
            raise::run(&wait.onto(context), &approvals, &raising).await
        }
        Command::Approve { approvals, raising, dir } => {
            files::approve(context, &approvals, &raising, dir).await
        }
    }
}

async fn show(context: &Context) -> Result {
    let client = context.client(None).await?;
    let members = usize::from(client.trust().members().count());
    let found = reports(&client.trust(), &statuses(&client).await);
    let entry = |(application, report): (&String, &RulesReport)| RulesEntry {
        application: application.clone(),
        active: report.active,
        known: report.known.clone(),
        can_be_raised: known_by_all(report, members) > report.active,
        next: summary(application, report.active.saturating_add(1)),
    };
    let document = RULES_SHOW.of(&RulesShown {
        ledger: Hash::of(client.trust().ledger()),
        rules: found.iter().map(entry).collect(),
        unproven: ALL_UNPROVEN,
    });
    context.output.data(&document, || {
        let lines = found.iter().map(|(application, report)| in_words(application, report, members));
        lines.collect::<Vec<_>>().join("\n")
    });
    Ok(())
}

fn in_words(application: &str, report: &RulesReport, members: usize) -> String {
    let active = report.active;
    let mut lines = vec![format!("{} follows version {active} of its rules", subject(application))];
    let next = active.saturating_add(1);
    let later = next..=active.saturating_add(MAX_STEPS);
    lines.extend(
        later.map_while(|version| Some(format!("  version {version}: {}", summary(application, version)?))),
    );
    let (newest, by_all) = (report.known.values().copied().max().unwrap_or(active), known_by_all(report, 1));
    let behind = report.known.iter().filter(|(_, known)| **known < next).map(|(name, _)| name.as_str());
    lines.push(match () {
        () if newest <= active => "  no member knows a newer version".to_owned(),
        () if by_all < next => {
            format!("  before the rules can be raised to version {next}, upgrade {}", words(behind))
        }
        () if report.known.len() < members => {
            let answered = report.known.len();
            format!("  {answered} of {members} members answered, and all of them know version {by_all}")
        }
        () => {
            let option = option_for(application);
            format!("  every member knows version {by_all}; to raise the rules: quorate rules raise{option}")
        }
    });
    lines.join("\n")
}

pub(super) const DOCUMENTS: &[Schema] = &[
    RULES_APPROVAL.schema(),
    RULES_APPROVE.schema(),
    RULES_PROPOSE.schema(),
    RULES_RAISE.schema(),
    RULES_SHOW.schema(),
];
