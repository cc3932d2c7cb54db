//! [`DevLedger`]: a ledger for tests, with four replicas in the test's process.

use crate::failure::Failure;
use crate::governance::setup::raise_application;
use quorate_client::{Client, ClientError};
use quorate_ledger::Application;
use quorate_node::{FileConfig, NodeError, RunningNode};
use quorate_testnet::{Plan, Testnet, create};
use quorate_types::{ErrorCode, RegistryMode};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::watch;

/// How long the ledger may take to commit its first transaction.
const READY_LIMIT: Duration = Duration::from_secs(30);

/// Why a [`DevLedger`] did not start.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// The ledger's files cannot be created, or its application does not exist.
    #[error("{0}")]
    Files(String),
    /// A replica did not start.
    #[error("a replica did not start: {0}")]
    Node(#[from] NodeError),
    /// The replicas started, but did not commit a transaction or reach the newest rules within the time limit.
    #[error("the ledger is not ready: {0}")]
    NotReady(String),
}

/// A test ledger with four replicas on the loopback interface. The replicas keep their files in a
/// temporary directory, and stop when the `DevLedger` is dropped. Any key may send transactions.
///
/// To test individual payloads while controlling the state and the time, use [`crate::TestLedger`].
///
/// In an unoptimised build, the replicas take a second to check a transaction's signatures. To make
/// tests ten times as fast, add the following lines to your workspace's `Cargo.toml`:
///
/// ```toml
/// [profile.dev.package]
/// curve25519-dalek = { opt-level = 3 }
/// sha2 = { opt-level = 3 }
/// ```
///
/// ```
/// use quorate::{Application, DevLedger, Execution, Namespace, TransactionContext};
/// use std::sync::Arc;
///
/// struct Counter;
///
/// impl Application for Counter {
///     fn name(&self) -> &str {
///         "counter"
///     }
///
///     fn execute(&self, context: &TransactionContext, _: &[u8], state: &mut Namespace<'_>) -> Execution {
///         let count = state.get(&context.sender.0).map_or(0, |value| value[0]).wrapping_add(1);
///         state.put(&context.sender.0, vec![count]);
///         Execution::committed([count])
///     }
/// }
///
/// # tokio::runtime::Runtime::new()?.block_on(async {
/// let ledger = DevLedger::start("counter", vec![Arc::new(Counter)])?;
/// let client = ledger.client().await?;
/// for count in 1..=3 {
///     let proven = client.execute_payload("counter", b"").await?.committed()?;
///     assert_eq!(proven.output(), [count]);
/// }
/// # Ok::<_, Box<dyn std::error::Error>>(()) })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct DevLedger {
    endpoints: Vec<String>,
    stop: watch::Sender<bool>,
    replicas: Option<JoinHandle<()>>,
    /// The directory must outlive the replicas, because a replica exits the process if its files
    /// disappear. `DevLedger::drop` therefore waits for the replicas to stop.
    directory: tempfile::TempDir,
}

impl DevLedger {
    /// Starts a ledger that runs the application named `application`. The name must be `kv` or
    /// belong to one of `applications`. Returns once the ledger can commit transactions. By then,
    /// the newest version of the ledger's rules and of the application's rules is in force.
    ///
    /// Give each distinct application its own name, even in different tests. The whole process
    /// shares one registry of applications, which keeps only the first application of each name.
    ///
    /// # Errors
    /// Fails if files or sockets cannot be created, or if `application` is unknown.
    ///
    /// # Panics
    /// If the system cannot start a thread.
    pub fn start(application: &str, applications: Vec<Arc<dyn Application>>) -> Result<Self, DevError> {
        const TRIES: usize = 8;
        quorate_ledger::add_applications(applications);
        for _ in 1..TRIES {
            match Self::start_once(application) {
                // Another process took a port after `start_once` chose it, but before the replica
                // could bind it. Retry with new ports.
                Err(DevError::Node(error)) if error.code() == ErrorCode::PortInUse => {}
                started => return started,
            }
        }
        Self::start_once(application)
    }

    fn start_once(application: &str) -> Result<Self, DevError> {
        let files = |why: String| DevError::Files(why);
        let directory = tempfile::tempdir().map_err(|error| files(error.to_string()))?;
        let plan = Plan {
            name: "dev".to_owned(),
            app: application.to_owned(),
            n: 4,
            base_port: 0,
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            registry: RegistryMode::Open,
            faults: None,
            allow_crash_only: false,
            operators: 1,
            checkpoint_every: 128,
        };
        let testnet = create(directory.path(), &plan, |genesis| genesis)
            .map_err(|error| files(Failure::from(error).sentence()))?;
        let configs: Vec<FileConfig> = (0..testnet.node.len())
            .map(|index| {
                let path = Testnet::node_dir(directory.path(), index).join("quorate.toml");
                FileConfig::load(&path, std::iter::empty()).map_err(NodeError::from)
            })
            .collect::<Result<_, _>>()?;
        let (stop, stopped) = watch::channel(false);
        let (results, started) = mpsc::channel();
        // Expect one result from each replica after it starts, and one more when the ledger can
        // commit.
        let count = configs.len() + 1;
        let files_in = directory.path().to_owned();
        let replicas = std::thread::Builder::new()
            .name("dev-ledger".to_owned())
            .spawn(move || run(configs, &files_in, &stopped, &results))
            .expect("the system must start a thread");
        let ledger = Self { endpoints: testnet.endpoints(), stop, replicas: Some(replicas), directory };
        for _ in 0..count {
            // `recv` fails only if a replica has panicked. The panic message is already on stderr.
            started.recv().map_err(|_| files("a replica panicked".to_owned()))??;
        }
        Ok(ledger)
    }

    /// The client API of each replica, as `HOST:PORT`.
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// The path of the genesis file. Clients check answers against this file.
    pub fn genesis(&self) -> PathBuf {
        self.directory.path().join("genesis.toml")
    }

    /// The path of a key file with which a client can sign.
    pub fn key(&self) -> PathBuf {
        self.directory.path().join("keys/client.pem")
    }

    /// A client that signs with [`DevLedger::key`].
    ///
    /// ```
    /// use quorate::DevLedger;
    /// use quorate_client::{Operations, Operation};
    /// use std::time::Duration;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let ledger = DevLedger::start("kv", Vec::new())?;
    /// let client = ledger.client().await?;
    /// // No other process gets the lock until it is given back, or until 20 s after this process ends.
    /// let mut lock = client.lock("report", Duration::from_secs(20), "an example").await?;
    /// let put = Operation::Put { key: b"report/1".to_vec(), value: b"done".to_vec() };
    /// // If two processes believe that they hold the lock, the ledger lets only one of them write.
    /// let guarded = Operations(vec![lock.guard(), put]);
    /// tokio::select! {
    ///     outcome = client.execute(&guarded) => drop(outcome?.committed()?),
    ///     () = lock.lost() => panic!("another process may write the report now"),
    /// }
    /// lock.give_back().await?;
    /// let (_, change) = client.kv().watch("report/", 1).next().await?;
    /// assert_eq!(change.value.as_deref(), Some(&b"done"[..]));
    /// # Ok::<_, Box<dyn std::error::Error>>(()) })?;
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`quorate_client::Builder::connect`].
    pub async fn client(&self) -> Result<Client, ClientError> {
        let builder = Client::builder().endpoints(self.endpoints.clone());
        builder.genesis_file(self.genesis())?.key_file(self.key())?.connect().await
    }
}

/// Runs the replicas on a dedicated runtime until `stopped` is true. Sharing the caller's runtime
/// could deadlock: `DevLedger::drop` blocks the caller's thread until the replicas have stopped,
/// but the replicas might need that thread in order to stop.
fn run(
    configs: Vec<FileConfig>,
    directory: &Path,
    stopped: &watch::Receiver<bool>,
    results: &mpsc::Sender<Result<(), DevError>>,
) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.expect("a runtime starts").block_on(async {
        let nodes = configs.into_iter().map(|config| {
            let (results, mut stopped) = (results.clone(), stopped.clone());
            let ready = {
                let results = results.clone();
                move |_: &RunningNode| drop(results.send(Ok(())))
            };
            tokio::spawn(async move {
                let stop = async move { drop(stopped.wait_for(|stopped| *stopped).await) };
                if let Err(error) = quorate_node::run(config, ready, stop).await {
                    // Ignore a failed send: the receiver is dropped once the ledger has started.
                    let _ = results.send(Err(error.into()));
                }
            })
        });
        let nodes: Vec<_> = nodes.collect();
        let ready = async {
            let ready = async {
                let client = quorate_testnet::ready(directory, READY_LIMIT).await?;
                quorate_testnet::all_vote(directory, &client, READY_LIMIT).await?;
                raise_application(directory, &client, READY_LIMIT).await
            };
            let _ = results.send(ready.await.map_err(|failure| DevError::NotReady(failure.sentence())));
        };
        let mut stopped = stopped.clone();
        tokio::select! {
            () = ready => {}
            _ = stopped.wait_for(|stopped| *stopped) => {}
        }
        futures_util::future::join_all(nodes).await;
    });
}

impl Drop for DevLedger {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        // Ignore the error from `join`: if a replica panicked, the panic message is already on
        // stderr.
        let _ = self.replicas.take().map(JoinHandle::join);
    }
}
