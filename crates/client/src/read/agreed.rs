//! Lists and queries that f + 1 members have signed (X8).

mod asking;

use crate::checks::{at_most, named};
use crate::client::Client;
use crate::error::Error;
use crate::failures::Failures;
use quorate_api::v1;
use quorate_api::v1::question::What;
use quorate_types::{FailReason, limits};
use std::fmt;

/// The longest prefix, cursor or name in a question.
const MAX_NAME_BYTES: usize = u16::MAX as usize;

/// Reads the pages of one list, each signed by f + 1 members. [`Client::agreed_pager`] makes one.
///
/// Each page is whole, and includes every write that was acknowledged before the pager was made. Members
/// answer from their newest states, so two pages may come from different blocks.
#[derive(Debug)]
pub struct AgreedPager {
    client: Client,
    height: u64,
    pages: u64,
    /// Whether all pages so far come from the block at `height`.
    is_exact: bool,
}

/// All keys with a prefix, as f + 1 members have signed them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AgreedListing {
    /// The keys with their values, in key order.
    pub entries: Vec<AgreedEntry>,
    /// Every page comes from this block or a later one.
    pub height: u64,
    /// Whether the list is known to be the state after one block.
    pub is_snapshot: bool,
}

/// A key of an [`AgreedListing`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AgreedEntry {
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// The block and the index of the transaction that set the value. Only `kv` records them.
    pub revision: Option<(u64, u32)>,
}

/// What a call would do, as f + 1 members have signed it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AgreedAnswer {
    /// The call has seen this block or a later one.
    pub height: u64,
    /// Why the call would fail. `None` if it would commit.
    pub failure: Option<FailReason>,
    /// The output, or the text of the failure.
    pub output: Vec<u8>,
}

/// No f + 1 members have signed the same answer in time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NoAgreement {
    /// How many members must agree.
    pub needed: usize,
    /// How many members have signed any answer.
    pub members: usize,
    /// What went wrong with the others. May be empty.
    pub problems: Failures,
}

impl NoAgreement {
    /// What happened.
    pub fn what(&self) -> String {
        format!("no {} members have signed the same answer", self.needed)
    }

    /// The likely cause.
    pub fn why(&self) -> String {
        let cause = match self.members >= self.needed {
            true => "the answers differ, because the data changes quickly or the answer depends on the time",
            false => "too few members have signed an answer",
        };
        Failures::from_iter([cause.into(), self.problems.clone()]).into()
    }

    /// What the user can do.
    pub fn fix(&self) -> &'static str {
        match self.members >= self.needed {
            true => "ask again, or for fewer entries; call a contract if its answer never stays the same",
            false => "start or upgrade the missing members, and name the gateways of all",
        }
    }
}

impl fmt::Display for NoAgreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; {}", self.what(), self.why(), self.fix())
    }
}

impl std::error::Error for NoAgreement {}

impl AgreedPager {
    pub(crate) const fn new(client: Client, height: u64) -> Self {
        Self { client, height, pages: 0, is_exact: true }
    }

    /// Every page comes from this block or a later one. A certificate proves that the block exists.
    pub const fn height(&self) -> u64 {
        self.height
    }

    /// Whether the pages so far are known to come from one block.
    pub const fn is_snapshot(&self) -> bool {
        self.pages <= 1 || self.is_exact
    }

    /// Asks all members for one page, again and again until f + 1 agree or the client's timeout passes.
    ///
    /// # Errors
    /// [`Error::NoAgreement`] at the timeout, or once too many nodes have refused. Also if the client
    /// may not read the page, or the members have pruned its entries.
    pub async fn page(&mut self, what: What) -> Result<v1::Answer, Error> {
        let (name, after) = match &what {
            What::Keys(scan) | What::Leases(scan) => (&scan.prefix, scan.after.as_ref()),
            What::Topics(page) => (&page.prefix, Some(&page.after)),
            What::App(scan) => {
                named("the application's name", scan.app.as_bytes(), limits::MAX_APP_BYTES)?;
                (&scan.prefix, scan.after.as_ref())
            }
            What::TopicEntries(read) => (&read.topic, None),
            What::Call(call) => (&call.sender, None),
        };
        at_most("the prefix or name", name.len().max(after.map_or(0, Vec::len)), MAX_NAME_BYTES)?;
        let (answer, is_exact) = asking::agree(&self.client, what, self.height).await?;
        (self.pages, self.is_exact) = (self.pages + 1, self.is_exact && is_exact);
        Ok(answer)
    }

    /// Reads all pages of keys. `what` makes the question for the page after a cursor.
    pub(crate) async fn all(
        mut self,
        what: impl Fn(Option<Vec<u8>>) -> What,
    ) -> Result<AgreedListing, Error> {
        let (mut entries, mut after) = (Vec::new(), None);
        loop {
            let page = self.page(what(after)).await?;
            entries.extend(page.entries.into_iter().map(
                |v1::KvEntry { key, value, height, index, .. }| AgreedEntry {
                    key,
                    value,
                    revision: (height > 0).then_some((height, index)),
                },
            ));
            if !page.more {
                return Ok(AgreedListing { entries, height: self.height, is_snapshot: self.is_snapshot() });
            }
            after = Some(page.next);
        }
    }
}
