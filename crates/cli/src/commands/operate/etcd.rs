//! `quorate etcd copy`: moves keys and leases between an etcd and a proxy.

mod failures;

use crate::context::Context;
use crate::escape::quoted;
use crate::failure::Result;
use crate::output::Output;
use crate::progress::Progress;
use crate::schema::Document;
use crate::text_files;
use clap::{Args, Subcommand};
use failures::{failure, unfit};
use indicatif::{HumanBytes, HumanCount};
use quorate_api::json::Bytes;
use quorate_proxy::etcd::copy::{Access, Error, Misfit, Options, Plan, Server, Side, Stage, Summary};
use serde::Serialize;
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use utoipa::ToSchema;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Copy all keys and leases from an etcd to a proxy, or from a proxy to an etcd
    #[command(after_help = "Stop all writers first. The copy only reads FROM, and keeps its contents in a \
                            temporary file under TMPDIR meanwhile.\n\nExit codes: 0 copied, or fits; 4 a client \
                            has written, or TO is not empty; 5 something does not fit; 7 a server does not \
                            answer; 8 a password or certificate is refused\n\nExamples:\n  quorate etcd copy \
                            --check old:2379 127.0.0.1:2379\n  quorate etcd copy https://old:2379 \
                            127.0.0.1:2379 --from-cacert ca.crt --from-cert client.crt --from-key client.key")]
    Copy(Arguments),
}

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The server that has the data: HOST:PORT, https://HOST:PORT or unix:PATH
    from: String,
    /// The server that gets it, which must be empty
    to: String,
    /// Only say whether everything fits; clients may go on writing
    #[arg(long)]
    check: bool,
    /// First delete all keys and leases of TO
    #[arg(long)]
    replace: bool,
    /// Copy into a ledger that anybody can read, although FROM takes a password or a certificate
    #[arg(long)]
    public: bool,
    /// Copy into an etcd whose revisions repeat those of FROM, although resumed watches can then miss changes
    #[arg(long)]
    repeat_revisions: bool,
    /// Fill an etcd faster: beyond 10,000 revisions, let keys without a lease share creation revisions
    #[arg(long)]
    loose_order: bool,
    /// Keep the exact order of creation, which is the default
    #[arg(long, hide = true, conflicts_with = "loose_order")]
    exact_order: bool,
    /// CA certificates (PEM) to trust for FROM
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<PathBuf>,
    /// Client certificate (PEM) for FROM
    #[arg(long, value_name = "FILE")]
    from_cert: Option<PathBuf>,
    /// Private key (PEM) of --from-cert, unless that file has it
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
    /// User of FROM
    #[arg(long, value_name = "NAME", requires = "from_password_file")]
    from_user: Option<String>,
    /// File whose only line is the password of --from-user; - for stdin
    #[arg(long, value_name = "FILE", requires = "from_user")]
    from_password_file: Option<PathBuf>,
    /// CA certificates (PEM) to trust for TO
    #[arg(long, value_name = "FILE")]
    to_cacert: Option<PathBuf>,
    /// Client certificate (PEM) for TO
    #[arg(long, value_name = "FILE")]
    to_cert: Option<PathBuf>,
    /// Private key (PEM) of --to-cert, unless that file has it
    #[arg(long, value_name = "FILE", requires = "to_cert")]
    to_key: Option<PathBuf>,
    /// User of TO
    #[arg(long, value_name = "NAME", requires = "to_password_file")]
    to_user: Option<String>,
    /// File whose only line is the password of --to-user; - for stdin
    #[arg(long, value_name = "FILE", requires = "to_user")]
    to_password_file: Option<PathBuf>,
}

impl Arguments {
    fn access(&self, side: Side) -> Result<Access> {
        let (address, user, [cacert, cert, key, password]) = if side == Side::Source {
            (
                &self.from,
                &self.from_user,
                [&self.from_cacert, &self.from_cert, &self.from_key, &self.from_password_file],
            )
        } else {
            (&self.to, &self.to_user, [&self.to_cacert, &self.to_cert, &self.to_key, &self.to_password_file])
        };
        let read = |path: &Option<PathBuf>| path.as_deref().map(text_files::read).transpose();
        let mut access = Access::default();
        access.address.clone_from(address);
        access.trusted = read(cacert)?.map(String::into_bytes);
        let key = read(key)?.unwrap_or_default();
        access.identity = read(cert)?.map(|cert| format!("{cert}\n{key}").into_bytes());
        access.login = user.clone().zip(password.as_deref().map(text_files::password).transpose()?);
        Ok(access)
    }
}

/// What `etcd copy` has copied, or with `--check` would copy.
#[derive(Serialize, ToSchema)]
pub(super) struct Copied {
    /// `copied`, `fits` or `does-not-fit`.
    outcome: &'static str,
    from: CopySide,
    to: CopySide,
    keys: u64,
    /// The bytes of the keys and their values.
    bytes: u64,
    leases: u64,
    /// Leases that have ended at the source meanwhile, and are left out with their keys.
    ended_leases: u64,
    /// If false, keys without a lease may share a creation revision with their neighbours in time.
    exact_order: bool,
    /// The number for `etcdutl snapshot restore --bump-revision`, if the target needs that.
    bump_revision: Option<i64>,
    /// Whether the source was reached with a password or a certificate. Its users and roles are not copied.
    drops_access_rules: bool,
    misfits: Vec<CopyMisfit>,
}

#[derive(Serialize, ToSchema)]
struct CopySide {
    address: String,
    /// `etcd` or `proxy`.
    kind: &'static str,
    revision: i64,
}

/// A key or a lease that the target cannot take. With neither, it is the source as a whole.
#[derive(Serialize, ToSchema)]
struct CopyMisfit {
    #[schema(required)]
    key: Option<Bytes>,
    /// In hex, as etcdctl writes it.
    lease: Option<String>,
    why: String,
}

pub(crate) const ETCD_COPY: Document<Copied> = Document::new("etcd.copy");

pub(super) async fn run(context: &Context, Command::Copy(arguments): &Command) -> Result {
    let (from, to) = (arguments.access(Side::Source)?, arguments.access(Side::Target)?);
    let spool = tempfile::tempfile().map_err(|error| failure(error.into()))?;
    let from = Server::connect(Side::Source, from, context.global.timeout).await.map_err(failure)?;
    let to = Server::connect(Side::Target, to, context.global.timeout).await.map_err(failure)?;
    let mut options = Options::default();
    (options.replace, options.loose_order) =
        (arguments.replace, arguments.loose_order && !arguments.exact_order);
    (options.public, options.repeat_revisions) = (arguments.public, arguments.repeat_revisions);

    let bars = Bars { output: context.output, stage: Cell::new(None), bar: RefCell::new(None) };
    let progress = |stage, done, total| bars.show(stage, done, total);
    let plan = Plan::make(from, to, options, spool, &progress).await;
    bars.clear();
    let plan = plan.map_err(failure)?;
    if let Some(first) = plan.misfits().first() {
        report(context.output, arguments, "does-not-fit", &plan.summary(), plan.misfits());
        return Err(unfit(&describe(first), plan.misfits().len() - 1));
    }
    if arguments.check {
        report(context.output, arguments, "fits", &plan.summary(), &[]);
        if let Err(Error::RepeatsRevisions(bump)) = plan.check_revisions() {
            let next = "next: raise the target's revision, by restoring it from a snapshot of its own";
            context.output.note(format!("{next}:\n  {}", restore(bump)));
        }
        return Ok(());
    }
    plan.check_revisions().map_err(failure)?;
    let copied = plan.run(&progress).await;
    bars.clear();
    let again =
        "the copy has not changed the source, but the target may hold a part: repeat it with --replace";
    let summary = copied.map_err(|error| failure(error).fix(again))?;
    report(context.output, arguments, "copied", &summary, &[]);
    Ok(())
}

/// The command that raises the revision of an etcd.
fn restore(bump: i64) -> String {
    format!("etcdutl snapshot restore FILE --bump-revision {bump} --mark-compacted")
}

/// One progress bar for each stage.
struct Bars {
    output: Output,
    stage: Cell<Option<Stage>>,
    bar: RefCell<Option<Progress>>,
}

impl Bars {
    fn show(&self, stage: Stage, done: u64, total: u64) {
        if self.stage.replace(Some(stage)) != Some(stage) {
            self.clear();
        }
        let doing = match stage {
            Stage::Reading => "reading",
            Stage::Emptying => "deleting",
            Stage::Writing => "writing",
            _ => "comparing",
        };
        self.bar.borrow_mut().get_or_insert_with(|| Progress::keys(self.output, doing, total)).at(done);
    }

    fn clear(&self) {
        if let Some(bar) = self.bar.take() {
            bar.finish();
        }
    }
}

/// A key in a sentence. Only the beginning of a long one is shown.
fn named(key: &[u8]) -> String {
    const MOST: usize = 200;
    if key.len() <= MOST {
        return format!("key {}", quoted(key));
    }
    let whole =
        key[..MOST].utf8_chunks().next().map(|chunk| chunk.valid().len()).filter(|whole| whole + 4 > MOST);
    format!("key {}...", quoted(&key[..whole.unwrap_or(MOST)]))
}

fn describe(misfit: &Misfit) -> String {
    match (&misfit.key, misfit.lease) {
        (Some(key), _) => format!("{}: {}", named(key), misfit.why),
        (None, Some(id)) => format!("lease {id:016x}: {}", misfit.why),
        (None, None) => misfit.why.clone(),
    }
}

fn report(
    output: Output,
    arguments: &Arguments,
    outcome: &'static str,
    summary: &Summary,
    misfits: &[Misfit],
) {
    let side = |address: &String, is_proxy, revision| CopySide {
        address: address.clone(),
        kind: if is_proxy { "proxy" } else { "etcd" },
        revision,
    };
    let listed = |misfit: &Misfit| CopyMisfit {
        key: misfit.key.as_deref().map(Bytes::of),
        lease: misfit.lease.map(|id| format!("{id:016x}")),
        why: misfit.why.clone(),
    };
    let copied = Copied {
        outcome,
        from: side(&arguments.from, summary.is_from_proxy, summary.from_revision),
        to: side(&arguments.to, summary.is_to_proxy, summary.to_revision),
        keys: summary.keys,
        bytes: summary.bytes,
        leases: summary.leases,
        ended_leases: summary.ended_leases,
        exact_order: summary.is_order_exact,
        bump_revision: summary.bump_revision,
        drops_access_rules: summary.is_source_guarded,
        misfits: misfits.iter().map(listed).collect(),
    };
    output.data(&ETCD_COPY.of(&copied), || copied.text(misfits));
    if summary.is_source_guarded {
        let next = match summary.is_to_proxy {
            true => "A proxy gives every client that it admits all rights of its key: run one for each role",
            false => "Set up the target's own before clients connect",
        };
        output.note(format!("warning: the source's users and roles are not copied. {next}"));
    }
}

impl Copied {
    fn text(&self, misfits: &[Misfit]) -> String {
        let count = |number: u64, thing| {
            format!("{} {thing}{}", HumanCount(number), if number == 1 { "" } else { "s" })
        };
        let side = |side: &CopySide| format!("{} {}, revision {}", side.kind, side.address, side.revision);
        let mut lines = vec![("from", side(&self.from)), ("to", side(&self.to))];
        lines.extend(misfits.iter().map(|misfit| ("misfit", describe(misfit))));
        if misfits.is_empty() {
            let (keys, leases) = (count(self.keys, "key"), count(self.leases, "lease"));
            lines.push((self.outcome, format!("{keys} of {}, {leases}", HumanBytes(self.bytes))));
        }
        if self.ended_leases > 0 {
            lines.push(("ended", format!("{} at the source meanwhile", count(self.ended_leases, "lease"))));
        }
        lines.iter().map(|(label, text)| format!("{label:8}{text}")).collect::<Vec<_>>().join("\n")
    }
}
