//! Writes a key, saves the receipt, and reads the key back with a linearizable read.
//!
//! Start a ledger with `quorate testnet new mynet && quorate testnet up mynet --detach`, then run
//! `cargo run -p quorate-client --example put_and_read -- mynet/genesis.toml
//! mynet/keys/client.pem`.

use quorate_client::Client;
use std::error::Error;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let (Some(genesis), Some(key)) = (arguments.next(), arguments.next()) else {
        return Err("usage: put_and_read GENESIS KEY".into());
    };
    let client = Client::builder().genesis_file(genesis)?.key_file(key)?.connect().await?;

    let proven = client.kv().put("hello", "world").await?.committed()?;
    println!("{proven}");
    std::fs::write("receipt.json", proven.receipt.to_json())?;
    println!("to verify the write: quorate receipt verify receipt.json");

    let value = client.kv().value("hello").await?.ok_or("the key is absent")?;
    println!("hello = {}", String::from_utf8_lossy(&value));
    Ok(())
}
