//! Pages of lists and changes, and answers to queries, which f + 1 members sign (X8). One signer is correct, so a page is true
//! and whole.

use crate::changes::{Changes, Row};
use crate::read_index::Nonce;
use crate::trust::TrustRoot;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier, sha256};
use quorate_types::layout::{LayoutError, Reader, Writer};
use quorate_types::{
    Digest, FailReason, LedgerId, LedgerTime, Members, PublicKey, ReplicaId, Seq, Signature,
};

/// What a page answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// The first page of a list.
    Leaves(Leaves),
    /// What a call of a contract would do.
    Call(Call),
    /// One page of a topic's entries, with their authors.
    Entries(Entries),
    /// The first page of what some blocks have done.
    Changes(Changes),
}

/// Asks for entries of a topic. Each is a [`Row`]. One from before a reopening has 0 as its time and its position in
/// the block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entries {
    /// The topic's name.
    pub topic: Vec<u8>,
    /// The index of the first entry.
    pub from: u64,
    /// The most rows, or 0 for any number.
    pub limit: u32,
}

/// Asks for the leaves of the state that have not expired, in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leaves {
    /// Only the state keys that begin with these bytes.
    pub prefix: Vec<u8>,
    /// Only this state key and greater ones.
    pub from: Vec<u8>,
    /// The most rows, or 0 for any number.
    pub limit: u32,
    /// Whether to leave the values out. A key of `kv` keeps its revision and its expiry.
    pub without_values: bool,
    /// Whether `prefix` is a whole key, so that longer keys are left out.
    pub is_exact: bool,
}

impl Leaves {
    /// Asks for the leaf of one state key.
    pub fn exactly(key: Vec<u8>) -> Self {
        Self { prefix: key, is_exact: true, ..Self::default() }
    }
}

/// Asks what a call would do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Random bytes. An answer may depend on the time, so an old one must not pass for a new one.
    pub nonce: Nonce,
    /// The caller.
    pub sender: PublicKey,
    /// The contract's name.
    pub contract: String,
    /// The request to the contract.
    pub payload: Vec<u8>,
}

impl Call {
    /// The first byte of the answer if the ledger has no such contract. Otherwise that byte is 0 for a commit,
    /// or the reason of the failure, and the output follows.
    pub const NO_CONTRACT: u8 = u8::MAX;

    /// The failure that such a byte stands for. A correct member has given it, so an unknown one comes from newer rules.
    pub fn failure(reason: u8) -> Option<FailReason> {
        (reason != 0).then(|| FailReason::from_code(reason).unwrap_or(FailReason::Application))
    }
}

impl Question {
    /// The bytes that a request carries, and whose hash the members sign.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        match self {
            Self::Leaves(Leaves { prefix, from, limit, without_values, is_exact }) => writer
                .u8(1)
                .u8(u8::from(*without_values) | u8::from(*is_exact) << 1)
                .u32(*limit)
                .long(prefix)
                .long(from),
            Self::Call(Call { nonce, sender, contract, payload }) => {
                writer.u8(2).fixed(nonce).fixed(&sender.0).long(contract.as_bytes()).long(payload)
            }
            Self::Entries(Entries { topic, from, limit }) => writer.u8(3).u32(*limit).u64(*from).long(topic),
            Self::Changes(asked) => asked.write(writer.u8(4)),
        }
        .finish()
    }

    /// Decodes a question.
    ///
    /// # Errors
    /// If `bytes` are not the encoding of exactly one.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let question = match reader.u8()? {
            1 => {
                let flags =
                    Some(reader.u8()?).filter(|flags| *flags < 4).ok_or(LayoutError::Invalid("flag"))?;
                Self::Leaves(Leaves {
                    without_values: flags & 1 != 0,
                    is_exact: flags & 2 != 0,
                    limit: reader.u32()?,
                    prefix: reader.long()?.to_vec(),
                    from: reader.long()?.to_vec(),
                })
            }
            2 => Self::Call(Call {
                nonce: reader.array()?,
                sender: PublicKey(reader.array()?),
                contract: str::from_utf8(reader.long()?)
                    .map_err(|_| LayoutError::Invalid("name"))?
                    .to_owned(),
                payload: reader.long()?.to_vec(),
            }),
            3 => Self::Entries(Entries {
                limit: reader.u32()?,
                from: reader.u64()?,
                topic: reader.long()?.to_vec(),
            }),
            4 => Self::Changes(Changes::read(&mut reader)?),
            _ => return Err(LayoutError::Invalid("kind of question")),
        };
        reader.end().map(|()| question)
    }

    /// The question for what follows `page`, which answers this one. `None` at the end of a list, and at its limit.
    pub fn after(&self, page: &Page) -> Option<Self> {
        let asked = match self {
            Self::Leaves(asked) => asked,
            Self::Changes(asked) => return asked.after(&page.next).map(Self::Changes),
            Self::Entries(asked @ Entries { limit: 0, .. }) => {
                let from = Some(u64::from_be_bytes(page.next[..].try_into().ok()?))
                    .filter(|from| *from > asked.from)?;
                return Some(Self::Entries(Entries { from, ..asked.clone() }));
            }
            Self::Entries(_) | Self::Call(_) => return None,
        };
        let limit = match asked.limit {
            0 => 0,
            limit => limit.checked_sub(page.leaves().count().try_into().ok()?).filter(|left| *left > 0)?,
        };
        (!page.next.is_empty())
            .then(|| Self::Leaves(Leaves { from: page.next.clone(), limit, ..asked.clone() }))
    }
}

/// The certified block whose state a page shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Anchor {
    /// The block's height. 0 stands for the genesis.
    pub height: Seq,
    /// The block's time.
    pub time: LedgerTime,
    /// The hash of the block's header.
    pub header_hash: Digest,
}

/// The answer to a [`Question`]. It follows from the question and the anchor's state, so members make equal pages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Keys and leaves, each after its length, or the result of a call.
    pub rows: Vec<u8>,
    /// Where the list goes on: the key of a leaf, the index of an entry, or [`Changes::next_at`].
    /// Empty at its end.
    pub next: Vec<u8>,
}

impl Page {
    /// The domain separation tag.
    pub const TAG: &'static str = "quorate/page/v1";

    /// The keys and leaves of a page that answers anything but a [`Call`]. An error is the last item.
    pub fn leaves(&self) -> impl Iterator<Item = Result<(&[u8], &[u8]), LayoutError>> {
        let mut rest = Some(Reader::new(&self.rows));
        std::iter::from_fn(move || {
            let mut reader = rest.take().filter(|reader| !reader.is_at_end())?;
            let row = reader.long().and_then(|key| Ok((key, reader.long()?)));
            rest = row.is_ok().then_some(reader);
            Some(row)
        })
    }

    /// The rows of a page that answers [`Changes`] or [`Entries`].
    ///
    /// # Errors
    /// If a row is malformed.
    pub fn changes(&self) -> Result<Vec<Row>, LayoutError> {
        self.leaves().map(|row| Row::read(row?)).collect()
    }

    /// The bytes that the members of the latest epoch in `trust` sign with their transport keys.
    pub fn signed_bytes(&self, trust: &TrustRoot, anchor: &Anchor, question: &[u8]) -> Vec<u8> {
        self.bytes_for((trust.ledger(), trust.members()), (anchor, question))
    }

    fn bytes_for(
        &self,
        (ledger, members): (LedgerId, &Members),
        (anchor, question): (&Anchor, &[u8]),
    ) -> Vec<u8> {
        Writer::tagged(Self::TAG)
            .fixed(&ledger.0)
            .u64(members.epoch().get())
            .u64(anchor.height.get())
            .u64(anchor.time.0)
            .fixed(&anchor.header_hash.0)
            .fixed(&sha256(question).0)
            .fixed(&sha256(&self.rows).0)
            .fixed(&sha256(&self.next).0)
            .finish()
    }

    /// Whether `vote` is a signature on `signed_bytes` by one of the `members`, and not by a standby (P2).
    pub fn is_vote(
        members: &Members,
        signed_bytes: &[u8],
        (member, signature): (ReplicaId, Signature),
    ) -> bool {
        members.get(member).filter(|_| members.counts(member)).is_some_and(|signer| {
            let claim = Claim::new(signer.transport, signed_bytes.to_vec(), signature, Rule::Strict);
            Ed25519Verifier.verify(&[claim]) == [true]
        })
    }

    /// Whether `votes` are f + 1 valid ones for this page, by members of the latest epoch.
    pub fn is_agreed(
        &self,
        trust: &TrustRoot,
        asked: (&Anchor, &[u8]),
        votes: &[(ReplicaId, Signature)],
    ) -> bool {
        self.is_signed((trust.ledger(), trust.members()), asked, (votes, trust.members().quorums().weak()))
    }

    /// Whether `votes`, in ascending order of their members, are at least `needed` valid ones for this page.
    pub fn is_signed(
        &self,
        signers: (LedgerId, &Members),
        asked: (&Anchor, &[u8]),
        (votes, needed): (&[(ReplicaId, Signature)], usize),
    ) -> bool {
        let signed_bytes = self.bytes_for(signers, asked);
        votes.len() >= needed
            && votes.is_sorted_by(|one, next| one.0 < next.0)
            && votes.iter().all(|vote| Self::is_vote(signers.1, &signed_bytes, *vote))
    }
}

#[cfg(test)]
pub(crate) mod tests;
