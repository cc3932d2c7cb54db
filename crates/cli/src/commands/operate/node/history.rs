//! `quorate node supply` and `quorate node give-up`: the two ways to end a gap that no member can close.

use crate::commands::operate::backup::not_initialised;
use crate::context::{Context, load_config, read_genesis};
use crate::failure::{Failure, Result};
use crate::ledger_files::LedgerFiles;
use crate::options::NodeFile;
use crate::owner;
use crate::schema::Document;
use quorate_node::FileConfig;
use quorate_storage::RealDisk;
use quorate_storage::blocks::{Offer, SupplyError, last_lacking, read_given_up, write_given_up};
use quorate_types::{ErrorCode, LedgerId, Seq};
use serde::Serialize;
use std::io;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use utoipa::ToSchema;

/// The node writes each block file twice before it removes the supplied one, and its log needs room too.
const SPARE_BYTES: u64 = 160 << 20;

/// The configuration of the node, its ledger, and the folder of its blocks.
fn open(file: &NodeFile) -> Result<(FileConfig, LedgerId, PathBuf)> {
    let config = load_config(file)?;
    if !quorate_node::is_initialised(&config.node.dir) {
        return Err(not_initialised(&config.node.dir));
    }
    let ledger = read_genesis(&config.node.genesis)?.ledger();
    let blocks = LedgerFiles::find(&config.node.dir)?.blocks;
    Ok((config, ledger, blocks))
}

fn failed(what: String) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(ErrorCode::Io).what(what.clone()).why(error.to_string())
}

pub(crate) fn supply(context: &Context, source: &Path, file: &NodeFile) -> Result {
    let (config, ledger, blocks) = open(file)?;
    let (dir, from) = (config.node.dir.display().to_string(), source.display());
    let failed = failed(format!("cannot copy the blocks of {from} to {dir}"));
    let offer = Offer::new(&LedgerFiles::find(source)?.blocks, &blocks, ledger, config.storage.retention());
    let offer = offer.map_err(|error| {
        let refused = |why: String| Failure::input(format!("{dir} cannot use the blocks of {from}"), why);
        match error {
            SupplyError::Io(error) => failed(error),
            SupplyError::NothingLacks => {
                refused(error.to_string()).fix("supply the node of which quorate why says that it has a gap")
            }
            SupplyError::Pending => refused(error.to_string()).fix("let the node run, and then try again"),
            SupplyError::Lacks { has: None, .. } => refused(format!("{from} has no block of this ledger"))
                .fix("name a backup or a node's directory of the ledger that has the node's genesis"),
            SupplyError::Lacks { needed, has: Some((first, last)) } => {
                refused(format!("{error}, which is not among the readable blocks {first} to {last} there"))
                    .fix(format!(
                        "each block proves the one before it, so first supply a source with block {needed}"
                    ))
            }
            SupplyError::OtherHistory(_) => {
                refused(error.to_string()).fix("compare the two: quorate verify compare SOURCE DIR")
            }
        }
    })?;
    let (needed, free) = (offer.bytes + SPARE_BYTES, quorate_node::free_bytes(&blocks).map_err(&failed)?);
    if free < needed {
        let why = format!("they need {} MiB, but its disk has {} MiB left", needed >> 20, free >> 20);
        return Err(Failure::input(format!("{dir} has no room for the blocks of {from}"), why)
            .fix("free space or enlarge the disk, or let the node keep fewer blocks"));
    }
    offer.copy(owner::hand_over).map_err(failed)?;
    let (first, last) = (offer.heights.0.get(), offer.heights.1.get());
    let document = NODE_SUPPLY.of(&Supplied { dir: dir.clone(), first, last });
    context.output.data(&document, || format!("copied blocks {first} to {last} to {dir}"));
    context
        .output
        .note("next: the node verifies and takes them while it runs; to see how far that is: quorate why");
    Ok(())
}

pub(crate) fn give_up(context: &Context, up_to: NonZeroU64, file: &NodeFile) -> Result {
    let (config, ledger, blocks) = open(file)?;
    let (dir, up_to) = (config.node.dir.display().to_string(), Seq::new(up_to.get()));
    let failed = failed(format!("cannot give up blocks in {dir}"));
    let mut disk = RealDisk::open(&blocks).map_err(&failed)?;
    let lacking = last_lacking(&blocks, ledger).map_err(&failed)?;
    if up_to > lacking {
        let why = match lacking {
            Seq::ZERO => "the node lacks no old block".to_owned(),
            _ => format!("the node lacks no block above {lacking}"),
        };
        return Err(Failure::input(format!("{dir} cannot give up block {up_to}"), why)
            .fix("run the command that quorate why advises, on the node that it names"));
    }
    let up_to = up_to.max(read_given_up(&disk, ledger).map_err(&failed)?);
    write_given_up(&mut disk, ledger, up_to).map_err(&failed)?;
    let document = NODE_GIVE_UP.of(&GivenUp { dir: dir.clone(), up_to: up_to.get() });
    context
        .output
        .data(&document, || format!("{dir} has given up its missing blocks up to block {up_to}; quorate node supply can still bring them back"));
    Ok(())
}

/// `first` and `last` are the lowest and the highest block that the node may take.
#[derive(Serialize, ToSchema)]
pub(super) struct Supplied {
    dir: String,
    first: u64,
    last: u64,
}

#[derive(Serialize, ToSchema)]
pub(super) struct GivenUp {
    dir: String,
    up_to: u64,
}

pub(super) const NODE_SUPPLY: Document<Supplied> = Document::new("node.supply");
pub(super) const NODE_GIVE_UP: Document<GivenUp> = Document::new("node.give-up");
