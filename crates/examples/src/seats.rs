//! Sells seats. A customer can reserve only a free seat. A reservation ends
//! after ten minutes unless the customer buys the seat.

use quorate::{Application, Execution, Namespace, TransactionContext};

/// How long a reservation lasts, in milliseconds of ledger time.
const RESERVED_MS: u64 = 10 * 60_000;

/// Payloads are text: `reserve SEAT` or `buy SEAT`. For each seat, the application stores the
/// customer's key in hex, followed by either the word `sold` or the time at which the reservation
/// ends.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seats;

impl Application for Seats {
    fn name(&self) -> &str {
        "seats"
    }

    fn execute(&self, context: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        let text = std::str::from_utf8(payload).unwrap_or_default();
        let Some((verb, seat)) = text.split_once(' ') else {
            return Execution::failed("the payload must be reserve SEAT or buy SEAT");
        };
        let customer = hex::encode(context.sender.0);
        let entry = state.get(seat.as_bytes()).map(|entry| String::from_utf8_lossy(&entry).into_owned());
        // Once its reservation has expired, a seat counts as available again.
        let taken = entry
            .as_deref()
            .and_then(|entry| entry.split_once(' '))
            .filter(|(_, until)| until.parse().map_or(true, |until: u64| context.time.0 < until));
        let entry = match (verb, taken) {
            ("reserve", None) => format!("{customer} {}", context.time.0 + RESERVED_MS),
            ("buy", Some((holder, until))) if holder == customer && until != "sold" => {
                format!("{customer} sold")
            }
            ("reserve", Some(_)) => return Execution::failed("the seat is taken"),
            ("buy", _) => return Execution::failed("reserve the seat first"),
            _ => return Execution::failed("the first word must be reserve or buy"),
        };
        state.put(seat.as_bytes(), entry.clone().into_bytes());
        Execution::committed(entry)
    }
}

#[cfg(test)]
mod tests;
