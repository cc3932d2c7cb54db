//! Creates the files of a testnet: keys, genesis, and the configuration of each replica.

use crate::error::{Error, Result};
use crate::ports::reserve;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_proof::{TrustRoot, genesis_file};
use quorate_system::wall_ms;
use quorate_types::{Genesis, GenesisMember, LedgerTime, NamedKey, Parameters, Quorums, RegistryMode};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// The contents of testnet.toml, from which commands learn the layout of a testnet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Testnet {
    /// The version of the file format.
    pub format: u32,
    /// The name of the ledger.
    pub name: String,
    /// The ledger id, in hex.
    pub ledger: String,
    /// The replicas, in the order of the genesis.
    pub node: Vec<NodeAddress>,
}

/// The name and the addresses of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeAddress {
    /// The name of the member, such as `node0`.
    pub name: String,
    /// The TCP address of the client API.
    pub api: SocketAddr,
    /// The UDP address for other replicas.
    pub peer: SocketAddr,
}

/// Whether two addresses of gateways name the same host and port.
pub fn is_same_address(a: &str, b: &str) -> bool {
    let bare = |address: &str| {
        let address = address.trim().trim_end_matches('/');
        address.split_once("://").map_or(address, |(_, rest)| rest).replace("localhost:", "127.0.0.1:")
    };
    bare(a) == bare(b)
}

/// The parameters of a new testnet.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The name of the ledger.
    pub name: String,
    /// The name of the application.
    pub app: String,
    /// The number of replicas.
    pub n: u16,
    /// The port of the first replica; each further replica uses the next port. 0 chooses free ports.
    pub base_port: u16,
    /// The address of all replicas.
    pub address: IpAddr,
    /// Who may read and write.
    pub registry: RegistryMode,
    /// How many replicas may be faulty. `None` chooses as many as possible.
    pub faults: Option<u16>,
    /// Whether the ledger may tolerate no replica that lies.
    pub allow_crash_only: bool,
    /// The number of operators. More than half of them must approve a change.
    pub operators: u16,
    /// The number of blocks between checkpoints.
    pub checkpoint_every: u64,
}

impl Testnet {
    /// The name of the file in the testnet's directory.
    pub const FILE: &'static str = "testnet.toml";

    /// Reads the layout of the testnet in `dir`.
    ///
    /// # Errors
    /// If `dir` has no testnet.toml that this version can read.
    pub fn load(dir: &Path) -> Result<Self> {
        let path = dir.join(Self::FILE);
        let text = std::fs::read_to_string(&path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Error::NotFound { dir: dir.to_owned() },
            _ => Error::io(&path, error),
        })?;
        let testnet: Self = toml::from_str(&text)
            .map_err(|error| Error::Unreadable { path: path.clone(), why: error.to_string() })?;
        if testnet.format != 1 {
            return Err(Error::TooNew { path, format: testnet.format });
        }
        Ok(testnet)
    }

    /// The client API of each replica, as `HOST:PORT`.
    pub fn endpoints(&self) -> Vec<String> {
        self.node.iter().map(|place| place.api.to_string()).collect()
    }

    /// The directory of the replica `index` of the testnet in `dir`.
    pub fn node_dir(dir: &Path, index: usize) -> PathBuf {
        dir.join(format!("node{index}"))
    }
}

/// The name of the marker file in each directory that `quorate dev` creates. `quorate dev` never
/// removes a directory that lacks the marker.
pub const DEV_MARKER: &str = "quorate-dev-network";

fn is_fresh(dir: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(dir) else { return true };
    entries.flatten().all(|entry| entry.file_name() == DEV_MARKER)
}

struct ReplicaKeys {
    vote: Ed25519Signer,
    transport: Ed25519Signer,
}

/// Creates a testnet in `dir`, which must be empty or not exist. `complete` gets the genesis for `plan`, and
/// may add to it. Validates the result before writing any file.
///
/// # Errors
/// If `dir` is not empty, the genesis is not valid, a port is taken, or a file cannot be written.
pub fn create(dir: &Path, plan: &Plan, complete: impl FnOnce(Genesis) -> Genesis) -> Result<Testnet> {
    if !is_fresh(dir) {
        return Err(Error::NotEmpty { dir: dir.to_owned() });
    }
    let faults = plan.faults.unwrap_or(plan.n.saturating_sub(1) / 3);
    Quorums::declared(plan.n, faults).map_err(|error| Error::BadQuorums {
        replicas: plan.n,
        faults,
        why: error.to_string(),
    })?;
    let places = reserve(plan.address, plan.base_port, plan.n)?;
    let client = Ed25519Signer::generate();
    let operators: Vec<Ed25519Signer> = (0..plan.operators).map(|_| Ed25519Signer::generate()).collect();
    let pair = |_| ReplicaKeys { vote: Ed25519Signer::generate(), transport: Ed25519Signer::generate() };
    let replicas: Vec<ReplicaKeys> = places.iter().map(pair).collect();
    let genesis = complete(genesis(plan, faults, &places, &replicas, (&client, &operators)));
    let text = genesis_file::print(&genesis);
    let trust =
        TrustRoot::from_genesis(genesis).map_err(|error| Error::BadGenesis { why: error.to_string() })?;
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
        write(&node.join("quorate.toml"), &node_config(place))?;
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
///
/// # Errors
/// If a key file cannot be read.
pub fn operator_keys(dir: &Path) -> Result<Vec<Ed25519Signer>> {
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
    // The replicas share one machine, and a block costs it n² signatures. With the usual timeouts,
    // a large network would depose a healthy primary, and then finish no view change in time.
    let (usual, slowness) = (Parameters::default(), u64::from(plan.n).pow(2).div_ceil(200).clamp(1, 60));
    Genesis {
        app: plan.app.clone(),
        faults,
        allow_crash_only: plan.allow_crash_only,
        parameters: Parameters {
            checkpoint_every: plan.checkpoint_every,
            window: 2 * plan.checkpoint_every,
            view_timeout_ms: usual.view_timeout_ms * slowness,
            view_timeout_max_ms: usual.view_timeout_max_ms * slowness,
            ..usual
        },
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
        ..Genesis::new(&plan.name, LedgerTime(wall_ms()), members.collect())
    }
}

fn make(path: &Path) -> Result {
    std::fs::create_dir_all(path).map_err(|error| Error::io(path, error))
}

fn init(dir: &Path, index: usize) -> Result {
    let path = Testnet::node_dir(dir, index).join("quorate.toml");
    let config =
        quorate_node::FileConfig::load(&path, std::iter::empty()).map_err(quorate_node::NodeError::from)?;
    quorate_node::init(&config)?;
    Ok(())
}

/// The text of a node's configuration file. All nodes share one machine, so each gets only one
/// network thread and one signature thread.
fn node_config(place: SocketAddr) -> String {
    format!(
        "[node]\n\n[api]\nlisten = \"{place}\"\n\n[peer]\nlisten = \"{place}\"\n\n\
         [log]\nformat = \"pretty\"\n\n[threads]\nruntime = 1\nverify = 1\n\n[testnet]\nfault-injection = \
         true\n"
    )
}

fn save_key(key: &Ed25519Signer, path: &Path) -> Result {
    Ok(key.write_file(path, None)?)
}

fn write(path: &Path, text: &str) -> Result {
    std::fs::write(path, text).map_err(|error| Error::io(path, error))
}
