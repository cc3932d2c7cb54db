//! The part of sealed values that anybody can check, with SHA-256 and Ed25519 alone. "Sealed values" in
//! `docs/reference/formats.md` defines the bytes.

mod disclosure;
mod error;

pub use disclosure::{Disclosure, DisclosureError, VerifiedDisclosure, stored_in};
pub use error::SealError;

use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier, public_key_to_text, sha256, sha256_of};
use quorate_types::layout::{LayoutError, Reader, Writer};
use quorate_types::{Digest, LedgerId, PublicKey, Signature};

/// The size of the largest value.
pub const MAX_VALUE_BYTES: usize = 16 << 20;
/// How many readers a value can have.
pub const MAX_READERS: usize = 32;

const TAG: &str = "quorate/sealed/v1";

/// What a value is sealed for. It opens under no other name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Name {
    /// The value of this key.
    Key(Vec<u8>),
    /// An entry of this topic.
    Topic(Vec<u8>),
}

impl Name {
    /// The value of `key`.
    pub fn key(key: impl Into<Vec<u8>>) -> Self {
        Self::Key(key.into())
    }

    /// An entry of `topic`.
    pub fn topic(topic: impl Into<Vec<u8>>) -> Self {
        Self::Topic(topic.into())
    }

    /// The key, or the topic's name.
    pub fn bytes(&self) -> &[u8] {
        let (Self::Key(bytes) | Self::Topic(bytes)) = self;
        bytes
    }

    /// `key` or `topic`.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Key(_) => "key",
            Self::Topic(_) => "topic",
        }
    }
}

/// Binds a value to its ledger, its name and its author.
#[derive(Clone, Debug)]
pub struct Context {
    ledger: LedgerId,
    bytes: Vec<u8>,
}

impl Context {
    /// # Errors
    /// If the name is too long for the layout.
    pub fn new(ledger: LedgerId, name: &Name, author: &PublicKey) -> Result<Self, SealError> {
        u16::try_from(name.bytes().len()).map_err(|_| SealError::LongName)?;
        let kind = if matches!(name, Name::Key(_)) { 1 } else { 2 };
        let bytes =
            Writer::untagged().fixed(&ledger.0).u8(kind).short(name.bytes()).fixed(&author.0).finish();
        Ok(Self { ledger, bytes })
    }

    /// The ledger that the value is sealed on.
    pub const fn ledger(&self) -> LedgerId {
        self.ledger
    }

    /// # Errors
    /// If `value` has more than [`MAX_VALUE_BYTES`].
    pub fn commitment(&self, salt: &[u8; 32], value: &[u8]) -> Result<Digest, SealError> {
        if value.len() > MAX_VALUE_BYTES {
            return Err(SealError::LongValue);
        }
        let head = Writer::tagged("quorate/sealed-value/v1")
            .fixed(salt)
            .fixed(&self.bytes)
            .count(value.len())
            .finish();
        Ok(sha256_of(&[&head, value]))
    }

    /// HPKE's `info` for the wraps.
    pub fn info(&self, commitment: &Digest) -> Digest {
        sha256(&Writer::tagged("quorate/sealed-key/v1").fixed(&self.bytes).fixed(&commitment.0).finish())
    }

    /// What the author signs.
    pub fn signed_bytes(&self, commitment: &Digest, box_hash: &Digest, is_detached: bool) -> Vec<u8> {
        let mut writer = Writer::tagged(TAG);
        writer.fixed(&self.bytes).fixed(&commitment.0).fixed(&box_hash.0).u8(is_detached.into()).finish()
    }
}

/// A sealed value as the ledger stores it. Its fields are claims until [`Stored::check`] has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored<'b> {
    /// The key that has signed.
    pub author: PublicKey,
    /// Commits to the value and its context.
    pub commitment: Digest,
    /// The hash of the box.
    pub box_hash: Digest,
    /// The author's signature.
    pub signature: Signature,
    /// The box. Empty if the value is detached.
    pub boxed: &'b [u8],
}

impl<'b> Stored<'b> {
    /// # Errors
    /// If `bytes` lack the tag, or end too early.
    pub fn parse(bytes: &'b [u8]) -> Result<Self, SealError> {
        let rest = bytes.strip_prefix(&Writer::tagged(TAG).finish()[..]).ok_or(SealError::NotSealed)?;
        let (head, boxed) = rest.split_at_checked(3 * 32 + Signature::LEN).ok_or(SealError::Malformed)?;
        let read = |mut reader: Reader<'_>| {
            Ok(Self {
                author: PublicKey(reader.array()?),
                commitment: Digest(reader.array()?),
                box_hash: Digest(reader.array()?),
                signature: Signature(reader.array()?),
                boxed,
            })
        };
        read(Reader::new(head)).map_err(|_: LayoutError| SealError::Malformed)
    }

    /// The inverse of [`Stored::parse`].
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::tagged(TAG);
        writer.fixed(&self.author.0).fixed(&self.commitment.0).fixed(&self.box_hash.0);
        writer.fixed(&self.signature.0).fixed(self.boxed).finish()
    }

    /// Whether the box is outside the ledger.
    pub const fn is_detached(&self) -> bool {
        self.boxed.is_empty()
    }

    /// Checks that the author has sealed this for `name` on one of `ledgers`, and that a stored box is the
    /// signed one.
    ///
    /// # Errors
    /// If not.
    pub fn check(&self, ledgers: &[LedgerId], name: &Name) -> Result<Context, SealError> {
        for ledger in ledgers {
            let context = Context::new(*ledger, name, &self.author)?;
            let signed = context.signed_bytes(&self.commitment, &self.box_hash, self.is_detached());
            if is_valid(self.author, signed, self.signature) {
                let has_its_box = self.is_detached() || sha256(self.boxed) == self.box_hash;
                return has_its_box.then_some(context).ok_or(SealError::OtherBox);
            }
        }
        Err(SealError::Signature)
    }
}

/// Whether `bytes` claim to be a sealed value.
pub fn is_sealed(bytes: &[u8]) -> bool {
    Stored::parse(bytes).is_ok()
}

/// The place where a client publishes its reader key.
#[derive(Clone, Copy, Debug)]
pub struct Publication {
    /// The ledger.
    pub ledger: LedgerId,
    /// The client's first key.
    pub first: PublicKey,
}

impl Publication {
    /// What both keys of `kv` begin with.
    pub fn prefix(&self) -> String {
        Self::prefix_of(&self.first)
    }

    /// [`Publication::prefix`] for the client whose first key is `first`, on any ledger.
    pub fn prefix_of(first: &PublicKey) -> String {
        format!("readers/{}/", public_key_to_text(first))
    }

    /// The keys of `kv` that hold the reader key, and its signature.
    pub fn keys(&self) -> [String; 2] {
        ["key", "signature"].map(|last| self.prefix() + last)
    }

    /// What the client's newest key signs, once the block at `height` has written `reader`.
    pub fn signed_bytes(&self, height: u64, reader: &[u8]) -> Vec<u8> {
        let mut writer = Writer::tagged("quorate/reader/v1");
        writer.fixed(&self.ledger.0).fixed(&self.first.0).u64(height).fixed(&sha256(reader).0).finish()
    }

    /// Whether `signature` is that of `newest` on [`Publication::signed_bytes`].
    pub fn is_signed(&self, height: u64, reader: &[u8], newest: PublicKey, signature: &[u8]) -> bool {
        let signed = self.signed_bytes(height, reader);
        signature.try_into().is_ok_and(|signature| is_valid(newest, signed, Signature(signature)))
    }
}

fn is_valid(key: PublicKey, message: Vec<u8>, signature: Signature) -> bool {
    Ed25519Verifier.verify(&[Claim::new(key, message, signature, Rule::Strict)]) == [true]
}
