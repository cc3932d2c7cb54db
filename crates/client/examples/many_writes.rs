//! Appends the lines of its input to the topic `lines`, in their order and in constant memory.
//!
//! Start a ledger as described in the example `put_and_read`, then run `seq 100000 | cargo run -p
//! quorate-client --example many_writes -- mynet/genesis.toml mynet/keys/client.pem`.

use quorate_client::Client;
use std::error::Error;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let (Some(genesis), Some(key)) = (arguments.next(), arguments.next()) else {
        return Err("usage: many_writes GENESIS KEY".into());
    };
    let client = Client::builder().genesis_file(genesis)?.key_file(key)?.connect().await?;

    // After a failure, the topic holds the first lines of the input, without a gap.
    let writer = client.writer();
    let mut last = None;
    for line in std::io::stdin().lines() {
        let write = writer.append("lines", line?);
        write.queued().await?;
        last = Some(write);
    }
    writer.flush().await?;
    if let Some(write) = last {
        println!("the last line {}", write.await?);
    }
    Ok(())
}
