//! `quorate role`: shows and changes what clients may read and write, and how much they may add.

mod change;
pub(super) mod show;

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::roles::Right;
use crate::governance::wait::Wait;
use crate::pages::Consistency;
use crate::schema::Schema;
use crate::{budget, names};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand};
use quorate_types::roles::{Budget, KeyRange, Permission, Verb};
use quorate_types::{limits, operation, rules};

/// What `revoke` takes in place of a right, to remove every grant.
const ALL: &str = "all";

const RIGHTS: &str = "Rights:\n  read RANGE     read the keys, topics and leases in the range\n  write RANGE    \
                      read and write keys\n  append RANGE   write topics, without reading them\n  lock RANGE     \
                      read and write leases\n  call           send transactions to a whole application\n\nA range \
                      is KEY, PREFIX* or FROM..TO, without TO itself. \\xNN stands for any byte. With --app or \
                      --all-apps, read and write may go without a range, and then cover everything.";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Add a right to a role
    ///
    /// Roles only add rights. Every key has the role `default`, so a grant matters only if that role
    /// does not allow the same.
    #[command(after_help = format!(
        "Examples:\n  quorate role allow acme write 'acme/*'\n  quorate role allow acme call --app tokens\n  \
         quorate role allow auditor read --all-apps\n\n{RIGHTS}"
    ))]
    Allow {
        /// Name of the role. A role exists once you use its name
        role: String,
        /// What to allow
        #[arg(value_parser = PossibleValuesParser::new(verbs()))]
        right: String,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        wait: Wait,
    },
    /// Remove a right from a role, or all its rights
    ///
    /// Name the right as `role allow` did. The command changes nothing if the role would keep the
    /// right through a wider grant.
    #[command(
        after_help = "Examples:\n  quorate role revoke acme write 'acme/*'\n  quorate role revoke default all"
    )]
    Revoke {
        /// Name of the role
        role: String,
        /// What to revoke; `all` removes every grant, but not the budget
        #[arg(value_parser = PossibleValuesParser::new(verbs().chain([ALL])))]
        right: String,
        #[command(flatten)]
        scope: Scope,
        /// Remove the grant even though a wider one still allows the same
        #[arg(long)]
        keep_wider: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Give a role to clients or operators
    Give(Holders),
    /// Take a role from clients or operators
    Take(Holders),
    /// Set how many bytes each client with a role may add to the ledger per day
    ///
    /// A client has the largest budget among its roles. That of `default` is at first unlimited, that
    /// of other roles zero. An operator has at least 64 MiB. An open ledger has no budgets.
    #[command(
        after_help = "Examples:\n  quorate role budget default 100MiB\n  quorate role budget importer unlimited"
    )]
    Budget {
        /// Name of the role
        role: String,
        /// Bytes per day, with B, KiB, MiB, GiB or TiB; or `unlimited`
        #[arg(value_parser = budget::parse)]
        size: Budget,
        #[command(flatten)]
        wait: Wait,
    },
    /// List the roles with their budgets and rights
    List {
        #[command(flatten)]
        consistency: Consistency,
    },
    /// Show a role's rights and budget, and who has the role
    Show {
        /// Name of the role
        role: String,
        #[command(flatten)]
        consistency: Consistency,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Holders {
    /// Name of the role
    role: String,
    /// Name or key of each client or operator, or a file with the key
    #[arg(required = true, value_name = "CLIENT")]
    clients: Vec<String>,
    #[command(flatten)]
    wait: Wait,
}

/// Where a right applies.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Scope {
    /// KEY, PREFIX* or FROM..TO; quote it, so that the shell leaves it alone
    #[arg(value_parser = KeyRange::parse)]
    range: Option<KeyRange>,
    /// Application in which the right applies; by default that of the genesis
    #[arg(long, value_name = "NAME", value_parser = application)]
    app: Option<String>,
    /// Apply the right to all applications, future ones included
    #[arg(long, conflicts_with_all = ["app", "range"])]
    all_apps: bool,
}

fn verbs() -> impl Iterator<Item = &'static str> {
    Verb::ALL.iter().map(|verb| verb.name())
}

fn application(name: &str) -> Result<String, String> {
    names::check_new(name).map(|()| name.to_owned()).map_err(|failure| failure.headline().to_owned())
}

impl Scope {
    fn is_given(&self) -> bool {
        self.range.is_some() || self.app.is_some() || self.all_apps
    }

    /// The right that `verb` gives in this scope. `own` is the application of the genesis.
    fn right(self, verb: &str, own: &str) -> Result<Right> {
        let verb = *Verb::ALL.iter().find(|known| known.name() == verb).expect("clap has checked the verb");
        let refuse = |what: String, why: &str, fix: &str| Err(Failure::input(what, why).fix(fix));
        let app = (!self.all_apps).then(|| self.app.clone().unwrap_or_else(|| own.to_owned()));
        match (verb, &self.range) {
            (Verb::Call, _) if self.range.is_some() || !self.is_given() => {
                let fix = "name only the application: call --app NAME";
                return refuse(
                    "call needs an application, and no range".to_owned(),
                    "it covers a whole application",
                    fix,
                );
            }
            (Verb::Append | Verb::Lock, None) => {
                let fix = "add KEY, 'PREFIX*' or FROM..TO; '*' covers all";
                return refuse(
                    format!("{verb} needs a range"),
                    "it concerns some topics or leases of kv",
                    fix,
                );
            }
            _ if !self.is_given() => {
                let fix = "add KEY, 'PREFIX*' or FROM..TO; to cover everything, add --app NAME or --all-apps";
                return refuse(
                    format!("{verb} needs a range"),
                    "a forgotten range must not cover everything",
                    fix,
                );
            }
            _ => {}
        }
        let Some(right) = Right::stated(Permission { app, verb, range: self.range }) else {
            let fix = format!("if the ledger has added it: --app {}", operation::APP);
            return refuse(
                format!("{verb} applies only to kv"),
                "no other application has topics or leases",
                &fix,
            );
        };
        let most = rules::newest().roles.map_or(0, |rules| rules.max_bound_bytes);
        let range = &right.grants[0].range;
        if range.to.iter().chain([&range.from]).any(|bound| bound.len() > most) {
            let why = format!("its ends may have about {} bytes each", most - 1);
            return refuse("the range is too long".to_owned(), &why, "use a shorter prefix: 'PREFIX*'");
        }
        Ok(right)
    }
}

pub(crate) async fn run(context: &Context, command: Command) -> Result {
    match &command {
        // A program can make roles with names that these commands would not choose. They must still
        // be able to undo that.
        Command::Revoke { role, .. }
        | Command::Take(Holders { role, .. })
        | Command::Budget { role, size: Budget(0), .. }
        | Command::Show { role, .. }
            if (1..=limits::MAX_NAME_BYTES).contains(&role.len()) => {}
        Command::Allow { role, .. }
        | Command::Revoke { role, .. }
        | Command::Give(Holders { role, .. })
        | Command::Take(Holders { role, .. })
        | Command::Budget { role, .. }
        | Command::Show { role, .. } => names::check_new(role)?,
        Command::List { .. } => {}
    }
    match command {
        Command::Allow { role, right, scope, wait } => {
            change::allow(&wait.onto(context), &role, &right, scope).await
        }
        Command::Revoke { role, right, scope, wait, .. } if right == ALL => {
            change::revoke_all(&wait.onto(context), &role, &scope).await
        }
        Command::Revoke { role, right, scope, keep_wider, wait } => {
            change::revoke(&wait.onto(context), &role, (&right, scope), keep_wider).await
        }
        Command::Give(holders) => change::give_or_take(context, &holders, true).await,
        Command::Take(holders) => change::give_or_take(context, &holders, false).await,
        Command::Budget { role, size, wait } => change::budget(&wait.onto(context), role, size).await,
        Command::List { consistency } => show::list(context, &consistency).await,
        Command::Show { role, consistency } => show::one(context, &role, &consistency).await,
    }
}

pub(super) const DOCUMENTS: &[Schema] = &[show::ROLE_LIST.schema(), show::ROLE_SHOW.schema()];
