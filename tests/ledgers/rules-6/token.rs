//! A token. Clients with the role `issuer` make new units, and every holder can pass its own on.

pub mod quorate;

use quorate::{Key, Ledger, Result};
use serde::Deserialize;

quorate::contract!(handle);

/// Each request returns a number. In JSON, the first is `{"issue":{"amount":100}}`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Request {
    /// Adds new units to the caller's balance, and returns that balance.
    Issue { amount: u64 },
    /// Moves units to the client whose key is `to`, and returns the caller's balance.
    Transfer { to: Key, amount: u64 },
    /// The caller's balance. An issuer may ask for another's, by its first key.
    Balance { of: Option<Key> },
    /// The sum of all balances.
    Supply {},
}

fn handle(ledger: &mut Ledger, request: Request) -> Result<u64> {
    let caller = ledger.client();
    // A client that has replaced its key collects what was paid to the new one.
    if ledger.sender() != caller
        && let Some(paid) = ledger.get(&account(ledger.sender()))?
    {
        ledger.delete(&account(ledger.sender()));
        add(ledger, &account(caller), paid)?;
    }
    match request {
        Request::Issue { amount } => {
            ledger.need_role("issuer")?;
            add(ledger, "supply", amount)?;
            add(ledger, &account(caller), amount)
        }
        Request::Transfer { to, amount } => {
            if to == caller || amount == 0 {
                return Err("a transfer must move something to someone else".into());
            }
            let own = account(caller);
            let balance = number(ledger, &own)?;
            let rest = balance.checked_sub(amount).ok_or_else(|| format!("the balance is only {balance}"))?;
            ledger.put(&own, &rest)?;
            add(ledger, &account(to), amount)?;
            Ok(rest)
        }
        Request::Balance { of: Some(other) } if other != caller => {
            ledger.need_role("issuer")?;
            number(ledger, &account(other))
        }
        Request::Balance { .. } => number(ledger, &account(caller)),
        Request::Supply {} => number(ledger, "supply"),
    }
}

fn account(client: Key) -> String {
    format!("balance/{client}")
}

fn number(ledger: &Ledger, key: &str) -> Result<u64> {
    Ok(ledger.get(key)?.unwrap_or(0))
}

fn add(ledger: &mut Ledger, key: &str, amount: u64) -> Result<u64> {
    let sum = number(ledger, key)?.checked_add(amount).expect("the sum is too large");
    ledger.put(key, &sum)?;
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::{Key, Request, handle, quorate::TestLedger};
    use serde_json::json;

    const BANK: Key = Key([1; 32]);
    const SHOP: Key = Key([2; 32]);

    fn issued(amount: u64) -> TestLedger<Request, u64> {
        let mut ledger = TestLedger::new(handle);
        ledger.give("issuer", BANK);
        assert_eq!(ledger.call(BANK, json!({ "issue": { "amount": amount } })), Ok(json!(amount)));
        ledger
    }

    #[test]
    fn only_an_issuer_issues_and_looks() {
        let mut ledger = issued(100);
        for request in [json!({ "issue": { "amount": 1 } }), json!({ "balance": { "of": BANK } })] {
            assert!(ledger.call(SHOP, request).unwrap_err().starts_with("this needs the role"));
        }
    }

    #[test]
    fn a_new_key_is_paid_once() {
        let (mut ledger, new) = (issued(100), Key([3; 32]));
        ledger.rotate(SHOP, new);
        assert_eq!(ledger.call(BANK, json!({ "transfer": { "to": new, "amount": 60 } })), Ok(json!(40)));
        for _ in 0..2 {
            assert_eq!(ledger.call(SHOP, json!({ "balance": {} })), Ok(json!(60)));
        }
    }

    #[test]
    fn a_holder_spends_only_what_it_has() {
        let (mut ledger, pay) = (issued(100), json!({ "transfer": { "to": SHOP, "amount": 60 } }));
        assert_eq!(ledger.call(BANK, pay.clone()), Ok(json!(40)));
        assert_eq!(ledger.call(BANK, pay), Err("the balance is only 40".to_owned()));
        assert_eq!(ledger.call(SHOP, json!({ "balance": {} })), Ok(json!(60)));
    }

    #[test]
    fn an_overflow_changes_nothing() {
        let mut ledger = issued(u64::MAX);
        let refusal = ledger.call(BANK, json!({ "issue": { "amount": 1 } }));
        assert_eq!(refusal, Err("panic: the sum is too large".to_owned()));
        assert_eq!(ledger.call(SHOP, json!({ "supply": {} })), Ok(json!(u64::MAX)));
    }
}
