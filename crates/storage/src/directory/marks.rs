//! Rules marks in META.toml. Each mark names a rules version that a program must support to open
//! the data directory.
//!
//! Only a directory without marks can go back to format 1, which older programs can open. A node
//! marks its directory before declaring support for the next rules version, and before storing
//! blocks that follow newer rules.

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
    /// The last ledger time at which the ledger can still switch to this version. `None` if the
    /// ledger follows this version already.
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
    /// Checks that this program knows every marked rules version.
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
    /// If an earlier raise has already marked the same version, the mark keeps the later of the two
    /// deadlines. The later deadline is needed because the member may have declared its support for
    /// both raises, so either raise could still take effect.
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

    /// Durably marks the directory with the versions in `followed`. `followed` lists the versions
    /// in force after a block, and `time` is that block's ledger time. Removes marks for raises
    /// that can no longer take effect.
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
        self.meta.set_format(self.has_state_store());
        self.meta.write(&self.path)
    }
}

#[cfg(test)]
mod tests;
