//! Shared settings, which change only if several organisations approve. Give the role `approver` to one
//! client of each.

pub mod quorate;

use quorate::{Key, Ledger, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;

quorate::contract!(handle; max_request = 8_192);

/// How many clients must approve, the proposer included. Changing it takes an upgrade, and so the operators.
const NEEDED: usize = 2;
const LASTS_MS: u64 = 24 * 60 * 60 * 1_000;
const PAGE: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Request {
    /// Proposes a new value, and approves it.
    Propose { setting: String, value: Value },
    /// Repeats the change, so that no gateway's answer can trick an approver into another one.
    Approve { id: u64, setting: String, value: Value },
    /// Removes one's own proposal, or one that has expired.
    Withdraw { id: u64 },
    /// The value in force.
    Get { setting: String },
    /// The ids of a page of proposals.
    Pending { from: Option<u64> },
    /// One proposal.
    Show { id: u64 },
}

#[derive(Default, Serialize, Deserialize)]
struct Setting {
    value: Value,
    /// The proposal that set the value.
    by: u64,
}

#[derive(Serialize, Deserialize)]
struct Proposal {
    setting: String,
    value: Value,
    /// The setting's `by` when this was proposed. A late approval must not undo a later change.
    replaces: u64,
    proposer: Key,
    approvers: BTreeSet<Key>,
    until_ms: u64,
}

fn handle(ledger: &mut Ledger, request: Request) -> Result<Value> {
    match request {
        Request::Propose { setting, value } => {
            let id = ledger.get::<u64>("last")?.unwrap_or(0) + 1;
            ledger.put("last", &id)?;
            let (replaces, proposer) = (current(ledger, &setting)?.by, ledger.client());
            let (approvers, until_ms) = (BTreeSet::new(), ledger.time_ms() + LASTS_MS);
            approve(ledger, id, Proposal { setting, value, replaces, proposer, approvers, until_ms })
        }
        Request::Approve { id, setting, value } => match proposal(ledger, id)? {
            proposal if proposal.setting == setting && proposal.value == value => {
                approve(ledger, id, proposal)
            }
            _ => Err("this proposal makes another change".into()),
        },
        Request::Withdraw { id } => {
            let proposal = proposal(ledger, id)?;
            if proposal.proposer != ledger.client() && ledger.time_ms() <= proposal.until_ms {
                return Err("only the proposer can withdraw it".into());
            }
            ledger.delete(&key_of(id));
            Ok(Value::Null)
        }
        Request::Get { setting } => Ok(current(ledger, &setting)?.value),
        Request::Pending { from } => {
            let keys = ledger.keys("proposal/", &key_of(from.unwrap_or(0))).take(PAGE);
            keys.map(|key| Ok(key["proposal/".len()..].parse::<u64>()?)).collect()
        }
        Request::Show { id } => Ok(json!(proposal(ledger, id)?)),
    }
}

fn approve(ledger: &mut Ledger, id: u64, mut proposal: Proposal) -> Result<Value> {
    ledger.need_role("approver")?;
    if ledger.time_ms() > proposal.until_ms {
        return Err("the proposal has expired".into());
    }
    if current(ledger, &proposal.setting)?.by != proposal.replaces {
        return Err("the setting has changed since".into());
    }
    // An approval ends if its author is frozen, or loses the role.
    proposal.approvers.retain(|approver| ledger.key_has_role(*approver, "approver"));
    if !proposal.approvers.insert(ledger.client()) {
        return Err("this client has approved already".into());
    }
    let missing = NEEDED.saturating_sub(proposal.approvers.len());
    if missing == 0 {
        ledger.delete(&key_of(id));
        ledger.put(&format!("setting/{}", proposal.setting), &Setting { value: proposal.value, by: id })?;
    } else {
        ledger.put(&key_of(id), &proposal)?;
    }
    Ok(json!({ "id": id, "missing": missing }))
}

/// Zeros make the keys sort like their numbers.
fn key_of(id: u64) -> String {
    format!("proposal/{id:020}")
}

fn proposal(ledger: &Ledger, id: u64) -> Result<Proposal> {
    Ok(ledger.get(&key_of(id))?.ok_or("there is no such proposal")?)
}

fn current(ledger: &Ledger, setting: &str) -> Result<Setting> {
    Ok(ledger.get(&format!("setting/{setting}"))?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::{
        Key, LASTS_MS, Request, handle,
        quorate::{Standing, TestLedger},
    };
    use serde_json::{Value, json};

    const BANK: Key = Key([1; 32]);
    const SHOP: Key = Key([2; 32]);
    const STRANGER: Key = Key([3; 32]);

    /// The bank has proposed a fee of 10 as number 1, and one of 20 as number 2.
    fn proposed() -> TestLedger<Request, Value> {
        let mut ledger = TestLedger::new(handle);
        ledger.give("approver", BANK);
        ledger.give("approver", SHOP);
        for id in [1, 2] {
            let answer = ledger.call(BANK, json!({ "propose": { "setting": "fee", "value": 10 * id } }));
            assert_eq!(answer, Ok(json!({ "id": id, "missing": 1 })));
        }
        ledger
    }

    fn approval(id: u64, fee: u64) -> Value {
        json!({ "approve": { "id": id, "setting": "fee", "value": fee } })
    }

    #[test]
    fn a_change_needs_two_approvers() {
        let (mut ledger, fee) = (proposed(), json!({ "get": { "setting": "fee" } }));
        assert_eq!(ledger.call(BANK, approval(1, 10)).unwrap_err(), "this client has approved already");
        assert!(ledger.call(STRANGER, approval(1, 10)).unwrap_err().starts_with("this needs the role"));
        assert_eq!(ledger.call(SHOP, approval(1, 20)).unwrap_err(), "this proposal makes another change");
        assert_eq!(ledger.call(STRANGER, fee.clone()), Ok(Value::Null));
        assert_eq!(ledger.call(SHOP, approval(1, 10)), Ok(json!({ "id": 1, "missing": 0 })));
        assert_eq!(ledger.call(STRANGER, fee), Ok(json!(10)));
    }

    #[test]
    fn the_approval_of_a_frozen_client_does_not_count() {
        let mut ledger = proposed();
        ledger.set_standing(BANK, Standing::Frozen);
        assert_eq!(ledger.call(SHOP, approval(1, 10)), Ok(json!({ "id": 1, "missing": 1 })));
    }

    #[test]
    fn a_late_approval_undoes_nothing() {
        let mut ledger = proposed();
        ledger.call(SHOP, approval(2, 20)).unwrap();
        assert_eq!(ledger.call(SHOP, approval(1, 10)).unwrap_err(), "the setting has changed since");
    }

    #[test]
    fn anyone_removes_an_expired_proposal() {
        let (mut ledger, withdraw) = (proposed(), json!({ "withdraw": { "id": 1 } }));
        assert_eq!(ledger.call(SHOP, withdraw.clone()).unwrap_err(), "only the proposer can withdraw it");
        ledger.time_ms = LASTS_MS + 1;
        assert_eq!(ledger.call(SHOP, approval(1, 10)).unwrap_err(), "the proposal has expired");
        ledger.call(SHOP, withdraw).unwrap();
        assert_eq!(ledger.call(SHOP, json!({ "pending": {} })), Ok(json!([2])));
    }
}
