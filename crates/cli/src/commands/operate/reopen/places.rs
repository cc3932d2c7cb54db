//! Finds the files behind the sources that the user names, and the genesis of their ledger.

use crate::context::{Context, read_genesis, state_dir};
use crate::failure::{Failure, Result};
use crate::reopen::files::{at, resolved};
use crate::reopen::{Old, Place};
use quorate_node::{FileConfig, NodeError, is_initialised, store_at};
use quorate_proof::TrustRoot;
use quorate_types::{ErrorCode, GenesisMember, LedgerId};
use std::path::{Path, PathBuf};

pub(super) const CONFIG: &str = "quorate.toml";

impl Place {
    /// Ignores the environment, whose settings describe one node and not each source.
    pub(super) fn find(named: &Path) -> Result<Self> {
        if !at(named, named.metadata())?.is_dir() {
            return Err(Failure::input(
                format!("{} is not a directory", named.display()),
                "a source is a backup, the directory of a stopped node, or a copy of one",
            )
            .fix("name such a directory; unpack an archive first"));
        }
        let file = named.join(CONFIG);
        let config = file.exists().then(|| FileConfig::load(&file, std::iter::empty()));
        let config = config.transpose().map_err(NodeError::from)?;
        config.iter().for_each(|config| crate::owner::visit(&file, config));
        let inside = named.join("data");
        let data = match config.as_ref().map(|config| &config.node.dir) {
            // A copy keeps the configuration of its original, which may name an absolute path.
            Some(set)
                if is_initialised(set) && is_initialised(&inside) && resolved(set) != resolved(&inside) =>
            {
                return Err(Failure::input(
                    format!("{} has two data directories", named.display()),
                    format!("its {CONFIG} names {}, but it contains {}", set.display(), inside.display()),
                )
                .fix("name the data directory itself, and the genesis: --genesis FILE"));
            }
            Some(set) if is_initialised(set) => set.clone(),
            _ if inside.is_dir() => inside,
            Some(set) if !is_initialised(named) => set.clone(),
            _ => named.to_owned(),
        };
        if !data.is_dir() {
            return Err(Failure::new(ErrorCode::NotInitialised)
                .what(format!("{} holds no ledger", named.display()))
                .why(format!("its data directory {} does not exist", data.display()))
                .fix("mount its disk; if the disk is lost, leave this source out"));
        }
        Ok(Self { named: named.to_owned(), data, config })
    }

    /// Finds each of `named`. A source that is named twice counts once.
    fn find_all(named: &[PathBuf]) -> Result<Vec<Self>> {
        let mut places: Vec<Self> = Vec::new();
        for place in named.iter().map(|named| Self::find(named)) {
            let place = place?;
            if places.iter().all(|other| resolved(&other.data) != resolved(&place.data)) {
                places.push(place);
            }
        }
        Ok(places)
    }
}

impl Old {
    pub(super) fn find(context: &Context, sources: &[PathBuf]) -> Result<Self> {
        let places = Place::find_all(sources)?;
        let (trust, genesis_file) = old_genesis(context, &places)?;
        Ok(Self { trust, genesis_file, places, state_dir: state_dir() })
    }

    /// The old node whose settings the new `member` takes over: its namesake, or else any. `last` are
    /// the old members.
    pub(super) fn model_for(&self, member: &GenesisMember, last: &[GenesisMember]) -> Option<Model<'_>> {
        let mut nodes = self.places.iter().filter(|place| place.config.is_some());
        let is_namesake = |place: &&Place| store_at(&place.data).is_ok_and(|store| store.node == member.name);
        let stays = last
            .iter()
            .any(|old| (&old.name, &old.peer, &old.api) == (&member.name, &member.peer, &member.api));
        match nodes.clone().find(is_namesake) {
            Some(place) => Some(Model { place, is_same: stays }),
            None => nodes.next().map(|place| Model { place, is_same: false }),
        }
    }
}

/// An old node whose settings a new one takes over.
#[derive(Clone, Copy)]
pub(super) struct Model<'a> {
    pub(super) place: &'a Place,
    /// Whether the new node has the old one's name and address.
    pub(super) is_same: bool,
}

/// The old ledger's genesis, and its file. The option `--genesis` decides, or else the configuration
/// of the sources. The environment and a local testnet come last, since they may name the new ledger.
fn old_genesis(context: &Context, places: &[Place]) -> Result<(TrustRoot, PathBuf)> {
    let named = context.global.genesis.as_deref();
    let id = named.filter(|text| text.len() == 64).and_then(|text| text.parse::<LedgerId>().ok());
    let read = |file: PathBuf| Ok((read_genesis(&file)?, file));
    let file = named.filter(|_| id.is_none()).map(PathBuf::from);
    if let Some(file) = file.clone().filter(|_| context.global.has_genesis_option) {
        return read(file);
    }
    let configured = places.iter().filter_map(|place| Some(place.config.as_ref()?.node.genesis.clone()));
    let local = context.network().map(|dir| dir.join("genesis.toml"));
    let Some(file) = configured.filter(|file| file.exists()).chain(file).chain(local).next() else {
        return Err(Failure::new(ErrorCode::NoTrustRoot)
            .what("there is no genesis to verify the sources with")
            .why("no source is a node's directory with its genesis, and a backup contains none")
            .fix("name the old ledger's genesis file: --genesis FILE"));
    };
    let (trust, file) = read(file)?;
    match id.filter(|id| context.global.has_genesis_option && *id != trust.ledger()) {
        Some(id) => Err(Failure::new(ErrorCode::WrongLedger)
            .what(format!("{} is not the genesis of the ledger {id}", file.display()))
            .why(format!("its ledger is {}", trust.ledger()))
            .fix("name the old ledger's genesis file: --genesis FILE")),
        None => Ok((trust, file)),
    }
}
