//! Finds the other ledgers that continue the old one, and chooses a height above all of them (O3, O5).
//!
//! Seals name such a *rival*, [`notes`] give its opening, and it may answer at a member's address.

use super::derive::Ending;
use super::error::{Error, Mismatch, Result};
use super::notes;
use super::plan_file::Plan;
use crate::names::word;
use quorate_client::v1;
use quorate_ledger::reopen::GAP;
use quorate_storage::reopen::Loss;
use quorate_types::LedgerId;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// How far above the end the word of a gateway or a planner can move an opening. That covers two years of
/// pauses and wrong clocks, and leaves a liar no way to use up the heights.
const CREDIBLE: u64 = 1 << 36;

#[derive(Default)]
struct Rival {
    /// The highest block that it is known to have.
    height: Option<u64>,
    noted_in: Option<PathBuf>,
    answers_at: Option<String>,
}

#[derive(Default)]
pub(crate) struct Rivals {
    known: BTreeMap<LedgerId, Rival>,
    /// Whether the user has said that there is a rival.
    again: bool,
    /// The noted opening of the ledger that is being opened, if an earlier command has finished that.
    own: Option<u64>,
    /// The height of the end.
    end: u64,
}

impl Rivals {
    /// `statuses` are the answers at the members' addresses, and `own` is the new ledger, if a plan exists.
    pub(crate) fn find(
        ending: &Ending<'_>,
        statuses: Vec<(String, v1::Status)>,
        own: Option<LedgerId>,
        again: bool,
    ) -> Self {
        if ending.choices.clone.is_some() {
            return Self::default();
        }
        let (mut known, end) = (BTreeMap::<LedgerId, Rival>::new(), ending.end.header.height.get());
        for loss in &ending.end.losses {
            if let Loss::Succeeded { successor, .. } = loss {
                known.entry(*successor).or_default();
            }
        }
        // The gap covers whatever was opened below the end, such as the old ledger itself.
        for (note, file) in notes::related(ending.old).into_iter().filter(|(note, _)| note.height > end) {
            let rival = known.entry(note.new).or_default();
            rival.height = rival.height.max(Some(note.height));
            rival.noted_in.get_or_insert(file);
        }
        let noted = own.and_then(|own| known.remove(&own)?.height);
        for (address, status) in statuses {
            let ledger = status.ledger_id.as_slice().try_into().ok().map(LedgerId);
            if let Some(ledger) = ledger.filter(|ledger| Some(*ledger) != own && is_rival(&status, ending)) {
                let rival = known.entry(ledger).or_default();
                let height = Some(status.executed).filter(|height| (GAP..=end + CREDIBLE).contains(height));
                (rival.height, rival.answers_at) = (rival.height.max(height), Some(address));
            }
        }
        Self { known, again, own: noted, end }
    }

    fn highest(&self) -> Option<u64> {
        self.known.values().filter_map(|rival| rival.height).max()
    }

    fn lacks_a_height(&self) -> bool {
        self.known.values().any(|rival| rival.height.is_none()) || (self.again && self.known.is_empty())
    }

    /// The height that a new opening must exceed, if it would lie at `usual` without rivals and `--above`.
    /// A rival of unknown height was opened earlier, and so presumably no higher. The time since the end
    /// counts once more, up to a gap, for the case that a rival was itself reopened elsewhere.
    pub(super) fn floor(&self, usual: u64) -> Option<u64> {
        let highest = self.highest().max(self.lacks_a_height().then_some(usual))?;
        Some(highest + (usual - self.end).min(2 * GAP))
    }

    /// The height that the opening of `plan` may exceed, if it would lie at `asked` without rivals. The
    /// planner may know other rivals than this signer, so their heights need not agree.
    pub(super) fn floor_of(&self, plan: &Plan, asked: u64) -> Result<Option<u64>> {
        let (planned, highest) = (plan.opening.height.get(), self.highest());
        if self.own == Some(planned) {
            return Ok(Some(planned - 1));
        }
        // A rival may have grown since the plan was made, so half of the gap is enough.
        if let Some(highest) = highest.filter(|highest| planned < highest + GAP / 2) {
            return Err(Error::Plan(Mismatch::BelowRival { planned, highest }));
        }
        if planned <= asked {
            return Ok(None);
        }
        if self.exist() && planned <= asked.max(highest.unwrap_or(0)) + CREDIBLE {
            return Ok(Some(planned - 1));
        }
        Err(Error::Plan(Mismatch::Above(asked)))
    }

    /// Whether the opening lies higher for a rival's sake.
    pub(crate) fn exist(&self) -> bool {
        self.again || !self.known.is_empty()
    }

    /// A sentence for each rival that answers.
    pub(crate) fn running(&self) -> impl Iterator<Item = String> {
        self.known.iter().filter_map(|(ledger, rival)| {
            let address = word(rival.answers_at.as_ref()?);
            Some(format!("this ledger was reopened before, and the ledger {ledger} answers at {address}"))
        })
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let noted = self.known.iter().filter_map(|(ledger, rival)| {
            let file = rival.noted_in.as_ref()?.display();
            Some(format!(
                "{file} names another reopening, the ledger {ledger}: it must not run, and its writes and \
                 decisions are left behind"
            ))
        });
        let advice = match self.lacks_a_height() {
            true => {
                "the height of an abandoned ledger is unknown: if it has reached this opening, fencing \
                     tokens go back, so pass its last height: --above HEIGHT"
            }
            false => {
                "if an abandoned ledger was itself reopened on another machine, pass the last height of \
                      its successor: --above HEIGHT"
            }
        };
        noted.chain(self.exist().then(|| advice.to_owned())).collect()
    }
}

/// Whether `status` is that of a rival. A node names only its direct predecessor, and only if it has the
/// old topic entries. But all ledgers of a chain have one name, and no new ledger reaches the gap.
fn is_rival(status: &v1::Status, ending: &Ending<'_>) -> bool {
    let (end, before) = (&ending.end.header, status.predecessor.as_ref());
    let is_clone = before.is_some_and(|old| old.opening_height.saturating_sub(old.end_height) < GAP);
    let is_older_archive = status.sealed && status.executed < end.height.get();
    let is_related = before.is_some_and(|old| old.ledger_id == end.ledger.0)
        || (status.ledger_name == ending.old.trust.genesis().name && status.executed >= GAP);
    is_related && status.ledger_id != end.ledger.0 && !is_clone && !is_older_archive
}
