//! `quorate rules`: shows and raises the version of the rules that a ledger follows.

use crate::context::{Context, load_config};
use crate::failure::{Failure, Result};
use crate::governance::raising::{
    RulesReport, approval, known_by_all, raise_with, reports, statuses, target,
};
use crate::governance::{as_operator, recent};
use crate::options::{NodeFile, duration};
use crate::outcome::with_progress;
use crate::output::time;
use crate::schema::Document;
use clap::{Args, Subcommand};
use quorate_client::Client;
use quorate_crypto::Signer;
use quorate_types::{Approval, Raise, RaiseTarget, raise, rules, text_file};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the ledger's active rules version, and the newest version that each member supports
    Show,
    /// As an operator, approve raising the rules by one version, and print the approval
    #[command(
        after_help = "If several operators must approve, each one approves what the previous one printed:\n  \
                      quorate rules approve --key first.pem > first.txt\n  quorate rules approve first.txt --key \
                      second.pem > second.txt"
    )]
    Approve {
        /// Another operator's approval, or a file that contains it. You then approve the same
        /// version change as that operator
        approval: Option<String>,
        #[command(flatten)]
        raising: Raising,
        /// Sign the approval with the vote key of the node in DIR. Use this option only if the
        /// ledger has no operators. Every member must then approve
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
    /// Raise the rules by one version
    ///
    /// Every member must run a release that supports the new version.
    #[command(after_help = "Example, with one operator:\n  quorate rules raise --key operator.pem\n\nWith \
                            two:\n  quorate rules approve --key first.pem > first.txt\n  quorate rules \
                            raise first.txt --key second.pem\n\nThe command asks each member to declare \
                            itself ready. A member that has done so cannot go back to an older program. If \
                            the raise fails, this restriction ends when --valid-for expires.")]
    Raise {
        /// Approvals printed by `rules approve`, or files that contain them. The command adds your
        /// own approval, signed with --key
        approvals: Vec<String>,
        #[command(flatten)]
        raising: Raising,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Raising {
    /// Raise the rules of this application instead of the ledger's own rules
    #[arg(long, visible_alias = "app", value_name = "NAME")]
    pub(crate) application: Option<String>,
    /// Time limit for completing the version change; at most a day
    #[arg(long, value_parser = duration, default_value = "1h", value_name = "TIME")]
    pub(crate) valid_for: Duration,
}

pub(crate) async fn run(context: &Context, command: Command) -> Result {
    match command {
        Command::Show => show(context).await,
        Command::Approve { approval, raising, dir } => {
            approve(context, approval.as_deref(), &raising, dir).await
        }
        Command::Raise { approvals, raising } => raise(context, &approvals, &raising).await,
    }
}

async fn show(context: &Context) -> Result {
    let client = context.client(None).await?;
    let members = usize::from(client.trust().members().count());
    let found = reports(&client.trust(), &statuses(&client).await);
    let document = |(application, report): (&String, &RulesReport)| {
        let next =
            (application == raise::LEDGER).then(|| rules::rules(report.active.saturating_add(1))).flatten();
        json!({
            "application": application, "active": report.active, "known": report.known,
            "can_be_raised": known_by_all(report, members) > report.active,
            "next": next.map(|rules| rules.summary),
        })
    };
    let document = json!({
        "schema": "quorate.rules.show.v1", "ledger": client.trust().ledger().to_string(),
        "rules": found.iter().map(document).collect::<Vec<Value>>(),
    });
    context.output.data(&document, || {
        let lines = found.iter().map(|(application, report)| in_words(application, report, members));
        lines.collect::<Vec<_>>().join("\n")
    });
    Ok(())
}

fn in_words(application: &str, report: &RulesReport, members: usize) -> String {
    let active = report.active;
    let mut lines = vec![format!("{} follows version {active} of its rules", raise::subject(application))];
    let next = active.saturating_add(1);
    if let Some(rules) = rules::rules(next).filter(|_| application == raise::LEDGER) {
        lines.push(format!("  version {next}: {}", rules.summary));
    }
    let newest = report.known.values().copied().max().unwrap_or(active);
    let behind = report.known.iter().filter(|(_, known)| **known < next);
    let behind: Vec<&str> = behind.map(|(name, _)| name.as_str()).collect();
    lines.push(match () {
        () if newest <= active => "  no member knows a newer version".to_owned(),
        () if !behind.is_empty() => {
            format!("  before the rules can be raised to version {next}, upgrade {}", behind.join(", "))
        }
        () if report.known.len() < members => {
            let answered = report.known.len();
            format!("  {answered} of {members} members answered, and all of them know version {next}")
        }
        () => {
            let of = if application == raise::LEDGER { "" } else { " --application " };
            format!("  every member knows version {next}; to raise the rules: quorate rules raise{of}{application}")
        }
    });
    lines.join("\n")
}

fn approval_text(target: RaiseTarget, approval: Approval) -> String {
    hex::encode(Raise { target, approvals: vec![approval], declarations: Vec::new() }.to_payload())
}

/// Reads an approval that `rules approve` printed. `text` is either the approval or the path of a
/// file that holds it.
fn read_approval(text: &str) -> Result<Raise> {
    let from_file = text_file::read(text.as_ref(), text_file::MAX_BYTES).ok();
    // Ignore line breaks: mail programs wrap long lines.
    let digits: String = from_file.as_deref().unwrap_or(text).split_whitespace().collect();
    let bytes = hex::decode(digits).ok();
    bytes.and_then(|bytes| Raise::from_payload(&bytes).ok()).ok_or_else(|| {
        let what = format!("{} is not an approval", crate::output::short(text));
        Failure::input(what, "an approval is the output of quorate rules approve, or a file that holds it")
            .fix("create one: quorate rules approve --key FILE")
    })
}

async fn approve(context: &Context, other: Option<&str>, raising: &Raising, dir: Option<PathBuf>) -> Result {
    let (client, key) = match dir {
        None => {
            let context = as_operator(context);
            (context.client(None).await?, context.own_key()?)
        }
        Some(dir) => {
            let config = load_config(&NodeFile { dir, config: None })?;
            let client = context.near(&config, true)?.client(None).await?;
            (client, quorate_node::Keys::load(&config)?.in_use().0.clone())
        }
    };
    let target = match other {
        Some(other) => read_approval(other)?.target,
        None => target(&client, raising.application.as_deref(), raising.valid_for).await?,
    };
    let approval = approval(&client, &target, &key);
    let (version, until, subject) = (target.version, target.until, target.subject());
    let text = approval_text(target, approval);
    let document = json!({
        "schema": "quorate.rules.approve.v1", "approval": text, "version": version, "until_ms": until.0,
    });
    context.output.data(&document, || text.clone());
    context.output.note(format!(
        "this approves version {version} of the rules of {subject}, valid until {}; next: quorate rules \
         raise APPROVAL...",
        time(until.0)
    ));
    Ok(())
}

async fn raise(context: &Context, approvals: &[String], raising: &Raising) -> Result {
    let context = as_operator(context);
    let client = context.client(None).await?;
    let mut given = Vec::new();
    for text in approvals {
        given.push(read_approval(text)?);
    }
    let target = match given.first() {
        Some(first) => first.target.clone(),
        None => target(&client, raising.application.as_deref(), raising.valid_for).await?,
    };
    if let Some(other) = given.iter().find(|other| other.target != target) {
        return Err(Failure::input(
            "the approvals are for different raises",
            format!(
                "one is for version {} until {}, another for version {} until {}",
                target.version,
                time(target.until.0),
                other.target.version,
                time(other.target.until.0)
            ),
        )
        .fix(
            "ask the other operators to approve the same raise as the first operator: quorate rules \
             approve FIRST",
        ));
    }
    let mut approvals: Vec<Approval> = given.into_iter().flat_map(|raise| raise.approvals).collect();
    let own = context.own_key()?;
    if approvals.iter().all(|approval| approval.key != own.public_key()) {
        approvals.push(approval(&client, &target, &own));
    }
    let client = client_of_all_members(&context, &client).await?;
    let raised = async { Ok(raise_with(&client, &target, &approvals).await) };
    let height = with_progress(&context, raised).await??;
    let document = json!({
        "schema": "quorate.rules.raise.v1", "application": target.application, "version": target.version,
        "height": height,
    });
    context.output.data(&document, || {
        let (subject, version, next) = (target.subject(), target.version, height + 1);
        format!("{subject} follows version {version} of its rules from block {next} on")
    });
    Ok(())
}

/// Returns a new client that tries to reach all members. If some member does not answer the
/// existing `client`, the new client also uses the addresses in the ledger's state and in the
/// genesis.
async fn client_of_all_members(context: &Context, client: &Client) -> Result<Client> {
    if statuses(client).await.len() >= usize::from(client.trust().members().count()) {
        return context.client(None).await;
    }
    let seats = recent::newest(client).await?.membership().await?.set.seats;
    let trust = client.trust();
    let hints = trust.genesis().members.iter().map(|member| member.api.clone());
    let mut context = context.clone();
    context.global.endpoint = context.endpoints()?;
    for api in seats.into_iter().map(|seat| seat.api).chain(hints) {
        if !api.is_empty() && !context.global.endpoint.contains(&api) {
            context.global.endpoint.push(api);
        }
    }
    context.global.genesis = context.global.genesis.take().or_else(|| {
        let genesis = Context::local_network()?.join("genesis.toml");
        Some(genesis.display().to_string())
    });
    context.client(None).await
}

pub(super) const DOCUMENTS: &[Document] = &[
    ("rules.approve", &[("approval", "string"), ("version", "integer"), ("until_ms", "integer")], &[]),
    ("rules.raise", &[("application", "string"), ("version", "integer"), ("height", "integer")], &[]),
    ("rules.show", &[("ledger", "hash"), ("rules", "objects")], &[]),
];
