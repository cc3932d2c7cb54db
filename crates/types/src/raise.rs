//! A raise is a transaction that upgrades a ledger to the next version of its rules. This module
//! defines the payload of a raise, and the statements that operators and members sign for it.
//!
//! Members must agree on the result of a raise even if some run an old release, which does not
//! support raises and records each one as malformed. A new release therefore gives the same result,
//! malformed, whenever a precondition of the raise fails. One precondition is that every member has
//! signed a declaration of support, and an old release never signs one. So while any member runs an
//! old release, all members record the raise as malformed, and it changes nothing.

use crate::bytes::{LedgerId, PublicKey, Signature, StoreId};
use crate::ids::Epoch;
use crate::layout::{LayoutError, Reader, Writer};
use crate::limits;
use crate::time::LedgerTime;

/// Use this empty string as the application name to upgrade the rules of the ledger itself.
pub const LEDGER: &str = "";

/// The deadline of a rules upgrade ([`RaiseTarget::until`]) may be at most this many milliseconds
/// after the current ledger time. The limit exists because a member that has signed a
/// [`Declaration`] cannot downgrade its program until the deadline has passed.
pub const LONGEST_MS: u64 = 86_400_000;

/// The first byte of the payload. It distinguishes a [`Raise`] from the [`crate::Governance`]
/// payloads, which go to the same application but never begin with this byte.
const KIND: u8 = 5;

/// Specifies which rules to upgrade, to which version, and by what deadline.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RaiseTarget {
    /// The name of an application, or [`LEDGER`].
    pub application: String,
    /// The next version: one more than the current one.
    pub version: u32,
    /// The deadline. The upgrade cannot take effect in a block whose time is later than this.
    pub until: LedgerTime,
}

/// An operator's signed approval of a rules upgrade (a [`Raise`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Approval {
    /// The operator's key.
    pub key: PublicKey,
    /// The signature on [`RaiseTarget::approved_bytes`].
    pub signature: Signature,
}

/// A member's declaration that its program supports the new version. The member also promises that
/// no older program will open its data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Declaration {
    /// The member's vote key.
    pub vote: PublicKey,
    /// The id of the member's data directory.
    pub store: StoreId,
    /// The signature on [`RaiseTarget::declared_bytes`].
    pub signature: Signature,
}

/// A request to upgrade the rules to their next version. It is sent as the payload of a transaction
/// for the application [`crate::governance::APP`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raise {
    /// The rules to change, their new version and the deadline.
    pub target: RaiseTarget,
    /// The approvals of the operators.
    pub approvals: Vec<Approval>,
    /// The declarations of all members.
    pub declarations: Vec<Declaration>,
}

impl RaiseTarget {
    /// The domain tag of approvals.
    pub const APPROVAL_TAG: &'static str = "quorate/rules-approval/v1";
    /// The domain tag of declarations.
    pub const DECLARATION_TAG: &'static str = "quorate/rules-declaration/v1";

    /// The bytes that an operator signs to approve the raise: tag ‖ ledger ‖ target.
    pub fn approved_bytes(&self, ledger: &LedgerId) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::APPROVAL_TAG);
        self.write(writer.fixed(&ledger.0));
        writer.finish()
    }

    /// The bytes that a member signs for its declaration: tag ‖ ledger ‖ epoch ‖ vote key ‖ store ‖
    /// target.
    pub fn declared_bytes(
        &self,
        ledger: &LedgerId,
        epoch: Epoch,
        (vote, store): (&PublicKey, &StoreId),
    ) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::DECLARATION_TAG);
        self.write(writer.fixed(&ledger.0).u64(epoch.get()).fixed(&vote.0).fixed(&store.0));
        writer.finish()
    }

    fn write(&self, writer: &mut Writer) {
        writer.short(self.application.as_bytes()).u32(self.version).u64(self.until.0);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        let application = std::str::from_utf8(reader.short()?);
        let application = application.map_err(|_| LayoutError::Invalid("application name"))?;
        if application.len() > limits::MAX_APP_BYTES {
            return Err(LayoutError::Invalid("application name"));
        }
        Ok(Self {
            application: application.to_owned(),
            version: reader.u32()?,
            until: LedgerTime(reader.u64()?),
        })
    }

    /// Returns "the ledger" or "application NAME", depending on whose rules are being upgraded. See
    /// [`subject`].
    pub fn subject(&self) -> String {
        subject(&self.application)
    }
}

/// Formats `application` for a message to the user: "the ledger" for `LEDGER`, and "application
/// NAME" for any other name.
pub fn subject(application: &str) -> String {
    if application == LEDGER { "the ledger".to_owned() } else { format!("application {application}") }
}

impl Raise {
    /// Encodes this request as a transaction payload.
    pub fn to_payload(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        self.target.write(writer.u8(KIND));
        writer.count(self.approvals.len());
        for approval in &self.approvals {
            writer.fixed(&approval.key.0).fixed(&approval.signature.0);
        }
        writer.count(self.declarations.len());
        for declaration in &self.declarations {
            writer.fixed(&declaration.vote.0).fixed(&declaration.store.0).fixed(&declaration.signature.0);
        }
        writer.finish()
    }

    /// Decodes a transaction payload.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_payload(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != KIND {
            return Err(LayoutError::Invalid("kind of change"));
        }
        let target = RaiseTarget::read(&mut reader)?;
        let count = reader.count(limits::MAX_GENESIS_KEYS, "approvals")?;
        let mut approvals = Vec::new();
        for _ in 0..count {
            let (key, signature) = (PublicKey(reader.array()?), Signature(reader.array()?));
            approvals.push(Approval { key, signature });
        }
        let count = reader.count(usize::from(limits::MAX_MEMBERS), "declarations")?;
        let mut declarations = Vec::new();
        for _ in 0..count {
            let (vote, store) = (PublicKey(reader.array()?), StoreId(reader.array()?));
            declarations.push(Declaration { vote, store, signature: Signature(reader.array()?) });
        }
        reader.end()?;
        Ok(Self { target, approvals, declarations })
    }
}

#[cfg(test)]
mod tests;
