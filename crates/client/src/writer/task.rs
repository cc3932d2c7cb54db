//! The task of a writer: takes the callers' commands, and sends what the queue lets go.

use super::ledger::Ledger;
use super::queue::{Encoded, Queue, Write};
use super::results::WriteError;
use super::settle::settle;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};

/// How many commands the task takes before it looks at its transactions again.
const COMMANDS_AT_ONCE: usize = 4_096;

pub(super) enum Command {
    Write(Write, Result<Encoded, WriteError>),
    Flush(oneshot::Sender<Result<(), WriteError>>),
    StopOnFailure,
}

/// Runs until all senders of `commands` are dropped and every write has its result.
pub(super) async fn run(
    ledger: impl Ledger,
    mut queue: Queue,
    mut commands: mpsc::UnboundedReceiver<Command>,
) {
    let ledger = &ledger;
    let (mut sending, mut settling) = (FuturesUnordered::new(), FuturesUnordered::new());
    let (mut arrived, mut is_open) = (Vec::new(), true);
    loop {
        tokio::select! {
            biased;
            Some((flight, sent)) = sending.next() => queue.on_outcome(flight, sent),
            Some(settled) = settling.next() => queue.on_settled(settled),
            count = commands.recv_many(&mut arrived, COMMANDS_AT_ONCE), if is_open => is_open = count > 0,
            else => return,
        }
        arrived.extend(std::iter::from_fn(|| commands.try_recv().ok()).take(COMMANDS_AT_ONCE));
        for command in arrived.drain(..) {
            match command {
                Command::Write(write, encoded) => queue.push(write, encoded),
                Command::Flush(reply) => queue.flush(reply),
                Command::StopOnFailure => queue.stop_on_failure(),
            }
        }
        if let Some(doubt) = queue.next_doubt() {
            settling.push(async move { settle(ledger, &doubt).await });
        }
        while let Some((flight, payload)) = queue.next_transaction() {
            sending.push(async move { (flight, ledger.execute(&payload).await) });
        }
        queue.report_progress();
    }
}
