//! Proposals that may also change applications, roles and budgets (A12). Their layout continues that
//! of [`crate::AccessRequest::Propose`] with more kinds of change.

use super::{Budget, Grant};
use crate::access::{AccessChange, MAX_CHANGES, PROPOSE, read_text};
use crate::bytes::PublicKey;
use crate::contracts::ContractChange;
use crate::layout::{LayoutError, Reader, Writer};
use crate::limits;
use crate::time::LedgerTime;

/// One change that operators can propose. Each does one thing, so a late approval cannot restore
/// other rights that were revoked meanwhile.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LedgerChange {
    /// A change of clients, operators or settings.
    Access(AccessChange),
    /// Adds the built-in application with this name, for good.
    AddApplication(String),
    /// Adds a grant to a role, unless the role has it.
    AddGrant {
        /// The role's name.
        role: String,
        /// The grant.
        grant: Grant,
    },
    /// Removes a grant from a role. The role must have exactly this grant.
    RemoveGrant {
        /// The role's name.
        role: String,
        /// The grant.
        grant: Grant,
    },
    /// Gives a role to a client or operator, unless it has the role.
    GiveRole {
        /// The role's name.
        role: String,
        /// Any of the client's keys.
        client: PublicKey,
    },
    /// Takes a role from a client or operator, which must have it.
    TakeRole {
        /// The role's name.
        role: String,
        /// Any of the client's keys.
        client: PublicKey,
    },
    /// Sets a role's budget.
    SetBudget {
        /// The role's name.
        role: String,
        /// The new budget.
        budget: Budget,
    },
    /// Deploys, upgrades, pauses or resumes a contract.
    Contract(ContractChange),
    /// Lets the built-in application with this name accept its newer requests, for good. Only `coord`
    /// has any (A19).
    UpgradeApplication(String),
}

impl From<ContractChange> for LedgerChange {
    fn from(change: ContractChange) -> Self {
        Self::Contract(change)
    }
}

impl From<AccessChange> for LedgerChange {
    fn from(change: AccessChange) -> Self {
        Self::Access(change)
    }
}

impl LedgerChange {
    /// Whether rules whose [`crate::RuleSet::last_change_kind`] is `last_kind` know this change.
    pub fn is_known_to(&self, last_kind: u8) -> bool {
        let mut writer = Writer::untagged();
        self.write(&mut writer);
        writer.finish()[0] <= last_kind
    }

    /// Encodes the payload that proposes `changes`.
    ///
    /// # Panics
    /// If a name or bound is longer than 65,535 bytes.
    pub fn to_payload(changes: &[Self]) -> Vec<u8> {
        let mut writer = Writer::untagged();
        write_changes(writer.u8(PROPOSE), changes);
        writer.finish()
    }

    /// Decodes the payload of a proposal.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_payload(bytes: &[u8]) -> Result<Vec<Self>, LayoutError> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != PROPOSE {
            return Err(LayoutError::Invalid("kind of request"));
        }
        read_changes(reader)
    }

    fn write(&self, writer: &mut Writer) {
        match self {
            Self::Access(change) => change.write(writer),
            Self::AddApplication(name) => drop(writer.u8(12).short(name.as_bytes())),
            Self::AddGrant { role, grant } => grant.write(writer.u8(13).short(role.as_bytes())),
            Self::RemoveGrant { role, grant } => grant.write(writer.u8(14).short(role.as_bytes())),
            Self::GiveRole { role, client } => drop(writer.u8(15).short(role.as_bytes()).fixed(&client.0)),
            Self::TakeRole { role, client } => drop(writer.u8(16).short(role.as_bytes()).fixed(&client.0)),
            Self::SetBudget { role, budget } => drop(writer.u8(17).short(role.as_bytes()).u64(budget.0)),
            Self::Contract(change) => change.write(writer),
            Self::UpgradeApplication(name) => drop(writer.u8(21).short(name.as_bytes())),
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        let start = *reader;
        Ok(match reader.u8()? {
            12 => Self::AddApplication(read_text(reader)?),
            13 => Self::AddGrant { role: read_text(reader)?, grant: Grant::read(reader)? },
            14 => Self::RemoveGrant { role: read_text(reader)?, grant: Grant::read(reader)? },
            15 => Self::GiveRole { role: read_text(reader)?, client: PublicKey(reader.array()?) },
            16 => Self::TakeRole { role: read_text(reader)?, client: PublicKey(reader.array()?) },
            17 => Self::SetBudget { role: read_text(reader)?, budget: Budget(reader.u64()?) },
            kind @ 18..=20 => Self::Contract(ContractChange::read(kind, reader)?),
            21 => Self::UpgradeApplication(read_text(reader)?),
            _ => {
                *reader = start;
                Self::Access(AccessChange::read(reader)?)
            }
        })
    }
}

fn write_changes(writer: &mut Writer, changes: &[LedgerChange]) {
    writer.count(changes.len());
    changes.iter().for_each(|change| change.write(writer));
}

/// Reads a list of changes, which must be the last field.
fn read_changes(mut reader: Reader<'_>) -> Result<Vec<LedgerChange>, LayoutError> {
    let count = reader.count(MAX_CHANGES, "changes")?;
    let changes = (0..count).map(|_| LedgerChange::read(&mut reader)).collect::<Result<_, _>>()?;
    reader.end()?;
    Ok(changes)
}

/// The state leaf of a proposal that waits for approvals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingChanges {
    /// The operator that proposed the changes.
    pub proposer: PublicKey,
    /// The last ledger time at which operators can approve the changes.
    pub until: LedgerTime,
    /// The operators that have approved the changes, sorted.
    pub approvals: Vec<PublicKey>,
    /// The changes, in order.
    pub changes: Vec<LedgerChange>,
}

impl PendingChanges {
    /// Encodes this value as a leaf of the state.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::untagged();
        writer.fixed(&self.proposer.0).u64(self.until.0).count(self.approvals.len());
        for operator in &self.approvals {
            writer.fixed(&operator.0);
        }
        write_changes(&mut writer, &self.changes);
        writer.finish()
    }

    /// Decodes a leaf of the state.
    ///
    /// # Errors
    /// If `bytes` is truncated, is malformed, or has trailing data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::new(bytes);
        let head = Self::read_head(&mut reader)?;
        Ok(Self { changes: read_changes(reader)?, ..head })
    }

    /// Like [`PendingChanges::from_bytes`], but leaves `changes` empty. The ledger needs that list only when it
    /// applies the proposal.
    ///
    /// # Errors
    /// If the fields before `changes` are truncated or invalid.
    pub fn without_changes(bytes: &[u8]) -> Result<Self, LayoutError> {
        Self::read_head(&mut Reader::new(bytes))
    }

    fn read_head(reader: &mut Reader<'_>) -> Result<Self, LayoutError> {
        let (proposer, until) = (PublicKey(reader.array()?), LedgerTime(reader.u64()?));
        let count = reader.count(limits::MAX_GENESIS_KEYS, "approvals")?;
        let approvals = (0..count).map(|_| Ok(PublicKey(reader.array()?))).collect::<Result<_, _>>()?;
        Ok(Self { proposer, until, approvals, changes: Vec::new() })
    }
}

/// Why the ledger refuses a change of applications, roles or budgets. See [`crate::Refusal::Role`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RoleRefusal {
    /// The rules list no built-in application with this name.
    NotBuiltIn,
    /// The ledger already has an application with this name.
    ApplicationExists,
    /// A grant names an application that the ledger does not have.
    NoSuchApplication,
    /// A role's name is empty or too long, or has control characters.
    BadRoleName,
    /// A range is empty, has too long a bound, or belongs to no single application.
    BadRange,
    /// The role would have too many grants.
    TooManyGrants,
    /// The role does not have this grant.
    NoSuchGrant,
    /// The client would have too many roles.
    TooManyRoles,
    /// The client does not have this role.
    RoleNotHeld,
    /// Nobody can give or take the role `default`.
    DefaultRole,
    /// The application has no upgrade, or has had it.
    NoUpgrade,
}

impl RoleRefusal {
    /// The code of the first refusal. Lower codes belong to [`crate::Refusal`].
    const FIRST_CODE: u8 = 64;
    const ALL: [Self; 11] = [
        Self::NotBuiltIn,
        Self::ApplicationExists,
        Self::NoSuchApplication,
        Self::BadRoleName,
        Self::BadRange,
        Self::TooManyGrants,
        Self::NoSuchGrant,
        Self::TooManyRoles,
        Self::RoleNotHeld,
        Self::DefaultRole,
        Self::NoUpgrade,
    ];

    /// The byte that encodes this refusal in a transaction's output.
    pub const fn code(self) -> u8 {
        Self::FIRST_CODE + self as u8
    }

    /// The refusal that `code` encodes, or `None` if the code is unknown.
    pub fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|refusal| refusal.code() == code)
    }
}

impl std::fmt::Display for RoleRefusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::NotBuiltIn => "the ledger's rules list no built-in application with this name",
            Self::ApplicationExists => "the ledger already has an application with this name",
            Self::NoSuchApplication => "the ledger has no application with this name",
            Self::BadRoleName => "a role's name must have 1 to 64 bytes and no control characters",
            Self::BadRange => "a range is empty, has too long a bound, or belongs to no single application",
            Self::TooManyGrants => "the role would have too many grants: put the others into a second role",
            Self::NoSuchGrant => "the role does not have this grant",
            Self::TooManyRoles => "the client would have too many roles",
            Self::RoleNotHeld => "the client does not have this role",
            Self::DefaultRole => "every key has the role `default`: change its grants instead",
            Self::NoUpgrade => "the application has no upgrade, or has had it already",
        })
    }
}
