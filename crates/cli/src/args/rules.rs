//! The arguments of `quorate rules`.

use super::values::duration;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Rules {
    /// Show the ledger's active rules version, and the newest version that each member supports
    Show,
    /// As an operator, approve raising the rules by one version, and print the approval
    #[command(
        after_help = "If several operators must approve, each one approves what the previous one printed:\n  \
                      quorate rules approve --key first.pem > first.txt\n  quorate rules approve first.txt --key \
                      second.pem > second.txt"
    )]
    Approve {
        /// Another operator's approval, or a file that contains it. You then approve the same
        /// version change as that operator
        approval: Option<String>,
        #[command(flatten)]
        raising: Raising,
        /// Sign the approval with the vote key of the node in DIR. Use this option only if the
        /// ledger has no operators. Every member must then approve
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
    /// Raise the rules by one version
    ///
    /// Every member must run a release that supports the new version.
    #[command(after_help = "Example, with one operator:\n  quorate rules raise --key operator.pem\n\nWith \
                            two:\n  quorate rules approve --key first.pem > first.txt\n  quorate rules \
                            raise first.txt --key second.pem\n\nThe command asks each member to declare \
                            itself ready. A member that has done so cannot go back to an older program. If \
                            the raise fails, this restriction ends when --valid-for expires.")]
    Raise {
        /// Approvals printed by `rules approve`, or files that contain them. The command adds your
        /// own approval, signed with --key
        approvals: Vec<String>,
        #[command(flatten)]
        raising: Raising,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Raising {
    /// Raise the rules of this application instead of the ledger's own rules
    #[arg(long, value_name = "NAME")]
    pub(crate) application: Option<String>,
    /// Time limit for completing the version change; at most a day
    #[arg(long, value_parser = duration, default_value = "1h", value_name = "TIME")]
    pub(crate) valid_for: Duration,
}
