//! Feeds an input to the ledger, and collects the outcomes in the order of its records.

use super::outlet::{self, Handed};
use super::reader::{Event, Job};
use super::record::Span;
use super::report::{Report, Stop};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::progress::Progress;
use crate::table::Source;
use quorate_client::Client;
use quorate_types::{ErrorCode, limits};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

/// While outcomes come without a pause, the progress is drawn once for so many.
const DRAW_EVERY: u64 = 512;

/// Enters the events into the report, and shows the progress.
struct Listener<'a> {
    context: &'a Context,
    report: &'a mut Report,
    progress: Progress,
    is_file: bool,
}

impl<'a> Listener<'a> {
    fn new(context: &'a Context, source: &Source, report: &'a mut Report) -> Self {
        let progress = match source.size {
            Some(size) => Progress::bytes(context.output, size),
            None => Progress::count(context.output, report.noun()),
        };
        Self { context, report, progress, is_file: source.size.is_some() }
    }

    /// Returns the write of `event` with its place in the input, if it has one.
    fn hear<W>(&mut self, event: Event<W>) -> Option<(Span, W, u64)> {
        match event {
            Event::Write { span, write, bytes_read } => return Some((span, write, bytes_read)),
            Event::Begun(unit) => self.report.unit = unit,
            Event::Note(text) => {
                self.note(&text);
                self.report.notes.push(text);
            }
            Event::Repeated => self.report.repeat(),
            Event::Expired => self.report.expired += 1,
            Event::Sorting(bytes_read) => self.draw(bytes_read, true),
            Event::PartsBegin { from, is_whole } => {
                self.note("the keys are sorted; writing them");
                self.report.begin_parts(from, is_whole);
            }
            Event::PartsEnd(last) => self.report.end_parts(last),
            Event::Ended(Ok(())) => self.report.is_read = true,
            Event::Ended(Err(failure)) => self.report.stop_for(Stop::Input(failure)),
        }
        None
    }

    fn note(&self, text: &str) {
        self.progress.suspend(|| self.context.output.note(text));
    }

    fn draw(&self, bytes_read: u64, is_idle: bool) {
        if is_idle || self.report.written.is_multiple_of(DRAW_EVERY) {
            self.progress.at(if self.is_file { bytes_read } else { self.report.written });
        }
    }
}

/// Checks the input against the limits of the ledger, or against the default limits if there is no
/// genesis at hand.
pub(super) async fn check(context: &Context, job: Job, report: &mut Report) {
    let most = context.trust().map(|trust| trust.genesis().parameters.max_transaction_bytes);
    let rules = job.rules(most.unwrap_or(limits::MAX_TRANSACTION_BYTES), 0);
    let mut listener = Listener::new(context, &job.source, report);
    let tell = async |event| {
        if let Some((span, _, bytes_read)) = listener.hear(event) {
            listener.report.count(span);
            listener.draw(bytes_read, false);
        }
        true
    };
    rules.read(job, tell).await;
    listener.progress.finish();
}

/// Ctrl-C and SIGTERM.
struct Signals([Signal; 2]);

impl Signals {
    /// Waits for either. Returns the exit code that a shell gives a process which it ends.
    async fn next(&mut self) -> u8 {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => 130,
            _ = terminate.recv() => 143,
        }
    }
}

/// Writes the records until the input ends, a write fails or a signal comes. Then waits for the
/// outcome of every write that the writer has, unless a second signal comes.
pub(super) async fn write(context: &Context, client: &Client, job: Job, report: &mut Report) -> Result {
    let io = |error: std::io::Error| Failure::new(ErrorCode::Io).what(error.to_string());
    let mut signals =
        Signals([signal(SignalKind::interrupt()).map_err(io)?, signal(SignalKind::terminate()).map_err(io)?]);
    let rules =
        job.rules(client.max_transaction_bytes().try_into().unwrap_or(u32::MAX), client.clock_ahead_ms());
    let mut listener = Listener::new(context, &job.source, report);
    // The writer must outlive the reader, which may end before the last write is sent.
    let writer = client.writer().stop_on_failure();
    let mut events = outlet::start(rules, job, writer.clone()).map_err(io)?;

    let mut awaited = None;
    let mut exit = None;
    loop {
        let signalled = tokio::select! {
            biased;
            exit = signals.next() => exit,
            () = collect(&mut listener, &mut events, &mut awaited) => break,
        };
        events.close();
        if exit.replace(signalled).is_none() {
            listener.report.stop_for(Stop::Signal(signalled));
            if awaited.is_some() {
                listener.note("stopping: waiting for the writes on their way, to tell you where to go on");
            }
            continue;
        }
        let rest = std::iter::from_fn(|| events.try_recv().ok()).filter_map(|event| listener.hear(event));
        let spans: Vec<Span> = awaited.take().into_iter().chain(rest).map(|(span, ..)| span).collect();
        spans.into_iter().for_each(|span| listener.report.abandon(span));
        break;
    }
    listener.progress.finish();
    Ok(())
}

/// Collects outcomes until `events` ends. `awaited` keeps the present write if this call is cancelled.
async fn collect(
    listener: &mut Listener<'_>,
    events: &mut mpsc::Receiver<Event<Handed>>,
    awaited: &mut Option<(Span, Handed, u64)>,
) {
    loop {
        if let Some((span, (write, _), bytes_read)) = awaited {
            match write.await {
                Ok(written) => listener.report.wrote(*span, &written),
                Err(error) => {
                    events.close();
                    listener.report.failed(*span, error);
                }
            }
            listener.draw(*bytes_read, events.is_empty());
            *awaited = None;
        }
        let Some(event) = events.recv().await else { return };
        *awaited = listener.hear(event);
    }
}
