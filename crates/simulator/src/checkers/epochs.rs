//! Properties S17 and G5: an epoch opens with a certificate of the previous epoch's last block, and
//! no key ever belongs to two members.

use super::{Violation, outcomes};
use quorate_types::{Epoch, Members, PublicKey, Seq};
use std::collections::BTreeMap;

/// Checks that `members` carries a valid certificate for the previous epoch's last block. `end` is
/// the expected height of that block, if known.
pub(crate) fn begins(
    sets: &BTreeMap<Epoch, Members>,
    members: &Members,
    end: Option<Seq>,
) -> Result<(), Violation> {
    if members.epoch() == Epoch::ZERO {
        return Ok(());
    }
    let violation = |what: String| Violation { property: "S17 an epoch begins with a certificate", what };
    let Some(closing) = members.closing() else {
        return Err(violation(format!("no certificate closes the epoch before epoch {}", members.epoch())));
    };
    if closing.epoch.next() != members.epoch() || end.is_some_and(|end| closing.height != end) {
        let what = format!(
            "epoch {} begins after block {} of epoch {}",
            members.epoch(),
            closing.height,
            closing.epoch
        );
        return Err(violation(what));
    }
    outcomes::certificate(sets, closing)
}

/// Checks that no two members share a key, and that no key serves as both a vote key and a
/// transport key. Both checks span all epochs.
pub(crate) fn have_keys_of_their_own(sets: &BTreeMap<Epoch, Members>) -> Result<(), Violation> {
    let mut owners: BTreeMap<PublicKey, (&str, bool)> = BTreeMap::new();
    for (_, member) in sets.values().flat_map(Members::iter) {
        for (key, votes) in [(member.vote, true), (member.transport, false)] {
            let owner = (member.name.as_str(), votes);
            let first = *owners.entry(key).or_insert(owner);
            if first != owner {
                let what =
                    format!("{} and {} have the same key, or one key has two purposes", owner.0, first.0);
                return Err(Violation { property: "G5 one owner per key", what });
            }
        }
    }
    Ok(())
}
