//! The genesis: everything that the members agree on before block 1. The hash of the genesis is the
//! ledger id (M1).

use crate::bytes::{LedgerId, PublicKey};
use crate::governance;
use crate::ids::Epoch;
use crate::layout::{LayoutError, Writer};
use crate::limits;
use crate::members::{Member, Members};
use crate::quorum::QuorumError;
use crate::roles::LedgerChange;
use crate::rules;
use crate::text_file::is_control;
use crate::time::LedgerTime;

pub mod address;
mod parameters;

pub use parameters::Parameters;

/// The initial configuration of a ledger. The members' addresses do not affect the ledger id,
/// because members are identified by their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Genesis {
    /// The layout of the canonical bytes.
    pub format: GenesisFormat,
    /// The version of the rules with which the ledger begins.
    pub rules: u32,
    /// The ledger's human-readable name.
    pub name: String,
    /// The time of block 0.
    pub created: LedgerTime,
    /// The name of the application that interprets payloads.
    pub app: String,
    /// How many members may be Byzantine.
    pub faults: u16,
    /// Whether `faults` may be 0, which means that the ledger tolerates no Byzantine member (Q6).
    pub allow_crash_only: bool,
    /// Whether an epoch with exactly two members is a pair of a primary and a standby (P1).
    pub standby: bool,
    /// The parameters on which all replicas must agree.
    pub parameters: Parameters,
    /// The members of epoch 0.
    pub members: Vec<GenesisMember>,
    /// The registered clients.
    pub clients: Vec<NamedKey>,
    /// The operators, who can add and remove members (G0).
    pub operators: Vec<NamedKey>,
    /// How many operators must approve a membership change (G0).
    pub approvals: u16,
    /// Which clients may send transactions, and which may read the ledger.
    pub registry: RegistryMode,
    /// The changes that block 0 makes, as the payload of a proposal, or no bytes if there are none.
    /// Clients only hash them, so they need not know every kind of change.
    pub changes: Vec<u8>,
}

/// The layout of a genesis. It is hashed into the ledger id, so a ledger keeps it for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GenesisFormat {
    /// Format 1, or format 2 with `standby`. The ledger begins with the first rules and no changes.
    V1,
    /// Format 3. The genesis names its rules and changes, and the ledger makes block 1 at once.
    V3,
}

impl GenesisFormat {
    /// The highest number of a format that this program knows.
    pub const NEWEST: u32 = 3;

    /// The number in the canonical bytes and in the genesis file.
    pub const fn number(self, standby: bool) -> u32 {
        match (self, standby) {
            (Self::V1, false) => 1,
            (Self::V1, true) => 2,
            (Self::V3, _) => 3,
        }
    }
}

/// A member as listed in the genesis, including its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GenesisMember {
    /// The member's human-readable name.
    pub name: String,
    /// The key that verifies the member's statements.
    pub vote: PublicKey,
    /// The key that identifies the member's QUIC endpoint.
    pub transport: PublicKey,
    /// The `host:port` of the member's QUIC endpoint. The address does not affect the ledger id.
    /// Peers identify the member by its transport key.
    pub peer: String,
    /// The URL of the member's client API. The URL does not affect the ledger id. Clients need not
    /// trust the server at this URL.
    pub api: String,
}

/// A registered key with a human-readable name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NamedKey {
    /// The name of the key's owner.
    pub name: String,
    /// The key.
    pub key: PublicKey,
}

/// Which clients may send transactions, and which may read the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RegistryMode {
    /// Only registered clients may send transactions. Anyone may read the ledger.
    Closed,
    /// Anyone may send transactions and read the ledger. This mode is meant for development.
    Open,
    /// Only registered clients may send transactions or read the ledger.
    Private,
}

impl RegistryMode {
    /// The byte that encodes this mode in the canonical genesis and in the state.
    pub const fn to_byte(self) -> u8 {
        match self {
            Self::Closed => 0,
            Self::Open => 1,
            Self::Private => 2,
        }
    }

    /// The mode that `byte` encodes, if any.
    pub const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Closed),
            1 => Some(Self::Open),
            2 => Some(Self::Private),
            _ => None,
        }
    }

    /// The name of this mode in the genesis file and in the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Open => "open",
            Self::Private => "private",
        }
    }

    /// The mode called `name`, if any.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Closed, Self::Open, Self::Private].into_iter().find(|mode| mode.name() == name)
    }
}

/// Why a genesis is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GenesisError {
    /// The number of members is above the limit, or too small to tolerate the number of Byzantine
    /// members that [`Genesis::faults`] specifies.
    Quorum(QuorumError),
    /// `faults` is 0, but `allow_crash_only` is not set (Q6).
    CrashOnlyNotAllowed {
        /// The number of members.
        n: usize,
    },
    /// A parameter is outside the range that the protocol allows. The text names the parameter and
    /// the range.
    Parameter(String),
    /// A name is empty, too long or taken. The text says which name and why.
    Name(String),
    /// The same key is listed twice.
    DuplicateKey(PublicKey),
    /// There are more clients than [`limits::MAX_GENESIS_CLIENTS`], or more operators than
    /// [`limits::MAX_GENESIS_KEYS`].
    TooManyKeys,
    /// The changes are too long or malformed, or the ledger refuses one. The text says which and why.
    Changes(String),
}

impl std::fmt::Display for GenesisError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Quorum(error) => error.fmt(f),
            Self::CrashOnlyNotAllowed { n } => write!(
                f,
                "{n} members with f=0 tolerate crashes but no faulty member; to accept this, set allow-crash-only"
            ),
            Self::Parameter(text) | Self::Name(text) | Self::Changes(text) => f.write_str(text),
            Self::DuplicateKey(key) => write!(f, "key {key} is listed twice"),
            Self::TooManyKeys => write!(
                f,
                "more than {} clients or {} operators; operators can add further clients later: quorate client add",
                limits::MAX_GENESIS_CLIENTS,
                limits::MAX_GENESIS_KEYS,
            ),
        }
    }
}

impl std::error::Error for GenesisError {}

/// Checks the name of a new ledger or a new member. A new name must not contain control characters.
/// Existing ledgers may already have names with such characters, so [`Genesis::check`] still
/// accepts them.
///
/// # Errors
/// If `name` is empty, is too long, or contains control characters.
pub fn check_new_name(name: &str) -> Result<(), GenesisError> {
    if name.chars().any(is_control) {
        return Err(GenesisError::Name(format!(
            "name {name:?} has control characters, such as line ends, which can hide or change other text"
        )));
    }
    check_length(name)
}

fn check_length(name: &str) -> Result<(), GenesisError> {
    if name.is_empty() || name.len() > limits::MAX_NAME_BYTES {
        let most = limits::MAX_NAME_BYTES;
        return Err(GenesisError::Name(format!("name {name:?} must have 1 to {most} bytes")));
    }
    Ok(())
}

impl GenesisMember {
    /// A member without addresses.
    pub fn new(name: String, vote: PublicKey, transport: PublicKey) -> Self {
        Self { name, vote, transport, peer: String::new(), api: String::new() }
    }
}

impl Genesis {
    /// Creates a genesis with `members`, the newest released rules, the `kv` application and default
    /// parameters. Sets `faults` to the highest value that `members` can tolerate. The genesis has no
    /// clients, operators or changes yet.
    pub fn new(name: &str, created: LedgerTime, members: Vec<GenesisMember>) -> Self {
        let others = u16::try_from(members.len().saturating_sub(1)).unwrap_or(u16::MAX);
        Self {
            format: GenesisFormat::V3,
            rules: rules::RELEASED,
            name: name.to_owned(),
            created,
            app: crate::operation::APP.to_owned(),
            faults: others / 3,
            allow_crash_only: false,
            standby: false,
            parameters: Parameters::default(),
            members,
            clients: Vec::new(),
            operators: Vec::new(),
            approvals: 1,
            registry: RegistryMode::Closed,
            changes: Vec::new(),
        }
    }

    /// This genesis in [`GenesisFormat::V1`], and so with the first rules and without changes.
    #[must_use]
    pub fn with_first_rules(self) -> Self {
        Self { format: GenesisFormat::V1, rules: rules::FIRST, changes: Vec::new(), ..self }
    }

    /// This genesis with `changes` in place of its own.
    ///
    /// # Panics
    /// If a name or bound is longer than 65,535 bytes.
    #[must_use]
    pub fn with_changes(self, changes: &[LedgerChange]) -> Self {
        let changes = if changes.is_empty() { Vec::new() } else { LedgerChange::to_payload(changes) };
        Self { changes, ..self }
    }

    /// Decodes [`Genesis::changes`].
    ///
    /// # Errors
    /// If they are malformed, or of a kind that this program does not know.
    pub fn decoded_changes(&self) -> Result<Vec<LedgerChange>, LayoutError> {
        if self.changes.is_empty() { Ok(Vec::new()) } else { LedgerChange::from_payload(&self.changes) }
    }

    /// Whether the ledger makes block 1 without waiting for a transaction (M9). Its clients then wait for
    /// that block, since they cannot tell the state of block 0 from the genesis.
    pub fn makes_block_1(&self) -> bool {
        self.format != GenesisFormat::V1
    }

    /// The domain tag of `canonical_bytes`.
    pub const TAG: &'static str = "quorate/genesis/v1";

    /// The canonical bytes whose hash is the ledger id (M1). The members' addresses are left out.
    ///
    /// # Panics
    /// If a name is longer than 65,535 bytes. [`Genesis::check`] refuses such names.
    pub fn canonical_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::tagged(Self::TAG);
        writer.u32(self.format.number(self.standby));
        writer.short(self.name.as_bytes()).u64(self.created.0).short(self.app.as_bytes());
        writer.u16(self.faults).u8(u8::from(self.allow_crash_only));
        let p = &self.parameters;
        writer.u32(p.block_max_transactions).u32(p.block_max_bytes).u32(p.max_transaction_bytes);
        writer.u64(p.checkpoint_every).u64(p.window).u64(p.depth);
        writer.u64(p.view_timeout_ms).u64(p.view_timeout_max_ms).u64(p.max_clock_skew_ms).u64(p.tick_ms);
        writer.u64(p.max_validity_ms).u64(p.evict_after_ms).u32(p.session_window).u32(p.sessions_per_client);
        writer.count(self.members.len());
        for member in &self.members {
            writer.short(member.name.as_bytes()).fixed(&member.vote.0).fixed(&member.transport.0);
        }
        for list in [&self.clients, &self.operators] {
            writer.count(list.len());
            for named in list {
                writer.short(named.name.as_bytes()).fixed(&named.key.0);
            }
        }
        writer.u16(self.approvals).u8(self.registry.to_byte());
        match self.format {
            GenesisFormat::V1 if self.standby => writer.u8(1),
            GenesisFormat::V1 => &mut writer,
            GenesisFormat::V3 => writer.u8(u8::from(self.standby)).u32(self.rules).long(&self.changes),
        };
        writer.finish()
    }

    /// The names of the ledger and of all its members, clients and operators.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        let members = self.members.iter().map(|member| &member.name);
        let keys = self.clients.iter().chain(&self.operators).map(|named| &named.name);
        std::iter::once(&self.name).chain(members).chain(keys)
    }

    /// Checks that the names and numeric settings are valid, and that no key is listed twice.
    /// Validating the keys themselves is left to `check_public_key` in `quorate-crypto`.
    ///
    /// # Errors
    /// The error describes the first rule that the genesis breaks.
    pub fn check(&self) -> Result<(), GenesisError> {
        self.check_beginning()?;
        self.parameters.check()?;
        self.check_names()?;
        self.check_keys()?;
        let n = u16::try_from(self.members.len()).unwrap_or(u16::MAX);
        crate::Quorums::declared(n, self.faults).map_err(GenesisError::Quorum)?;
        if self.standby && !self.allow_crash_only {
            let why = "standby needs allow-crash-only, because a pair trusts its primary";
            return Err(GenesisError::Parameter(why.to_owned()));
        }
        if self.standby && self.operators.is_empty() {
            let why = "standby needs an operator, because only operators can promote the standby";
            return Err(GenesisError::Parameter(why.to_owned()));
        }
        if self.faults == 0 && !self.allow_crash_only {
            return Err(GenesisError::CrashOnlyNotAllowed { n: self.members.len() });
        }
        Ok(())
    }

    /// Only `quorate-ledger` can tell whether the rules are known and the changes allowed.
    fn check_beginning(&self) -> Result<(), GenesisError> {
        if self.format == GenesisFormat::V1 && (self.rules != rules::FIRST || !self.changes.is_empty()) {
            return Err(GenesisError::Parameter("rules and changes need format 3".to_owned()));
        }
        if self.rules < rules::FIRST {
            return Err(GenesisError::Parameter("rules must be at least 1".to_owned()));
        }
        if self.changes.len() > limits::MAX_GENESIS_CHANGES_BYTES {
            return Err(GenesisError::Changes(format!(
                "changes has {} bytes, but at most 256KiB are allowed; operators can propose further changes later",
                self.changes.len()
            )));
        }
        Ok(())
    }

    fn check_names(&self) -> Result<(), GenesisError> {
        let mut seen = std::collections::BTreeSet::new();
        let members = self.members.iter().map(|member| &member.name);
        for name in members.clone().chain([&self.name]) {
            check_length(name)?;
        }
        for name in members {
            if !seen.insert(name) {
                return Err(GenesisError::Name(format!("two members are named {name:?}")));
            }
        }
        if self.app.is_empty() || self.app.len() > limits::MAX_APP_BYTES {
            return Err(GenesisError::Name("app must have 1 to 32 bytes".to_owned()));
        }
        if self.app == governance::APP {
            let why = format!("app {:?} is a reserved name: choose another name", governance::APP);
            return Err(GenesisError::Name(why));
        }
        for named in self.clients.iter().chain(&self.operators) {
            if named.name.len() > limits::MAX_NAME_BYTES {
                return Err(GenesisError::Name(format!("name {:?} is too long", named.name)));
            }
        }
        Ok(())
    }

    fn check_keys(&self) -> Result<(), GenesisError> {
        if self.clients.len() > limits::MAX_GENESIS_CLIENTS || self.operators.len() > limits::MAX_GENESIS_KEYS
        {
            return Err(GenesisError::TooManyKeys);
        }
        let member_keys = self.members.iter().flat_map(|member| [member.vote, member.transport]);
        let clients = self.clients.iter().map(|named| named.key);
        let mut seen = std::collections::BTreeSet::new();
        for key in member_keys.chain(clients) {
            if !seen.insert(key) {
                return Err(GenesisError::DuplicateKey(key));
            }
        }
        let mut operators = std::collections::BTreeSet::new();
        match self.operators.iter().find(|named| !operators.insert(named.key)) {
            Some(named) => Err(GenesisError::DuplicateKey(named.key)),
            None => Ok(()),
        }
    }

    /// The members of epoch 0.
    ///
    /// # Errors
    /// If the number of members is above the limit, or too small to tolerate `self.faults`
    /// Byzantine members.
    pub fn members_of_epoch_0(&self, ledger: LedgerId) -> Result<Members, QuorumError> {
        let members = self
            .members
            .iter()
            .map(|member| Member {
                name: member.name.clone(),
                vote: member.vote,
                transport: member.transport,
                store: None,
            })
            .collect();
        Ok(Members::new(ledger, Epoch::ZERO, self.faults, members)?.with_standby(self.standby))
    }
}
