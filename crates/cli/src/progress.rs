//! Shows the progress of a long-running command. Draws a progress bar if stderr is a terminal. If
//! it is not, prints a line every few seconds.

use crate::output::Output;
use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressStyle};
use std::cell::Cell;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// The interval between progress lines when stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) enum Progress {
    Bar(ProgressBar),
    /// `counted` says what is done to which things, if the display does not count bytes.
    Lines {
        output: Output,
        total: u64,
        last: Cell<Instant>,
        counted: Option<(&'static str, &'static str)>,
    },
}

impl Progress {
    /// Creates a progress display for reading `total` bytes.
    pub(crate) fn bytes(output: Output, total: u64) -> Self {
        Self::new(output, total, None, "  {bar:30} {bytes}/{total_bytes}  {binary_bytes_per_sec}  {eta} left")
    }

    /// Creates a progress display for `doing` something to `total` keys.
    pub(crate) fn keys(output: Output, doing: &'static str, total: u64) -> Self {
        Self::things(output, (doing, "keys"), total)
    }

    fn things(output: Output, (doing, things): (&'static str, &'static str), total: u64) -> Self {
        let template = format!("  {doing:9} {{bar:30}} {{human_pos}}/{{human_len}} {things}  {{eta}} left");
        Self::new(output, total, Some((doing, things)), &template)
    }

    fn new(
        output: Output,
        total: u64,
        counted: Option<(&'static str, &'static str)>,
        template: &str,
    ) -> Self {
        if output.quiet || output.is_json() || !std::io::stderr().is_terminal() {
            return Self::Lines { output, total, last: Cell::new(Instant::now()), counted };
        }
        let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
        Self::Bar(ProgressBar::new(total).with_style(style))
    }

    /// Creates a display that counts `things` from a pipe. It shows only on a terminal, and not while
    /// the user types the input there.
    pub(crate) fn count(output: Output, things: &str) -> Self {
        if output.quiet || output.is_json() || std::io::stdin().is_terminal() {
            return Self::Bar(ProgressBar::hidden());
        }
        let style =
            ProgressStyle::with_template(&format!("  {{spinner}} {{human_pos}} {things}  {{elapsed}}"));
        Self::Bar(
            ProgressBar::no_length().with_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner())),
        )
    }

    /// Hides the bar while `print` writes to stderr.
    pub(crate) fn suspend(&self, print: impl FnOnce()) {
        match self {
            Self::Bar(bar) => bar.suspend(print),
            Self::Lines { .. } => print(),
        }
    }

    /// Shows that `done` bytes, or things, were read so far.
    pub(crate) fn at(&self, done: u64) {
        match self {
            Self::Bar(bar) => bar.set_position(done),
            Self::Lines { output, total, last, counted } if last.get().elapsed() >= LINE_INTERVAL => {
                last.set(Instant::now());
                output.note(match counted {
                    Some((doing, things)) => {
                        format!("  {doing}: {} of {} {things}", HumanCount(done), HumanCount(*total))
                    }
                    None => format!("  {} of {}", HumanBytes(done), HumanBytes(*total)),
                });
            }
            Self::Lines { .. } => {}
        }
    }

    pub(crate) fn finish(&self) {
        if let Self::Bar(bar) = self {
            bar.finish_and_clear();
        }
    }
}

/// Shows the progress of one step after another, and clears it when it is dropped.
pub(crate) struct Steps {
    output: Output,
    shown: Option<((&'static str, &'static str), Progress)>,
}

impl Steps {
    pub(crate) fn new(output: Output) -> Self {
        Self { output, shown: None }
    }

    /// Shows that `done` of `all` `things` have had their turn. Other words begin a new step.
    pub(crate) fn at(&mut self, doing: &'static str, things: &'static str, done: u64, all: u64) {
        let step = (doing, things);
        if let Some((_, ended)) = self.shown.take_if(|(shown, _)| *shown != step) {
            ended.finish();
        }
        let (_, progress) =
            self.shown.get_or_insert_with(|| (step, Progress::things(self.output, step, all)));
        match progress {
            Progress::Bar(bar) if bar.length() != Some(all) => bar.set_length(all),
            Progress::Bar(_) => {}
            Progress::Lines { total, .. } => *total = all,
        }
        progress.at(done.min(all));
    }
}

impl Drop for Steps {
    fn drop(&mut self) {
        self.shown.iter().for_each(|(_, progress)| progress.finish());
    }
}
