//! A member's card: the one public file that its organisation sends to the others.

use super::genesis::{member_of, public_key};
use super::key::MemberFile;
use super::tls::{LIST, pem};
use crate::failure::{Failure, Result};
use crate::founding::{Organisations, client_name};
use crate::names::word;
use crate::text_files;
use quorate_api::Authorities;
use quorate_crypto::public_key_to_text;
use quorate_types::genesis::address::peer_fault;
use quorate_types::{ErrorCode, Genesis, GenesisMember, NamedKey, PublicKey};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const HEADING: &str = "# The card of a member of a Quorate ledger. It holds no secret.\n";

/// The file, in TOML.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CardFile {
    /// The version of the format.
    pub(super) card: u32,
    pub(super) organisation: String,
    /// `HOST:PORT`, for members and for clients.
    pub(super) address: String,
    pub(super) operator: String,
    pub(super) client: String,
    /// The certificates of the organisation's authority, in PEM.
    pub(super) authority: String,
    pub(super) member: MemberFile,
}

impl CardFile {
    pub(super) fn text(&self) -> String {
        HEADING.to_owned() + &toml::to_string(self).expect("a card must have a TOML form")
    }
}

/// A card whose keys and certificates are well-formed.
#[derive(Debug)]
pub(super) struct Card {
    pub(super) member: GenesisMember,
    pub(super) operator: NamedKey,
    pub(super) client: NamedKey,
    /// The certificates, in PEM.
    pub(super) authority: String,
}

impl Card {
    fn read(path: &Path) -> Result<Self> {
        // A parser's error would quote the line, which in another file may be a secret.
        let table = toml::from_str(&text_files::read(path)?);
        Self::of(path, table.map_err(|error| no_card(path, error.message().to_owned()))?)
    }

    fn of(path: &Path, table: toml::Table) -> Result<Self> {
        let refused = |why: String| no_card(path, why);
        if let Some(format @ 2..) = table.get("card").and_then(toml::Value::as_integer) {
            return Err(refused(format!("it has the format {format}, which needs a newer program")));
        }
        let file: CardFile =
            table.try_into().map_err(|error: toml::de::Error| refused(error.message().to_owned()))?;
        if let Some(fault) = peer_fault(&file.address) {
            return Err(refused(format!("its address cannot be used: {fault}")));
        }
        let damaged = |failure: Failure| {
            Failure::new(ErrorCode::BadKey)
                .what(format!("a key in the card {} is damaged", path.display()))
                .why(failure.sentence())
                .fix("have the card sent again, as an attachment")
        };
        let named =
            |name: String, key: &str| public_key(key).map(|key| NamedKey { name, key }).map_err(damaged);
        Ok(Self {
            member: member_of(path, file.member, &file.address, "https").map_err(damaged)?,
            client: named(client_name(&file.organisation), &file.client)?,
            operator: named(file.organisation, &file.operator)?,
            authority: certificates_in(&file.authority)
                .map_err(|why| refused(format!("its authority is unusable: {why}")))?,
        })
    }

    /// The card in the file at `path`, if the file is meant to be one.
    pub(super) fn in_file(path: &Path) -> Option<Result<Self>> {
        let text = path.is_file().then(|| text_files::read(path).ok())??;
        let table: toml::Table = toml::from_str(&text).ok()?;
        table.contains_key("card").then(|| Self::of(path, table))
    }
}

fn no_card(path: &Path, why: String) -> Failure {
    Failure::input(format!("{} is not a member's card", path.display()), why).only_fix(
        "use the file that quorate setup keys has written to the folder cards; have it sent as an attachment",
    )
}

/// The certificates and revocation lists in `text`, written anew in PEM. Nothing else in it, such as a key, may
/// reach a card or `trust.pem`.
pub(super) fn certificates_in(text: &str) -> Result<String, String> {
    let found = Authorities::parse(text.as_bytes())?;
    let certificates = found.certificates().iter().map(|der| pem("CERTIFICATE", der));
    Ok(certificates.chain(found.lists().iter().map(|der| pem(LIST, der))).collect())
}

/// The cards of a ledger's members.
#[derive(Debug)]
pub(super) struct Cards(pub(super) Vec<Card>);

impl Cards {
    pub(super) fn read(paths: &[PathBuf]) -> Result<Self> {
        let cards: Vec<Card> = paths.iter().map(|path| Card::read(path)).collect::<Result<_>>()?;
        let mut names = BTreeSet::new();
        match cards.iter().zip(paths).find(|(card, _)| !names.insert(&card.member.name)) {
            Some((card, path)) => Err(Failure::input(
                format!("{} is a second card of {}", path.display(), word(&card.member.name)),
                "each member has one card",
            )
            .only_fix("remove the one that is out of date")),
            None => Ok(Self(cards)),
        }
    }

    /// What `part` takes from each card, but only once what the members of one organisation share.
    pub(super) fn distinct<T: Clone + PartialEq>(&self, part: impl Fn(&Card) -> &T) -> Vec<T> {
        let mut found = Vec::new();
        for one in self.0.iter().map(part) {
            if !found.contains(one) {
                found.push(one.clone());
            }
        }
        found
    }

    /// The organisations that these cards name.
    pub(super) fn organisations(&self) -> Organisations {
        let mut found = Organisations::new();
        for card in &self.0 {
            found.entry(card.operator.name.clone()).or_default().insert(card.client.key);
        }
        found
    }

    /// One line for each fact of these members and keys, which no name can make ambiguous.
    fn facts<'a>(
        members: impl Iterator<Item = &'a GenesisMember>,
        [operators, clients]: [&[NamedKey]; 2],
    ) -> BTreeSet<String> {
        let key = |key: &PublicKey| public_key_to_text(key);
        let member = |one: &GenesisMember| {
            let (name, peer, api) = (word(&one.name), word(&one.peer), word(&one.api));
            format!("member {name} at {peer} and {api}, with {} and {}", key(&one.vote), key(&one.transport))
        };
        let named = |kind: &str, keys: &[NamedKey]| {
            Vec::from_iter(
                keys.iter().map(|one| format!("{kind} {} with {}", word(&one.name), key(&one.key))),
            )
        };
        members.map(member).chain(named("operator", operators)).chain(named("client", clients)).collect()
    }

    fn own_facts(&self) -> BTreeSet<String> {
        let (operators, clients) = (self.distinct(|card| &card.operator), self.distinct(|card| &card.client));
        Self::facts(self.0.iter().map(|card| &card.member), [&operators, &clients])
    }

    /// A hash of all that the cards say, whatever their order and their line ends.
    pub(super) fn checksum(&self) -> String {
        let authority = |card: &Card| format!("authority of {}\n{}", word(&card.member.name), card.authority);
        let lines = self.own_facts().into_iter().chain(BTreeSet::from_iter(self.0.iter().map(authority)));
        hex::encode(Sha256::digest(Vec::from_iter(lines).join("\n")))
    }

    /// Fails unless `genesis` has exactly the members, operators and clients of the cards.
    pub(super) fn check(&self, genesis: &Genesis) -> Result {
        let (theirs, own) =
            (Self::facts(genesis.members.iter(), [&genesis.operators, &genesis.clients]), self.own_facts());
        let added = theirs.difference(&own).map(|fact| format!("no card has the {fact}"));
        let Some(first) =
            added.chain(own.difference(&theirs).map(|fact| format!("it lacks the {fact}"))).next()
        else {
            return Ok(());
        };
        Err(differs(first))
    }
}

/// The failure for a genesis that the cards do not give.
pub(super) fn differs(why: String) -> Failure {
    Failure::new(ErrorCode::BadGenesis)
        .what("the genesis differs from the cards")
        .why(why)
        .only_fix("name the cards of all founders, and of no member that has joined later")
        .fix("if you did, do not use this genesis")
}
