//! Spreads independent simulations over the cores. Each simulation stays on one thread.

/// Calls `run` for each case, and returns the results in the order of `cases`.
pub(crate) fn map<C: Sync, R: Send>(cases: &[C], run: impl Fn(&C) -> R + Sync) -> Vec<R> {
    // Some cases take longer than others. With more threads than cores, a core still has work when
    // one thread finishes early.
    let threads = 2 * std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let shares = cases.chunks(cases.len().div_ceil(threads).max(1));
        let workers: Vec<_> =
            shares.map(|share| scope.spawn(|| share.iter().map(&run).collect::<Vec<R>>())).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a case has failed")).collect()
    })
}
