//! Opens a copy, and reads what its other users all need: its head, its blocks and its state.

use crate::cell::{Cell, Row};
use crate::db::{Access, Database, Location, Scan};
use crate::error::{Error, Result, wrong};
use crate::layout::{self, BLOCKS, HEAD, LEAVES, Layout};
use crate::rows;
use quorate_ledger::genesis_header;
use quorate_ledger::tree::{Tree, TreeBuilder};
use quorate_proof::{ProvenState, TrustRoot};
use quorate_types::{BlockCertificate, Handover, Header, LedgerId, LedgerTime, Seq};

/// How many bytes of leaves go into a tree at once.
const STEP_BYTES: usize = 256 << 10;
/// How long a confirmation shows that a follower runs. It confirms every five seconds.
const FOLLOWED_MS: u64 = 15_000;

/// A connection to the database that holds the copy of one ledger, or is to hold it.
pub struct LedgerCopy {
    pub(crate) db: Box<dyn Database>,
    ledger: Option<LedgerId>,
}

/// How far a copy reaches. Only [`LedgerCopy::check`] proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// The last block.
    pub height: Seq,
    /// The time of that block.
    pub time: LedgerTime,
    /// The block with whose state the copy has begun; 0 for the genesis.
    pub base: Seq,
    /// When a follower last knew the copy to be current, by its own clock.
    pub confirmed_ms: Option<u64>,
    pub(crate) handovers: Vec<Handover>,
    pub(crate) layout: Layout,
}

impl Head {
    /// Whether the view `activity` shows who has given a key its lifetime.
    pub fn shows_lifetimes(&self) -> bool {
        self.layout != Layout::First
    }

    pub(crate) fn first_row(header: &Header, handovers: &[Handover]) -> Row {
        let (height, ledger) = (Cell::from(header.height.get()), Cell::Text(header.ledger.to_string()));
        let handovers = Cell::Bytes(quorate_codec::encode(&handovers.to_vec()));
        vec![
            Cell::Int(layout::VERSION),
            ledger,
            height.clone(),
            header.time.0.into(),
            height,
            Cell::Null,
            handovers,
        ]
    }

    fn from_row(row: &[Cell]) -> Option<Self> {
        Some(Self {
            height: Seq::new(row[2].unsigned()?),
            time: LedgerTime(row[3].unsigned()?),
            base: Seq::new(row[4].unsigned()?),
            confirmed_ms: row[5].unsigned(),
            handovers: quorate_codec::decode(row[6].bytes()?).ok()?,
            layout: Layout::of(row[0].int()?)?,
        })
    }

    /// `trust` with the members of all epochs in the copy.
    pub(crate) fn extend(&self, trust: &TrustRoot) -> Result<TrustRoot> {
        // `trust` would skip the handovers of epochs that it knows already.
        let mut trust =
            TrustRoot::from_genesis(trust.genesis().clone()).expect("the genesis was accepted before");
        for handover in &self.handovers {
            trust
                .follow(handover)
                .map_err(|error| wrong(HEAD.name, format!("a handover is invalid: {error}")))?;
        }
        Ok(trust)
    }
}

/// Checks a header as a proof file's is checked.
pub(crate) fn verify(trust: &TrustRoot, header: &Header, certificate: &BlockCertificate) -> Result {
    let (links, leaves) = (Vec::new(), Vec::new());
    let proof = ProvenState { header: header.clone(), links, certificate: certificate.clone(), leaves };
    proof.verify(trust, &[]).map_err(|error| wrong(BLOCKS.name, format!("block {}: {error}", header.height)))
}

impl LedgerCopy {
    /// Opens the copy of `ledger` for reading; with `None`, that of any ledger.
    ///
    /// # Errors
    /// If the database cannot be reached, or the file does not exist.
    pub fn reader(location: &Location, ledger: impl Into<Option<LedgerId>>) -> Result<Self> {
        Ok(Self::of(location.open(Access::Read)?, ledger))
    }

    /// Opens the copy of `ledger` for a follower. Makes an empty file if there is none.
    ///
    /// # Errors
    /// If the database cannot be reached.
    pub fn writer(location: &Location, ledger: LedgerId) -> Result<Self> {
        Ok(Self::of(location.open(Access::Write)?, ledger))
    }

    pub(crate) fn of(db: Box<dyn Database>, ledger: impl Into<Option<LedgerId>>) -> Self {
        Self { db, ledger: ledger.into() }
    }

    /// Tries to become the copy's only follower, until this value is dropped. Call [`LedgerCopy::head`] first, so
    /// that a database that holds something else stays as it was.
    ///
    /// Where no lock can be had, it yields to a follower that has confirmed the copy lately, and after `since_ms`.
    ///
    /// # Errors
    /// If the database fails.
    pub fn try_lock(&mut self, since_ms: u64, now_ms: u64) -> Result<bool> {
        let is_free = self.db.try_lock()?;
        if !is_free || !self.lacks_lock() {
            return Ok(is_free);
        }
        let confirmed = self.head()?.and_then(|head| head.confirmed_ms);
        Ok(confirmed.is_none_or(|time_ms| time_ms <= since_ms || time_ms.abs_diff(now_ms) > FOLLOWED_MS))
    }

    /// Whether [`LedgerCopy::try_lock`] has succeeded without a lock. Other writers then take each
    /// [`Follower::confirm`](crate::Follower::confirm) for a sign of a running follower.
    pub fn lacks_lock(&self) -> bool {
        self.db.lacks_lock()
    }

    /// Changes nothing, but fails where a write would. That is cheaper to learn before the state is read.
    ///
    /// # Errors
    /// If the database refuses to write to the copy.
    pub fn try_write(&mut self) -> Result {
        if self.head()?.is_none() {
            return Ok(());
        }
        self.db.begin(Access::Write)?;
        self.db.change("update head set height = height where 1 = 0", &[])?;
        self.db.run("commit")
    }

    /// `None` if the database is still empty.
    ///
    /// # Errors
    /// If the database fails, or holds something else than a copy of this ledger.
    pub fn head(&mut self) -> Result<Option<Head>> {
        self.db.begin(Access::Read)?;
        let head = self.read_head()?;
        self.db.run("commit").map(|()| head)
    }

    fn read_head(&mut self) -> Result<Option<Head>> {
        if self.db.is_empty()? {
            return Ok(None);
        }
        let foreign = || Error::Foreign("it has tables, but no table head of a copy".to_owned());
        if !self.db.has_head()? {
            return Err(foreign());
        }
        let found = self.db.rows("select layout, ledger from head limit 2", &[])?;
        let [row] = &found[..] else { return Err(wrong(HEAD.name, "it must have one row")) };
        let (layout, ledger) = row[0].int().zip(row[1].text()).ok_or_else(foreign)?;
        if Layout::of(layout).is_none() {
            return Err(Error::Layout(layout));
        }
        if self.ledger.is_some_and(|wanted| ledger != wanted.to_string()) {
            return Err(Error::OtherLedger(ledger.to_owned()));
        }
        let found = self.db.rows(&format!("select {} from head", HEAD.list("")), &[])?;
        found
            .first()
            .and_then(|row| Head::from_row(row))
            .map(Some)
            .ok_or_else(|| wrong(HEAD.name, "its row is malformed"))
    }

    /// Begins to read one snapshot.
    pub(crate) fn snapshot(&mut self) -> Result<Head> {
        self.db.begin(Access::Read)?;
        self.read_head()?.ok_or(Error::Empty)
    }

    /// A block that the copy must have.
    pub(crate) fn block(&mut self, height: Seq) -> Result<(Header, Option<BlockCertificate>)> {
        let query = format!("select {} from blocks where height = $1", BLOCKS.list(""));
        let found = self.db.rows(&query, &[height.get().into()])?;
        let block = found.first().and_then(|row| rows::signed_header(row));
        block.ok_or_else(|| wrong(BLOCKS.name, format!("block {height} is missing or was changed")))
    }

    /// The last header, proven. `trust` must know the copy's epochs.
    pub(crate) fn last_header(&mut self, head: &Head, trust: &TrustRoot) -> Result<Header> {
        if self.db.number("max(height) from blocks")? != head.height.get() || head.base > head.height {
            return Err(wrong("head and blocks", "they end at different blocks"));
        }
        let header = if head.height == Seq::ZERO {
            genesis_header(trust.genesis())?
        } else {
            let (header, certificate) = self.block(head.height)?;
            if header.epoch.get() != head.handovers.len() as u64 {
                return Err(wrong("head and blocks", "they end in different epochs"));
            }
            let certificate =
                certificate.ok_or_else(|| wrong(BLOCKS.name, "the last block has no certificate"))?;
            verify(trust, &header, &certificate).map(|()| header)?
        };
        if header.time == head.time {
            Ok(header)
        } else {
            Err(wrong(HEAD.name, "its time is not that of the last block"))
        }
    }

    /// Builds the state beside the `empty` tree, and checks it against `header`. `progress` gets the
    /// number of leaves that were read, and of all.
    pub(crate) fn tree(
        &mut self,
        empty: &Tree,
        header: &Header,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Tree> {
        let total = self.db.number("count(*) from leaves")?;
        let (mut builder, mut scan) = (TreeBuilder::beside(empty), Scan::of(&LEAVES));
        let (mut step, mut bytes, mut done) = (Vec::new(), 0, 0);
        while let Some(row) = scan.next(&mut *self.db)? {
            bytes += Cell::size_of(&row);
            // With its own hash, no key can occur twice, and a follower finds the row.
            match <[Cell; 4]>::try_from(row) {
                Ok([Cell::Bytes(hash), Cell::Bytes(key), Cell::Bytes(value), _])
                    if hash == quorate_crypto::sparse::key_hash(&key).0 =>
                {
                    step.push((key, value))
                }
                _ => return Err(wrong(LEAVES.name, "a key does not have its hash")),
            }
            if bytes >= STEP_BYTES || scan.peek(&mut *self.db)?.is_none() {
                (done, bytes) = (done + step.len() as u64, 0);
                builder.add(std::mem::take(&mut step))?;
                progress(done, total);
            }
        }
        let tree = builder.finish()?;
        if tree.root() == header.state_root {
            Ok(tree)
        } else {
            Err(wrong(LEAVES.name, format!("they are not the state after block {}", header.height)))
        }
    }
}
