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
/// The task stops yielding to callers after so many turns in a row that bring no command.
const EMPTY_TURNS: usize = 2;

pub(super) enum Command {
    Write(Write, Result<Encoded, WriteError>),
    Flush(oneshot::Sender<Result<(), WriteError>>),
    StopOnFailure(bool),
    GiveUp,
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
        let mut answered = 0;
        tokio::select! {
            biased;
            Some((flight, sent)) = sending.next() => {
                answered = queue.writes_in(flight);
                queue.on_outcome(flight, sent);
                queue.report_progress();
            }
            Some(settled) = settling.next() => queue.on_settled(settled),
            count = commands.recv_many(&mut arrived, COMMANDS_AT_ONCE), if is_open => is_open = count > 0,
            else => return,
        }
        gather(&mut commands, &mut arrived, answered).await;
        for command in arrived.drain(..) {
            match command {
                Command::Write(write, encoded) => queue.push(write, encoded),
                Command::Flush(reply) => queue.flush(reply),
                Command::StopOnFailure(stops) => queue.stop_on_failure(stops),
                Command::GiveUp => queue.give_up(),
            }
        }
        if let Some(doubt) = queue.next_doubt() {
            settling.push(async move { settle(ledger, &doubt).await });
        }
        for (flight, payload) in queue.departures() {
            sending.push(async move { (flight, ledger.execute(&payload).await) });
        }
        queue.report_progress();
    }
}

/// Takes the commands that have come. If callers have just been answered, lets them run first: most
/// write again at once. Otherwise the first of them would get a block of its own, and all others
/// would wait for it.
async fn gather(
    commands: &mut mpsc::UnboundedReceiver<Command>,
    arrived: &mut Vec<Command>,
    answered: usize,
) {
    let mut empty_turns = 0;
    loop {
        let before = arrived.len();
        arrived.extend(std::iter::from_fn(|| commands.try_recv().ok()).take(COMMANDS_AT_ONCE));
        empty_turns = if arrived.len() > before { 0 } else { empty_turns + 1 };
        if arrived.len() >= answered || empty_turns > EMPTY_TURNS {
            return;
        }
        tokio::task::yield_now().await;
    }
}
