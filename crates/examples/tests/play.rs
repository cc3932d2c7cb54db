//! Runs the example applications on testnets of real replicas, as `docs/develop/applications.md` describes.

use quorate_client::{Client, Ed25519Signer, Outcome, Session};
use quorate_crypto::{Signer, sha256};
use quorate_examples::balance_key;
use quorate_types::{PublicKey, StateKey, TransactionResult};
use std::io::{Read, Write};
use support::harness::Place;
use support::pages;
use support::shown;

#[test]
fn the_commands_in_applications_md_work() {
    let page = include_str!("../../../docs/develop/applications.md");
    let mut blocks = pages::blocks(page);
    blocks.retain(|block| block.contains("testnet up"));
    assert_eq!(blocks.len(), 1);
    let place = tempfile::tempdir().unwrap();
    pages::run(blocks[0], crate::PROGRAM, place.path(), place.path());
    let printed = std::fs::read_to_string(place.path().join("output")).unwrap();
    assert_eq!(shown::first_missing(shown::output_of(page, blocks[0]), &printed), None, "{printed}");
}

#[tokio::test]
async fn http_serves_an_added_kv_beside_the_application_of_the_genesis() {
    let place = Place::of(crate::PROGRAM);
    let net = place.testnet(&["--app", "tokens", "--open"]);
    let run = |key: &str, line: &[&str]| {
        place.succeed(&[line, &["--genesis", "net/genesis.toml", "--timeout", "60s", "--key", key]].concat())
    };
    run("net/keys/operator.pem", &["app", "add", "kv"]);
    run("net/keys/client.pem", &["kv", "put", "issuer", "nobody"]);
    run("net/keys/client.pem", &["topic", "append", "log", "first"]);
    let client = net.builder().connect().await.unwrap();
    let address = client.endpoints().next().unwrap().trim_start_matches("http://");
    for (path, part) in [
        ("/v1/applications?", r#"["tokens","coord","kv"]"#),
        ("/v1/kv/issuer?", "nobody"),
        ("/v1/kv?", "nobody"),
        ("/v1/topics/log?", r#""entry":"first""#),
        ("/v1/app/issuer?", r#"{"app":"tokens","key":"issuer","value":null}"#),
        ("/v1/proof/issuer?app=kv&", &hex::encode("nobody")),
        ("/v1/proof/issuer?", &hex::encode("tokensissuer")),
        ("/v1/proof/log?app=tokens&of=topic&", "only the application kv"),
    ] {
        let (mut stream, mut answer) = (std::net::TcpStream::connect(address).unwrap(), String::new());
        write!(stream, "GET {path}read=current HTTP/1.0\r\n\r\n").unwrap();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.contains(part), "{path}: {answer}");
    }
    net.succeed(&["testnet", "down"]);
}

/// Whether a transaction took effect, and the application's output.
fn answer(outcome: &Outcome) -> (bool, String) {
    let done = outcome.done().unwrap_or_else(|| panic!("{outcome:?}"));
    let (TransactionResult::Committed { output } | TransactionResult::Failed { output, .. }) =
        &done.verified.result
    else {
        panic!("{outcome:?}");
    };
    (matches!(outcome, Outcome::Committed(_)), String::from_utf8(output.clone()).unwrap())
}

async fn balance(client: &Client, owner: &PublicKey) -> u64 {
    let key = balance_key(owner);
    let read = client.read_current(&[StateKey::Of("tokens", &key)]).await.unwrap();
    read.state.leaves[0].value.as_deref().map_or(0, |value| u64::from_be_bytes(value.try_into().unwrap()))
}

/// Only a program with the application can execute the last blocks, so it does the reopening.
#[tokio::test]
async fn tokens_outlast_the_loss_of_two_disks() {
    let place = Place::of(crate::PROGRAM);
    let net = place.testnet(&["--app", "tokens", "--open"]);
    let issuer = net.builder().connect().await.unwrap();
    assert_eq!(answer(&issuer.execute_payload("tokens", b"issue 100").await.unwrap()), (true, "100".into()));
    place.succeed(&["testnet", "down", "net"]);
    for node in ["node0", "node2"] {
        std::fs::remove_dir_all(net.dir().join(node).join("data")).unwrap();
    }
    place.succeed(&["testnet", "reopen", "net"]);
    let (again, payee) = (net.builder().connect().await.unwrap(), Ed25519Signer::generate().public_key());
    assert_ne!(again.trust().ledger(), issuer.trust().ledger());
    let pay = format!("pay {} 30", hex::encode(payee.0));
    assert!(answer(&again.execute_payload("tokens", pay.as_bytes()).await.unwrap()).0);
    assert_eq!(balance(&again, &again.public_key().unwrap()).await, 70);
    net.succeed(&["testnet", "down"]);
}

/// Two concurrent payments each spend the whole balance. Only one may take effect.
#[tokio::test]
async fn tokens_cannot_be_spent_twice() {
    let place = Place::of(crate::PROGRAM);
    let net = place.testnet(&["--app", "tokens", "--open"]);
    let issuer = net.builder().connect().await.unwrap();
    assert_eq!(answer(&issuer.execute_payload("tokens", b"issue 100").await.unwrap()), (true, "100".into()));
    let (alice, bob) = (Ed25519Signer::generate(), Ed25519Signer::generate());
    let pay = |to: &Ed25519Signer| format!("pay {} 100", hex::encode(to.public_key().0)).into_bytes();
    let (one, other) = (pay(&alice), pay(&bob));
    let both = tokio::join!(issuer.execute_payload("tokens", &one), issuer.execute_payload("tokens", &other));
    let mut answers = [answer(&both.0.unwrap()), answer(&both.1.unwrap())];
    answers.sort();
    assert_eq!(answers, [(false, "the balance is too small".into()), (true, "0".into())]);
    let (alices, bobs) =
        (balance(&issuer, &alice.public_key()).await, balance(&issuer, &bob.public_key()).await);
    assert_eq!((alices.max(bobs), alices.min(bobs)), (100, 0));
    let thief = issuer.signing_as(bob, Session::random());
    let refused = thief.execute_payload("tokens", b"issue 5").await.unwrap();
    assert_eq!(answer(&refused), (false, "another client issues these tokens".into()));
    // `verify --replay` executes the transactions again, so it succeeds only if it also runs the
    // example application.
    place.succeed(&["--genesis", "net/genesis.toml", "verify", "net/node0", "--replay"]);
    net.succeed(&["testnet", "down"]);
}

#[tokio::test]
async fn all_players_together_deal_a_hand() {
    let place = Place::of(crate::PROGRAM);
    let net = place.testnet(&["--app", "poker", "--open"]);
    let first = net.builder().connect().await.unwrap();
    let second = first.signing_as(Ed25519Signer::generate(), Session::random());
    let play = async |player: &Client, text: String| {
        answer(&player.execute_payload("poker", text.as_bytes()).await.unwrap())
    };
    for (player, secret) in [(&first, "one secret"), (&second, "another one")] {
        let joined = play(player, format!("join t {}", sha256(secret.as_bytes()))).await;
        assert!(joined.0, "{}", joined.1);
    }
    assert!(
        !play(&first, "reveal t one secret".into()).await.0,
        "secrets stay hidden until the table is closed"
    );
    assert!(play(&first, "deal t".into()).await.0);
    assert!(!play(&first, "reveal t another secret".into()).await.0, "a secret cannot be exchanged");
    assert!(play(&first, "reveal t one secret".into()).await.0);
    assert!(!play(&first, "settle t".into()).await.0, "the other player still has time");
    let (done, table) = play(&second, "reveal t another one".into()).await;
    let table: serde_json::Value = serde_json::from_str(&table).unwrap();
    assert!(done && !table["winners"].as_array().unwrap().is_empty(), "{table}");
    for player in table["players"].as_array().unwrap() {
        assert_eq!(player["hand"].as_array().unwrap().len(), 5);
    }
    net.succeed(&["testnet", "down"]);
}
