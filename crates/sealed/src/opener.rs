//! Opens and discloses sealed values.

use crate::boxes;
use crate::keys::ReaderKey;
use quorate_crypto::sha256;
use quorate_proof::sealed::{Disclosure, DisclosureError, Name, SealError, Stored, stored_in};
use quorate_proof::{Receipt, TrustRoot};
use quorate_types::{Digest, LedgerId, Operation, PublicKey};
use std::collections::BTreeMap;
use std::fmt;

/// What a reader has for opening the values of one ledger. It needs no gateway, and so cannot tell whether an
/// author's key was revoked: the client's `open` does that.
#[derive(Clone, Debug)]
pub struct Opener {
    ledgers: Vec<LedgerId>,
    keys: Vec<ReaderKey>,
    boxes: BTreeMap<Digest, Vec<u8>>,
    whole_transaction: bool,
}

/// The contents of a sealed value. `Debug` does not show the value.
#[derive(Clone, PartialEq, Eq)]
pub struct Opened {
    /// The value.
    pub value: Vec<u8>,
    /// The key that has sealed it. Anybody can seal, so check that you expect this one.
    pub author: PublicKey,
    /// The same in all copies of this sealed value, so it shows a replay.
    pub commitment: Digest,
    salt: [u8; 32],
}

impl Opener {
    /// Opens values that were sealed on `ledger` for any of `keys`.
    pub fn new(ledger: LedgerId, keys: &[ReaderKey]) -> Self {
        Self { ledgers: vec![ledger], keys: keys.to_vec(), boxes: BTreeMap::new(), whole_transaction: false }
    }

    /// Also accepts values that were sealed on `predecessor`, from which the ledger was reopened.
    #[must_use]
    pub fn sealed_on(mut self, predecessor: LedgerId) -> Self {
        self.ledgers.push(predecessor);
        self
    }

    /// Adds the box of a detached value.
    #[must_use]
    pub fn with_box(mut self, boxed: Vec<u8>) -> Self {
        self.boxes.insert(sha256(&boxed), boxed);
        self
    }

    /// Lets [`Opener::disclose`] hand over the other operations of the transaction too.
    #[must_use]
    pub fn whole_transaction(mut self) -> Self {
        self.whole_transaction = true;
        self
    }

    /// Opens what the ledger has `stored`. `name` must be the one that you asked for, not one from an answer.
    ///
    /// # Errors
    /// Unless its author has sealed it for this name and ledger, and for one of the keys.
    pub fn open(&self, stored: &[u8], name: &Name) -> Result<Opened, SealError> {
        let stored = Stored::parse(stored)?;
        let context = stored.check(&self.ledgers, name)?;
        let boxed = match self.boxes.get(&stored.box_hash) {
            _ if !stored.is_detached() => stored.boxed,
            Some(boxed) => boxed,
            None if self.boxes.is_empty() => return Err(SealError::NoBox),
            None => return Err(SealError::OtherBox),
        };
        let (salt, value) = boxes::open(&context, &stored.commitment, boxed, &self.keys)?;
        Ok(Opened { value, author: stored.author, commitment: stored.commitment, salt })
    }

    /// Makes a verified disclosure of the sealed value that an `operation` of `receipt` has written or read.
    /// Without an index, exactly one operation must have a sealed value.
    ///
    /// # Errors
    /// [`DisclosureError::Sealed`] if the value does not open. Also fails if the receipt cannot prove it,
    /// or shows other operations without [`Opener::whole_transaction`].
    pub fn disclose(
        &self,
        trust: &TrustRoot,
        receipt: Receipt,
        operation: Option<u32>,
    ) -> Result<Disclosure, DisclosureError> {
        receipt.verify(trust)?;
        let (operation, name, stored, _) = stored_in(&receipt, operation)?;
        let Opened { value, salt, .. } = self.open(&stored, &name)?;
        // A fence, or the value's own lifetime, tells no data.
        let tells_more = |other: &Operation| match other {
            Operation::Guard { .. } => false,
            Operation::Expire { key, .. } => !matches!(&name, Name::Key(own) if own == key),
            _ => true,
        };
        let all = receipt.transaction.transaction.operations().map_or_else(Vec::new, |all| all.0);
        let others = (0..).zip(&all).filter(|(at, other)| *at != operation && tells_more(other)).count();
        if others > 0 && !self.whole_transaction {
            return Err(DisclosureError::OtherOperations(others));
        }
        Ok(Disclosure { receipt, operation, salt, value })
    }
}

impl fmt::Debug for Opened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Opened");
        fields.field("author", &self.author).field("commitment", &self.commitment).finish_non_exhaustive()
    }
}
