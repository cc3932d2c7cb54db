//! Trades with the templates `token` and `escrow`. One test builds them, because that takes most of the time.

use super::{ONE_MEMBER, document, follow, with_rust};
use crate::ledger::contracts::{connect, counter};
use crate::operate::proposals::{has, json, refusal, text};
use quorate_client::{Client, Ed25519Signer, Session, Signer, public_key_to_text};
use quorate_types::{AccessChange, NamedKey, PublicKey, StateKey};
use serde_json::{Value, json};
use std::time::Duration;
use support::harness::{Net, Place, until};
use tokio::task::JoinSet;

/// Sends a message. Its payload is the length of the receiver's name in one digit, that name in six bytes, and the data.
const RELAY: &str = r#"(module
  (import "quorate" "input" (func $input (param i32 i32) (result i32)))
  (import "quorate" "send" (func $send (param i32 i32 i32 i32)))
  (memory (export "memory") 1)
  (func (export "call") (local $end i32)
    (local.set $end (call $input (i32.const 0) (i32.const 9999)))
    (call $send (i32.const 149) (i32.sub (i32.load8_u (i32.const 148)) (i32.const 0x30))
      (i32.const 155) (i32.sub (local.get $end) (i32.const 155)))))"#;
const TOKENS: [&str; 2] = ["cash", "bonds"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_templates_can_be_trusted_with_money() {
    let Some(mut place) = with_rust() else { return };
    // The page on theft goes on with the contracts of the first.
    let pages = [
        include_str!("../../../../../docs/develop/trades.md"),
        include_str!("../../../../../docs/operate/theft.md"),
    ];
    drop(follow(&mut place, &pages.concat()));
    let tested = document(&place, "contract test escrow");
    let most =
        tested["calls"].as_array().unwrap().iter().filter_map(|call| call["fuel"].as_u64()).max().unwrap();
    assert!(
        (500_000..1_500_000).contains(&most),
        "two settlements a second must fit a small reserve: {most}"
    );
    for (folder, file) in [("escrow/token", "token.wasm"), ("escrow", "escrow.wasm")] {
        keep(&place, folder, file);
    }
    for (source, file) in [
        (include_str!("../../../../ledgers/rules-6/token.txt"), "rebuilt.wasm"),
        (include_str!("notary.txt"), "notary.wasm"),
    ] {
        std::fs::write(place.path("escrow/src/lib.rs"), source).unwrap();
        assert!(document(&place, "contract test escrow")["calls"].as_array().unwrap().len() >= 10);
        keep(&place, "escrow", file);
    }
    std::fs::write(place.path("relay.wasm"), wat::parse_str(RELAY).unwrap()).unwrap();
    std::fs::write(place.path("count.wasm"), counter(1)).unwrap();

    only_an_upgrade_lets_the_released_token_take_messages(&place.unpacked("rules-6", "contracts")).await;
    std::fs::remove_dir_all(place.path("net")).unwrap();
    let net = place.testnet(&ONE_MEMBER);
    let mut market = Market::open(&net).await;
    market.a_failed_trade_changes_no_key(&net).await;
    market.settles_beside_24_flooders(&net).await;
    market.random_trades_conserve_both_supplies(&net).await;
    market.only_a_valid_key_signs(&net).await;
}

fn keep(place: &Place, folder: &str, file: &str) {
    let built = document(place, &format!("contract build {folder}"));
    std::fs::copy(place.path(built["file"].as_str().unwrap()), place.path(file)).unwrap();
}

fn relayed(to: &str, message: &Value) -> String {
    format!("{}{to:_<6}{message}", to.len())
}

/// The stored ledger runs the released token as `tokens`, in which its client has 105 units.
async fn only_an_upgrade_lets_the_released_token_take_messages(net: &Net<'_>) {
    net.succeed(&["testnet", "up", "--detach", "--only", "0"]);
    let balance = || net.json(&["contract", "call", "tokens", r#"{"balance":{}}"#])["output"].clone();
    until("the ledger runs", || net.status().0);
    let only_export =
        r#"(module (memory (export "memory") 1) (func (export "call")) (func (export "receive")))"#;
    // The command deploys nothing under the stored ledger's rules.
    let (operator, wasm) = (connect(net, "operator").await, wat::parse_str(only_export).unwrap());
    operator.contract("export").deploy(&wasm, Vec::new()).await.unwrap().committed().unwrap();
    text(net, 1, "rules raise");
    json(net, 1, "contract deploy relay --wasm ../relay.wasm");
    let key = public_key_to_text(&PublicKey([7; 32]));
    let send = |to| {
        refusal(
            net,
            1,
            &format!(
                "contract call relay {}",
                relayed(to, &json!({ "transfer": { "to": key, "amount": 1 } }))
            ),
            5,
        )
    };
    has(&send("export"), &["the contract export takes no messages"]);
    json(net, 1, "contract call export x");
    for (next, why) in
        [("rebuilt", "takes no messages"), ("token", "takes no messages"), ("", "relay holds too little")]
    {
        has(&send("tokens"), &[why]);
        assert_eq!(balance(), "105");
        if !next.is_empty() {
            json(net, 1, &format!("contract deploy tokens --wasm ../{next}.wasm"));
        }
    }
}

struct Market {
    /// The first issues both tokens.
    traders: Vec<Client>,
    /// Every key that a trader has had. The first keys come first.
    keys: Vec<PublicKey>,
}

fn offer(id: &str, buyer: &PublicKey, (bonds, cash): (u64, u64), seconds: u64) -> Value {
    let offer =
        json!({ "deal": id, "buyer": public_key_to_text(buyer), "want": ["cash", cash], "seconds": seconds });
    json!({ "pay": { "to": "escrow", "amount": bonds, "note": { "offer": offer } } })
}

fn take(id: &str, (bonds, cash): (u64, u64)) -> Value {
    json!({ "pay": { "to": "escrow", "amount": cash, "note": { "take": { "deal": id, "want": ["bonds", bonds] } } } })
}

impl Market {
    async fn open(net: &Net<'_>) -> Self {
        for name in ["cash", "bonds", "coins"] {
            json(net, 1, &format!("contract deploy {name} --wasm ../token.wasm --give issuer=client"));
        }
        for name in ["escrow", "relay", "count", "notary"] {
            json(net, 1, &format!("contract deploy {name} --wasm ../{name}.wasm"));
        }
        let issuer = connect(net, "client").await;
        let others = [(); 3].map(|()| issuer.signing_as(Ed25519Signer::generate(), Session::random()));
        let traders = [&[issuer][..], &others].concat();
        let market = Self { keys: traders.iter().map(|one| one.public_key().unwrap()).collect(), traders };
        for (at, key) in market.keys.iter().enumerate().skip(1) {
            json(net, 1, &format!("client add trader{at} {}", public_key_to_text(key)));
        }
        for token in ["cash", "bonds", "coins"] {
            market.ask(0, token, &json!({ "issue": { "amount": 4_000 } })).await.unwrap();
            for key in &market.keys[1..] {
                market
                    .ask(0, token, &json!({ "transfer": { "to": public_key_to_text(key), "amount": 1_000 } }))
                    .await
                    .unwrap();
            }
        }
        market
    }

    /// Calls a contract, and checks that a query just before agrees. A text is sent as it is.
    async fn ask(&self, trader: usize, name: &str, request: &Value) -> Result<(), String> {
        let payload = request.as_str().map_or_else(|| request.to_string(), str::to_owned);
        let contract = self.traders[trader].contract(name);
        let (answer, outcome) =
            (contract.query(&payload).await.unwrap(), contract.call(&payload).await.unwrap());
        let done = outcome.done().unwrap();
        let (failure, output) =
            (done.failure().map(|(reason, _)| reason), String::from_utf8_lossy(done.output()));
        // Whoever may read a contract may query it, even without the right to call it.
        if !output.contains("lack the right to call") {
            assert_eq!((answer.failure, &answer.output[..]), (failure, done.output()));
        }
        failure.map_or(Ok(()), |_| Err(output.into_owned()))
    }

    /// The proven values of these `keys`.
    async fn values(&self, name: &str, keys: &[String]) -> Vec<Value> {
        let keys = Vec::from_iter(keys.iter().map(|key| StateKey::Of(name, key.as_bytes())));
        let leaves = self.traders[0].read_current(&keys).await.unwrap().state.leaves;
        leaves
            .iter()
            .map(|leaf| leaf.value.as_ref().map_or(Value::Null, |json| serde_json::from_slice(json).unwrap()))
            .collect()
    }

    /// The supply of `token`, what the escrow holds, and the balance at each key.
    async fn accounts(&self, token: &str) -> Vec<u64> {
        let of_keys = self.keys.iter().map(|key| format!("balance/{}", public_key_to_text(key)));
        let keys = Vec::from_iter(["supply", "held/escrow"].map(str::to_owned).into_iter().chain(of_keys));
        self.values(token, &keys).await.iter().map(|value| value.as_u64().unwrap_or(0)).collect()
    }

    async fn fails(&self, (trader, name, request): (usize, &str, Value), why: &str) {
        let all = async || {
            let tokens =
                [self.accounts("cash").await, self.accounts("bonds").await, self.accounts("coins").await];
            (tokens, self.values("escrow", &["deal/d7".to_owned()]).await)
        };
        let before = all().await;
        has(&self.ask(trader, name, &request).await.unwrap_err(), &[why]);
        assert_eq!(all().await, before, "{why}");
    }

    async fn a_failed_trade_changes_no_key(&self, net: &Net<'_>) {
        let (terms, buyer) = ((10, 950), public_key_to_text(&self.keys[1]));
        self.ask(0, "bonds", &offer("d7", &self.keys[1], terms, 3_600)).await.unwrap();
        let good = || (1, "cash", take("d7", terms));
        let paid = json!({ "paid": { "from": buyer, "amount": 950, "note": good().2["pay"]["note"] } });
        let by_relay = |trader, to, message: &Value| (trader, "relay", relayed(to, message).into());
        for (call, why) in [
            ((1, "cash", take("d7", (10, 949))), "escrow: the offer has other terms"),
            ((1, "coins", take("d7", terms)), "escrow: the offer has other terms"),
            ((2, "cash", take("d7", terms)), "escrow: the offer is for another buyer"),
            ((1, "escrow", paid.clone()), "bad request"),
            (by_relay(1, "escrow", &paid), "escrow: the offer has other terms"),
            (
                (1, "cash", json!({ "pay": { "to": "escrow", "amount": 1, "note": paid } })),
                "escrow: bad message",
            ),
            // The issuer calls a hostile contract.
            (by_relay(0, "cash", &json!({ "issue": { "amount": 1 } })), "cash: bad message"),
            (
                by_relay(0, "cash", &json!({ "transfer": { "to": buyer, "amount": 1 } })),
                "cash: relay holds too little",
            ),
            ((0, "cash", " ".repeat(250_000).into()), "the request is longer than 2048 bytes"),
        ] {
            self.fails(call, why).await;
        }
        let blank = self.traders[0].contract("cash").query_local(0, " ".repeat(250_000)).await.unwrap();
        assert!(blank.fuel.unwrap() < 100_000);
        for name in ["escrow", "bonds"] {
            json(net, 1, &format!("contract pause {name}"));
            self.fails(good(), &format!("{name}: the contract is paused")).await;
            json(net, 1, &format!("contract resume {name}"));
        }
        for line in [
            "revoke default all",
            "allow default read --all-apps",
            "allow default call --app cash",
            "allow default call --app escrow",
        ] {
            json(net, 1, &format!("role {line}"));
        }
        self.fails(good(), "bonds: the sender's roles lack the right").await;
        for name in ["bonds", "count", "notary"] {
            json(net, 1, &format!("role allow default call --app {name}"));
        }
        self.ask(1, "cash", &good().2).await.unwrap();
        assert_eq!(
            [self.accounts("cash").await, self.accounts("bonds").await].map(|all| all[1..4].to_vec()),
            [[0, 1_950, 50], [0, 990, 1_010]]
        );
        self.fails((1, "cash", take("d7", (10, 1))), "escrow: the offer has other terms").await;
        self.ask(0, "cash", &json!({ "transfer": { "to": buyer, "amount": 950 } })).await.unwrap();
        self.fails(good(), "escrow: the deal is closed").await;
    }

    /// The flooders run out of fuel at once, so they need little CPU. No settlement is signed twice.
    async fn settles_beside_24_flooders(&self, net: &Net<'_>) {
        for number in 0..6 {
            self.ask(0, "bonds", &offer(&format!("f{number}"), &self.keys[2], (1, 1), 3_600)).await.unwrap();
        }
        let flooders =
            [(); 24].map(|()| self.traders[0].signing_as(Ed25519Signer::generate(), Session::random()));
        let add = |(at, flooder): (usize, &Client)| {
            AccessChange::AddClient(NamedKey {
                name: format!("flooder{at}"),
                key: flooder.public_key().unwrap(),
            })
        };
        let operator = connect(net, "operator").await;
        operator
            .access()
            .propose(flooders.iter().enumerate().map(add).collect())
            .await
            .unwrap()
            .committed()
            .unwrap();
        let burn = async |flooder: &Client| {
            flooder.execute_payload("count", b"e").await.unwrap().done().unwrap().is_busy()
        };
        let mut flood = JoinSet::new();
        for flooder in flooders.clone() {
            flood.spawn(async move {
                loop {
                    assert!(flooder.execute_payload("count", b"e").await.unwrap().committed().is_err());
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            });
        }
        for number in 0..6 {
            while !burn(&flooders[0]).await {}
            let request = take(&format!("f{number}"), (1, 1)).to_string();
            self.traders[2].execute_payload("cash", request.as_bytes()).await.unwrap().committed().unwrap();
            // This is the rate of two settlements a second.
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    async fn random_trades_conserve_both_supplies(&mut self, net: &Net<'_>) {
        let (mut deals, mut settled) = (Vec::new(), 0);
        for step in 0..90_u8 {
            let [kind, trader, other, bonds, cash, ..] = quorate_crypto::sha256(&[step]).0.map(usize::from);
            let (trader, other, terms) =
                (trader % 4, self.keys[other % self.keys.len()], (bonds as u64, 2 * cash as u64));
            let _ = match (kind % 6, deals.last().cloned()) {
                (0, _) => {
                    let transfer =
                        json!({ "transfer": { "to": public_key_to_text(&other), "amount": terms.0 } });
                    self.ask(trader, TOKENS[cash % 2], &transfer).await
                }
                (1..4, Some((id, buyer, terms))) => {
                    let id: String = id;
                    let taken = self.ask(buyer, "cash", &take(&id, terms)).await;
                    deals.pop_if(|_| taken.is_ok()).inspect(|_| settled += 1);
                    taken.inspect_err(|_| deals.rotate_right(1))
                }
                _ => {
                    let (id, buyer) = (format!("r{step}"), bonds % 4);
                    let offered = self
                        .ask(
                            trader,
                            "bonds",
                            &offer(&id, &self.traders[buyer].public_key().unwrap(), terms, 3_600),
                        )
                        .await;
                    offered.map(|()| deals.push((id, buyer, terms)))
                }
            };
            if step % 30 == 10 {
                let (trader, next) =
                    (&mut self.traders[usize::from(step / 30) + 1], Ed25519Signer::generate());
                trader.access().rotate(&next, true).await.unwrap().committed().unwrap();
                self.keys.push(next.public_key());
                *trader = trader.signing_as(next, Session::random());
            }
            if step % 30 == 29 {
                net.succeed(&["testnet", "kill", "0"]);
                net.succeed(&["testnet", "start", "0"]);
                until("the ledger runs", || net.status().0);
                for (token, owed) in
                    TOKENS.into_iter().zip([0, deals.iter().map(|(.., terms)| terms.0).sum()])
                {
                    let accounts = self.accounts(token).await;
                    assert_eq!(
                        [accounts[0], accounts[1], accounts[1..6].iter().sum()],
                        [4_000, owed, 4_000],
                        "{accounts:?}"
                    );
                }
            }
        }
        assert!(settled >= 10, "{settled}");
    }

    async fn only_a_valid_key_signs(&self, net: &Net<'_>) {
        let keys = [(); 2].map(|()| Ed25519Signer::generate());
        let request = |key: &Ed25519Signer, contract: &str| {
            let signature =
                key.sign(format!("{}/{contract}/hello", self.traders[0].trust().ledger()).as_bytes());
            json!([public_key_to_text(&key.public_key()), "hello", hex::encode(signature.0)])
        };
        let check = async |at: usize, contract| self.ask(0, "notary", &request(&keys[at], contract)).await;
        let not_valid = Err("the signer's key is not valid".to_owned());
        json(net, 1, &format!("client add author {}", public_key_to_text(&keys[0].public_key())));
        assert_eq!(
            [check(0, "notary").await, check(0, "other").await],
            [Ok(()), Err("the signature is wrong".to_owned())]
        );
        let author = self.traders[0].signing_as(keys[0].clone(), Session::random());
        author.access().rotate(&keys[1], true).await.unwrap().committed().unwrap();
        assert_eq!([check(0, "notary").await, check(1, "notary").await], [not_valid.clone(), Ok(())]);
        json(net, 1, "client freeze author");
        assert_eq!(check(1, "notary").await, not_valid);
    }
}
