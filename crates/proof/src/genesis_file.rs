//! The genesis as a TOML file.
//!
//! The ledger id is the hash of the genesis in its canonical binary form, so comments and spaces in
//! the TOML file do not affect the id.

use quorate_crypto::{public_key_from_text, public_key_to_text};
use quorate_types::{
    Genesis, GenesisFormat, GenesisMember, LedgerTime, NamedKey, Parameters, RegistryMode, rules,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Why a genesis file could not be parsed.
#[derive(Debug, thiserror::Error)]
pub enum GenesisFileError {
    /// The text is not TOML, or has a missing or unknown key.
    #[error("{0}")]
    Toml(#[from] toml::de::Error),
    /// A value is malformed.
    #[error("{key}: {why}")]
    Value {
        /// The TOML key whose value is malformed.
        key: &'static str,
        /// What is wrong with the value.
        why: String,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    ledger: LedgerSection,
    #[serde(default)]
    params: ParamsSection,
    #[serde(default)]
    member: Vec<MemberSection>,
    #[serde(default)]
    client: Vec<KeySection>,
    #[serde(default)]
    operator: Vec<KeySection>,
    governance: Option<GovernanceSection>,
    #[serde(default)]
    registry: RegistrySection,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct LedgerSection {
    name: String,
    created: String,
    format: u32,
    /// Only in format 3, which needs it.
    rules: Option<u32>,
    app: String,
    /// How many faulty members the ledger tolerates. Defaults to the maximum, which is (n − 1) / 3
    /// for n members.
    faults: Option<u16>,
    #[serde(default)]
    allow_crash_only: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    standby: bool,
    /// In hex. Only in format 3.
    changes: Option<String>,
}

impl LedgerSection {
    /// The format, and the rules with which the ledger begins.
    fn beginning(&self) -> Result<(GenesisFormat, u32), GenesisFileError> {
        let wrong = |key, why: String| Err(GenesisFileError::Value { key, why });
        let number = self.format;
        if number > GenesisFormat::NEWEST {
            return Err(too_new(number));
        }
        if number == GenesisFormat::V3.number(self.standby) {
            return match self.rules {
                Some(rules) => Ok((GenesisFormat::V3, rules)),
                None => wrong("ledger.rules", format!("is missing, but format {number} needs it")),
            };
        }
        if self.rules.is_some() || self.changes.is_some() {
            return wrong("ledger.format", format!("{number} is not 3, which rules and changes need"));
        }
        match (GenesisFormat::V1.number(self.standby), self.standby) {
            (needed, _) if needed == number => Ok((GenesisFormat::V1, rules::FIRST)),
            (needed, true) => {
                wrong("ledger.format", format!("{number} is not {needed}, which standby = true needs"))
            }
            (needed, false) => {
                wrong("ledger.format", format!("{number} is not {needed}, the format without standby = true"))
            }
        }
    }

    fn changes(&self) -> Result<Vec<u8>, GenesisFileError> {
        let digits = self.changes.as_deref().unwrap_or_default();
        let bytes = hex::decode(digits).ok().filter(|_| !digits.contains(char::is_uppercase));
        bytes.ok_or_else(|| GenesisFileError::Value {
            key: "ledger.changes",
            why: "is not pairs of the digits 0-9 and a-f: get an unchanged copy of the genesis".to_owned(),
        })
    }
}

fn too_new(format: u32) -> GenesisFileError {
    let why =
        format!("{format} is newer than this program knows ({}): use a newer version", GenesisFormat::NEWEST);
    GenesisFileError::Value { key: "ledger.format", why }
}

/// The only part of a genesis file that every format has.
#[derive(Deserialize)]
struct Versioned {
    ledger: Version,
}

#[derive(Deserialize)]
struct Version {
    format: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
struct ParamsSection {
    block_max_txs: u32,
    block_max_bytes: String,
    max_tx_bytes: String,
    checkpoint_every: u64,
    window: u64,
    depth: u64,
    view_timeout: String,
    view_timeout_max: String,
    max_clock_skew: String,
    tick: String,
    max_validity: String,
    evict_after: String,
    session_window: u32,
    sessions_per_client: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MemberSection {
    name: String,
    vote: String,
    transport: String,
    #[serde(default)]
    peer: String,
    #[serde(default)]
    api: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeySection {
    #[serde(default)]
    name: String,
    key: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct GovernanceSection {
    approvals: u16,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RegistrySection {
    mode: String,
}

impl Default for RegistrySection {
    fn default() -> Self {
        Self { mode: "closed".to_owned() }
    }
}

impl Default for ParamsSection {
    fn default() -> Self {
        Self::of(&Parameters::default())
    }
}

fn duration_text(milliseconds: u64) -> String {
    humantime::format_duration(Duration::from_millis(milliseconds)).to_string().replace(' ', "")
}

fn size_text(bytes: u32) -> String {
    match bytes {
        _ if bytes > 0 && bytes.is_multiple_of(1 << 20) => format!("{}MiB", bytes >> 20),
        _ if bytes > 0 && bytes.is_multiple_of(1 << 10) => format!("{}KiB", bytes >> 10),
        _ => format!("{bytes}B"),
    }
}

fn duration(key: &'static str, text: &str) -> Result<u64, GenesisFileError> {
    let why = |why: String| GenesisFileError::Value { key, why };
    let parsed = humantime::parse_duration(text).map_err(|error| why(format!("{text:?}: {error}")))?;
    u64::try_from(parsed.as_millis()).map_err(|_| why(format!("{text:?} is too long")))
}

fn size(key: &'static str, text: &str) -> Result<u32, GenesisFileError> {
    let digits = text.trim_end_matches(|letter: char| !letter.is_ascii_digit());
    let factor = match &text[digits.len()..] {
        "B" | "" => Some(1),
        "KiB" => Some(1u32 << 10),
        "MiB" => Some(1 << 20),
        _ => None,
    };
    let value =
        digits.parse::<u32>().ok().zip(factor).and_then(|(number, factor)| number.checked_mul(factor));
    value
        .ok_or_else(|| GenesisFileError::Value { key, why: format!("{text:?} is not a size such as 256KiB") })
}

impl ParamsSection {
    fn of(p: &Parameters) -> Self {
        Self {
            block_max_txs: p.block_max_transactions,
            block_max_bytes: size_text(p.block_max_bytes),
            max_tx_bytes: size_text(p.max_transaction_bytes),
            checkpoint_every: p.checkpoint_every,
            window: p.window,
            depth: p.depth,
            view_timeout: duration_text(p.view_timeout_ms),
            view_timeout_max: duration_text(p.view_timeout_max_ms),
            max_clock_skew: duration_text(p.max_clock_skew_ms),
            tick: duration_text(p.tick_ms),
            max_validity: duration_text(p.max_validity_ms),
            evict_after: duration_text(p.evict_after_ms),
            session_window: p.session_window,
            sessions_per_client: p.sessions_per_client,
        }
    }

    fn parameters(&self) -> Result<Parameters, GenesisFileError> {
        Ok(Parameters {
            block_max_transactions: self.block_max_txs,
            block_max_bytes: size("params.block-max-bytes", &self.block_max_bytes)?,
            max_transaction_bytes: size("params.max-tx-bytes", &self.max_tx_bytes)?,
            checkpoint_every: self.checkpoint_every,
            window: self.window,
            depth: self.depth,
            view_timeout_ms: duration("params.view-timeout", &self.view_timeout)?,
            view_timeout_max_ms: duration("params.view-timeout-max", &self.view_timeout_max)?,
            max_clock_skew_ms: duration("params.max-clock-skew", &self.max_clock_skew)?,
            tick_ms: duration("params.tick", &self.tick)?,
            max_validity_ms: duration("params.max-validity", &self.max_validity)?,
            evict_after_ms: duration("params.evict-after", &self.evict_after)?,
            session_window: self.session_window,
            sessions_per_client: self.sessions_per_client,
        })
    }
}

fn key(what: &'static str, text: &str) -> Result<quorate_types::PublicKey, GenesisFileError> {
    public_key_from_text(text).map_err(|error| GenesisFileError::Value { key: what, why: error.to_string() })
}

fn keys(what: &'static str, list: &[KeySection]) -> Result<Vec<NamedKey>, GenesisFileError> {
    list.iter().map(|named| Ok(NamedKey { name: named.name.clone(), key: key(what, &named.key)? })).collect()
}

fn time(text: &str) -> Result<LedgerTime, GenesisFileError> {
    let why = |why: String| GenesisFileError::Value { key: "ledger.created", why };
    let parsed: jiff::Timestamp = text.parse().map_err(|error: jiff::Error| why(error.to_string()))?;
    u64::try_from(parsed.as_millisecond()).map(LedgerTime).map_err(|_| why("before 1970".to_owned()))
}

/// A ledger time as text: RFC 3339 in UTC with milliseconds.
pub fn time_text(time: LedgerTime) -> String {
    let parsed = i64::try_from(time.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    parsed.map_or_else(|| format!("{} ms", time.0), |time| format!("{time:.3}"))
}

/// Reads a genesis file. This function does not validate the genesis;
/// [`TrustRoot::from_genesis`](crate::TrustRoot::from_genesis) does.
///
/// # Errors
/// If the text is not TOML, has an unknown key or has a malformed value. TOML errors name the line
/// and the column.
pub fn parse(text: &str) -> Result<Genesis, GenesisFileError> {
    // A newer format may have keys that this program does not know, and they are not the cause.
    let file: File = toml::from_str(text).map_err(|error| match toml::from_str(text) {
        Ok(Versioned { ledger }) if ledger.format > GenesisFormat::NEWEST => too_new(ledger.format),
        _ => error.into(),
    })?;
    let (format, rules) = file.ledger.beginning()?;
    let changes = file.ledger.changes()?;
    let registry = RegistryMode::from_name(&file.registry.mode).ok_or_else(|| {
        let why = format!("{:?} is not \"closed\", \"open\" or \"private\"", file.registry.mode);
        GenesisFileError::Value { key: "registry.mode", why }
    })?;
    let members = file
        .member
        .iter()
        .map(|member| {
            Ok(GenesisMember {
                name: member.name.clone(),
                vote: key("member.vote", &member.vote)?,
                transport: key("member.transport", &member.transport)?,
                peer: member.peer.clone(),
                api: member.api.clone(),
            })
        })
        .collect::<Result<Vec<_>, GenesisFileError>>()?;
    let n = u16::try_from(members.len()).unwrap_or(u16::MAX);
    let strong = quorate_types::Quorums::new(n).map_or(1, |quorums| quorums.strong());
    Ok(Genesis {
        format,
        rules,
        name: file.ledger.name,
        created: time(&file.ledger.created)?,
        app: file.ledger.app,
        faults: file.ledger.faults.unwrap_or(n.saturating_sub(1) / 3),
        allow_crash_only: file.ledger.allow_crash_only,
        standby: file.ledger.standby,
        parameters: file.params.parameters()?,
        members,
        clients: keys("client.key", &file.client)?,
        operators: keys("operator.key", &file.operator)?,
        approvals: file.governance.map_or(u16::try_from(strong).unwrap_or(1), |section| section.approvals),
        registry,
        changes,
    })
}

/// Writes a genesis file. [`parse`] reads the same genesis back.
///
/// # Panics
/// Never: every field can be written as text.
pub fn print(genesis: &Genesis) -> String {
    let named = |list: &[NamedKey]| {
        list.iter()
            .map(|named| KeySection { name: named.name.clone(), key: public_key_to_text(&named.key) })
            .collect()
    };
    let file = File {
        ledger: LedgerSection {
            name: genesis.name.clone(),
            created: time_text(genesis.created),
            format: genesis.format.number(genesis.standby),
            rules: (genesis.format != GenesisFormat::V1).then_some(genesis.rules),
            app: genesis.app.clone(),
            faults: Some(genesis.faults),
            allow_crash_only: genesis.allow_crash_only,
            standby: genesis.standby,
            changes: (!genesis.changes.is_empty()).then(|| hex::encode(&genesis.changes)),
        },
        params: ParamsSection::of(&genesis.parameters),
        member: genesis
            .members
            .iter()
            .map(|member| MemberSection {
                name: member.name.clone(),
                vote: public_key_to_text(&member.vote),
                transport: public_key_to_text(&member.transport),
                peer: member.peer.clone(),
                api: member.api.clone(),
            })
            .collect(),
        client: named(&genesis.clients),
        operator: named(&genesis.operators),
        governance: Some(GovernanceSection { approvals: genesis.approvals }),
        registry: RegistrySection { mode: genesis.registry.name().to_owned() },
    };
    toml::to_string(&file).expect("a genesis must have a TOML form")
}

#[cfg(test)]
pub(crate) mod tests;
