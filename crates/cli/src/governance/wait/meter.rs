//! Shows how far a wait has come: as a bar on a terminal, and otherwise in a few lines.

use crate::escape::harmless;
use crate::output::Output;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::time::{Duration, Instant};

/// The least time between two lines that count blocks.
const LINE_INTERVAL: Duration = Duration::from_secs(20);
/// How often the bar's clock is drawn.
const TICK: Duration = Duration::from_millis(500);

pub(super) struct Meter {
    output: Output,
    bar: Option<ProgressBar>,
    /// What was last said about the wait.
    text: String,
    advice: Vec<String>,
    /// When a line last counted blocks.
    counted: Option<Instant>,
    is_in_outage: bool,
}

impl Meter {
    pub(super) fn new(output: Output) -> Self {
        let output = Output { quiet: output.quiet || output.is_json(), ..output };
        Self {
            output,
            bar: None,
            text: String::new(),
            advice: Vec::new(),
            counted: None,
            is_in_outage: false,
        }
    }

    /// Shows that `done` of `total` approvals are there. Prints `advice` if it is new.
    pub(super) fn approvals(&mut self, counts: (u64, u64), text: String, advice: Vec<String>) {
        if text != self.text {
            self.show(counts, text, true);
        }
        if advice != self.advice {
            advice.iter().for_each(|line| self.note(line));
            self.advice = advice;
        }
    }

    /// Shows that `done` of `total` blocks are made.
    pub(super) fn blocks(&mut self, counts: (u64, u64), text: String) {
        let is_due = text != self.text && self.counted.is_none_or(|at| at.elapsed() >= LINE_INTERVAL);
        if is_due {
            self.counted = Some(Instant::now());
        }
        self.resume();
        self.show(counts, text, is_due);
    }

    /// Says once that the gateways give no valid answer.
    pub(super) fn outage(&mut self, why: &str) {
        if !std::mem::replace(&mut self.is_in_outage, true) {
            self.note(&format!("warning: {why}; the wait goes on"));
        }
    }

    /// Says that an outage is over, if there was one.
    pub(super) fn resume(&mut self) {
        if std::mem::take(&mut self.is_in_outage) {
            self.note("the gateways answer again");
        }
    }

    fn show(&mut self, (done, total): (u64, u64), text: String, as_line: bool) {
        if !self.output.quiet && !ProgressDrawTarget::stderr().is_hidden() {
            let bar = self.bar.get_or_insert_with(new_bar);
            bar.set_length(total);
            bar.set_position(done);
            bar.set_message(harmless(&text));
        } else if as_line {
            self.output.note(&text);
        }
        self.text = text;
    }

    pub(super) fn note(&self, text: &str) {
        match &self.bar {
            Some(bar) => bar.suspend(|| self.output.note(text)),
            None => self.output.note(text),
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
    }
}

fn new_bar() -> ProgressBar {
    let style = ProgressStyle::with_template("  {bar:15} {elapsed:>3}  {wide_msg}");
    let bar = ProgressBar::new(1).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar.enable_steady_tick(TICK);
    bar
}
