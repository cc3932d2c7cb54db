//! A probe marks a rare event in the code. Tests require that the simulations together hit every
//! probe. This shows that the code for each rare event has run. Only builds with the `probes`
//! feature count the events. Releases never enable the feature.

/// The names of the probes that ordinary clusters reach. Exactly one place in the code hits each probe.
pub const ALL: &[&str] = &[
    "a NEW-VIEW has a null slot",
    "a slot of O is chosen among two views",
    "a new primary fetches a body",
    "a NEW-VIEW is adopted while behind",
    "a NEW-VIEW is adopted while ahead",
    "a NEW-VIEW is adopted during a transfer",
    "a NEW-VIEW waits for its VIEW-CHANGEs",
    "a view change is joined",
    "a primary abdicates",
    "a view is suspected for a member that was left behind",
    "a term ends",
    "a term is overdue",
    "an absent primary is skipped",
    "a member declines to lead",
    "a restarted replica abstains",
    "a FETCH is over budget",
    "a vote leaves before it is durable",
    "a timeout is eight times the first",
    "a timeout is at its cap",
    "a timeout doubles after a second slow view",
    "a suspicion is withdrawn",
    "a primary orders too slowly",
    "the window is full",
    "the pages of a state are compacted",
    "a running replica finds damage in its state",
    "a replica fetches a state in place of a damaged one",
    "a checkpoint is adopted without execution",
    "votes are forgotten before a state is there",
    "a checkpoint on the way of a transfer is stable",
    "a PREPARE comes before its proposal",
    "a commit certificate decides",
    "a vote is sent again after a restart",
    "one sync serves several turns",
    "a torn tail is cut",
    "a damaged log is refused",
    "a block executes to something else the second time",
    "a transaction is included twice",
    "an answer comes from what was executed before",
    "two statements contradict each other",
    "a replica stops for ever",
    "a replica finds out that it forgot",
    "a full disk stops a process",
    "a message of the future is dropped",
    "a message of the future is taken up again",
    "overtaken slots are dropped",
    "a fetched state is installed",
    "a process is killed in the midst of an install",
    "a part of a state is a lie",
    "a part of a state comes in slices",
    "a transfer goes on with a later state",
    "a transfer goes on after a restart",
    "a state proves its checkpoint",
    "an epoch ends",
    "slots beyond the end of the epoch are void",
    "a client's key is replaced",
    "waiting requests of a removed sender are dropped",
    "a block has a transaction of a removed client",
];

/// The names of the probes that only a pair reaches.
pub const OF_PAIRS: &[&str] = &[
    "pair: the primary finds that its disk is outdated",
    "pair: the standby is in a later epoch",
    "pair: the primary stays alone for a while",
    "pair: the primary waits for its standby again",
    "pair: a block waits in vain",
    "pair: the standby falls silent",
    "pair: the primary starts alone",
    "pair: a handover waits for the standby",
    "pair: the primary's clock is ahead",
];

#[cfg(feature = "probes")]
thread_local! {
    static HITS: std::cell::RefCell<std::collections::BTreeMap<&'static str, u64>> =
        const { std::cell::RefCell::new(std::collections::BTreeMap::new()) };
}

/// Counts one hit of the probe `name`.
///
/// # Panics
/// If `name` is not one of [`ALL`] or [`OF_PAIRS`].
#[cfg(feature = "probes")]
pub fn hit(name: &'static str) {
    assert!(ALL.contains(&name) || OF_PAIRS.contains(&name), "{name:?} is not a probe");
    HITS.with_borrow_mut(|hits| *hits.entry(name).or_default() += 1);
}

/// Does nothing, since the `probes` feature is disabled.
#[cfg(not(feature = "probes"))]
#[inline(always)]
pub const fn hit(_name: &'static str) {}

/// Returns how often this thread has hit each probe since the last call of this function. Without
/// the feature `probes`, the result is empty.
pub fn take() -> std::collections::BTreeMap<&'static str, u64> {
    #[cfg(feature = "probes")]
    return HITS.take();
    #[cfg(not(feature = "probes"))]
    std::collections::BTreeMap::new()
}
