//! Elects one leader among the processes that run this program. When the leader exits, the
//! remaining processes elect a new leader.
//!
//! Start a ledger as described in the example `put_and_read`, then run this program in several
//! terminals:
//! `cargo run -p quorate-client --example leader -- mynet/genesis.toml mynet/keys/client.pem`.

use quorate_client::{Client, Operation, Operations};
use std::error::Error;
use std::time::Duration;

/// The duration of the leader's lease. If the leader crashes, another process can take over after
/// at most this time.
const LEASE: Duration = Duration::from_secs(15);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let (Some(genesis), Some(key)) = (arguments.next(), arguments.next()) else {
        return Err("usage: leader GENESIS KEY".into());
    };
    let client = Client::builder().genesis_file(genesis)?.key_file(key)?.connect().await?;

    println!("waiting to be elected");
    let mut leadership = client.lock("leader", LEASE, &format!("process {}", std::process::id())).await?;
    println!("elected with fencing token {}", leadership.fence());

    let mut term = tokio::time::interval(Duration::from_secs(1));
    for number in 0..10 {
        tokio::select! {
            _ = term.tick() => {}
            () = leadership.lost() => return Err("the lease is lost: stop acting as leader".into()),
        }
        // The transaction begins with `leadership.guard()`, so the ledger executes the append only
        // if this process is still the leader.
        let append = Operation::Append { topic: b"work".to_vec(), entry: format!("step {number}").into() };
        client.execute(&Operations(vec![leadership.guard(), append])).await?.committed()?;
        println!("step {number} done");
    }
    leadership.give_back().await?;
    println!("stepped down");
    Ok(())
}
