//! `quorate app`: lists, adds and upgrades applications, and reads the state of one other than `kv`.

mod documents;
mod keys;

use crate::checks::{application, has_past};
use crate::commands::ledger::contract::Switch;
use crate::commands::ledger::kv::deliver;
use crate::commands::ledger::receipt::{PastValue, write_proof};
use crate::context::Context;
use crate::escape::{shell_word, shown};
use crate::failure::{Failure, Result};
use crate::governance::council::Council;
use crate::governance::progress::More;
use crate::governance::roles::addition_of;
use crate::governance::roles::outlook::is_coord_upgraded;
use crate::governance::wait::Wait;
use crate::moment;
use crate::names::{self, word};
use crate::pages::Consistency;
use crate::schema::{Schema, Time};
use crate::watch::{EventId, Feed, Watch};
use clap::Subcommand;
use documents::{APP_GET, APP_KEYS, APP_LIST, APP_WATCH, Application, Applications, Got, Pair};
use quorate_client::{Client, ErrorCode, Moment, Selector};
use quorate_types::roles::LedgerChange;
use quorate_types::{StateKey, coord, operation};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum App {
    /// Read a key of the application's state
    ///
    /// The answer includes everything that was committed before the read began. It comes with a
    /// proof signed by a quorum of replicas. If stdout is a file or a pipe, the command writes
    /// exactly the bytes of the value.
    #[command(
        after_help = "Examples:\n  quorate app get \"seat 7A\"\n  quorate app get --hex 62616c616e63652f01"
    )]
    Get {
        /// Key
        #[arg(value_name = "KEY")]
        name: OsString,
        /// Application or contract; by default, the application of the genesis
        #[arg(long, value_name = "NAME")]
        app: Option<String>,
        /// KEY is written in hex, with two digits for each byte
        #[arg(long)]
        hex: bool,
        /// Read the key as it was after a past block or time: 812, 2027-01-15, friday, '2h ago'
        ///
        /// Members sign the answer. A day means its end. Days and times are in UTC, unless they have an offset.
        #[arg(long, value_name = "BLOCK|TIME", value_parser = moment::parse)]
        at: Option<Moment>,
        /// Write the proof of the answer to this file; `receipt verify` checks it
        #[arg(long, value_name = "FILE")]
        receipt: Option<PathBuf>,
    },
    /// List the keys of the application's state in order, with their values
    ///
    /// The list is the state after one block. By default, f + 1 members sign it, and it includes everything
    /// that was committed before.
    #[command(
        after_help = "Examples:\n  quorate app keys --app tokens balance/\n  quorate app keys --hex 62616c --limit 10"
    )]
    Keys(keys::Keys),
    /// Print writes to the keys of a contract as they are committed
    ///
    /// The watch needs only the right to read what it watches. It also shows what a contract writes for a message from
    /// another. Members know the writes since their upgrade to release 0.5.
    #[command(after_help = "Example:\n  quorate app watch --app tokens --prefix balance/")]
    Watch {
        /// Key; by default, all keys
        #[arg(value_name = "KEY", conflicts_with = "prefix")]
        name: Option<OsString>,
        /// Watch all keys with this prefix
        #[arg(long)]
        prefix: Option<OsString>,
        /// Application or contract; by default, the application of the genesis
        #[arg(long, value_name = "NAME")]
        app: Option<String>,
        /// KEY and --prefix are written in hex, with two digits for each byte
        #[arg(long)]
        hex: bool,
        #[command(flatten)]
        watch: Watch,
    },
    /// Add a built-in application to the ledger, for good
    ///
    /// A ledger whose genesis names another application can thus gain keys, topics and locks (kv).
    /// `quorate proxy` needs coord. You sign as an operator.
    #[command(after_help = "Example:\n  quorate app add kv --key operator.pem")]
    Add {
        /// Name of a built-in application: kv or coord
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Let an older coord store values of up to 1.5 MiB, and take over an etcd's data
    ///
    /// `app add coord` includes the upgrade, so only a ledger that got coord from an earlier release
    /// needs this. The upgrade is for good. You sign as an operator.
    #[command(after_help = "Example:\n  quorate app upgrade coord --key operator.pem")]
    Upgrade {
        /// Name of the application: coord
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// List the ledger's applications
    List(Consistency),
    #[command(flatten)]
    Switch(Switch),
}

pub(crate) async fn run(context: &Context, command: App) -> Result {
    match command {
        App::Get { name, app, hex, at, receipt } => get(context, (app, name), hex, (at, receipt)).await,
        App::Watch { name, prefix, app, hex, watch: options } => {
            let is_exact = name.is_some();
            let key = key_from(name.or(prefix).unwrap_or_default().into_vec(), hex, "key")?;
            watch(context, app, (&key, is_exact), &options).await
        }
        App::Keys(asked) => keys::run(context, asked).await,
        App::Add { name, wait } => {
            names::check_new(&name)?;
            let council = Council::meet(&wait.onto(context)).await?;
            council.decide_on_roles(addition_of(&name)).await
        }
        App::Upgrade { name, wait } => {
            let council = Council::meet(&wait.onto(context)).await?;
            if name == coord::APP && is_coord_upgraded(&council.client, council.settings.height).await? {
                council.report_done("coord is upgraded already", More::Roles { warnings: Vec::new() });
                return Ok(());
            }
            council.decide_on_roles(vec![LedgerChange::UpgradeApplication(name)]).await
        }
        App::List(consistency) => list(context, &consistency).await,
        App::Switch(switch) => switch.run(context).await,
    }
}

async fn list(context: &Context, consistency: &Consistency) -> Result {
    let client = context.client(None).await?;
    let listed = consistency.access(&client).application_listing().await;
    let (found, height) = listed.map_err(|error| consistency.failure(error))?;
    let names = Vec::from_iter(found.into_iter().map(|(name, _)| name));
    let trust = client.trust();
    let origin = |name: &String| if *name == trust.genesis().app { "genesis" } else { "added" };
    let applications =
        names.iter().map(|name| Application { name: name.clone(), origin: origin(name) }).collect();
    let unproven = crate::governance::note_source(context, consistency, height);
    let document = APP_LIST.of(&Applications { height, applications, unproven });
    let rows: Vec<_> = names.iter().map(|name| vec![word(name), origin(name).to_owned()]).collect();
    context.output.table(&document, "applications", &["NAME", "ORIGIN"], &rows);
    Ok(())
}

/// The bytes of a key on the command line. `what` is the noun for the error.
pub(super) fn key_from(given: Vec<u8>, is_hex: bool, what: &str) -> Result<Vec<u8>> {
    if !is_hex {
        return Ok(given);
    }
    hex::decode(&given).map_err(|error| {
        Failure::input(format!("with --hex, the {what} must consist of hex digits"), error.to_string())
            .fix("write two digits for each byte, or leave --hex out")
    })
}

/// The application in whose state a command reads a key or prefix. `for_kv` is the command that does the same for `kv`.
async fn other_than_kv(client: &Client, named: Option<String>, key: &[u8], for_kv: &str) -> Result<String> {
    let app = application(client, named).await?;
    coord::check_leaf(&client.trust().genesis().app, &app, key).map_err(|why| {
        Failure::input(format!("no record of coord begins with {}", shown(key)), why.to_string())
            .fix("for example: etcdctl get KEY")
    })?;
    if app != operation::APP {
        return Ok(app);
    }
    Err(Failure::input(
        "the command names no application other than kv",
        "quorate app reads the state of other applications",
    )
    .fix(format!("read its keys: {for_kv}"))
    .fix("or name a contract: --app NAME"))
}

async fn get(
    context: &Context,
    (app, name): (Option<String>, OsString),
    hex: bool,
    (at, receipt): (Option<Moment>, Option<PathBuf>),
) -> Result {
    let key = key_from(name.into_vec(), hex, "key")?;
    let client = context.client(None).await?;
    let application = other_than_kv(&client, app, &key, "quorate kv get KEY").await?;
    let state_key = StateKey::Of(&application, &key);
    let (value, (height, time), signers, why_absent) = if let Some(at) = at {
        let mut past = PastValue::read(context, &client, (state_key, at), receipt.as_deref()).await?;
        let value = past.stated.rows.pop().and_then(|row| row.value);
        (value, (past.stated.height, past.stated.time), past.signers, past.why_absent())
    } else {
        let read = client.read_current(&[state_key]).await?;
        receipt.map_or(Ok(()), |path| write_proof(&client, &state_key, &read, &path))?;
        let (header, signers) = (&read.state.header, read.state.certificate.signatures.len());
        let why = format!("proven absent in block {} by {signers} members", header.height);
        (read.leaf(0).map(<[u8]>::to_vec), (header.height.get(), header.time), signers, why)
    };
    let Some(value) = value else {
        return Err(Failure::new(ErrorCode::NotFound)
            .what(format!("the application {application} has no key {}", shown(&key)))
            .why(why_absent)
            .fix("check the key: the source code of the application says which keys it sets"));
    };
    let got =
        Got { application, pair: Pair::of(&key, &value), height, block_time: Time::of(time.0), signers };
    context.output.value(&APP_GET.of(&got), &value);
    Ok(())
}

async fn watch(
    context: &Context,
    app: Option<String>,
    (key, is_exact): (&[u8], bool),
    options: &Watch,
) -> Result {
    let client = context.client(None).await?;
    let app = other_than_kv(&client, app, key, "quorate kv watch KEY").await?;
    has_past(&app)?;
    let selector = Selector { is_exact, ..Selector::prefix(StateKey::Of(&app, key)) };
    let subject =
        format!("app watch --app {app} {}{}", if is_exact { "" } else { "--prefix " }, shell_word(key));
    let feed = Feed::open(context, &client, options, subject).await?;
    let changes = client.watch(selector, feed.height()).into();
    deliver((context, &client), (feed, changes), (&APP_WATCH, None), false).await
}

pub(super) const DOCUMENTS: &[Schema] =
    &[APP_GET.schema(), APP_KEYS.schema(), APP_LIST.schema(), APP_WATCH.schema_with::<EventId>()];
