//! The file in which the members of a new ledger agree on its opening (O6).
//!
//! A signer believes none of it: it computes the opening from its own sources, and compares. The file
//! is no genesis, so that no node can start before a quorum has stored the state.

use super::error::{Error, Result};
use super::files;
use super::inputs::Choices;
use crate::names::word;
use quorate_crypto::{public_key_from_text, public_key_to_text};
use quorate_proof::genesis_file::time_text;
use quorate_types::text_file::line_at;
use quorate_types::{Digest, GenesisMember, LedgerId, LedgerTime, NamedKey, PublicKey, Seq, Signature};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::str::FromStr;

const FORMAT: i64 = 1;
const HEAD: &str = "# A plan to reopen a ledger. To check it: quorate reopen sign FILE SOURCE...\n";

/// A block of the old or the new ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Point {
    pub(crate) ledger: LedgerId,
    pub(crate) height: Seq,
    pub(crate) time: LedgerTime,
    pub(crate) state_root: Digest,
    /// The hash of the block's header.
    pub(crate) header: Digest,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) end: Point,
    /// Its time is that of the new genesis.
    pub(crate) opening: Point,
    pub(crate) choices: Choices,
    pub(crate) members: Vec<GenesisMember>,
    /// The CHECKPOINTs for the opening, by the signer's name. They are not verified yet.
    pub(crate) signatures: BTreeMap<String, Signature>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    format: i64,
    end: PointSection,
    opening: PointSection,
    #[serde(default)]
    options: OptionsSection,
    member: Vec<MemberSection>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    signature: Vec<SignatureSection>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct PointSection {
    ledger: String,
    height: u64,
    time: String,
    state_root: String,
    header: String,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
struct OptionsSection {
    standby: bool,
    faults: Option<u16>,
    allow_crash_only: bool,
    clone: Option<String>,
    end_at: Option<u64>,
    above: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    reset_time: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    operator: Vec<OperatorSection>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct OperatorSection {
    name: String,
    key: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MemberSection {
    name: String,
    vote: String,
    transport: String,
    peer: String,
    api: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SignatureSection {
    member: String,
    checkpoint: String,
}

fn parsed<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T, String> {
    text.parse().map_err(|error| format!("{field} cannot be read: {error}"))
}

fn key(text: &str) -> Result<PublicKey, String> {
    public_key_from_text(text).map_err(|_| format!("{} is not a public key", word(text)))
}

impl Point {
    pub(crate) fn of(header: &quorate_types::Header) -> Self {
        let (ledger, height, time, state_root) =
            (header.ledger, header.height, header.time, header.state_root);
        Self { ledger, height, time, state_root, header: quorate_crypto::header_hash(header) }
    }

    fn section(&self) -> PointSection {
        PointSection {
            ledger: self.ledger.to_string(),
            height: self.height.get(),
            time: time_text(self.time),
            state_root: self.state_root.to_string(),
            header: self.header.to_string(),
        }
    }

    fn from_section(name: &str, section: &PointSection) -> Result<Self, String> {
        let time: jiff::Timestamp = parsed(&format!("{name}.time"), &section.time)?;
        let time = u64::try_from(time.as_millisecond()).map_err(|_| format!("{name}.time is before 1970"))?;
        Ok(Self {
            ledger: parsed(&format!("{name}.ledger"), &section.ledger)?,
            height: Seq::new(section.height),
            time: LedgerTime(time),
            state_root: parsed(&format!("{name}.state-root"), &section.state_root)?,
            header: parsed(&format!("{name}.header"), &section.header)?,
        })
    }
}

impl Plan {
    pub(crate) fn write(&self, path: &Path) -> Result {
        files::write(path, &self.to_text()?)
    }

    pub(crate) fn to_text(&self) -> Result<String> {
        let Choices { operators, standby, faults, allow_crash_only, clone, end_at, above, reset_time } =
            self.choices.clone();
        let operator =
            |named: NamedKey| OperatorSection { name: named.name, key: public_key_to_text(&named.key) };
        let member = |member: &GenesisMember| MemberSection {
            name: member.name.clone(),
            vote: public_key_to_text(&member.vote),
            transport: public_key_to_text(&member.transport),
            peer: member.peer.clone(),
            api: member.api.clone(),
        };
        let signature = |(name, signature): (&String, &Signature)| SignatureSection {
            member: name.clone(),
            checkpoint: signature.to_string(),
        };
        let file = File {
            format: FORMAT,
            end: self.end.section(),
            opening: self.opening.section(),
            options: OptionsSection {
                standby,
                faults,
                allow_crash_only,
                clone,
                end_at,
                above,
                reset_time,
                operator: operators.into_iter().map(operator).collect(),
            },
            member: self.members.iter().map(member).collect(),
            signature: self.signatures.iter().map(signature).collect(),
        };
        let text = toml::to_string(&file).map_err(Error::Unwritable)?;
        Ok(format!("{HEAD}{text}"))
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let located =
            |error: toml::de::Error| format!("line {}: {}", line_at(text, error.span()), error.message());
        if text.contains("PRIVATE KEY") {
            return Err("the file holds a private key, which must not leave its owner".to_owned());
        }
        // A later format may have other keys.
        let table: toml::Table = text.parse().map_err(located)?;
        match table.get("format").and_then(toml::Value::as_integer) {
            _ if table.is_empty() => return Err("the file is empty".to_owned()),
            _ if table.contains_key("ledger") => return Err("it is a genesis".to_owned()),
            Some(format) if format != FORMAT => return Err(format!("it has format {format}, not {FORMAT}")),
            _ => {}
        }
        let file: File = toml::from_str(text).map_err(located)?;
        let member = |section: MemberSection| {
            let MemberSection { name, vote, transport, peer, api } = section;
            Ok(GenesisMember { peer, api, ..GenesisMember::new(name, key(&vote)?, key(&transport)?) })
        };
        let members = file.member.into_iter().map(member).collect::<Result<Vec<_>, String>>()?;
        let mut signatures = BTreeMap::new();
        for SignatureSection { member, checkpoint } in file.signature {
            if members.iter().all(|known| known.name != member) {
                return Err(format!("it has a signature of {}, who is none of its members", word(&member)));
            }
            let signature = parsed("signature.checkpoint", &checkpoint)?;
            if signatures.insert(member.clone(), signature).is_some_and(|other| other != signature) {
                return Err(format!("it has two different signatures of {}", word(&member)));
            }
        }
        let OptionsSection { standby, faults, allow_crash_only, clone, end_at, above, reset_time, operator } =
            file.options;
        let named = |section: OperatorSection| Ok(NamedKey { key: key(&section.key)?, name: section.name });
        let operators = operator.into_iter().map(named).collect::<Result<_, String>>()?;
        Ok(Self {
            end: Point::from_section("end", &file.end)?,
            opening: Point::from_section("opening", &file.opening)?,
            choices: Choices {
                operators,
                standby,
                faults,
                allow_crash_only,
                clone,
                end_at,
                above,
                reset_time,
            },
            members,
            signatures,
        })
    }
}
