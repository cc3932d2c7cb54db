//! Runs a call, and then its messages (W8).
//!
//! A message runs only after its sender has ended. So no contract is entered halfway through its work, and
//! only one instance lives at a time.

use crate::limits::REFUSAL_BYTES;
use crate::run::Entry;
use crate::{Call, Contract, Ending, EngineFailure, Outcome, State};
use quorate_types::contracts::{CallContext, DEAF_OUTPUT};
use quorate_types::limits::MAX_APP_BYTES;
use std::sync::Arc;

/// The code of a contract, or the text that says why the signer cannot reach it.
pub type Found = Result<Arc<Contract>, &'static [u8]>;

/// All contracts of a ledger, during one transaction.
pub trait Contracts: State {
    /// Finds the contract `name`. From now on, the [`State`] has the keys of that contract.
    ///
    /// # Errors
    /// If the engine fails.
    fn enter(&mut self, name: &str) -> Result<Found, EngineFailure>;
}

/// Calls the contract that `context` names with `payload`, and delivers the messages in the order in which
/// they were sent. All steps share the `fuel`. The first failure ends them all, and the caller must then
/// discard the writes of all.
///
/// # Errors
/// If the engine fails, or the machine lacks memory.
pub fn run_call(
    (context, payload): (&CallContext<'_>, &[u8]),
    (fuel, max_output): (u32, usize),
    contracts: &mut impl Contracts,
) -> Result<Outcome, EngineFailure> {
    let mut sent = Vec::new();
    let mut outcome = match contracts.enter(context.contract)? {
        Ok(contract) => {
            let call = Call { input: &context.input(payload), fuel, max_output };
            contract.step((Entry::Call, &call), contracts, &mut sent)?
        }
        Err(why) => Outcome { ending: Ending::Refused(why.to_vec()), fuel: 0 },
    };
    let (mut senders, mut next) = (vec![context.contract.to_owned(); sent.len()], 0);
    while let (Ending::Committed(_), Some(message)) = (&outcome.ending, sent.get(next)) {
        let to = String::from_utf8_lossy(&message.to).into_owned();
        let deaf = |contract: Arc<Contract>| contract.takes_messages().then_some(contract).ok_or(DEAF_OUTPUT);
        let step = match contracts.enter(&to)?.and_then(deaf) {
            Ok(receiver) => {
                let input = &context.message((&senders[next], &to), &message.data);
                let fuel = fuel - u32::try_from(outcome.fuel).expect("no step uses more than it has");
                receiver.step((Entry::Receive, &Call { input, fuel, max_output }), contracts, &mut sent)?
            }
            Err(why) => Outcome { ending: Ending::Refused(why.to_vec()), fuel: 0 },
        };
        outcome.fuel += step.fuel;
        match step.ending {
            Ending::Committed(_) => {}
            Ending::Refused(why) => outcome.ending = refusal(&to, &why),
            Ending::Failed(fault) if fault.is_limit() => outcome.ending = Ending::Failed(fault),
            Ending::Failed(fault) => outcome.ending = refusal(&to, fault.to_string().as_bytes()),
        }
        senders.resize(sent.len(), to);
        next += 1;
    }
    Ok(outcome)
}

/// Names the receiver that has failed.
fn refusal(receiver: &str, why: &[u8]) -> Ending {
    Ending::Refused([cut(receiver.as_bytes(), MAX_APP_BYTES), b": ", cut(why, REFUSAL_BYTES)].concat())
}

/// At most the first `most` bytes. Text in UTF-8 keeps whole characters.
fn cut(bytes: &[u8], most: usize) -> &[u8] {
    let (text, most) = (str::from_utf8(bytes), most.min(bytes.len()));
    &bytes[..(0..=most).rfind(|end| text.map_or(true, |text| text.is_char_boundary(*end))).unwrap_or(0)]
}
