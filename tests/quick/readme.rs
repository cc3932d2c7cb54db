//! Runs the session and the Rust code of README.md. The tests of the Python client run its Python
//! code. This is a program of its own, so that no busy test changes what the session prints.

use quorate_client::Client;
use std::error::Error;
use std::path::Path;
use support::harness::Place;
use support::pages;
use support::readme::{readme, run_session};

#[test]
fn the_session_prints_what_the_readme_shows() {
    run_session(&Place::new());
}

async fn example(genesis: &Path, key: &Path) -> Result<(String, Option<Vec<u8>>), Box<dyn Error>> {
    let client = Client::builder().genesis_file(genesis)?.key_file(key)?.connect().await?;
    let put = client.kv().put("hello", "world").await?.committed()?;
    let receipt = put.receipt.to_json();
    let value = client.kv().value("hello").await?;
    Ok((receipt, value))
}

#[test]
fn the_rust_code_of_the_readme_runs() {
    let readme = readme();
    let [code] = pages::blocks_in(&readme, "rust")[..] else { panic!("the README has one Rust block") };
    let indented: String = code.lines().flat_map(|line| ["    ", line, "\n"]).collect();
    assert!(include_str!("readme.rs").contains(&indented), "`example` differs from the README");

    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    let (genesis, key) = (net.dir().join("genesis.toml"), net.dir().join("keys/client.pem"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (receipt, value) = runtime.block_on(example(&genesis, &key)).unwrap();
    assert_eq!(value.unwrap(), b"world");
    std::fs::write(net.dir().join("receipt.json"), receipt).unwrap();
    net.succeed(&["receipt", "verify", "receipt.json"]);
}
