//! The options with which an operator overrules a command's checks of a change of members.

use crate::context::Context;
use clap::Args;

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Risks {
    /// Go on even if the members that vote now would be no quorum after the change. The ledger then
    /// stops until enough members return, or is reopened
    #[arg(long)]
    allow_no_quorum: bool,
    /// Go on even if the member that leaves may have the last copy of old blocks. Their topic entries
    /// and receipts are then lost, unless its data directory or a backup is kept
    #[arg(long)]
    accept_loss: bool,
}

impl Risks {
    pub(crate) fn onto(self, mut context: Context) -> Context {
        context.global.allows_no_quorum = self.allow_no_quorum;
        context.global.accepts_loss = self.accept_loss;
        context
    }
}
