//! Pages of lists and answers to queries, which f + 1 members sign (X8). One signer is correct, so a page is true
//! and whole.

use crate::read_index::Nonce;
use crate::trust::TrustRoot;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier, sha256};
use quorate_types::layout::{LayoutError, Reader, Writer};
use quorate_types::{Digest, LedgerTime, PublicKey, ReplicaId, Seq, Signature};

/// What a page answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// The first page of a list.
    Leaves(Leaves),
    /// What a call of a contract would do.
    Call(Call),
    /// One page of a topic's entries, with their authors.
    Entries(Entries),
}

/// Asks for entries of a topic. In a row, the key is the entry's index, in 8 bytes. The leaf is the height of its
/// block, in 8 bytes, then the id and the sender of its transaction, and then the entry.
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
}

impl Question {
    /// The bytes that a request carries, and whose hash the members sign.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        match self {
            Self::Leaves(Leaves { prefix, from, limit, without_values }) => {
                writer.u8(1).u8((*without_values).into()).u32(*limit).long(prefix).long(from)
            }
            Self::Call(Call { nonce, sender, contract, payload }) => {
                writer.u8(2).fixed(nonce).fixed(&sender.0).long(contract.as_bytes()).long(payload)
            }
            Self::Entries(Entries { topic, from, limit }) => writer.u8(3).u32(*limit).u64(*from).long(topic),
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
            1 => Self::Leaves(Leaves {
                without_values: reader.u8()?.try_into().map_err(|_| LayoutError::Invalid("flag"))?,
                limit: reader.u32()?,
                prefix: reader.long()?.to_vec(),
                from: reader.long()?.to_vec(),
            }),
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
            _ => return Err(LayoutError::Invalid("kind of question")),
        };
        reader.end().map(|()| question)
    }

    /// The question for what follows `page`, which answers this one. `None` at the end of a list, and at its limit.
    pub fn after(&self, page: &Page) -> Option<Self> {
        let Self::Leaves(asked) = self else { return None };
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
    /// The key of the row with which the list goes on. Empty at its end.
    pub next: Vec<u8>,
}

impl Page {
    /// The domain separation tag.
    pub const TAG: &'static str = "quorate/page/v1";

    /// The keys and leaves of a page that answers [`Leaves`] or [`Entries`]. An error is the last item.
    pub fn leaves(&self) -> impl Iterator<Item = Result<(&[u8], &[u8]), LayoutError>> {
        let mut rest = Some(Reader::new(&self.rows));
        std::iter::from_fn(move || {
            let mut reader = rest.take().filter(|reader| !reader.is_at_end())?;
            let row = reader.long().and_then(|key| Ok((key, reader.long()?)));
            rest = row.is_ok().then_some(reader);
            Some(row)
        })
    }

    /// The bytes that the members of the latest epoch in `trust` sign with their transport keys.
    pub fn signed_bytes(&self, trust: &TrustRoot, anchor: &Anchor, question: &[u8]) -> Vec<u8> {
        Writer::tagged(Self::TAG)
            .fixed(&trust.ledger().0)
            .u64(trust.members().epoch().get())
            .u64(anchor.height.get())
            .u64(anchor.time.0)
            .fixed(&anchor.header_hash.0)
            .fixed(&sha256(question).0)
            .fixed(&sha256(&self.rows).0)
            .fixed(&sha256(&self.next).0)
            .finish()
    }

    /// Whether `vote` is a signature on `signed_bytes` by a member of the latest epoch, and not its standby (P2).
    pub fn is_vote(
        trust: &TrustRoot,
        signed_bytes: &[u8],
        (member, signature): (ReplicaId, Signature),
    ) -> bool {
        let members = trust.members();
        members.get(member).filter(|_| members.counts(member)).is_some_and(|signer| {
            let claim = Claim::new(signer.transport, signed_bytes.to_vec(), signature, Rule::Strict);
            Ed25519Verifier.verify(&[claim]) == [true]
        })
    }

    /// Whether `votes`, in ascending order of their members, are f + 1 valid ones for this page.
    pub fn is_agreed(
        &self,
        trust: &TrustRoot,
        (anchor, question): (&Anchor, &[u8]),
        votes: &[(ReplicaId, Signature)],
    ) -> bool {
        let signed_bytes = self.signed_bytes(trust, anchor, question);
        votes.len() >= trust.members().quorums().weak()
            && votes.is_sorted_by(|one, next| one.0 < next.0)
            && votes.iter().all(|vote| Self::is_vote(trust, &signed_bytes, *vote))
    }
}

#[cfg(test)]
pub(crate) mod tests;
