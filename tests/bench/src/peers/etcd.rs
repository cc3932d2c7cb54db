//! Runs a cluster of etcd nodes on loopback, and calls it, or anything that speaks its protocol, over gRPC.

use super::programs::spawn;
use super::relay;
use crate::net::free_addresses;
use crate::processes::{Guard, Running};
use prost::Message;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

pub(super) const NODES: usize = 3;
/// The number of clients and the value size that `etcdctl check perf --load xl` uses.
pub(super) const CHECK_PERF_CASE: (usize, usize) = (1_000, 1_024);
/// How many clients share a connection.
const CLIENTS_PER_CONNECTION: usize = 16;
/// The most puts in a `Txn`. A transaction of Quorate holds as many operations.
pub(super) const MAX_TXN_OPS: usize = 1_024;
/// The largest quota that etcd advises. A cluster lives for one measurement, and stays far below.
const QUOTA_BYTES: u64 = 8 << 30;
const START_LIMIT: Duration = Duration::from_secs(30);

/// The part of etcd's `PutRequest` that this program needs.
#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// A linearizable read of one key.
#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

/// A message whose fields the benchmark neither sets nor reads.
#[derive(Clone, PartialEq, Message)]
struct Empty {}

#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    request_put: Option<PutRequest>,
}

/// A `Txn` without conditions, which therefore executes `success`.
#[derive(Clone, PartialEq, Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    responses: Vec<Empty>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

/// A cluster in a temporary directory. Its nodes end when this value is dropped, or when this
/// process ends without dropping it.
pub(super) struct Etcd {
    nodes: Vec<Running>,
    urls: Vec<String>,
    _guard: Guard,
    _place: tempfile::TempDir,
}

impl Etcd {
    /// Starts the nodes, without waiting until they accept writes.
    pub(super) fn start(program: &Path) -> Result<Self, String> {
        Self::start_apart(program, NODES, relay::Path::default())
    }

    /// Like [`Self::start`], for `count` nodes that reach each other by `path`.
    pub(super) fn start_apart(program: &Path, count: usize, path: relay::Path) -> Result<Self, String> {
        let place = tempfile::tempdir().map_err(|why| why.to_string())?;
        let guard = Guard::of(place.path(), &["true".as_ref()])?;
        let addresses = free_addresses(2 * count)?;
        let url = |address: &SocketAddr| format!("http://{address}");
        let urls: Vec<String> = addresses.iter().take(count).map(url).collect();
        let peers: Vec<String> = addresses.iter().skip(count).map(url).collect();
        let public = addresses.iter().skip(count).map(|peer| path.to(*peer).map(|relay| url(&relay)));
        let public = public.collect::<Result<Vec<_>, _>>()?;
        let cluster: Vec<String> =
            public.iter().enumerate().map(|(number, peer)| format!("n{number}={peer}")).collect();
        let cluster = cluster.join(",");
        let start = |number: usize| {
            node(program, place.path(), number, (&urls[number], &peers[number], &public[number]), &cluster)
        };
        let nodes = (0..count).map(start).collect::<Result<_, _>>()?;
        Ok(Self { nodes, urls, _guard: guard, _place: place })
    }

    /// Connects `clients` clients as soon as the cluster takes writes. Spreads the connections
    /// evenly over the nodes. The first one goes to the leader, which answers soonest.
    pub(super) async fn connect(&self, clients: usize) -> Result<Vec<Channel>, String> {
        let mut channels = connect(&self.urls, clients).await?;
        for number in 0..self.nodes.len() {
            let status: StatusResponse =
                call(channels[number].clone(), "/etcdserverpb.Maintenance/Status", Empty {}).await?;
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                channels.swap(0, number);
                return Ok(channels);
            }
        }
        Err("the etcd nodes have no leader".to_owned())
    }

    /// Runs `etcdctl check perf`, which always takes a minute. Returns the writes per second.
    pub(super) fn check_perf(&self, etcdctl: &Path) -> Result<f64, String> {
        let mut command = Command::new(etcdctl);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("ETCDCTL_API", "3");
        command.args([
            "check",
            "perf",
            "--load",
            "xl",
            "--command-timeout",
            "120s",
            "--endpoints",
            &self.urls.join(","),
        ]);
        let output = command.stdin(Stdio::null()).output().map_err(|why| format!("etcdctl: {why}"))?;
        // Ignore the exit code. It says only whether etcd met the performance targets of `etcdctl`.
        let text = String::from_utf8_lossy(&output.stdout);
        let rate =
            text.lines().find_map(|line| line.strip_suffix(" writes/s")?.rsplit(' ').next()?.parse().ok());
        rate.ok_or_else(|| {
            format!("`etcdctl` printed no throughput: {}", String::from_utf8_lossy(&output.stderr))
        })
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| node.0.id()).collect()
    }
}

/// Opens the connections for `clients` clients, spread evenly over `urls`, and waits until each takes
/// writes.
pub(super) async fn connect(urls: &[String], clients: usize) -> Result<Vec<Channel>, String> {
    let count = clients.div_ceil(CLIENTS_PER_CONNECTION).max(urls.len());
    let channel = |number: usize| {
        let endpoint = Endpoint::from_shared(urls[number % urls.len()].clone());
        endpoint.map(|endpoint| endpoint.tcp_nodelay(true).connect_lazy()).map_err(|why| why.to_string())
    };
    let channels = (0..count).map(channel).collect::<Result<Vec<_>, _>>()?;
    let start = Instant::now();
    for channel in &channels {
        while let Err(why) = put(channel.clone(), b"first".to_vec(), b"one".to_vec()).await {
            if start.elapsed() > START_LIMIT {
                return Err(format!("the servers take no writes: {why}"));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(channels)
}

fn node(
    program: &Path,
    place: &Path,
    number: usize,
    (client, peer, public): (&str, &str, &str),
    cluster: &str,
) -> Result<Running, String> {
    spawn(program, &place.join(format!("n{number}.log")), |command| {
        command.args(["--name", &format!("n{number}"), "--data-dir"]).arg(place.join(format!("n{number}")));
        command.args(["--listen-client-urls", client, "--advertise-client-urls", client]);
        command.args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", public]);
        command.args(["--initial-cluster", cluster, "--initial-cluster-state", "new"]);
        command.args(["--max-txn-ops", &MAX_TXN_OPS.to_string(), "--log-level", "error"]);
        command.args(["--quota-backend-bytes", &QUOTA_BYTES.to_string()]);
    })
}

async fn call<Q, A>(channel: Channel, path: &'static str, request: Q) -> Result<A, String>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let mut api = tonic::client::Grpc::new(channel);
    api.ready().await.map_err(|why| why.to_string())?;
    let (path, codec) = (PathAndQuery::from_static(path), ProstCodec::<Q, A>::default());
    let answer = api.unary(tonic::Request::new(request), path, codec).await;
    answer.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
}

/// Sets a key, and waits for the answer.
pub(super) async fn put(channel: Channel, key: Vec<u8>, value: Vec<u8>) -> Result<(), String> {
    call(channel, "/etcdserverpb.KV/Put", PutRequest { key, value }).await.map(|Empty {}| ())
}

/// Reads a key, whose value must have `size` bytes.
pub(super) async fn get(channel: Channel, key: Vec<u8>, size: usize) -> Result<(), String> {
    let answer: RangeResponse = call(channel, "/etcdserverpb.KV/Range", RangeRequest { key }).await?;
    match &answer.kvs[..] {
        [found] if found.value.len() == size => Ok(()),
        _ => Err("a read did not return what was written".to_owned()),
    }
}

/// Sets several different keys in one `Txn`, and waits for the answer.
pub(super) async fn put_all(channel: Channel, puts: Vec<(Vec<u8>, Vec<u8>)>) -> Result<(), String> {
    let count = puts.len();
    let operation = |(key, value)| RequestOp { request_put: Some(PutRequest { key, value }) };
    let request = TxnRequest { success: puts.into_iter().map(operation).collect() };
    let answer: TxnResponse = call(channel, "/etcdserverpb.KV/Txn", request).await?;
    if answer.succeeded && answer.responses.len() == count {
        Ok(())
    } else {
        Err(format!("etcd did not execute all {count} puts of a Txn"))
    }
}
