//! Copies all keys and leases from one server of etcd's protocol to another. Each may be an etcd or a
//! proxy.
//!
//! [`Plan::make`] reads the source once, into a file, and changes nothing. [`Plan::run`] fills the
//! target from that file, compares it, and makes sure that no client has written to the source.

mod error;
mod leases;
mod pace;
mod pages;
mod server;
mod source;
mod spool;
mod target;
mod writing;

pub use error::{Error, Fault, Side};
pub use server::{Access, Server};
pub use target::Misfit;

use futures_util::future::LocalBoxFuture;
use quorate_types::coord::Revision;
use std::fs::File;

use self::leases::Renewals;
use self::source::Source;
use self::target::Target;

/// How far the target's revision should lie above the source's. The gap covers what the source still
/// does after the copy, such as ending leases.
const REVISION_GAP: Revision = 1_000_000;

/// What a copy is busy with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// Reads the source.
    Reading,
    /// Deletes what the target had.
    Emptying,
    /// Writes the target.
    Writing,
    /// Reads the target back.
    Comparing,
}

/// Is told the stage, how many keys it has handled, and how many it will.
pub type Progress<'a> = &'a dyn Fn(Stage, u64, u64);

/// The choices of a copy.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Deletes what the target has, instead of refusing it.
    pub replace: bool,
    /// Lets keys without a lease share creation revisions at an etcd, if their exact order would take long.
    pub loose_order: bool,
    /// Copies a source that demands a password or a certificate even into a ledger that anybody can read.
    pub public: bool,
    /// Copies even into an etcd whose revisions repeat those of the source.
    pub repeat_revisions: bool,
}

/// What a copy would do, or has done.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Summary {
    /// Whether the source is a proxy.
    pub is_from_proxy: bool,
    /// Whether the target is a proxy.
    pub is_to_proxy: bool,
    /// Whether the source was reached with a password or a certificate. Its rules of access are not copied.
    pub is_source_guarded: bool,
    /// The revision at which the source was read.
    pub from_revision: Revision,
    /// The target's revision.
    pub to_revision: Revision,
    /// How many keys are copied.
    pub keys: u64,
    /// The bytes of their names and values.
    pub bytes: u64,
    /// How many leases are copied.
    pub leases: u64,
    /// How many leases have ended at the source meanwhile. They and their keys are left out.
    pub ended_leases: u64,
    /// If not, keys without a lease may share a creation revision with their neighbours in time.
    pub is_order_exact: bool,
    /// The number for `etcdutl snapshot restore --bump-revision`, if the target is an etcd whose
    /// revisions repeat those of the source.
    pub bump_revision: Option<Revision>,
}

/// A source that has been read, and a target that has been checked.
pub struct Plan {
    source: Source,
    target: Target,
    misfits: Vec<Misfit>,
    is_order_exact: bool,
    may_repeat_revisions: bool,
}

impl Plan {
    /// Checks both sides, and changes neither. `spool` is an empty file, which grows to the size of
    /// the source's keys and values. Clients may still be writing to the source.
    ///
    /// # Errors
    /// If a server fails, or the target is unsuitable. What is too large for it is no error yet, but
    /// is listed by [`Plan::misfits`].
    pub fn make(
        from: Server,
        to: Server,
        options: Options,
        spool: File,
        progress: Progress<'_>,
    ) -> LocalBoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let target = Target::inspect(to, &from, options.replace).await?;
            if !options.public {
                target.keeps_secrets_of(&from)?;
            }
            let source = Source::read(from, spool, progress).await?;
            // Most likely the two addresses are swapped.
            if source.spool.len() == 0 && target.keys > 0 {
                return Err(Error::EmptySource);
            }
            let misfits = target.misfits(&source).await?;
            let is_order_exact =
                !options.loose_order || target.server.limits.is_some() || writing::is_quick(&source.spool);
            Ok(Self {
                source,
                target,
                misfits,
                is_order_exact,
                may_repeat_revisions: options.repeat_revisions,
            })
        })
    }

    /// What the target cannot take.
    pub fn misfits(&self) -> &[Misfit] {
        &self.misfits
    }

    /// Checks that no client can take a revision of the target for one of the source.
    ///
    /// # Errors
    /// If the target needs [`Summary::bump_revision`], and the options do not waive that.
    pub fn check_revisions(&self) -> Result<(), Error> {
        let bump = self.summary().bump_revision.filter(|_| !self.may_repeat_revisions);
        bump.map_or(Ok(()), |bump| Err(Error::RepeatsRevisions(bump)))
    }

    /// What the copy would do.
    pub fn summary(&self) -> Summary {
        let Self { source, target, .. } = self;
        let (is_to_proxy, ended) = (target.server.limits.is_some(), source.ended());
        let lost = || ended.iter().map(|id| &source.leases[id]);
        Summary {
            is_from_proxy: source.server.limits.is_some(),
            is_to_proxy,
            is_source_guarded: source.server.is_guarded(),
            from_revision: source.revision,
            to_revision: target.revision,
            keys: source.spool.len() - lost().map(|lease| lease.keys).sum::<u64>(),
            bytes: source.bytes - lost().map(|lease| lease.bytes).sum::<u64>(),
            leases: (source.leases.len() - ended.len()) as u64,
            ended_leases: ended.len() as u64,
            is_order_exact: self.is_order_exact,
            bump_revision: (!is_to_proxy && target.revision <= source.revision)
                .then(|| source.revision.saturating_add(REVISION_GAP)),
        }
    }

    /// Makes the copy. It only reads the source.
    ///
    /// # Errors
    /// If anything does not fit, a server fails, or a client writes to the source. The target may then
    /// hold a part of the copy.
    pub fn run<'a>(&'a self, progress: Progress<'a>) -> LocalBoxFuture<'a, Result<Summary, Error>> {
        Box::pin(async move {
            if !self.misfits.is_empty() {
                return Err(Error::Unfit);
            }
            self.check_revisions()?;
            let (source, to) = (&self.source, &self.target.server);
            source.poll().await?;
            let renewals = Renewals::default();
            let copy = async {
                tokio::select! {
                    filled = self.fill(&renewals, progress) => filled?,
                    error = source.guard() => return Err(error),
                }
                source.confirm().await?;
                leases::revoke(to, source.ended()).await?;
                Ok(Summary { to_revision: to.revision().await?, ..self.summary() })
            };
            tokio::select! {
                copied = copy => copied,
                error = renewals.keep_alive(to, source) => Err(error),
            }
        })
    }

    async fn fill(&self, renewals: &Renewals, progress: Progress<'_>) -> Result<(), Error> {
        let (source, to) = (&self.source, &self.target.server);
        self.target.empty(progress).await?;
        self.target.advance(source.revision).await?;
        let live = source.leases.iter().filter(|(id, _)| !source.has_ended(**id));
        renewals.grant(to, live.map(|(id, lease)| (*id, lease.ttl_s))).await?;
        writing::write(to, source, self.is_order_exact, progress).await?;
        let (revision, total) = (to.revision().await?, source.spool.len());
        source.poll().await?;
        let report = |done| progress(Stage::Comparing, done, total);
        match source.spool.first_difference(to, revision, &source.ended(), &report).await? {
            Some(key) => Err(Error::Differs(key)),
            None => Ok(()),
        }
    }
}
