//! Runs a cluster of etcd nodes on loopback, and writes to it over gRPC.

use crate::processes::{Guard, Running};
use prost::Message;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

pub(super) const NODES: usize = 3;
/// The number of clients and the value size that `etcdctl check perf --load xl` uses.
pub(super) const CHECK_PERF_CASE: (usize, usize) = (1_000, 1_024);
/// How many clients share a connection.
const CLIENTS_PER_CONNECTION: usize = 16;
const START_LIMIT: Duration = Duration::from_secs(30);

/// The part of etcd's `PutRequest` that this program needs.
#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// The response to a put. The benchmark ignores its fields.
#[derive(Clone, PartialEq, Message)]
struct PutResponse {}

/// A cluster in a temporary directory. Its nodes end when this value is dropped, or when this
/// process ends without dropping it.
pub(super) struct Etcd {
    nodes: Vec<Running>,
    urls: Vec<String>,
    version: String,
    _guard: Guard,
    _place: tempfile::TempDir,
}

impl Etcd {
    /// Starts the nodes, without waiting until they accept writes.
    pub(super) fn start() -> Result<Self, String> {
        let version = version()?;
        let place = tempfile::tempdir().map_err(|why| why.to_string())?;
        let guard = Guard::of(place.path(), &["true".as_ref()])?;
        let addresses = free_addresses(2 * NODES)?;
        let url = |address: &SocketAddr| format!("http://{address}");
        let urls: Vec<String> = addresses.iter().take(NODES).map(url).collect();
        let peers: Vec<String> = addresses.iter().skip(NODES).map(url).collect();
        let cluster: Vec<String> =
            peers.iter().enumerate().map(|(number, peer)| format!("n{number}={peer}")).collect();
        let cluster = cluster.join(",");
        let start = |number: usize| node(place.path(), number, (&urls[number], &peers[number]), &cluster);
        let nodes = (0..NODES).map(start).map(|node| node.map(Running)).collect::<Result<_, _>>()?;
        Ok(Self { nodes, urls, version, _guard: guard, _place: place })
    }

    /// Connects `clients` clients as soon as the cluster takes writes. Spreads the connections
    /// evenly over the nodes.
    pub(super) async fn connect(&self, clients: usize) -> Result<Vec<Channel>, String> {
        let count = clients.div_ceil(CLIENTS_PER_CONNECTION).max(NODES);
        let channel = |number: usize| {
            let endpoint = Endpoint::from_shared(self.urls[number % NODES].clone());
            endpoint.map(|endpoint| endpoint.tcp_nodelay(true).connect_lazy()).map_err(|why| why.to_string())
        };
        let channels = (0..count).map(channel).collect::<Result<Vec<_>, _>>()?;
        let start = Instant::now();
        for channel in &channels {
            while let Err(why) = put(channel.clone(), b"first".to_vec(), b"one".to_vec()).await {
                if start.elapsed() > START_LIMIT {
                    return Err(format!("the etcd nodes take no writes: {why}"));
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(channels)
    }

    /// Runs `etcdctl check perf`, which always takes a minute. Returns the writes per second.
    pub(super) fn check_perf(&self) -> Result<f64, String> {
        let mut command = Command::new("etcdctl");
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
        let output = command.stdin(Stdio::null()).output().map_err(|why| {
            format!(
                "the program `etcdctl` does not run ({why}); on Debian, install it: apt install etcd-client"
            )
        })?;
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

    /// The name and version of the program, such as `etcd 3.4.23`.
    pub(super) fn version(&self) -> &str {
        &self.version
    }
}

fn version() -> Result<String, String> {
    let output = Command::new("etcd").arg("--version").stdin(Stdio::null()).output().map_err(|why| {
        format!("the program `etcd` does not run ({why}); on Debian, install it: apt install etcd-server")
    })?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    version
        .map(|version| format!("etcd {version}"))
        .ok_or_else(|| "`etcd --version` names no version".to_owned())
}

/// Returns `count` loopback addresses whose ports were free during the call.
fn free_addresses(count: usize) -> Result<Vec<SocketAddr>, String> {
    // Keep every socket open until all ports are chosen, so that the system cannot assign the same
    // port twice.
    let held = (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<Vec<_>, _>>();
    let held = held.map_err(|why| why.to_string())?;
    held.iter().map(|socket| socket.local_addr().map_err(|why| why.to_string())).collect()
}

fn node(place: &Path, number: usize, (client, peer): (&str, &str), cluster: &str) -> Result<Child, String> {
    let log = std::fs::File::create(place.join(format!("n{number}.log"))).map_err(|why| why.to_string())?;
    // `setpriv` asks the kernel to kill the node when this process ends.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "etcd", "--name", &format!("n{number}"), "--data-dir"]);
    command.arg(place.join(format!("n{number}")));
    command.args(["--listen-client-urls", client, "--advertise-client-urls", client]);
    command.args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]);
    command.args(["--initial-cluster", cluster, "--initial-cluster-state", "new"]);
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("ETCD_")) {
        command.env_remove(name);
    }
    let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn();
    child.map_err(|why| format!("setpriv (of util-linux): {why}"))
}

/// Sets a key, and waits for the answer.
pub(super) async fn put(channel: Channel, key: Vec<u8>, value: Vec<u8>) -> Result<(), String> {
    let mut api = tonic::client::Grpc::new(channel);
    api.ready().await.map_err(|why| why.to_string())?;
    let codec = ProstCodec::<PutRequest, PutResponse>::default();
    let path = PathAndQuery::from_static("/etcdserverpb.KV/Put");
    let answer = api.unary(tonic::Request::new(PutRequest { key, value }), path, codec).await;
    answer.map(|_| ()).map_err(|status| status.message().to_owned())
}
