//! The compared systems, and how one measurement of each is taken.

use super::cometbft::Cometbft;
use super::etcd::{self, Etcd};
use super::joining::{Joiner, Rule};
use super::programs::Program;
use super::proxy::Proxy;
use super::results::Case;
use crate::net::Net;
use crate::writers::{Sample, load, put, signing};
use clap::ValueEnum;
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::transport::Channel;

const MEMBERS: u16 = 4;
/// The most bytes of keys and values in a `Txn`. etcd refuses requests of more than 1.5 MiB.
const MAX_TXN_BYTES: usize = 1_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Kind {
    /// Three nodes of etcd, with one request for each write
    Etcd,
    /// The same, with concurrent writes joined into a Txn
    EtcdTxn,
    /// Four validators of CometBFT with its kvstore, and one transaction for each write
    Cometbft,
    /// Four replicas of Quorate, with one transaction for each write
    Quorate,
    /// The same, with concurrent writes joined by one writer
    Writer,
    /// The same replicas behind one `quorate proxy`, with the requests of `etcd`
    Proxy,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::EtcdTxn => "etcd, joined",
            Self::Cometbft => "CometBFT",
            Self::Quorate => "Quorate",
            Self::Writer => "Quorate, joined",
            Self::Proxy => "Quorate's proxy",
        }
    }

    pub(super) fn joins(self) -> bool {
        matches!(self, Self::EtcdTxn | Self::Writer)
    }
}

pub(super) struct System {
    pub(super) kind: Kind,
    /// Whether the program is that of `--old`.
    pub(super) old: bool,
    /// Whether the clients read instead of writing.
    pub(super) reads: bool,
    pub(super) program: Program,
    /// The values to try for the one setting whose best value depends on machine and load: the
    /// number of Txns in flight, or CometBFT's gossip sleep in milliseconds.
    pub(super) settings: Vec<usize>,
}

pub(super) fn key(client: usize, number: u64) -> Vec<u8> {
    format!("bench/{client}/{}", number % 64).into_bytes()
}

impl System {
    /// Starts a cluster, measures it, and removes it.
    pub(super) async fn measure(
        &self,
        case: Case,
        setting: usize,
        duration: Duration,
    ) -> Result<Sample, String> {
        let (program, Case { clients, size }) = (&self.program.path, case);
        match self.kind {
            Kind::Etcd => {
                let etcd = Etcd::start(program)?;
                self.load_as_etcd(etcd.connect(clients).await?, case, duration, &etcd.pids()).await
            }
            Kind::EtcdTxn => {
                let etcd = Etcd::start(program)?;
                let leader = etcd.connect(1).await?.swap_remove(0);
                // With half of an even share, a further Txn leaves before all clients wait.
                let enough = clients.div_ceil(2 * setting);
                let rule =
                    Rule { depth: setting, enough, max_puts: etcd::MAX_TXN_OPS, max_bytes: MAX_TXN_BYTES };
                let joiner = Joiner::start(rule, move |puts| etcd::put_all(leader.clone(), puts));
                let write = move |client, number| joiner.clone().put(key(client, number), vec![b'x'; size]);
                load(clients, duration, &etcd.pids(), write).await
            }
            Kind::Cometbft => {
                let cometbft = Cometbft::start(program, setting)?;
                let store = cometbft.connect().await?;
                let own = store.clone();
                let write = move |client, number| own.clone().put(key(client, number), unique(number, size));
                let sample = load(clients, duration, &cometbft.pids(), write).await?;
                cometbft.verify(&store).await?;
                Ok(sample)
            }
            Kind::Quorate | Kind::Writer | Kind::Proxy => {
                let net = Net::new(program, MEMBERS)?;
                net.run(&["testnet", "up", ".", "--detach"])?;
                let sample = self.load_ledger(&net, case, duration).await?;
                net.verify_ledgers(&[0, 1, 2, 3])?;
                Ok(sample)
            }
        }
    }

    /// The one generator for etcd and for the proxy.
    async fn load_as_etcd(
        &self,
        channels: Vec<Channel>,
        Case { clients, size }: Case,
        duration: Duration,
        pids: &[u32],
    ) -> Result<Sample, String> {
        let channel = move |client: usize| channels[client % channels.len()].clone();
        if !self.reads {
            let write =
                move |client, number| etcd::put(channel(client), key(client, number), vec![b'x'; size]);
            return load(clients, duration, pids, write).await;
        }
        let write = |client| etcd::put(channel(client), key(client, 0), vec![b'x'; size]);
        (0..clients)
            .map(write)
            .collect::<JoinSet<_>>()
            .join_all()
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
        load(clients, duration, pids, move |client, _| etcd::get(channel(client), key(client, 0), size)).await
    }

    async fn load_ledger(&self, net: &Net<'_>, case: Case, duration: Duration) -> Result<Sample, String> {
        let mut pids: Vec<u32> = net.pids()?.into_iter().flatten().collect();
        if self.kind == Kind::Proxy {
            let proxy = Proxy::start(net)?;
            pids.push(proxy.pid());
            let channels = etcd::connect(std::slice::from_ref(&proxy.url), case.clients).await?;
            return self.load_as_etcd(channels, case, duration, &pids).await;
        }
        let signers = signing(net).await?;
        if !self.kind.joins() {
            let write = move |client: usize, number| {
                put(signers[client % signers.len()].clone(), key(client, number), vec![b'x'; case.size])
            };
            return load(case.clients, duration, &pids, write).await;
        }
        let writer = signers[0].writer().go_on_after_failure();
        let write = move |client, number| {
            let write = writer.put(key(client, number), vec![b'x'; case.size]);
            async move { write.await.map(drop).map_err(|why| why.to_string()) }
        };
        load(case.clients, duration, &pids, write).await
    }
}

/// A value that begins with the number of its write. CometBFT drops a transaction whose bytes it
/// has seen before. The value is longer than `size` only if the number is.
pub(super) fn unique(number: u64, size: usize) -> Vec<u8> {
    let mut value = number.to_string().into_bytes();
    value.resize(size.max(value.len()), b'x');
    value
}
