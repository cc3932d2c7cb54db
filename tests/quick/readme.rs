//! Runs the session and the Rust code of README.md. The tests of the Python client run its Python
//! code.

use crate::support::console::{Console, steps};
use crate::support::harness::{Place, signal, until};
use crate::support::pages;
use quorate_client::Client;
use std::error::Error;
use std::path::Path;
use std::process::Child;

const README: &str = include_str!("../../README.md");

/// A running `quorate dev`, which gets Ctrl-C when this value is dropped.
struct Dev(Child);

impl Drop for Dev {
    fn drop(&mut self) {
        if self.0.try_wait().unwrap().is_none() {
            signal(&self.0, "-INT");
            self.0.wait().unwrap();
        }
    }
}

#[test]
fn the_session_prints_what_the_readme_shows() {
    let (place, address) = (Place::new(204), "127.77.204.1");
    let first = pages::blocks(README)[0].split('#').next().unwrap();
    let arguments = first.strip_prefix("cargo run --bin quorate -- ").unwrap();
    let mut dev = place.command(&arguments.split_whitespace().collect::<Vec<_>>());
    let log = std::fs::File::create(place.path("dev.log")).unwrap();
    dev.args(["--port", "0", "--address", address]).stdout(log.try_clone().unwrap()).stderr(log);
    let mut dev = Dev(dev.spawn().unwrap());
    let printed = || std::fs::read_to_string(place.path("dev.log")).unwrap();
    until("dev is ready", || {
        assert!(dev.0.try_wait().unwrap().is_none(), "{}", printed());
        printed().contains("ready in")
    });

    let mut console = Console::new(&place, address);
    let steps = steps(README);
    assert!(steps.len() >= 6, "{steps:?}");
    for step in &steps {
        console.run(step);
    }
    drop(dev);
    assert_eq!(console.difference(pages::blocks_in(README, "text")[0], &printed()), None);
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
    let [code] = pages::blocks_in(README, "rust")[..] else { panic!("the README has one Rust block") };
    let indented: String = code.lines().flat_map(|line| ["    ", line, "\n"]).collect();
    assert!(include_str!("readme.rs").contains(&indented), "`example` differs from the README");

    let place = Place::beside_others(205);
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    let (genesis, key) = (net.dir().join("genesis.toml"), net.dir().join("keys/client.pem"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (receipt, value) = runtime.block_on(example(&genesis, &key)).unwrap();
    assert_eq!(value.unwrap(), b"world");
    std::fs::write(net.dir().join("receipt.json"), receipt).unwrap();
    net.succeed(&["receipt", "verify", "receipt.json"]);
}
