//! The state server: a thread that reads parts of a checkpoint's state for peers and clients (T2), and blocks
//! for peers (T1). Execution does not wait for this thread.

mod block_reads;

use crate::pipeline::channel::{Receiver, Sender, lock, post};
use crate::pipeline::inputs::{CoreInput, StateInput};
use crate::pipeline::shared::Shared;
use block_reads::BlockReads;
use quorate_codec::Caps;
use quorate_engine::Event;
use quorate_storage::{CertifiedHeaders, StateStore, StateSupply, SupplyError};
use quorate_types::{BlockCertificate, Fetch, Handover, Header, Message, Seq};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

/// The thread answers requests from snapshots of the state. It drops the snapshots if no request
/// arrives for this long.
const IDLE_LIMIT: Duration = Duration::from_secs(30);

/// Answers the requests from `input`. Returns when [`StateInput::Stop`] arrives, or when the node
/// has closed its block store or state store.
pub(crate) fn run(shared: &Arc<Shared>, input: &Receiver<StateInput>, core: &Sender<CoreInput>) {
    let Ok(store) = shared.state_store.with(|store| store.clone()) else { return };
    let mut supply = StateSupply::new(&Caps::new(shared.trust.members(), &shared.trust.genesis().parameters));
    let started = Instant::now();
    let (mut block_reads, mut last_state) = (BlockReads::default(), started);
    loop {
        block_reads.serve(Instant::now, |to, from| {
            if let Some(event) = block_reads::read(shared, to, from) {
                post(core, CoreInput::Event(event));
            }
        });
        let next = input.recv_timeout(block_reads.pause(Instant::now()).unwrap_or(IDLE_LIMIT));
        if last_state.elapsed() >= IDLE_LIMIT {
            supply.forget();
        }
        if matches!(next, Ok(StateInput::ReadForPeer { .. } | StateInput::ReadForClient { .. })) {
            last_state = Instant::now();
        }
        supply.set_time(started.elapsed());
        match next {
            Ok(StateInput::ReadForPeer { .. }) if is_before_epoch(shared, &store) => {}
            Ok(StateInput::ReadForPeer { to, fetch }) => match read(&mut supply, shared, &store, &fetch) {
                Ok(Some(message)) => post(core, CoreInput::Event(Event::StateRead { to, message })),
                Ok(None) | Err(ReadError::Failed) => {}
                Err(ReadError::Closed) => return,
            },
            Ok(StateInput::ReadForClient { fetch, to }) => match read(&mut supply, shared, &store, &fetch) {
                // Ignore a failed send, which only means that the client has disconnected.
                Ok(answer) => drop(to.send(answer)),
                Err(ReadError::Failed) => {}
                Err(ReadError::Closed) => return,
            },
            Ok(StateInput::ReadBlocks { to, from }) => block_reads.ask(to, from),
            Ok(StateInput::ReadHandover { to, epoch }) => match shared.handovers.get(epoch) {
                Ok(Some(Handover { certificate, .. })) => {
                    post(core, CoreInput::Event(Event::HandoverRead { to, certificate }));
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::error!(event = "handover_read_failed", %error, "cannot read a handover")
                }
            },
            Err(RecvTimeoutError::Timeout) => {}
            Ok(StateInput::Stop) | Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Whether the stored state is older than this epoch's initial state. If so, the thread ignores
/// requests from peers, because peers in this epoch could not verify the stored state. The peers
/// ask again later.
fn is_before_epoch(shared: &Shared, store: &StateStore) -> bool {
    matches!(store.position(), Some(height) if height < shared.trust.members().after())
}

enum ReadError {
    /// The stores are closed.
    Closed,
    /// The state could not be read. The error has already been logged.
    Failed,
}

/// Reads headers from the block store. Locks the store only during each read, so that execution can
/// continue between reads.
struct Headers<'a>(&'a Shared);

impl CertifiedHeaders for Headers<'_> {
    fn certified_header(&self, height: Seq) -> io::Result<Option<(Header, Option<BlockCertificate>)>> {
        let found = self.0.with_blocks(|blocks| blocks.certified_header(height));
        found.unwrap_or_else(|_| Err(io::Error::other("the node is stopping")))
    }
}

/// Reads the state data that the request `fetch` asks for. Returns `None` if this replica does not
/// have that data. Whoever gets a state needs the blocks after it, so this holds them against pruning.
fn read(
    supply: &mut StateSupply,
    shared: &Shared,
    store: &StateStore,
    fetch: &Fetch,
) -> Result<Option<Message>, ReadError> {
    shared.blocks.with(|_| ()).map_err(|_| ReadError::Closed)?;
    match supply.answer(fetch, &Headers(shared), store) {
        Ok(answer) => {
            if let Some(state) = supply.newest().filter(|_| answer.is_some()) {
                lock(&shared.block_holds).serve(state.height(), state.bytes(), Instant::now());
            }
            Ok(answer)
        }
        Err(SupplyError::State(error)) => shared.or_stop(Err(error)),
        Err(SupplyError::Blocks(error)) => {
            tracing::error!(event = "state_read_failed", %error, "cannot read the state");
            Err(ReadError::Failed)
        }
    }
}
