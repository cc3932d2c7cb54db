//! A job queue. Only one worker at a time does a given job. If this worker dies or fails, another
//! worker does the job.
//!
//! ```text
//! jobs add NAME TEXT       add a job; NAME must be unique in the queue
//! jobs work PROGRAM        run `PROGRAM TEXT` for each job that no other worker has taken
//! ```

use quorate_client::lease::Taken;
use quorate_client::{Client, Operation, Operations};
use std::env::{args, var};
use std::error::Error;
use std::time::Duration;
use tokio::process::Command;

/// How long a worker's lease on a job lasts unless the worker renews it. If the worker dies, the
/// job becomes available to other workers within this time.
const LEASE: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder()
        .genesis_file(var("QUORATE_GENESIS")?)?
        .key_file(var("QUORATE_KEY")?)?
        .connect()
        .await?;
    let arguments: Vec<String> = args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["add", name, text] => {
            client.kv().put_if_absent(format!("job/{name}"), *text).await?.committed()?;
            Ok(())
        }
        ["work", program] => work(&client, program).await,
        _ => Err("usage: jobs add NAME TEXT, or jobs work PROGRAM".into()),
    }
}

async fn work(client: &Client, program: &str) -> Result<(), Box<dyn Error>> {
    for job in client.kv().list("job/").await? {
        let candidate = client.candidate(job.key.clone(), LEASE, "a worker")?;
        let Taken::Held(held) = candidate.take().await? else { continue };
        let mut lease = candidate.keep(held);
        // Read the job again. Another worker may have finished it since this worker listed the
        // jobs.
        if let Some(text) = client.kv().value(&job.key).await? {
            let text = String::from_utf8(text)?;
            let mut running = Command::new(program).arg(text).kill_on_drop(true).spawn()?;
            let done = tokio::select! {
                ended = running.wait() => ended?.success(),
                () = lease.lost() => false,
            };
            if done {
                let remove = Operation::Delete { key: job.key };
                client.execute(&Operations(vec![lease.guard(), remove])).await?.committed()?;
            }
        }
        lease.give_back().await?;
    }
    Ok(())
}
