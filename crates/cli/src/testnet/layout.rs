//! Creates the files of a testnet: keys, genesis, and the configuration of each replica.

use crate::clock::wall_ms;
use crate::failure::{Failure, Result};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_proof::{TrustRoot, genesis_file};
use quorate_types::{
    ErrorCode, Genesis, GenesisMember, LedgerTime, NamedKey, Parameters, Quorums, RegistryMode,
};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};

/// The contents of testnet.toml, from which commands learn the layout of a testnet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Testnet {
    pub(crate) format: u32,
    pub(crate) name: String,
    pub(crate) ledger: String,
    pub(crate) node: Vec<NodeAddress>,
}

/// The name and the addresses of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeAddress {
    pub(crate) name: String,
    pub(crate) api: SocketAddr,
    pub(crate) peer: SocketAddr,
}

/// The parameters of a new testnet.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) name: String,
    pub(crate) app: String,
    pub(crate) n: u16,
    pub(crate) base_port: u16,
    pub(crate) address: IpAddr,
    pub(crate) registry: RegistryMode,
    pub(crate) faults: Option<u16>,
    pub(crate) allow_crash_only: bool,
    pub(crate) operators: u16,
    pub(crate) checkpoint_every: u64,
}

impl Testnet {
    pub(crate) const FILE: &'static str = "testnet.toml";

    pub(crate) fn load(dir: &Path) -> Result<Self> {
        let path = dir.join(Self::FILE);
        let text = std::fs::read_to_string(&path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Failure::new(ErrorCode::NotFound)
                .what(format!("there is no testnet in {}", dir.display()))
                .why(format!("the directory has no {}", Self::FILE))
                .fix(format!("create one: quorate testnet new {}", dir.display())),
            _ => Failure::io(&path, &error),
        })?;
        let testnet: Self = toml::from_str(&text).map_err(|error| {
            Failure::input(format!("{} cannot be read", path.display()), error.to_string())
                .fix("correct the file, or create a new testnet: quorate testnet new DIR")
        })?;
        if testnet.format != 1 {
            let what = format!("{} has format {}", path.display(), testnet.format);
            return Err(Failure::new(ErrorCode::StoreTooNew).what(what));
        }
        Ok(testnet)
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.node.iter().map(|place| place.api.to_string()).collect()
    }

    pub(crate) fn node_dir(dir: &Path, index: usize) -> PathBuf {
        dir.join(format!("node{index}"))
    }
}

/// Finds `count` addresses whose ports are free for TCP and UDP. Uses consecutive ports starting at
/// `base`, or arbitrary ports if `base` is 0.
fn reserve(address: IpAddr, base: u16, count: u16) -> Result<Vec<SocketAddr>> {
    let mut held = Vec::new();
    let mut places = Vec::new();
    for index in 0..count {
        let port = if base == 0 { 0 } else { base.checked_add(index).ok_or_else(out_of_ports)? };
        let (tcp, udp, place) = bind_pair(SocketAddr::new(address, port))?;
        // The sockets stay open until all addresses are found, so that no port is chosen twice.
        held.push((tcp, udp));
        places.push(place);
    }
    Ok(places)
}

fn out_of_ports() -> Failure {
    Failure::input("there are not enough ports", "the last replica would need a port above 65535")
        .fix("choose a lower first port")
}

fn bind_pair(address: SocketAddr) -> Result<(TcpListener, UdpSocket, SocketAddr)> {
    const TRIES: usize = 64;
    let refused = |protocol: &str, error: &std::io::Error| {
        if error.kind() != std::io::ErrorKind::AddrInUse {
            return Failure::listen(protocol, address, error);
        }
        let who = crate::process::holder_of_port(protocol, address.port());
        Failure::new(ErrorCode::PortInUse)
            .what(format!("{} port {} is taken", protocol.to_uppercase(), address.port()))
            .why(who.unwrap_or_else(|| "another process listens on it".to_owned()))
            .fix(
                "stop that process, or choose other ports (0 for any free ports): quorate testnet new \
                 --base-port PORT, or quorate dev --port PORT",
            )
    };
    for _ in 0..TRIES {
        let tcp = TcpListener::bind(address).map_err(|error| refused("tcp", &error))?;
        let found = tcp.local_addr().map_err(|error| refused("tcp", &error))?;
        match UdpSocket::bind(found) {
            Ok(udp) => return Ok((tcp, udp, found)),
            Err(error) if address.port() != 0 || error.kind() != std::io::ErrorKind::AddrInUse => {
                return Err(refused("udp", &error));
            }
            Err(_) => {}
        }
    }
    Err(refused("udp", &std::io::ErrorKind::AddrInUse.into()))
}

/// The name of the marker file in each directory that `quorate dev` creates. `quorate dev` never
/// removes a directory that lacks the marker.
pub(crate) const DEV_MARKER: &str = "quorate-dev-network";

fn is_fresh(dir: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(dir) else { return true };
    entries.flatten().all(|entry| entry.file_name() == DEV_MARKER)
}

struct ReplicaKeys {
    vote: Ed25519Signer,
    transport: Ed25519Signer,
}

/// Creates a testnet in `dir`, which must be empty or not exist. Validates `plan` before writing
/// any file.
pub(crate) fn create(dir: &Path, plan: &Plan) -> Result<Testnet> {
    if !is_fresh(dir) {
        return Err(Failure::new(ErrorCode::AlreadyInitialised)
            .what(format!("{} is not empty", dir.display()))
            .why("existing files are never overwritten")
            .fix("choose another directory"));
    }
    let faults = plan.faults.unwrap_or(plan.n.saturating_sub(1) / 3);
    Quorums::declared(plan.n, faults).map_err(|error| {
        Failure::new(ErrorCode::BadGenesis)
            .what(format!("a ledger cannot have {} replicas of which {faults} may be faulty", plan.n))
            .why(error.to_string())
            .fix("choose other numbers: -n and --faults")
    })?;
    let places = reserve(plan.address, plan.base_port, plan.n)?;
    let client = Ed25519Signer::generate();
    let operators: Vec<Ed25519Signer> = (0..plan.operators).map(|_| Ed25519Signer::generate()).collect();
    let pair = |_| ReplicaKeys { vote: Ed25519Signer::generate(), transport: Ed25519Signer::generate() };
    let replicas: Vec<ReplicaKeys> = places.iter().map(pair).collect();
    let genesis = genesis(plan, faults, &places, &replicas, (&client, &operators));
    let text = genesis_file::print(&genesis);
    let trust = TrustRoot::from_genesis(genesis).map_err(|error| {
        Failure::new(ErrorCode::BadGenesis)
            .what("no valid genesis can be created with these options")
            .why(error.to_string())
            .fix("correct the options")
    })?;
    make(&dir.join("keys"))?;
    save_key(&client, &dir.join("keys/client.pem"))?;
    for (number, operator) in (1..).zip(&operators) {
        save_key(operator, &dir.join("keys").join(operator_file(number)))?;
    }
    write(&dir.join("genesis.toml"), &text)?;
    let mut nodes = Vec::new();
    for (index, (place, keys)) in places.into_iter().zip(&replicas).enumerate() {
        let (name, node) = (format!("node{index}"), Testnet::node_dir(dir, index));
        make(&node)?;
        save_key(&keys.vote, &node.join("vote.pem"))?;
        save_key(&keys.transport, &node.join("transport.pem"))?;
        write(&node.join("quorate.toml"), &node_config(&name, place))?;
        init(dir, index)?;
        nodes.push(NodeAddress { name, api: place, peer: place });
    }
    let testnet =
        Testnet { format: 1, name: plan.name.clone(), ledger: trust.ledger().to_string(), node: nodes };
    let text = toml::to_string(&testnet).expect("a testnet must have a TOML form");
    write(&dir.join(Testnet::FILE), &text)?;
    Ok(testnet)
}

/// The name of an operator's key file: operator.pem, operator2.pem and so on.
fn operator_file(number: u16) -> String {
    if number == 1 { "operator.pem".to_owned() } else { format!("operator{number}.pem") }
}

/// Reads the keys of all operators of a testnet.
pub(crate) fn operator_keys(dir: &Path) -> Result<Vec<Ed25519Signer>> {
    let files = (1..).map(|number| dir.join("keys").join(operator_file(number)));
    files.take_while(|file| file.exists()).map(|file| Ok(Ed25519Signer::read_file(&file, None)?)).collect()
}

fn genesis(
    plan: &Plan,
    faults: u16,
    places: &[SocketAddr],
    replicas: &[ReplicaKeys],
    (client, operators): (&Ed25519Signer, &[Ed25519Signer]),
) -> Genesis {
    let members = places.iter().zip(replicas).enumerate().map(|(index, (place, keys))| GenesisMember {
        name: format!("node{index}"),
        vote: keys.vote.public_key(),
        transport: keys.transport.public_key(),
        peer: place.to_string(),
        api: format!("http://{place}"),
    });
    Genesis {
        name: plan.name.clone(),
        created: LedgerTime(wall_ms()),
        app: plan.app.clone(),
        faults,
        allow_crash_only: plan.allow_crash_only,
        parameters: Parameters {
            checkpoint_every: plan.checkpoint_every,
            window: 2 * plan.checkpoint_every,
            ..Parameters::default()
        },
        members: members.collect(),
        clients: vec![NamedKey { name: "client".to_owned(), key: client.public_key() }],
        operators: (1..)
            .zip(operators)
            .map(|(number, operator)| NamedKey {
                name: operator_file(number).trim_end_matches(".pem").to_owned(),
                key: operator.public_key(),
            })
            .collect(),
        approvals: plan.operators / 2 + 1,
        registry: plan.registry,
    }
}

fn make(path: &Path) -> Result {
    std::fs::create_dir_all(path).map_err(|error| Failure::io(path, &error))
}

fn init(dir: &Path, index: usize) -> Result {
    let path = Testnet::node_dir(dir, index).join("quorate.toml");
    let config = quorate_node::FileConfig::load(&path, std::iter::empty())
        .map_err(|error| Failure::from(quorate_node::NodeError::from(error)))?;
    quorate_node::init(&config)?;
    Ok(())
}

/// The text of a node's configuration file. All nodes share one machine, so each gets only one
/// network thread and one signature thread.
fn node_config(name: &str, place: SocketAddr) -> String {
    format!(
        "[node]\nname = \"{name}\"\n\n[api]\nlisten = \"{place}\"\n\n[peer]\nlisten = \"{place}\"\n\n\
         [log]\nformat = \"pretty\"\n\n[threads]\nruntime = 1\nverify = 1\n\n[testnet]\nfault-injection = \
         true\n"
    )
}

fn save_key(key: &Ed25519Signer, path: &Path) -> Result {
    Ok(key.write_file(path, None)?)
}

fn write(path: &Path, text: &str) -> Result {
    std::fs::write(path, text).map_err(|error| Failure::io(path, &error))
}
