//! A token application. One key issues the tokens, and any key can spend its own balance. No token
//! can be spent twice, not even by two payments at the same moment.

use quorate::{Application, Execution, Namespace, PublicKey, TransactionContext};

const ISSUER: &[u8] = b"issuer";

/// Payloads are text: `issue AMOUNT`, or `pay KEY AMOUNT` with the receiver's public key in hex.
/// The output is the sender's new balance.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tokens;

/// Returns the state key for the balance of `owner`. The balance is stored as a big-endian `u64`. A
/// missing entry means a balance of 0.
pub fn balance_key(owner: &PublicKey) -> Vec<u8> {
    [b"balance/", &owner.0[..]].concat()
}

fn balance(state: &Namespace<'_>, owner: &PublicKey) -> u64 {
    let value = state.get(&balance_key(owner));
    value.and_then(|value| value[..].try_into().ok()).map_or(0, u64::from_be_bytes)
}

fn set_balance(state: &mut Namespace<'_>, owner: &PublicKey, amount: u64) {
    state.put(&balance_key(owner), amount.to_be_bytes().to_vec());
}

impl Application for Tokens {
    fn name(&self) -> &str {
        "tokens"
    }

    /// From version 2 of its rules on, this application refuses a payment of 0 tokens.
    fn newest_rules(&self) -> u32 {
        2
    }

    fn execute(&self, context: &TransactionContext, payload: &[u8], state: &mut Namespace<'_>) -> Execution {
        let text = std::str::from_utf8(payload).unwrap_or_default();
        let done = match text.split(' ').collect::<Vec<_>>()[..] {
            ["issue", amount] => issue(&context.sender, amount, state),
            ["pay", to, amount] => pay(&context.sender, to, amount, state),
            _ => Err("issue AMOUNT, or pay KEY AMOUNT"),
        };
        match done {
            Ok(()) => Execution::committed(balance(state, &context.sender).to_string()),
            Err(why) => Execution::failed(why),
        }
    }
}

/// The first sender that issues tokens becomes their only issuer.
fn issue(sender: &PublicKey, amount: &str, state: &mut Namespace<'_>) -> Result<(), &'static str> {
    let amount: u64 = amount.parse().map_err(|_| "the amount is not a number")?;
    if state.get(ISSUER).is_some_and(|issuer| issuer[..] != sender.0) {
        return Err("another client issues these tokens");
    }
    state.put(ISSUER, sender.0.to_vec());
    let total = balance(state, sender).checked_add(amount).ok_or("the balance would be too large")?;
    set_balance(state, sender, total);
    Ok(())
}

fn pay(sender: &PublicKey, to: &str, amount: &str, state: &mut Namespace<'_>) -> Result<(), &'static str> {
    let amount: u64 = amount.parse().map_err(|_| "the amount is not a number")?;
    if amount == 0 && state.rules_version() >= 2 {
        return Err("the amount is 0");
    }
    let to = hex::decode(to).ok().and_then(|key| key.try_into().ok()).map(PublicKey);
    let to = to.ok_or("the receiver is not a public key in hex")?;
    let left = balance(state, sender).checked_sub(amount).ok_or("the balance is too small")?;
    set_balance(state, sender, left);
    // The receiver may be the sender, so read the receiver's balance only after the debit.
    // Otherwise the credit would overwrite the debit, and create tokens.
    let theirs = balance(state, &to).checked_add(amount).ok_or("the balance would be too large")?;
    set_balance(state, &to, theirs);
    Ok(())
}

#[cfg(test)]
mod tests;
