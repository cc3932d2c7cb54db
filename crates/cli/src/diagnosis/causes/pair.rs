//! Diagnoses a pair. It has no view changes and collects no votes, so it waits for other things than
//! a cluster does.

use super::Finding;
use super::members::finding;
use super::snapshot::{Commits, Snapshot};
use crate::diagnosis::pair::{Pair, State};

const PRIMARY: usize = 0;
const STANDBY: usize = 1;

impl Snapshot<'_> {
    pub(super) fn pair_verdict(&self, commits: Commits) -> Option<String> {
        let pair = self.pair.as_ref()?;
        Some(match commits == Commits::Blocked && pair.present() > 0 {
            true => format!("nothing commits, although the primary, {}, runs", self.names[PRIMARY]),
            false => pair.text(),
        })
    }

    /// P6: no transaction can give a pair's primary another data directory.
    pub(super) fn of_lost_primary(&self, pair: &Pair) -> Option<Finding> {
        let (primary, standby) = (self.names[PRIMARY], self.names[STANDBY]);
        let is_archive = self.waits(PRIMARY)?.status.as_ref()?.sealed;
        (self.state(PRIMARY) == "learner" && !is_archive).then(|| Finding {
            replica: None,
            phase: "lost-votes".to_owned(),
            cause: format!(
                "the latest votes of {primary} are lost, and {standby} cannot take over without them"
            ),
            action: format!(
                "start {primary} with its own data directory, exactly as it left it; if that is lost, {}",
                pair.reopening()
            ),
        })
    }

    /// Explains a state that the findings so far, `found`, leave unexplained.
    pub(super) fn of_pair(&self, pair: &Pair, commits: Commits, found: &[Finding]) -> Option<Finding> {
        let (primary, standby) = (self.names[PRIMARY], self.names[STANDBY]);
        let is_explained =
            found.iter().any(|one| !["disk", "history", "certificate", "clock"].contains(&&*one.phase));
        let look = |name: &str| format!("look at the load, the disk and the log of {name}");
        let (member, phase, cause, action) = match (pair.state, commits, self.uncertified) {
            (State::HandingOver, ..) => {
                let cause =
                    "the next primary has not taken over, and a promotion cannot be undone".to_owned();
                let action = "let both nodes run, and reach each other over UDP and at their client APIs";
                return Some(Finding {
                    replica: None,
                    phase: "handing-over".to_owned(),
                    cause,
                    action: action.to_owned(),
                });
            }
            (State::PrimaryAway, ..) if is_explained => return None,
            (State::PrimaryAway, ..) => {
                (PRIMARY, "unheard", format!("{standby} does not hear {primary}"), look(primary))
            }
            (State::InStep, Commits::Blocked, Some(height)) => (
                STANDBY,
                "standby",
                format!("block {height} is acknowledged once {standby} has stored it"),
                format!("wait: {primary} goes on alone after the view timeout; {}", look(standby)),
            ),
            (_, Commits::Blocked, _) => (
                PRIMARY,
                "execution",
                format!("transactions wait, but {primary} certifies no block"),
                look(primary),
            ),
            (State::Alone, ..) if !is_explained => (
                STANDBY,
                "standby",
                format!("{standby} has fallen behind, so {primary} does not wait for it"),
                format!("wait until {standby} has caught up; if it does not, {}", look(standby)),
            ),
            _ => return None,
        };
        Some(finding(member, phase, cause, action))
    }
}
