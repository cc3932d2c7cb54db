//! Shows what a long reopening is doing: with a spinner on a terminal, and otherwise with a line every
//! few seconds.

use crate::output::Output;
use crate::reopen::Watcher;
use indicatif::{ProgressBar, ProgressStyle};
use quorate_storage::reopen::Progress;
use std::io::IsTerminal;
use std::sync::Mutex;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

const LINE_INTERVAL: Duration = Duration::from_secs(2);
const SPIN_INTERVAL: Duration = Duration::from_millis(200);

/// Whether it is time for another line. The time runs across steps, since many short ones add up.
fn is_line_due() -> bool {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let Ok(mut last) = LAST.lock() else { return false };
    let is_due = last.get_or_insert_with(Instant::now).elapsed() >= LINE_INTERVAL;
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
}

impl Watcher for Output {
    fn step<T>(&self, what: &str, work: impl FnOnce(&dyn Fn(Progress)) -> T) -> T {
        step(*self, what, |tell| work(&|progress| tell(progress_text(progress))))
    }
}

fn progress_text(progress: Progress) -> String {
    let percent = u128::from(progress.done) * 100 / u128::from(progress.total.max(1));
    format!("{}, {} %", progress.step, percent.min(100))
}

/// The display has a thread of its own, so that it goes on while `work` waits for a disk.
fn step<T>(output: Output, what: &str, work: impl FnOnce(&dyn Fn(String)) -> T) -> T {
    let spins = !output.quiet && !output.is_json() && std::io::stderr().is_terminal();
    let (detail, begun) = (Mutex::new(String::new()), Instant::now());
    let text = || {
        let detail = detail.lock().map(|detail| detail.clone()).unwrap_or_default();
        let colon = if detail.is_empty() { "" } else { ": " };
        format!("{what}{colon}{detail} ({} s)", begun.elapsed().as_secs())
    };
    let (running, ended) = channel::<()>();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let style = ProgressStyle::with_template("  {spinner} {wide_msg}");
            let bar = if spins { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
            bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
            while ended.recv_timeout(SPIN_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if spins {
                    bar.set_message(text());
                    bar.tick();
                } else if is_line_due() {
                    output.note(format!("  {}", text()));
                }
            }
            bar.finish_and_clear();
        });
        let _running = running;
        work(&|reached| {
            if let Ok(mut detail) = detail.lock() {
                *detail = reached;
            }
        })
    })
}
