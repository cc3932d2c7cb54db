//! Starts the threads of a node and connects them.

use crate::config::FileConfig;
use crate::diagnostics::faults::{Corruption, LogDisk};
use crate::diagnostics::recording::{Beginning, FileRecorder, RecordingSigner};
use crate::error::NodeError;
use crate::pipeline::channel::{Receiver, Sender, bounded, unbounded};
use crate::pipeline::core_thread::{Clocks, CoreThread};
use crate::pipeline::dispatch::{Dispatcher, Outgoing, PeerLinks};
use crate::pipeline::execution::Stores;
use crate::pipeline::history::HistoryThreads;
use crate::pipeline::inputs::{CoreInput, ExecutionInput, StateInput};
use crate::pipeline::quota::ClientQuota;
use crate::pipeline::shared::{Published, Shared, SharedParts};
use crate::pipeline::signer::{CoreSigner, VoteSigner, longest_statement};
use crate::pipeline::verify::{self, VerifyQueue};
use crate::pipeline::{catch_up, execution, inbound, log_thread, marks, reports, state_server};
use crate::startup::identity::LocalMember;
use crate::startup::load::{Loaded, Resume};
use quorate_codec::Caps;
use quorate_engine::{Host, HostConfig, Output};
use quorate_ledger::Machine;
use quorate_network::Network;
use quorate_pbft::{Config, Outbox, Tuning};
use quorate_storage::directory::is_sealed;
use quorate_storage::{DataDirectory, RealDisk, SegmentedLog, lost_votes};
use quorate_types::Now;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, LazyLock};
use std::thread::JoinHandle;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

/// How many requests may wait for the state server. Further requests are dropped, which is harmless
/// because peers retry.
const STATE_QUEUE_LEN: usize = 64;
/// How many turns may wait for the log thread. A turn is the protocol's output for one input. While
/// the queue is full, the core thread waits.
const LOG_QUEUE_LEN: usize = 1_024;

/// Runs the links to the other members. Calls of the client API wait for the state's lock, and would
/// otherwise make this node seem silent (V1).
pub(crate) static PEER_RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let threads = (cores(0) / 4).clamp(1, 4);
    let runtime =
        Builder::new_multi_thread().worker_threads(threads).thread_name("peers").enable_all().build();
    runtime.expect("the operating system must allow another thread")
});

/// The links to the other members.
pub(crate) struct PeerNetwork {
    pub(crate) network: Network,
    pub(crate) events: mpsc::Receiver<quorate_network::NetworkEvent>,
    pub(crate) outgoing: Option<Arc<dyn Outgoing>>,
}

/// The shared data and the queues through which the client API reaches the threads.
pub(crate) struct Handles {
    pub(crate) shared: Arc<Shared>,
    pub(crate) verify: VerifyQueue,
    pub(crate) core: Sender<CoreInput>,
    pub(crate) state_server: Sender<StateInput>,
}

/// The threads that a node waits for when it stops.
pub(crate) struct Threads {
    pub(crate) log: JoinHandle<()>,
    pub(crate) core: JoinHandle<()>,
    pub(crate) state_server: JoinHandle<()>,
    /// The execution thread and its queue. This thread ends last, since the other threads may still
    /// send it work. Joining it yields the open stores.
    pub(crate) execution: (Sender<ExecutionInput>, JoinHandle<Option<Stores>>),
    /// The tasks that serve peers. The network's socket stays open for as long as they run.
    pub(crate) inbound: [tokio::task::JoinHandle<()>; 2],
}

/// Starts all threads. `is_stopping` is set once the process must stop.
///
/// # Errors
/// If the node is configured to record its inputs but cannot write the recording, or the system
/// cannot supply random numbers, or the vote key cannot sign the longest statement.
pub(crate) fn start(
    config: &FileConfig,
    loaded: Loaded,
    peers: PeerNetwork,
    is_stopping: Arc<AtomicBool>,
) -> Result<(Threads, Handles), NodeError> {
    let Loaded { member, metrics, activity, directory, log, stores, handovers, transfer, resume, stable } =
        loaded;
    let may_vote = may_vote(&member, &directory);
    let votes = may_vote && !is_primary_with_lost_votes(&member, &directory)?;
    let clocks = Clocks::start();
    let parameters = &member.trust.genesis().parameters;
    member.vote.check_size(longest_statement(member.trust.members().quorums().strong(), parameters))?;
    let signer = Arc::new(VoteSigner::new(member.vote.clone(), parameters, metrics.clone(), is_stopping));
    let (mut host, first) = start_host(
        config,
        (&member, CoreSigner(signer.clone())),
        &stores.machine,
        resume,
        (votes, clocks.now()),
    )?;
    host.run_on(directory.store_id());
    activity.begin(member.trust.members(), &host.status());
    let caps = Caps::new(member.trust.members(), &member.trust.genesis().parameters);
    let shared = Arc::new(Shared::new(SharedParts {
        trust: member.trust,
        genesis_text: member.genesis_text,
        me: member.me,
        may_vote,
        metrics,
        activity,
        blocks: stores.blocks,
        state_store: stores.state,
        journal: stores.journal,
        state: stores.machine.shared_state(),
        directory,
        handovers,
        transfer,
        published: Published::first(host.status()),
        signer,
        transport: member.transport,
    }));
    // The queue of the core thread needs no limit of its own. The number of inputs is already
    // bounded by the verify queue, the window of slots and the number of waiting clients.
    let (core, core_inputs) = unbounded();
    let (execution, execution_inputs) = unbounded();
    let (log_queue, outboxes) = bounded(LOG_QUEUE_LEN);
    let (state_server, state_inputs) = bounded(STATE_QUEUE_LEN);
    let links = PeerLinks { network: peers.network, outgoing: peers.outgoing };
    let dispatcher = Dispatcher {
        shared: shared.clone(),
        links: links.clone(),
        execution: execution.clone(),
        core: core.clone(),
        state_server: state_server.clone(),
    };
    let (verify, verification) = verify::start(cores(config.threads.verify), &shared, &core);
    let log_thread = spawn_log(log, outboxes, dispatcher.clone());
    let execution_thread = spawn_execution(config, stores.machine, &shared, execution_inputs, &core);
    let quota = config.api.client_rate.map(ClientQuota::new);
    let core_thread = CoreThread {
        host,
        clocks,
        input: core_inputs,
        log: log_queue,
        dispatcher,
        verification,
        quota,
        handed_over: 0,
    };
    let core_thread = spawn("core", move || core_thread.run(first));
    let history = HistoryThreads::start(
        &shared,
        &links.network,
        (core.clone(), execution.clone()),
        config.storage.retention(),
        stable,
    );
    let state_thread = spawn_state_server(&shared, state_inputs, &core, history);
    let handles = Handles { shared, verify, core, state_server };
    let inbound = spawn_inbound(&handles, peers.events, links, caps);
    let execution = (execution, execution_thread);
    let threads =
        Threads { log: log_thread, core: core_thread, state_server: state_thread, execution, inbound };
    Ok((threads, handles))
}

/// L2: whether this node may vote while it uses `directory`. Every data directory has a store id.
/// If the member set lists a store id for this member, the directory must have that id. If the set
/// lists none, the node may vote unless the directory replaces a lost one.
fn may_vote(member: &LocalMember, directory: &DataDirectory) -> bool {
    if is_sealed(directory.path()) {
        tracing::warn!(
            event = "sealed",
            "this data directory is sealed, so this node never votes, and serves as the archive of its ledger"
        );
        return false;
    }
    let named_store = member.trust.members().get(member.me).and_then(|own| own.store);
    let may_vote = directory.may_vote(named_store);
    if !may_vote {
        tracing::warn!(
            event = "not_voting",
            store = %directory.store_id(),
            "the members have not admitted this data directory, so this node follows the ledger without voting"
        );
    }
    may_vote
}

/// P5: a pair's primary that has lost votes stays a learner. It would otherwise go on alone at the
/// first start at which its standby is away.
fn is_primary_with_lost_votes(member: &LocalMember, directory: &DataDirectory) -> Result<bool, NodeError> {
    let members = member.trust.members();
    if !members.is_pair() || !members.counts(member.me) {
        return Ok(false);
    }
    let listed = RealDisk::open(directory.path()).and_then(|disk| lost_votes::epochs(&disk));
    let listed = listed.map_err(|error| NodeError::Read(directory.path().join(lost_votes::FILE), error))?;
    let has_lost = listed.contains(&members.epoch());
    if has_lost {
        reports::log_amnesia();
    }
    Ok(has_lost)
}

/// Restores the replica from its log and starts it. If the configuration asks for it, also starts
/// to record the replica's inputs for later replay. Returns the replica's host, along with the
/// records and effects that the replica produced at startup.
fn start_host(
    config: &FileConfig,
    (member, signer): (&LocalMember, CoreSigner),
    machine: &Machine,
    resume: Resume,
    (may_vote, now): (bool, Now),
) -> Result<(Host<RecordingSigner<CoreSigner>>, Output), NodeError> {
    let mut nonce = [0; 32];
    getrandom::fill(&mut nonce).map_err(|error| NodeError::Disk(std::io::Error::other(error)))?;
    let host_config = HostConfig {
        config: Config {
            me: member.me,
            members: member.trust.members().clone(),
            may_vote,
            has_opening: quorate_ledger::reopen::has_opening(member.trust.genesis()),
            parameters: member.trust.genesis().parameters.clone(),
            tuning: Tuning { declines_to_lead: config.peer.decline_to_lead, ..Tuning::default() },
            nonce,
        },
        admission: machine.state().admission_control(),
    };
    let Resume { recovered, records, fetched_parts } = resume;
    let mut signer = RecordingSigner { signer, made: None };
    let mut recorder = None;
    if let Some(directory) = &config.node.record {
        let made = signer.made.insert(Arc::default()).clone();
        let beginning = Beginning {
            genesis_text: &member.genesis_text,
            config: &host_config.config,
            seats: member.trust.seats(),
            now,
            records,
            recovered: &recovered,
        };
        let begun = FileRecorder::begin(directory, &beginning, made);
        recorder = Some(begun.map_err(|error| NodeError::Read(directory.clone(), error))?);
    }
    let (mut host, first) = Host::start(host_config, signer, recovered, now);
    if let Some(mut recorder) = recorder {
        recorder.started(&first.outbox);
        host.record_with(Box::new(recorder));
    }
    host.resume_transfer(fetched_parts);
    if let Some((height, held, all)) = host.transfer() {
        tracing::info!(
            event = "transfer_resumed",
            %height,
            held,
            all,
            "resuming the download of the state after block {height}: {held} of {all} parts are on disk"
        );
    }
    Ok((host, first))
}

fn spawn_log(
    log: SegmentedLog<LogDisk>,
    outboxes: Receiver<Outbox>,
    dispatcher: Dispatcher,
) -> JoinHandle<()> {
    spawn("log", move || log_thread::run(log, &outboxes, &dispatcher))
}

fn spawn_execution(
    config: &FileConfig,
    machine: Machine,
    shared: &Arc<Shared>,
    inputs: Receiver<ExecutionInput>,
    core: &Sender<CoreInput>,
) -> JoinHandle<Option<Stores>> {
    let (shared, core) = (shared.clone(), core.clone());
    let retention = config.storage.retention();
    if config.testnet.fail_contracts {
        machine.break_engine();
    }
    let corruption = Corruption::of(config.testnet.corrupt_key.clone());
    spawn("execution", move || execution::run(machine, &shared, &inputs, &core, retention, corruption))
}

/// Starts the state server. The threads in `history` end with it.
fn spawn_state_server(
    shared: &Arc<Shared>,
    inputs: Receiver<StateInput>,
    core: &Sender<CoreInput>,
    history: HistoryThreads,
) -> JoinHandle<()> {
    let (shared, core) = (shared.clone(), core.clone());
    spawn("state-server", move || {
        state_server::run(&shared, &inputs, &core);
        drop(history);
    })
}

/// Starts the tasks that serve peers. At shutdown, such a task may still be running after the
/// node's threads have ended. So no thread may wait for the task to drop something, such as a
/// channel's sender.
fn spawn_inbound(
    handles: &Handles,
    events: mpsc::Receiver<quorate_network::NetworkEvent>,
    links: PeerLinks,
    caps: Caps,
) -> [tokio::task::JoinHandle<()>; 2] {
    let (shared, network, core) = (handles.shared.clone(), links.network.clone(), handles.core.clone());
    // This task waits for the state's lock, so it stays away from the links' threads.
    let marks = tokio::spawn(async move {
        let replica = marks::Running { shared: &shared, network: &network };
        // An archive signs nothing, and its key may have been destroyed.
        let watch = async {
            if !shared.is_sealed {
                shared.signer.watch().await;
            }
        };
        tokio::select! {
            () = shared.ended() => {}
            () = catch_up::run(&shared, &core) => {}
            _ = async { tokio::join!(shared.marks.run(&replica), watch, crate::pipeline::voters::tell(&shared, &network)) } => {}
        }
    });
    let (shared, core, verify) = (handles.shared.clone(), handles.core.clone(), handles.verify.clone());
    [
        marks,
        PEER_RUNTIME
            .spawn(async move { inbound::run(events, (&shared, &core), &links, caps, &verify).await }),
    ]
}

fn cores(configured: usize) -> usize {
    match configured {
        0 => std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        configured => configured,
    }
}

fn spawn<T: Send + 'static>(name: &str, body: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(body)
        .expect("the operating system must allow another thread")
}
