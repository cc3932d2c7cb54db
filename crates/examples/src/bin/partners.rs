//! Three organisations and an auditor share a ledger, and try what their roles allow.
//!
//! `QUORATE_KEY` must be the key of the ledger's only operator. The program makes the ledger private
//! and takes all rights from its other clients, so run it on a new testnet.

use quorate_client::{Client, ClientError, Ed25519Signer, NamedKey, Signer};
use quorate_examples::{NEWS, consortium};
use std::env::var;
use std::error::Error;

const NAMES: [&str; 4] = ["acme", "globex", "initech", "auditor"];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let genesis = var("QUORATE_GENESIS")?;
    let builder = || Client::builder().genesis_file(&genesis);
    let operator = builder()?.key_file(var("QUORATE_KEY")?)?.connect().await?;

    let keys = NAMES.map(|_| Ed25519Signer::generate());
    let named =
        |(name, key): (&&str, &Ed25519Signer)| NamedKey { name: (*name).into(), key: key.public_key() };
    let named: Vec<_> = NAMES.iter().zip(&keys).map(named).collect();
    let done = operator.access().propose(consortium(&named[..3], &named[3])).await?.committed()?;
    operator.access().settle(done.verified.height.get()).await;

    let mut clients = Vec::new();
    for key in keys {
        clients.push(builder()?.key(key).connect().await?);
    }
    for (name, client) in NAMES.iter().zip(&clients).take(3) {
        client.kv().put(format!("{name}/price"), "17").await?.committed()?;
        client.topic(NEWS).append(format!("{name} has a new price")).await?.committed()?;
    }

    let (globex, auditor) = (&clients[1], &clients[3]);
    for (name, client) in [("globex", globex), ("auditor", auditor)] {
        let denial = client.kv().put("acme/price", "1").await?.denial();
        println!("{name} writes acme/price: {}", denial.ok_or("the write was not denied")?);
    }
    match globex.kv().value("acme/price").await {
        Err(ClientError::MayNotRead(_)) => println!("globex may not read acme/price"),
        other => return Err(format!("the read was not refused: {other:?}").into()),
    }
    for found in auditor.kv().list("").await? {
        println!("the auditor reads {} = {}", found.key.escape_ascii(), found.value.escape_ascii());
    }
    for found in globex.topic(NEWS).read().await? {
        println!("globex reads the news: {}", found.entry.escape_ascii());
    }
    Ok(())
}
