//! "Start here": the commands that run a ledger on this machine, and show it.

mod console;
mod dev;
mod proxy;
mod testnet;

use crate::context::Context;
use crate::failure::Result;
use crate::schema::Schema;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a temporary ledger on this machine, by default with four replicas; stopping the command
    /// deletes the ledger
    #[command(
        after_help = "Examples:\n  quorate dev\n  quorate dev -n 7\n  quorate dev --etcd 127.0.0.1:2379\n  quorate dev -- quorate kv put hello \
                      world"
    )]
    Dev(dev::Dev),
    /// Run, stop and resume a ledger on this machine, and inject faults into its replicas and links
    #[command(subcommand, alias = "testnets")]
    Testnet(testnet::Command),
    /// Serve a web page that shows the ledger and its replicas live, and verifies them in your browser
    #[command(
        after_help = "The page is served on 127.0.0.1 only. Its address ends in a secret: whoever has it \
                      can read the ledger with your key, and disturb a local testnet. --key signs only \
                      access tokens, never a transaction.\n\nExamples:\n  quorate console\n  quorate \
                      console --genesis genesis.toml --key client.pem --tls-trust ca.pem"
    )]
    Console(console::Console),
    /// Serve plain HTTP, and the clients of etcd, Consul and Kubernetes Leases, without trusting any single replica
    #[command(
        after_help = "Without --tls-clients or --users, whoever reaches the proxy writes with its key. For \
                      all but --http, the ledger must run the application coord: \
                      quorate app add coord\n\nExamples:\n  quorate proxy --key client.pem --http \
                      127.0.0.1:7300\n  quorate proxy --etcd 127.0.0.1:2379\n  \
                      quorate proxy --consul 127.0.0.1:8500 --kubernetes 127.0.0.1:8001"
    )]
    Proxy(proxy::Proxy),
}

/// The documents that these commands write.
pub(super) const DOCUMENTS: &[&[Schema]] = &[testnet::DOCUMENTS, console::DOCUMENTS, proxy::DOCUMENTS];

/// Call this on the main thread. `dev` and `testnet` start replicas, and the kernel kills a replica
/// when the thread that started it ends.
pub(super) fn run(context: &Context, command: Command) -> Result<u8> {
    match command {
        Command::Dev(options) => dev::run(context, &options),
        Command::Testnet(command) => testnet::run(context, command).map(|()| 0),
        Command::Console(options) => console::run(context, &options),
        Command::Proxy(options) => proxy::run(context, &options),
    }
}
