//! An audit log. Anyone who has the genesis can verify an entry's proof offline.
//!
//! ```text
//! audit add TEXT FILE      append an entry, and write its proof to FILE
//! audit check FILE         print the entry that FILE proves
//! audit list               print all entries
//! ```

use quorate_client::{Client, Operation, Receipt, TransactionResult, TrustRoot};
use std::env::{args, var};
use std::error::Error;

const TOPIC: &str = "audit";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let trust = TrustRoot::read_file(var("QUORATE_GENESIS")?)?;
    let arguments: Vec<String> = args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["add", text, file] => {
            let proven = connect(trust).await?.topic(TOPIC).append(*text).await?.committed()?;
            std::fs::write(file, proven.receipt.to_json())?;
        }
        ["check", file] => println!("{}", check(&trust, &std::fs::read_to_string(file)?)?),
        ["list"] => {
            for found in connect(trust).await?.topic(TOPIC).read().await? {
                println!("{} {:?}", found.index, String::from_utf8_lossy(&found.entry));
            }
        }
        _ => return Err("usage: audit add TEXT FILE, audit check FILE, or audit list".into()),
    }
    Ok(())
}

async fn connect(trust: TrustRoot) -> Result<Client, Box<dyn Error>> {
    Ok(Client::builder().genesis(trust).key_file(var("QUORATE_KEY")?)?.connect().await?)
}

/// Verifies the JSON receipt in `file`. Returns the block's time and the audit entry as one line.
fn check(trust: &TrustRoot, file: &str) -> Result<String, Box<dyn Error>> {
    let receipt = Receipt::from_json(file)?;
    let verified = receipt.verify(trust)?;
    let operations = receipt.transaction.transaction.operations().unwrap_or_default().0;
    match (&verified.result, &operations[..]) {
        (TransactionResult::Committed { .. }, [Operation::Append { topic, entry }])
            if topic == TOPIC.as_bytes() =>
        {
            Ok(format!("{} ms: {:?}", verified.time.0, String::from_utf8_lossy(entry)))
        }
        _ => Err("the file does not prove an entry of the audit log".into()),
    }
}
