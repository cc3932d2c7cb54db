//! Raises the version of the rules that a ledger follows, for `quorate rules` and `quorate proposal`.
//!
//! - `reports` and `standing` describe what can be raised, and who must approve it.
//! - `texts` writes and reads the approvals that travel as files.
//! - `proposals` collects approvals on the nodes, and has the client carry them out.

pub(crate) mod proposals;
pub(crate) mod reports;
pub(crate) mod standing;
pub(crate) mod texts;
