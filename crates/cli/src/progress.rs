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
    /// `keys` says what is done to the keys, if the display counts those and not bytes.
    Lines {
        output: Output,
        total: u64,
        last: Cell<Instant>,
        keys: Option<&'static str>,
    },
}

impl Progress {
    /// Creates a progress display for reading `total` bytes.
    pub(crate) fn bytes(output: Output, total: u64) -> Self {
        Self::new(output, total, None, "  {bar:30} {bytes}/{total_bytes}  {binary_bytes_per_sec}  {eta} left")
    }

    /// Creates a progress display for `doing` something to `total` keys.
    pub(crate) fn keys(output: Output, doing: &'static str, total: u64) -> Self {
        let template = format!("  {doing:9} {{bar:30}} {{human_pos}}/{{human_len}} keys  {{eta}} left");
        Self::new(output, total, Some(doing), &template)
    }

    fn new(output: Output, total: u64, keys: Option<&'static str>, template: &str) -> Self {
        if output.quiet || output.is_json() || !std::io::stderr().is_terminal() {
            return Self::Lines { output, total, last: Cell::new(Instant::now()), keys };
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
            Self::Lines { output, total, last, keys } if last.get().elapsed() >= LINE_INTERVAL => {
                last.set(Instant::now());
                output.note(match keys {
                    Some(doing) => format!("  {doing}: {} of {} keys", HumanCount(done), HumanCount(*total)),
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
