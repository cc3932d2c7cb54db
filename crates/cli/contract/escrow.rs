//! Delivery against payment. A seller pays tokens in with an offer. The buyer pays the price in another token,
//! and both change hands in that one transaction. After the deadline, the seller gets its tokens back.

pub mod quorate;
#[cfg(test)]
#[allow(clippy::duplicate_mod)]
#[path = "token.rs"]
pub mod token;

use quorate::{Key, Ledger, Result, Standing};
use serde::{Deserialize, Serialize};
use serde_json::json;

quorate::contract!(handle, receive; max_request = 1_024);

const ID_BYTES: usize = 64;
/// Nobody can take an offer back before its deadline, so a mistyped one must not lock tokens for long.
const MAX_SECONDS: u64 = 31 * 24 * 60 * 60;

/// The name of a token's contract, and an amount.
type Terms = (String, u64);

/// Each request returns the deal.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Request {
    /// Only the two parties may ask.
    Show { deal: String },
    /// Returns the tokens to the seller. Anyone may ask after the deadline, or once the seller is removed.
    /// Only a party sees the deal.
    Refund { deal: String },
}

/// What a token sends. It vouches only for its own units, so any contract may claim to be one.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Message {
    Paid { from: Key, amount: u64, note: Note },
}

/// Both sides state what they want, so neither depends on what a gateway has told it.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Note {
    Offer {
        deal: String,
        buyer: Key,
        want: Terms,
        seconds: u64,
    },
    /// With `seller`, nobody else can slip in an equal offer under the same id.
    Take {
        deal: String,
        want: Terms,
        seller: Option<Key>,
    },
}

/// The value of `deal/ID`. It stays for good, so an id is used once, and the outcome can be proven.
#[derive(Serialize, Deserialize)]
struct Deal {
    state: State,
    seller: Key,
    buyer: Key,
    goods: Terms,
    price: Terms,
    until_ms: u64,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Open,
    Settled,
    Refunded,
}

fn handle(ledger: &mut Ledger, request: Request) -> Result<Option<Deal>> {
    let (Request::Show { deal: id } | Request::Refund { deal: id }) = &request;
    let mut deal = load(ledger, id)?;
    let is_party = [deal.seller, deal.buyer].contains(&ledger.client());
    match request {
        Request::Show { .. } => need(is_party, "only the seller and the buyer may see a deal")?,
        Request::Refund { .. } => {
            let is_over =
                ledger.time_ms() > deal.until_ms || ledger.client_of(deal.seller).1 == Standing::Removed;
            need(is_over, "the deadline has not passed")?;
            close(ledger, id, &mut deal, State::Refunded)?;
            transfer(ledger, &deal.goods, deal.seller)?;
        }
    }
    Ok(is_party.then_some(deal))
}

/// The name `token` comes from the ledger, so a payment in one token cannot pass for another.
fn receive(ledger: &mut Ledger, token: &str, Message::Paid { from, amount, note }: Message) -> Result<()> {
    let paid = (token.to_owned(), amount);
    match note {
        Note::Offer { deal: id, buyer, want, seconds } => {
            need((1..=ID_BYTES).contains(&id.len()), "a deal's id must have 1 to 64 bytes")?;
            need((1..=MAX_SECONDS).contains(&seconds), "an offer must last from a second to 31 days")?;
            need(
                want.1 > 0 && (1..=32).contains(&want.0.len()),
                "the price must be a token and an amount above 0",
            )?;
            need(ledger.get::<Deal>(&key_of(&id))?.is_none(), "this deal's id is used")?;
            let (buyer, standing) = ledger.client_of(buyer);
            need(!matches!(standing, Standing::Unknown | Standing::Removed), "the buyer is no client")?;
            let until_ms = ledger.time_ms() + 1_000 * seconds;
            let deal = Deal { state: State::Open, seller: from, buyer, goods: paid, price: want, until_ms };
            ledger.put(&key_of(&id), &deal)
        }
        Note::Take { deal: id, want, seller } => {
            let mut deal = load(ledger, &id)?;
            // The signer reads each refusal, so none names the terms.
            need(from == deal.buyer, "the offer is for another buyer")?;
            need(
                seller.is_none_or(|key| ledger.client_of(key).0 == deal.seller),
                "the offer is from another seller",
            )?;
            need(paid == deal.price && want == deal.goods, "the offer has other terms")?;
            need(ledger.time_ms() <= deal.until_ms, "the deadline has passed")?;
            close(ledger, &id, &mut deal, State::Settled)?;
            // A thief of the seller's key may have made the offer.
            let is_barred = matches!(ledger.client_of(deal.seller).1, Standing::Frozen | Standing::Removed);
            need(!is_barred, "the seller is frozen or removed")?;
            transfer(ledger, &deal.price, deal.seller)?;
            transfer(ledger, &deal.goods, deal.buyer)
        }
    }
}

fn need(holds: bool, why: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(why.into()) }
}

fn key_of(id: &str) -> String {
    ["deal/", id].concat()
}

fn load(ledger: &Ledger, id: &str) -> Result<Deal> {
    Ok(ledger.get(&key_of(id))?.ok_or("there is no such deal")?)
}

fn close(ledger: &mut Ledger, id: &str, deal: &mut Deal, state: State) -> Result<()> {
    need(std::mem::replace(&mut deal.state, state) == State::Open, "the deal is closed")?;
    ledger.put(&key_of(id), deal)
}

fn transfer(ledger: &mut Ledger, (token, amount): &Terms, to: Key) -> Result<()> {
    ledger.send(token, &json!({ "transfer": { "to": to, "amount": amount } }))
}

#[cfg(test)]
mod tests {
    use super::{Key, Standing, quorate::TestLedger, token};
    use serde_json::{Value, json};

    const SELLER: Key = Key([1; 32]);
    const BUYER: Key = Key([2; 32]);
    const STRANGER: Key = Key([3; 32]);

    fn pay(amount: u64, note: Value) -> Value {
        json!({ "pay": { "to": "escrow", "amount": amount, "note": note } })
    }

    fn offer() -> Value {
        pay(10, json!({ "offer": { "deal": "d7", "buyer": BUYER, "want": ["cash", 950], "seconds": 600 } }))
    }

    fn take(price: u64, bonds: u64) -> Value {
        pay(price, json!({ "take": { "deal": "d7", "want": ["bonds", bonds] } }))
    }

    /// The seller has offered 10 of its 50 bonds for 950 of the buyer's cash.
    fn offered() -> TestLedger {
        let mut ledger = TestLedger::default();
        ledger.deploy("escrow", super::call);
        for (name, holder, amount) in [("cash", BUYER, 2_000), ("coins", BUYER, 2_000), ("bonds", SELLER, 50)]
        {
            ledger.deploy(name, token::call).give("issuer", holder);
            ledger.call(holder, json!({ "issue": { "amount": amount } })).unwrap();
        }
        assert_eq!(ledger.call(SELLER, offer()), Ok(json!(40)));
        ledger
    }

    /// The cash and the bonds of the seller, and those of the buyer.
    fn balances(ledger: &mut TestLedger) -> Value {
        let mut of = |name, holder| ledger.at(name).get(&format!("balance/{holder}")).unwrap_or(json!(0));
        json!([SELLER, BUYER].map(|holder| [of("cash", holder), of("bonds", holder)]))
    }

    #[test]
    fn both_tokens_change_hands_once() {
        let mut ledger = offered();
        ledger.rotate(BUYER, Key([4; 32]));
        assert_eq!(ledger.at("cash").call(BUYER, take(950, 10)), Ok(json!(1_050)));
        assert_eq!(ledger.call(BUYER, take(950, 10)).unwrap_err(), "escrow: the deal is closed");
        assert_eq!(ledger.at("bonds").call(SELLER, offer()).unwrap_err(), "escrow: this deal's id is used");
        assert_eq!(balances(&mut ledger), json!([[950, 40], [1_050, 10]]));
    }

    #[test]
    fn other_terms_move_nothing() {
        let mut ledger = offered();
        for (token, request) in [("cash", take(949, 10)), ("cash", take(950, 11)), ("coins", take(950, 10))] {
            assert_eq!(
                ledger.at(token).call(BUYER, request).unwrap_err(),
                "escrow: the offer has other terms"
            );
        }
        assert_eq!(
            ledger.at("bonds").call(SELLER, take(1, 10)).unwrap_err(),
            "escrow: the offer is for another buyer"
        );
        let from =
            |seller| pay(950, json!({ "take": { "deal": "d7", "want": ["bonds", 10], "seller": seller } }));
        assert_eq!(
            ledger.at("cash").call(BUYER, from(STRANGER)).unwrap_err(),
            "escrow: the offer is from another seller"
        );
        for standing in [Standing::Frozen, Standing::Removed] {
            ledger.set_standing(SELLER, standing);
            assert_eq!(
                ledger.call(BUYER, from(SELLER)).unwrap_err(),
                "escrow: the seller is frozen or removed"
            );
        }
        assert_eq!(balances(&mut ledger), json!([[0, 40], [2_000, 0]]));
    }

    #[test]
    fn only_a_removal_ends_an_offer_early() {
        let (mut ledger, refund) = (offered(), json!({ "refund": { "deal": "d7" } }));
        ledger.at("escrow").set_standing(SELLER, Standing::Frozen);
        assert_eq!(ledger.call(STRANGER, refund.clone()).unwrap_err(), "the deadline has not passed");
        ledger.set_standing(SELLER, Standing::Removed);
        assert_eq!(ledger.call(STRANGER, refund), Ok(Value::Null));
        assert_eq!(balances(&mut ledger), json!([[0, 50], [2_000, 0]]));
    }

    #[test]
    fn anyone_refunds_after_the_deadline() {
        let (mut ledger, refund) = (offered(), json!({ "refund": { "deal": "d7" } }));
        ledger.time_ms = 600_000;
        assert_eq!(
            ledger.at("escrow").call(SELLER, refund.clone()).unwrap_err(),
            "the deadline has not passed"
        );
        ledger.time_ms += 1;
        assert_eq!(
            ledger.at("cash").call(BUYER, take(950, 10)).unwrap_err(),
            "escrow: the deadline has passed"
        );
        assert_eq!(ledger.at("escrow").call(STRANGER, refund.clone()), Ok(Value::Null));
        assert_eq!(ledger.call(SELLER, refund).unwrap_err(), "the deal is closed");
        assert_eq!(balances(&mut ledger), json!([[0, 50], [2_000, 0]]));
    }

    #[test]
    fn only_a_party_sees_a_deal() {
        let (mut ledger, show) = (offered(), json!({ "show": { "deal": "d7" } }));
        assert_eq!(ledger.at("escrow").call(BUYER, show.clone()).unwrap()["state"], "open");
        assert!(ledger.call(STRANGER, show).is_err());
    }
}
