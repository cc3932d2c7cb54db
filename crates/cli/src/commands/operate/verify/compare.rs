//! `quorate verify compare`: finds the first difference between two copies of a ledger, and reports
//! which copy the members signed.

mod blocks;
mod difference;

use crate::audit::StoredState;
use crate::context::Context;
use crate::escape::shown;
use crate::failure::{Failure, Result};
use crate::ledger_files::LedgerFiles;
use crate::schema::Document;
use blocks::{Comparison, Side};
use quorate_client::ErrorCode;
use quorate_ledger::tree::Leaf;
use quorate_proof::TrustRoot;
use quorate_storage::state::{OpenedState, StateReader};
use quorate_types::Seq;
use serde::Serialize;
use std::path::Path;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Compared {
    equal: bool,
    blocks: u64,
    state: String,
}

pub(super) const VERIFY_COMPARE: Document<Compared> = Document::new("verify.compare");

/// Compares the ledgers in two directories.
///
/// # Errors
/// Fails if the ledgers differ, if they have no block in common, or if either is unreadable.
pub(super) fn run(context: &Context, a: &Path, b: &Path) -> Result {
    let sides = [LedgerFiles::find(a)?, LedgerFiles::find(b)?];
    // One ledger may have reached a later epoch than the other, so load the membership changes from
    // both ledgers.
    let trust = sides[1].follow(sides[0].follow(context.trust()?)?)?;
    let height = compare_blocks(&sides, &trust)?;
    let state = compare_states(&sides, &trust)?;
    let document = VERIFY_COMPARE.of(&Compared { equal: true, blocks: height.get(), state: state.clone() });
    context.output.data(&document, || format!("equal up to block {height}; state: {state}"));
    Ok(())
}

/// Compares the stored blocks. Returns the height of the last block that both sides have, or zero
/// if neither side has a block.
fn compare_blocks(sides: &[LedgerFiles; 2], trust: &TrustRoot) -> Result<Seq> {
    let found = std::thread::scope(|scope| {
        let (left, left_reader) = Side::open(scope, &sides[0], trust)?;
        let (right, right_reader) = Side::open(scope, &sides[1], trust)?;
        let found = blocks::compare(left, right, trust);
        // A reader thread closes its channel when it reaches the end of the ledger, but also when
        // it finds a damaged entry. Only the thread's result shows which of the two happened.
        for (files, reader) in sides.iter().zip([left_reader, right_reader]) {
            let read = reader.join().expect("reading does not panic");
            read.map_err(|error| {
                Failure::new(ErrorCode::LedgerInvalid)
                    .what(format!("the ledger in {} cannot be read to its end", files.named.display()))
                    .why(error.to_string())
                    .fix(format!("find the blocks that are good: quorate verify {}", files.named.display()))
            })?;
        }
        Ok::<_, Failure>(found)
    })?;
    match found {
        Comparison::Equal(height) => Ok(height),
        Comparison::Different(difference) => Err(difference.failure(sides)),
        Comparison::Disjoint([one, other]) => {
            let [a, b] = sides.each_ref().map(|files| files.named.display().to_string());
            Err(Failure::input(
                format!("{a} and {b} have no block in common"),
                format!("{a} {one}, and {b} {other}"),
            )
            .fix("compare each of the two with a replica that has more blocks"))
        }
    }
}

/// Compares the stored states, if both can be read and belong to the same block.
fn compare_states(files: &[LedgerFiles; 2], trust: &TrustRoot) -> Result<String> {
    let unread = |files: &LedgerFiles, state: &OpenedState| {
        Ok(format!("not compared: in {}, {}", files.named.display(), StoredState::of(state)))
    };
    let (left, right) = match (files[0].open_state(trust)?, files[1].open_state(trust)?) {
        (OpenedState::Open(left), OpenedState::Open(right)) => (left, right),
        (OpenedState::Open(_), right) => return unread(&files[1], &right),
        (left, _) => return unread(&files[0], &left),
    };
    let (height, other) = (left.position().0, right.position().0);
    if height != other {
        return Ok(format!("not compared: one state is from block {height}, the other from block {other}"));
    }
    let Some((key, values)) = first_key([leaves(&files[0], &left)?, leaves(&files[1], &right)?])? else {
        return Ok(format!("equal after block {height}"));
    };
    let [a, b] = values.map(|value| value.map_or("nothing".to_owned(), hex::encode));
    Err(Failure::new(ErrorCode::LedgerInvalid)
        .what(format!("the blocks are equal, but the states after block {height} differ"))
        .why(format!("the first key that differs is {}: {a} in one, {b} in the other", shown(&key)))
        .fix("find the state that does not match its block: run quorate verify on each directory"))
}

type DifferentKey = (Vec<u8>, [Option<Vec<u8>>; 2]);

/// Returns the first key whose values differ, together with both values, or `None` if the states
/// are equal.
fn first_key([mut left, mut right]: [impl Iterator<Item = Result<Leaf>>; 2]) -> Result<Option<DifferentKey>> {
    loop {
        let pair = [left.next().transpose()?, right.next().transpose()?];
        let Some(lower) = pair.iter().flatten().map(|(key, _)| key).min() else { return Ok(None) };
        if pair[0] != pair[1] {
            let lower = lower.clone();
            let values = pair.map(|leaf| leaf.filter(|(key, _)| *key == lower).map(|(_, value)| value));
            return Ok(Some((lower, values)));
        }
    }
}

/// All keys of a state with their values, in order.
fn leaves(files: &LedgerFiles, state: &StateReader) -> Result<impl Iterator<Item = Result<Leaf>>> {
    let unreadable = |error| Failure::from(files.unreadable_state(error));
    Ok(state.leaves_below(&[]).map_err(unreadable)?.map(move |leaf| leaf.map_err(unreadable)))
}

#[cfg(test)]
mod tests;
