//! The *marks* in a data directory's META.toml. Each mark names a version of the rules for
//! executing transactions (a *rules version*). A program may open the directory only if it supports
//! every marked version.
//!
//! A node adds a mark before it declares support for the next rules version, and before it stores
//! blocks that were executed under newer rules.

use super::{DataDirectory, DirectoryError, Meta};
use quorate_ledger::{UnknownRules, applications};
use quorate_types::{LedgerTime, RaiseTarget, raise, rules};
use serde::{Deserialize, Serialize};
use std::path::Path;

/// A rules version that a program must support.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RulesMark {
    /// The name of an application, or [`raise::LEDGER`].
    pub application: String,
    /// The version.
    pub version: u32,
    /// The deadline of the proposed upgrade to this version, in ledger time. After the deadline,
    /// the upgrade can no longer take effect. `None` if this version is already in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
}

/// The newest rules version that this program supports for `application`. Pass `raise::LEDGER` for
/// the ledger's own rules.
pub fn newest_known(application: &str) -> u32 {
    if application == raise::LEDGER {
        return rules::NEWEST;
    }
    let known = applications().into_iter().find(|known| known.name() == application);
    known.map_or(rules::FIRST, |known| known.newest_rules())
}

impl Meta {
    /// Checks that this program supports every rules version that the directory's marks require.
    pub(super) fn check_marks(&self, path: &Path) -> Result<(), DirectoryError> {
        let known = |mark: &RulesMark| newest_known(&mark.application);
        match self.rules.iter().find(|mark| mark.version > known(mark)) {
            None => Ok(()),
            Some(mark) => {
                let RulesMark { application, version, .. } = mark.clone();
                let unknown = UnknownRules { application, version, known: known(mark) };
                Err(DirectoryError::Rules(path.to_owned(), unknown))
            }
        }
    }
}

impl DataDirectory {
    /// The rules versions that a program must support to open the directory.
    pub fn marks(&self) -> &[RulesMark] {
        &self.meta.rules
    }

    /// Durably marks the directory with the rules version in `target`. `target` describes a
    /// *raise*, which is a proposed upgrade of the ledger to a newer rules version. As long as the
    /// raise can take effect, only programs that know the new version can open the directory.
    ///
    /// Each raise has a deadline, after which it cannot take effect. If the directory is already
    /// marked for another raise to the same version, the mark keeps the later of the two deadlines.
    /// The member may have declared its support for both raises, so the mark must last until both
    /// have expired.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn mark_for(&mut self, target: &RaiseTarget) -> Result<(), DirectoryError> {
        let mut mark = RulesMark {
            application: target.application.clone(),
            version: target.version,
            until_ms: Some(target.until.0),
        };
        if let Some(held) = self.marks().iter().find(|held| held.application == mark.application) {
            if held.version > mark.version {
                return Ok(());
            }
            if held.version == mark.version {
                mark.until_ms = held.until_ms.zip(mark.until_ms).map(|(held, new)| held.max(new));
            }
        }
        let others = self.marks().iter().filter(|held| held.application != mark.application);
        let marks = others.cloned().chain([mark.clone()]).collect();
        self.set_marks(marks)
    }

    /// Durably updates the directory's marks to match the ledger after a given block. `time` is
    /// that block's ledger time, and `followed` lists the rules versions in force after it. Marks
    /// each of those versions, except an initial version, which every program supports. The mark
    /// for a proposed upgrade stays in place of that mark until the upgrade can no longer take
    /// effect, and is then removed.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn mark_as_of(&mut self, time: LedgerTime, followed: &[(&str, u32)]) -> Result<(), DirectoryError> {
        let mark = |(application, version): &(&str, u32)| {
            let awaited = self.marks().iter().find(|held| {
                held.application == *application
                    && held.version > *version
                    && held.until_ms.is_some_and(|until| time.0 <= until)
            });
            let follows =
                || RulesMark { application: (*application).to_owned(), version: *version, until_ms: None };
            awaited.cloned().or_else(|| (*version > rules::FIRST).then(follows))
        };
        let marks = followed.iter().filter_map(mark).collect();
        self.set_marks(marks)
    }

    fn set_marks(&mut self, marks: Vec<RulesMark>) -> Result<(), DirectoryError> {
        if self.meta.rules == marks {
            return Ok(());
        }
        self.meta.rules = marks;
        self.meta.write(&self.path)
    }
}

#[cfg(test)]
mod tests;
