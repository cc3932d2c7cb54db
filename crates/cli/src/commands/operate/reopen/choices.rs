//! The options that decide what the new ledger begins with. Each signer must repeat them (O6).

use crate::commands::operate::genesis::named_keys;
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::names::check_new;
use crate::reopen::Choices;
use clap::Args;
use quorate_crypto::public_key_to_text;
use quorate_types::NamedKey;

// Not a doc comment, which clap would show as the help of each command with these options.
#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Go on although acknowledged transactions may be lost
    #[arg(long)]
    pub(super) accept_loss: bool,
    /// Go on although another ledger was opened from this one before. Its writes are left behind
    #[arg(long)]
    pub(super) again: bool,
    /// Use the parts of damaged sources that verify. Such a source cannot show that nothing is lost
    #[arg(long)]
    pub(super) accept_damage: bool,
    /// Go on although a server at an old member's address does not say whether it votes. If a quorum does,
    /// two ledgers grant the same locks
    #[arg(long)]
    pub(super) assume_stopped: bool,
    /// Replace all operators by this one, and by those of further --operator options. More than half
    /// of them must then approve a change
    #[arg(long = "operator", value_name = "[NAME=]KEY")]
    operators: Vec<String>,
    /// Make the new ledger a pair: of its two members, the first is the primary
    #[arg(long)]
    standby: bool,
    /// Number of members that may be faulty. By default as many as before, or as many as possible if
    /// the number of members changes
    #[arg(long, value_name = "F")]
    faults: Option<u16>,
    /// Allow f = 0, which fewer than four members need: the ledger then tolerates no member that lies
    #[arg(long)]
    allow_crash_only: bool,
    /// Make a copy for tests, with this name. Nothing is sealed, and the original may go on
    #[arg(long, value_name = "NAME")]
    clone: Option<String>,
    /// Leave out the blocks after this one. A source must have a state at or below this height
    #[arg(long, value_name = "HEIGHT")]
    end_at: Option<u64>,
    /// Begin above this height, such as the last one of an abandoned ledger
    #[arg(long, value_name = "HEIGHT")]
    above: Option<u64>,
    /// Begin at this machine's time, although a wrong clock has moved the old ledger's time beyond it
    #[arg(long)]
    reset_time: bool,
}

impl Options {
    pub(super) fn choices(&self) -> Result<Choices> {
        let operators = named_keys::read("operator", &self.operators)?;
        operators
            .iter()
            .map(|operator| &operator.name)
            .chain(&self.clone)
            .try_for_each(|name| check_new(name))?;
        let Self { standby, faults, allow_crash_only, end_at, above, reset_time, .. } = *self;
        Ok(Choices {
            operators,
            standby,
            faults,
            allow_crash_only,
            clone: self.clone.clone(),
            end_at,
            above,
            reset_time,
        })
    }
}

impl Choices {
    /// The options as a user types them, each with a space before it.
    pub(super) fn typed(&self) -> String {
        let operator = |named: &NamedKey| {
            format!(" --operator {}={}", shell_word(named.name.as_bytes()), public_key_to_text(&named.key))
        };
        let others = [
            self.standby.then(|| " --standby".to_owned()),
            self.faults.map(|faults| format!(" --faults {faults}")),
            self.allow_crash_only.then(|| " --allow-crash-only".to_owned()),
            self.clone.as_ref().map(|name| format!(" --clone {}", shell_word(name.as_bytes()))),
            self.end_at.map(|height| format!(" --end-at {height}")),
            self.above.map(|height| format!(" --above {height}")),
            self.reset_time.then(|| " --reset-time".to_owned()),
        ];
        self.operators.iter().map(operator).chain(others.into_iter().flatten()).collect()
    }

    /// Fails unless these are the options of the plan. A planner could otherwise slip in an operator,
    /// or drop blocks, without the signer's knowledge.
    pub(super) fn check_repeats(&self, planned: &Self) -> Result {
        if self == planned {
            return Ok(());
        }
        let listed = |choices: &Self| {
            Some(choices.typed()).filter(|typed| !typed.is_empty()).unwrap_or(" none".to_owned())
        };
        Err(Failure::input(
            "the options differ from those of the plan",
            format!("the plan's options are{}; this command's are{}", listed(planned), listed(self)),
        )
        .fix("if you agree to the plan's options, repeat exactly these; otherwise make another plan"))
    }
}
