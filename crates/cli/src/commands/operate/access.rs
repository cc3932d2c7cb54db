//! `quorate client` and `quorate operator`: show and change who may do what.

mod add;
mod documents;
pub(crate) mod file;
pub(in crate::commands) mod keys;
mod show;
mod taken_names;

use super::card::Card;
use super::proposal::{self, Group};
use crate::commands::ledger::reader;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::council::{self, Council};
use crate::governance::overrides::Risks;
use crate::governance::progress::{ACCESS_CHANGE, More};
use crate::governance::wait::Wait;
use crate::governance::{current, decide, settle, submit_call, words};
use crate::names::word;
use crate::options::duration;
use crate::pages::Consistency;
use crate::schema::Schema;
use clap::{Args, Subcommand, ValueEnum};
use documents::{CLIENT_LIST, CLIENT_ROTATE, CLIENT_SHOW, OPERATOR_LIST, Rotated};
use quorate_crypto::public_key_to_text;
use quorate_types::time::millis;
use quorate_types::{AccessChange, ErrorCode, NamedKey, PublicKey, RegistryMode};
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Access {
    /// Register clients, so that they can send transactions
    ///
    /// A client has the rights of its roles, and of the role `default`. The command returns when all
    /// reachable gateways accept transactions from the new clients.
    #[command(
        after_help = "Examples:\n  quorate client add shop qpk1... --role shop --key operator.pem\n  quorate client add \
                            --file clients.csv --key operator.pem\n\nThe file has a client on each line: \
                            NAME,KEY. Spreadsheets save such files as CSV. It may have a title, and the \
                            heading name,key. A line that begins with # adds nobody."
    )]
    Add {
        /// Name of the client
        #[arg(required_unless_present = "file", requires = "public")]
        name: Option<String>,
        /// Public key of the client, as `quorate key show` prints it, a file with the key, or a member's card
        #[arg(value_name = "KEY")]
        public: Option<String>,
        /// File with one NAME,KEY line for each client, or - to read stdin. Clients that are
        /// already registered are skipped, even if they are frozen or have replaced their key
        #[arg(long, conflicts_with = "name")]
        file: Option<PathBuf>,
        #[command(flatten)]
        form: file::Form,
        /// Give this role to each new client, in the same proposal; may be repeated
        #[arg(long = "role", value_name = "ROLE")]
        roles: Vec<String>,
        /// Accept a name that another client has, or that looks the same
        #[arg(long)]
        allow_same_name: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Permanently remove a client, including its current and former keys
    Remove {
        /// Name or key of the client
        client: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Refuse the transactions of a client until it is unfrozen
    Freeze {
        /// Name or key of the client
        client: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Accept the transactions of a frozen client again
    ///
    /// The ledger then also accepts unexpired transactions that were signed during the freeze. So
    /// if a thief may have signed with the client's key, remove the client instead.
    Unfreeze {
        /// Name or key of the client
        client: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Replace your own client key
    ///
    /// You sign the change with the old key (--key). The old key can sign transactions for one more
    /// hour. A client can replace its key once an hour.
    #[command(
        after_help = "Example:\n  quorate key new --out next.pem\n  quorate client rotate --to next.pem \
                            --key shop.pem"
    )]
    Rotate {
        /// File with the client's new private key
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
        /// Revoke the old key immediately
        #[arg(long)]
        at_once: bool,
        /// The client's published reader key, which the new key then signs. Without this, nobody can seal values for
        /// the client until it publishes again
        #[arg(long, value_name = "FILE")]
        open: Option<PathBuf>,
    },
    /// List the keys of all clients, sorted by name
    List {
        /// List former keys: the keys of removed clients, and keys that were replaced
        #[arg(long)]
        former: bool,
        #[command(flatten)]
        consistency: Consistency,
    },
    /// Show the access rights of a key, with its roles, its budget and its use. For a removed client,
    /// show which block removed it. The answer has a proof signed by a quorum of members
    Show {
        /// Name or key of the client or operator, or a file with the key
        client: String,
        /// Write the proof of the registration to this file; `receipt verify` checks it
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Operators {
    /// List the operators, the settings that they control, and the pending proposals
    List {
        #[command(flatten)]
        consistency: Consistency,
    },
    /// Add an operator, who can then propose and approve changes
    ///
    /// The same proposal raises the approvals to a majority of the operators, unless they are higher.
    Add {
        /// Name of the operator
        name: String,
        /// Public key of the operator, as `quorate key show` prints it, a file with the key, or a member's card
        #[arg(value_name = "KEY")]
        public: String,
        /// Add the key as a spare for an existing operator, given by name or key. An operator who
        /// approves with several keys counts only once
        #[arg(long, value_name = "OPERATOR")]
        spare_of: Option<String>,
        /// How many operators must approve each change afterwards; by default at least a majority, and
        /// unchanged for a spare key
        #[arg(long, value_name = "NUMBER")]
        approvals: Option<u16>,
        /// Accept a name that another operator has, or that looks the same
        #[arg(long)]
        allow_same_name: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Remove an operator's key, and the proposals that this key has signed
    ///
    /// The operator's other keys stay valid, which is right for a lost key. If the person leaves,
    /// add --all-keys.
    Remove {
        /// Name or key of the operator
        operator: String,
        /// Remove every key of this person, including spare keys
        #[arg(long)]
        all_keys: bool,
        /// How many operators must approve each change afterwards; unchanged by default
        #[arg(long, value_name = "NUMBER")]
        approvals: Option<u16>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Set how many operators must approve each change
    Approvals {
        /// The number of approvals that a change needs
        number: u16,
        #[command(flatten)]
        wait: Wait,
    },
    /// Change who may read and write, or how long members wait for a primary
    Set {
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        wait: Wait,
    },
    /// The same as `proposal approve`
    Approve {
        /// Id of the proposal, from `proposal list`
        id: String,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        risks: Risks,
    },
    /// The same as `proposal withdraw`
    Withdraw {
        /// Id of the proposal, from `proposal list`
        id: String,
    },
}

#[derive(Clone, Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Settings {
    /// Who may read and write
    #[arg(long, value_enum, value_name = "MODE")]
    pub(crate) registry: Option<Registry>,
    /// The same as --registry private
    #[arg(long, conflicts_with_all = ["registry", "open"])]
    private: bool,
    /// The same as --registry open
    #[arg(long, conflicts_with = "registry")]
    open: bool,
    /// How long members wait for a primary before they replace it
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) view_timeout: Option<Duration>,
    /// Upper limit for the view timeout. The timeout starts at --view-timeout and doubles after
    /// each failed view change
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) view_timeout_max: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Registry {
    /// Only registered clients and operators may write; anyone may read
    Closed,
    /// Only registered clients and operators may write or read
    Private,
    /// Anyone may write and read
    Open,
}

impl From<Registry> for RegistryMode {
    fn from(mode: Registry) -> Self {
        match mode {
            Registry::Closed => Self::Closed,
            Registry::Private => Self::Private,
            Registry::Open => Self::Open,
        }
    }
}

pub(crate) async fn run(context: &Context, command: Access) -> Result {
    match command {
        Access::Add { name, public, file, form, roles, allow_same_name, wait } => {
            let list = match (name, public, file) {
                (Some(name), Some(public), _) => {
                    file::List::of(vec![named_key(context, name, &public, |card| card.client)?])
                }
                (_, _, Some(file)) => file::read(&file, &form)?,
                _ => unreachable!("clap requires a name with a key, or a file"),
            };
            add::run(&wait.onto(context), &list, &roles, allow_same_name).await
        }
        Access::Remove { client, wait } => {
            let council = Council::meet_urgently(&wait.onto(context)).await?;
            change_client(context, &council, &client, AccessChange::RemoveClient).await
        }
        Access::Freeze { client, wait } => {
            let council = Council::meet_urgently(&wait.onto(context)).await?;
            change_client(context, &council, &client, AccessChange::FreezeClient).await
        }
        Access::Unfreeze { client, wait } => {
            let council = Council::meet(&wait.onto(context)).await?;
            change_client(context, &council, &client, AccessChange::UnfreezeClient).await
        }
        Access::Rotate { to, at_once, open } => rotate(context, &to, at_once, open.as_deref()).await,
        Access::List { former, consistency } => show::clients(context, former, &consistency).await,
        Access::Show { client, receipt } => show::client(context, &client, receipt.as_deref()).await,
    }
}

pub(crate) async fn run_operators(context: &Context, command: Operators) -> Result {
    match command {
        Operators::List { consistency } => show::operators(context, &consistency).await,
        Operators::Approve { id, wait, risks } => {
            proposal::approve(&risks.onto(wait.onto(context)), &id, None, Group::MemberOrOperator).await
        }
        Operators::Withdraw { id } => proposal::withdraw(context, &id, Group::MemberOrOperator).await,
        Operators::Add { name, public, spare_of, approvals, allow_same_name, wait } => {
            let context = &wait.onto(context);
            let operator = named_key(context, name, &public, |card| card.operator)?;
            let council = Council::meet(context).await?;
            let other = spare_of.map(|other| keys::operator(context, &council.operators, &other));
            let spare_of = other.transpose()?;
            if !allow_same_name {
                taken_names::check_operator(&council, &operator, spare_of).await?;
            }
            let new = std::slice::from_ref(&operator);
            // A client may have an operator's name, so nothing depends on this list.
            let clients = taken_names::clients_like(context, council.access(), new).await.unwrap_or_default();
            taken_names::warn_of_shared(context, new, clients.iter().map(|client| &client.name));
            let change = AccessChange::AddOperator { operator, spare_of };
            council.decide_on_operators(vec![change], approvals, None).await
        }
        Operators::Remove { operator, all_keys, approvals, wait } => {
            remove_operator(&wait.onto(context), &operator, all_keys, approvals).await
        }
        Operators::Approvals { number, wait } => {
            decide(&wait.onto(context), AccessChange::SetApprovals(number)).await
        }
        Operators::Set { settings, wait } => set(&wait.onto(context), &settings).await,
    }
}

/// Removes the key that `operator` names or, with `all_keys`, every key of that person.
async fn remove_operator(
    context: &Context,
    operator: &str,
    all_keys: bool,
    approvals: Option<u16>,
) -> Result {
    let council = Council::meet(context).await?;
    if all_keys {
        let keys = keys::of_person(context, &council, operator).await?;
        return council
            .decide_on_operators(
                keys.into_iter().map(AccessChange::RemoveOperator).collect(),
                approvals,
                None,
            )
            .await;
    }
    let key = keys::operator(context, &council.operators, operator)?;
    let change = AccessChange::RemoveOperator(key);
    let remaining = words::remaining(&key, &[change.clone().into()], &council.operators);
    let remaining: Vec<String> = remaining.iter().map(|other| public_key_to_text(&other.key)).collect();
    council
        .decide_on_operators(
            vec![change],
            approvals,
            Some(More::Removal { remaining_keys: remaining.clone() }),
        )
        .await?;
    if let Some(other) = remaining.first() {
        context.output.note(format!("to remove the person: quorate operator remove {other} --all-keys"));
    }
    Ok(())
}

async fn set(context: &Context, settings: &Settings) -> Result {
    let council = Council::meet(context).await?;
    let mut changes = Vec::new();
    let short = settings.private.then_some(Registry::Private).or(settings.open.then_some(Registry::Open));
    changes.extend(settings.registry.or(short).map(|mode| AccessChange::SetRegistry(mode.into())));
    let (first, longest) = (settings.view_timeout.map(millis), settings.view_timeout_max.map(millis));
    if first.is_some() || longest.is_some() {
        let now = match first.and(longest) {
            Some(_) => council.settings.view_timeouts,
            None => current(context, &council.client).await?.settings().await?.view_timeouts,
        };
        changes.push(AccessChange::SetViewTimeouts {
            first_ms: first.unwrap_or(now.first_ms),
            longest_ms: longest.unwrap_or(now.longest_ms),
        });
    }
    council.decide_all(changes).await
}

/// `public` is a key, a file with one, or a member's card, of which `part` then takes one.
fn named_key(context: &Context, name: String, public: &str, part: fn(Card) -> NamedKey) -> Result<NamedKey> {
    file::check_name(&name).map_err(|why| {
        Failure::input(why, "other people must be able to read and type the name").fix("choose another name")
    })?;
    let key = match Card::in_file(std::path::Path::new(public)) {
        Some(card) => part(card?).key,
        None => keys::public_key(context, public)?,
    };
    Ok(NamedKey { name, key })
}

async fn change_client(
    context: &Context,
    council: &Council,
    name: &str,
    change: impl FnOnce(PublicKey) -> AccessChange,
) -> Result {
    let key = keys::client(context, council.access(), name).await?;
    let record = council.access().rights_of(&[key]).await?.pop().and_then(|rights| rights.record);
    if let Some(record) = record.filter(|record| record.removed) {
        return Err(Failure::new(ErrorCode::ChangeRefused)
            .what(format!("client {} was removed in block {}", word(&record.name), record.changed))
            .why("removal is permanent, and none of the client's keys can write")
            .fix(
                "to let the same user write again, add a client with another key: quorate client add NAME \
                 KEY",
            ));
    }
    let change = change(key);
    // The removal of a stolen key must not fail for a warning.
    if matches!(change, AccessChange::RemoveClient(_))
        && council.access().contracts().await.is_ok_and(|all| !all.is_empty())
    {
        context.output.note(
            "warning: tokens and other holdings in contracts stay with a removed client; docs/operate/theft.md \
             says how to recover them",
        );
    }
    council.decide(change).await
}

async fn rotate(context: &Context, to: &Path, at_once: bool, open: Option<&Path>) -> Result {
    let client = context.client(None).await?;
    council::need_rules(client.access().settings().await?.rules, council::POSSIBLE)?;
    let next = context.read_key(to).map_err(|failure| match to.exists() {
        true => failure,
        false => failure.only_fix("create the next key first: quorate key new --out FILE"),
    })?;
    let (old, new) = (context.own_key()?.public_key(), next.public_key());
    if old == new {
        return Err(Failure::input(
            format!("{} holds the key that is already in use", to.display()),
            "the next key must differ from the current key",
        )
        .fix("create the next key: quorate key new --out FILE"));
    }
    let reader = reader::Rotation::plan(context, &client, open).await?;
    crate::fences::check(&client).await?;
    let done = submit_call(context, client.access().rotate_to(&next, at_once)).await?;
    let height = done.verified.height;
    settle(context, &client, height.get()).await;
    let document = CLIENT_ROTATE.of(&Rotated {
        key: public_key_to_text(&new),
        height: height.get(),
        replaced: public_key_to_text(&old),
    });
    context.output.data(&document, || {
        let old = if at_once { "the old key is revoked" } else { "the old key expires in an hour" };
        format!("sign with {} from now on; {old}", to.display())
    });
    let mut with_next = context.clone();
    with_next.global.key = Some(to.to_owned());
    reader.finish(&with_next).await
}

pub(super) const DOCUMENTS: &[Schema] = &[
    ACCESS_CHANGE.schema(),
    CLIENT_LIST.schema(),
    CLIENT_ROTATE.schema(),
    CLIENT_SHOW.schema(),
    OPERATOR_LIST.schema(),
];
