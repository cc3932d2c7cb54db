//! The options, notes and pages that the commands for lists share.

mod documents;
mod listing;

pub(crate) use documents::{Next, Source, Tail};
pub(crate) use listing::Listing;

use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::safe_files;
use crate::schema::{ALL_UNPROVEN, Unproven};
use clap::Args;
use clap::builder::PossibleValue;
use quorate_api::json::Bytes;
use quorate_client::{Access, Client, ClientError, ErrorCode, Pager};
use serde::Serialize;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use utoipa::ToSchema;

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Prefix {
    /// List only names with this prefix
    #[arg(value_name = "PREFIX")]
    begins_with: Option<OsString>,
    /// The same as PREFIX
    #[arg(long, conflicts_with = "begins_with")]
    prefix: Option<OsString>,
}

impl Prefix {
    pub(crate) fn into_vec(self) -> Vec<u8> {
        self.begins_with.or(self.prefix).unwrap_or_default().into_vec()
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Consistency {
    /// What the answer guarantees
    ///
    /// `agreed`: f + 1 members have signed the answer, so it is true and whole. It includes everything that was
    /// committed before the read began. A quorum of replicas must answer.
    ///
    /// `local`: the answer is one replica's word, and may be old or false.
    #[arg(long, value_parser = [PossibleValue::new("agreed").alias("current"), PossibleValue::new("local")],
        default_value = "agreed")]
    consistency: String,
}

impl Consistency {
    pub(crate) fn is_local(&self) -> bool {
        self.consistency == "local"
    }

    /// A handle for the ledger's own lists at this level.
    pub(crate) fn access<'c>(&self, client: &'c Client) -> Access<'c> {
        if self.is_local() { client.access().local() } else { client.access() }
    }

    /// The value of the JSON field `unproven`.
    pub(crate) fn unproven(&self) -> Option<Unproven> {
        self.is_local().then_some(ALL_UNPROVEN)
    }

    /// Fails if a `receipt` is wanted that this level cannot give.
    pub(crate) fn allows(&self, receipt: Option<&Path>) -> Result {
        if receipt.is_none() || !self.is_local() {
            return Ok(());
        }
        Err(Failure::new(ErrorCode::Usage)
            .what("--receipt needs the members' signatures")
            .why("a local read has none")
            .fix("leave out --consistency local"))
    }

    /// The failure of a read at this level.
    pub(crate) fn failure(&self, error: ClientError) -> Failure {
        if self.is_local() { error.into() } else { or_local(error.into()) }
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Part {
    /// List only names that come after this one, in byte order
    #[arg(long, value_name = "NAME")]
    pub(crate) after: Option<OsString>,
    /// Go on in the state after this block, in which an earlier list has reached its --limit. Replicas keep
    /// that state for about two minutes
    #[arg(long, value_name = "BLOCK")]
    at: Option<u64>,
    /// List at most this many entries; without this option, all are listed
    #[arg(long)]
    limit: Option<u32>,
    /// Let a quorum of members sign the list, and write it to this file; `receipt verify` checks it
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) consistency: Consistency,
}

/// A list that a command reads page by page.
pub(crate) struct Pages<T> {
    pager: Pager<T>,
    name: fn(&T) -> &[u8],
    /// The first page, until [`Pages::next`] has returned it.
    first: Option<Vec<T>>,
    /// The name of the last entry that [`Pages::next`] has returned.
    last: Option<Vec<u8>>,
    /// Where to save the list once it has ended.
    receipt: Option<PathBuf>,
}

impl<T> Pages<T> {
    /// Reads the first page of `part`, and says where the list comes from. `name` gives an entry's name.
    pub(crate) async fn begin(
        context: &Context,
        mut pager: Pager<T>,
        Part { after, at, limit, receipt, consistency }: Part,
        name: fn(&T) -> &[u8],
    ) -> Result<(Self, Source)> {
        if let Some(after) = after {
            pager = pager.after(after.into_vec());
        }
        if let Some(height) = at {
            pager = pager.at(height);
        }
        consistency.allows(receipt.as_deref())?;
        if consistency.is_local() {
            pager = pager.local();
        } else if receipt.is_some() {
            pager = pager.for_file();
        }
        // To a pager, 0 means no limit.
        pager = pager.limit(limit.map_or(0, |limit| limit.max(1)));
        let first = pager.next().await.map_err(|error| match consistency.failure(error) {
            failure if at.is_some() && [ErrorCode::StateGone, ErrorCode::TooOld].contains(&failure.code) => {
                failure.only_fix("give --at the block that the first part has printed; or begin the list again; or leave out --at, to go on in a newer state")
            }
            failure => failure,
        })?;
        let source = match pager.gateway().filter(|_| consistency.is_local()) {
            Some((endpoint, _)) => local(context, endpoint, pager.height()),
            None => {
                note_agreed(context, pager.height());
                Source { height: pager.height(), consistency: "agreed", unproven: None }
            }
        };
        let first = Some(first.filter(|_| limit != Some(0)).unwrap_or_default());
        Ok((Self { pager, name, first, last: None, receipt }, source))
    }

    /// The next page; `None` after the last one. An empty list has one empty page, so that it gets its headings.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<T>>> {
        let page = match self.first.take() {
            None => self.pager.next().await?,
            first => first,
        };
        if let Some(last) = page.as_deref().and_then(<[T]>::last) {
            self.last = Some((self.name)(last).to_vec());
        }
        if let Some(path) = self.receipt.take_if(|_| page.is_none()) {
            let statement = self.pager.statement().await?;
            safe_files::write(&path, statement.to_json()).map_err(|error| Failure::io(&path, &error))?;
        }
        Ok(page)
    }

    /// Ends `list`, and says how to go on if it has reached its limit.
    pub(crate) fn end<E: Serialize + ToSchema>(self, context: &Context, list: Listing<'_, E, Tail>) {
        self.end_with(context, list, |last| (shell_word(last), String::new()));
    }

    /// Like [`Pages::end`]. `spell` gives the value of `--after`, and any advice that follows the options.
    pub(crate) fn end_with<E: Serialize + ToSchema>(
        self,
        context: &Context,
        list: Listing<'_, E, Tail>,
        spell: impl FnOnce(&[u8]) -> (String, String),
    ) {
        let last = self.last.filter(|_| self.pager.rest().is_some());
        list.end(&Tail::of(last.as_deref().map(|last| Next::After(Bytes::of(last)))));
        if let Some((last, (after, advice))) = last.as_deref().map(|last| (last, spell(last))) {
            // Apart from its option, such a value would be read as another option.
            let joint = if last.starts_with(b"-") { '=' } else { ' ' };
            note_rest(context, &format!("--after{joint}{after} --at {}{advice}", self.pager.height()));
        }
    }
}

/// Names the level that needs no quorum, if `failure` is the lack of one.
pub(crate) fn or_local(failure: Failure) -> Failure {
    if failure.code != ErrorCode::TooOld {
        return failure;
    }
    failure
        .with_default_fix()
        .fix("or take one gateway's word, which may be old or false: --consistency local")
}

/// Says that a list is one gateway's word, and returns the JSON fields that say the same.
pub(crate) fn local(context: &Context, endpoint: &str, height: u64) -> Source {
    context
        .output
        .note(format!("local: state of {endpoint} at block {height}; not proven, and perhaps not current"));
    Source { height, consistency: "local", unproven: Some(ALL_UNPROVEN) }
}

/// Says that an answer is agreed.
pub(crate) fn note_agreed(context: &Context, height: u64) {
    context.output.note(format!("agreed: f + 1 members have signed this for block {height}"));
}

/// Tells the user how to get the rest of a truncated list: by adding `options`.
pub(crate) fn note_rest(context: &Context, options: &str) {
    context.output.note(format!("the list goes on; to see the next part, add: {options}"));
}
