//! The arguments of `quorate rules`.

use super::values::duration;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Rules {
    /// Show the version of the rules that the ledger follows, and the newest version that each
    /// member's program knows
    Show,
    /// As an operator, approve raising the rules by one version, and print the approval
    #[command(
        after_help = "If several operators must approve, each one approves what the previous one printed:\n  \
                      quorate rules approve --key first.pem > first.txt\n  quorate rules approve first.txt --key \
                      second.pem > second.txt"
    )]
    Approve {
        /// Approval that another operator printed, or a file that holds it. The new approval is
        /// then for the same version change
        approval: Option<String>,
        #[command(flatten)]
        raising: Raising,
        /// Directory of a member's node: sign the approval with the vote key of this node. Needed
        /// only on a ledger without operators, where every member must approve
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
    /// Raise the rules by one version
    ///
    /// Every member must run a program that knows the new version.
    #[command(after_help = "Example, with one operator:\n  quorate rules raise --key \
                            operator.pem\n\nWith two:\n  quorate rules approve --key first.pem > \
                            first.txt\n  quorate rules raise first.txt --key second.pem\n\nThe command \
                            asks each member to declare itself ready. After that, the member can go back \
                            to an older program only if the raise fails, and only once the time of \
                            --valid-for is over.")]
    Raise {
        /// Output of `rules approve`, or files that hold it. The command adds an approval signed
        /// with --key
        approvals: Vec<String>,
        #[command(flatten)]
        raising: Raising,
    },
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Raising {
    /// Application whose rules are raised; by default the ledger's own rules
    #[arg(long, value_name = "NAME")]
    pub(crate) application: Option<String>,
    /// How long the raise may take, at most a day
    #[arg(long, value_parser = duration, default_value = "1h", value_name = "TIME")]
    pub(crate) valid_for: Duration,
}
