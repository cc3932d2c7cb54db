use super::*;
use futures_util::future::join_all;
use tokio::time::{sleep_until, timeout_at};

const SIZE: usize = 100_000;
/// The ledger finishes ten transactions a second.
const EACH: Duration = Duration::from_millis(100);

/// Lets `callers` write without a pause for two minutes. Returns the successes and timeouts of the second.
async fn load(callers: usize, patience: Duration) -> (usize, usize) {
    let (backlog, begun) = (Backlog::default(), Instant::now());
    let busy_until = Mutex::new(begun);
    let write = || async {
        let deadline = Instant::now() + patience;
        let sent = async {
            let _sent = backlog.leave(SIZE, deadline).await;
            // The ledger works in order, also for a caller that has given up.
            let done = {
                let mut until = busy_until.lock().unwrap();
                *until = Instant::now().max(*until) + EACH;
                *until
            };
            sleep_until(done).await;
        };
        timeout_at(deadline, sent).await.is_ok()
    };
    let caller = |_| async {
        let mut results = Vec::new();
        loop {
            let result = write().await;
            match begun.elapsed().as_secs() {
                0..60 => {}
                60..120 => results.push(result),
                _ => return results,
            }
        }
    };
    let results = join_all((0..callers).map(caller)).await.concat();
    let successes = results.iter().filter(|result| **result).count();
    (successes, results.len() - successes)
}

#[tokio::test(start_paused = true)]
async fn under_overload_the_ledger_works_for_callers_that_still_wait() {
    for callers in [150, 400] {
        let (successes, _) = load(callers, Duration::from_secs(10)).await;
        assert!(successes >= 480, "{callers} callers: {successes} of 600");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_that_fits_its_timeout_loses_nothing() {
    for (callers, seconds) in [(20, 10), (70, 10), (400, 60)] {
        let (successes, timeouts) = load(callers, Duration::from_secs(seconds)).await;
        assert!(successes >= 599 && timeouts == 0, "{callers} callers: {successes}, and {timeouts} timeouts");
    }
}
