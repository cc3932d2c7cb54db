//! A token. Clients with the role `issuer` make new units. Every holder can pass its own on, to a client or to
//! another contract. Once operators have removed a client, an issuer can give its units to anybody.

pub mod quorate;

use quorate::{Key, Ledger, Result, Standing};
use serde::Deserialize;
use serde_json::{Value, json};

quorate::contract!(handle, receive; max_request = 2_048);

/// Each request returns a number. In JSON, the first is `{"issue":{"amount":100}}`.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Request {
    /// Adds new units to the caller's balance, and returns that balance.
    Issue { amount: u64 },
    /// Moves units to the client that has or had the key `to`, and returns the caller's balance.
    Transfer { to: Key, amount: u64 },
    /// Like `Transfer`, to the contract `to`, which must accept the message `{"paid":{from,amount,note}}`.
    Pay { to: String, amount: u64, note: Value },
    /// Moves what was paid to `key` before it became a client's key to that client. With `to`, an issuer moves
    /// the whole balance of that client, which must be removed, on to another. Returns the amount.
    Collect { key: Key, to: Option<Key> },
    /// The caller's balance. An issuer may ask for another's.
    Balance { of: Option<Key> },
    /// The sum of all balances.
    Supply {},
}

/// What another contract can do with the units that it holds.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Message {
    Transfer { to: Key, amount: u64 },
    Pay { to: String, amount: u64, note: Value },
}

fn handle(ledger: &mut Ledger, request: Request) -> Result<u64> {
    let caller = ledger.client();
    collect(ledger, ledger.sender(), caller)?;
    let own = account(caller);
    match request {
        Request::Issue { amount } => {
            ledger.need_role("issuer")?;
            add(ledger, "supply", amount)?;
            add(ledger, &own, amount)
        }
        Request::Transfer { to, amount } => shift(ledger, &own, &account(payee(ledger, to)?), amount),
        Request::Pay { to, amount, note } => {
            ledger.send(&to, &json!({ "paid": { "from": caller, "amount": amount, "note": note } }))?;
            shift(ledger, &own, &held_by(&to), amount)
        }
        Request::Collect { key, to } => {
            let (client, standing) = ledger.client_of(key);
            let paid = collect(ledger, key, client)?;
            let Some(to) = to else { return Ok(paid) };
            ledger.need_role("issuer")?;
            if standing != Standing::Removed {
                return Err("only the balance of a removed client can go to another".into());
            }
            collect(ledger, client, payee(ledger, to)?)
        }
        Request::Balance { of } => {
            let holder = of.map_or(caller, |key| ledger.client_of(key).0);
            if holder != caller {
                ledger.need_role("issuer")?;
            }
            number(ledger, &account(holder))
        }
        Request::Supply {} => number(ledger, "supply"),
    }
}

/// A message spends only what its sender holds, whoever has signed the transaction.
fn receive(ledger: &mut Ledger, from: &str, message: Message) -> Result<()> {
    let (to, amount) = match message {
        // A contract must be able to pay what it owes, even to a removed client. An issuer collects that.
        Message::Transfer { to, amount } => (account(ledger.client_of(to).0), amount),
        Message::Pay { to, amount, note } => {
            ledger.send(&to, &json!({ "paid": { "from": from, "amount": amount, "note": note } }))?;
            (held_by(&to), amount)
        }
    };
    // The signer reads this refusal, so it names no balance.
    if number(ledger, &held_by(from))? < amount {
        return Err(format!("{from} holds too little").into());
    }
    shift(ledger, &held_by(from), &to, amount).map(drop)
}

fn account(client: Key) -> String {
    format!("balance/{client}")
}

fn held_by(contract: &str) -> String {
    ["held/", contract].concat()
}

fn payee(ledger: &Ledger, key: Key) -> Result<Key> {
    match ledger.client_of(key) {
        (_, Standing::Removed) => Err("the payee has been removed from the ledger".into()),
        (client, _) => Ok(client),
    }
}

/// Returns what `from` has left.
fn shift(ledger: &mut Ledger, from: &str, to: &str, amount: u64) -> Result<u64> {
    if from == to || amount == 0 {
        return Err("a transfer must move something to someone else".into());
    }
    let balance = number(ledger, from)?;
    let rest = balance.checked_sub(amount).ok_or_else(|| format!("the balance is only {balance}"))?;
    ledger.put(from, &rest)?;
    add(ledger, to, amount).map(|_| rest)
}

fn collect(ledger: &mut Ledger, key: Key, client: Key) -> Result<u64> {
    let paid = if key == client { 0 } else { number(ledger, &account(key))? };
    if paid > 0 {
        ledger.delete(&account(key));
        add(ledger, &account(client), paid)?;
    }
    Ok(paid)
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
    use super::{Key, Standing, quorate::TestLedger};
    use serde_json::{Value, json};

    const BANK: Key = Key([1; 32]);
    const SHOP: Key = Key([2; 32]);

    fn issued(amount: u64) -> TestLedger {
        let mut ledger = TestLedger::default();
        ledger.deploy("tokens", super::call).give("issuer", BANK);
        assert_eq!(ledger.call(BANK, json!({ "issue": { "amount": amount } })), Ok(json!(amount)));
        ledger
    }

    fn transfer(to: Key, amount: u64) -> Value {
        json!({ "transfer": { "to": to, "amount": amount } })
    }

    #[test]
    fn only_an_issuer_issues_and_looks() {
        let mut ledger = issued(100);
        for request in [json!({ "issue": { "amount": 1 } }), json!({ "balance": { "of": BANK } })] {
            assert!(ledger.call(SHOP, request).unwrap_err().starts_with("this needs the role"));
        }
    }

    #[test]
    fn a_balance_outlasts_every_key() {
        let (mut ledger, [second, third]) = (issued(100), [Key([3; 32]), Key([4; 32])]);
        assert_eq!(ledger.call(BANK, transfer(second, 10)), Ok(json!(90)));
        ledger.rotate(SHOP, second);
        assert_eq!(ledger.call(BANK, transfer(second, 60)), Ok(json!(30)));
        ledger.rotate(SHOP, third);
        for collected in [10, 0] {
            assert_eq!(ledger.call(BANK, json!({ "collect": { "key": second } })), Ok(json!(collected)));
        }
        assert_eq!(ledger.call(SHOP, json!({ "balance": {} })), Ok(json!(70)));
    }

    #[test]
    fn a_holder_spends_only_what_it_has() {
        let mut ledger = issued(100);
        assert_eq!(ledger.call(BANK, transfer(SHOP, 60)), Ok(json!(40)));
        assert_eq!(ledger.call(BANK, transfer(SHOP, 60)), Err("the balance is only 40".to_owned()));
        assert_eq!(ledger.call(SHOP, json!({ "balance": {} })), Ok(json!(60)));
    }

    #[test]
    fn nothing_goes_where_nobody_can_spend_it() {
        let mut ledger = issued(100);
        ledger.set_standing(SHOP, Standing::Removed);
        assert!(ledger.call(BANK, transfer(SHOP, 1)).unwrap_err().contains("removed"));
        let astray = json!({ "pay": { "to": "typo", "amount": 1, "note": null } });
        assert_eq!(ledger.call(BANK, astray).unwrap_err(), "typo: the ledger has no such contract");
    }

    #[test]
    fn only_an_issuer_moves_a_balance_and_only_that_of_a_removed_client() {
        let (mut ledger, [second, heir]) = (issued(100), [Key([3; 32]), Key([4; 32])]);
        let collect = |to: Key| json!({ "collect": { "key": second, "to": to } });
        assert_eq!(ledger.call(BANK, transfer(SHOP, 60)), Ok(json!(40)));
        assert_eq!(ledger.call(BANK, transfer(second, 10)), Ok(json!(30)));
        ledger.rotate(SHOP, second);
        for standing in [Standing::Valid, Standing::Frozen] {
            ledger.set_standing(SHOP, standing);
            assert!(ledger.call(BANK, collect(heir)).unwrap_err().starts_with("only the balance"));
        }
        ledger.set_standing(SHOP, Standing::Removed);
        assert!(ledger.call(heir, collect(heir)).unwrap_err().starts_with("this needs the role"));
        assert!(ledger.call(BANK, collect(SHOP)).unwrap_err().starts_with("the payee"));
        for collected in [70, 0] {
            assert_eq!(ledger.call(BANK, collect(heir)), Ok(json!(collected)));
        }
        assert_eq!(ledger.call(heir, json!({ "balance": {} })), Ok(json!(70)));
    }

    #[test]
    fn an_overflow_changes_nothing() {
        let mut ledger = issued(u64::MAX);
        let refusal = ledger.call(BANK, json!({ "issue": { "amount": 1 } }));
        assert_eq!(refusal, Err("panic: the sum is too large".to_owned()));
        assert_eq!(ledger.call(SHOP, json!({ "supply": {} })), Ok(json!(u64::MAX)));
    }
}
