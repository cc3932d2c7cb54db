//! Times this gateway's writes under each primary, and names a member under which they are far slower than under
//! the others.
//!
//! A term is compared with the other members' latest terms. So a change of the load makes each member look slow once
//! at most. The measure is the mean wait: a primary could hide a long slow period from the median by a short burst.

use crate::diagnostics::metrics::Metrics;
use prometheus_client::metrics::histogram::Histogram;
use quorate_api::condition::alarm;
use quorate_api::v1;
use quorate_types::{Members, View};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A term with fewer writes through this gateway says nothing.
const LEAST_WRITES: u32 = 10;
/// A term is slow if its writes take this many times as long as under the others, and [`LEAST_EXCESS`] longer.
const FACTOR: u32 = 3;
const LEAST_EXCESS: Duration = Duration::from_millis(100);
/// How many of a member's terms in a row must be slow.
const SLOW_TERMS: u32 = 3;
/// After how many rounds a term is forgotten.
const ROUNDS: u64 = 2;

/// What a member's latest term has shown.
#[derive(Clone, Copy, Debug)]
struct Term {
    view: View,
    mean: Duration,
    /// The median of the other members' means at that time.
    usual: Duration,
    /// How many slow terms in a row end with this one.
    slow_terms: u32,
}

/// The latest term of each member, by its name.
#[derive(Debug, Default)]
struct Terms(BTreeMap<String, Term>);

impl Terms {
    fn add(&mut self, primary: &str, view: View, writes: u32, waited: Duration) {
        if writes < LEAST_WRITES {
            return;
        }
        let before = self.0.remove(primary).map_or(0, |term| term.slow_terms);
        let mut others = Vec::from_iter(self.0.values().map(|term| term.mean));
        others.sort_unstable();
        let mean = waited / writes;
        let usual = others.get(others.len().saturating_sub(1) / 2).copied().unwrap_or(mean);
        let is_slow = mean >= (usual * FACTOR).max(usual + LEAST_EXCESS);
        let slow_terms = if is_slow { before.saturating_add(1) } else { 0 };
        self.0.insert(primary.to_owned(), Term { view, mean, usual, slow_terms });
    }

    fn forget_old(&mut self, view: View, members: u16) {
        self.0.retain(|_, term| view.get().saturating_sub(term.view.get()) <= ROUNDS * u64::from(members));
    }

    fn slow(&self) -> impl Iterator<Item = (&String, &Term)> {
        self.0.iter().filter(|(_, term)| term.slow_terms >= SLOW_TERMS)
    }
}

/// The writes of the active view.
struct Present {
    view: View,
    began: Instant,
    writes: u32,
    waited: Duration,
    histogram: Histogram,
}

/// The writes under the primaries of one epoch.
pub(crate) struct Primaries {
    members: Members,
    metrics: Arc<Metrics>,
    measured: Mutex<(Option<Present>, Terms)>,
}

impl Primaries {
    pub(crate) fn new(members: &Members, metrics: Arc<Metrics>) -> Self {
        metrics.primaries.expect(members.iter().map(|(_, member)| member.name.as_str()));
        Self { members: members.clone(), metrics, measured: Mutex::default() }
    }

    fn measured(&self) -> MutexGuard<'_, (Option<Present>, Terms)> {
        self.measured.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn primary(&self, view: View) -> &str {
        self.members.get(self.members.primary(view)).map_or("?", |member| &member.name)
    }

    /// Ends the present term, and begins that of `view` if it `is_active`.
    pub(crate) fn follow(&self, view: View, is_active: bool, now: Instant) {
        let (present, terms) = &mut *self.measured();
        if let Some(ended) = present.take() {
            terms.add(self.primary(ended.view), ended.view, ended.writes, ended.waited);
        }
        terms.forget_old(view, self.members.count());
        *present = is_active.then(|| {
            let histogram = self.metrics.primaries.writes_under(self.primary(view));
            Present { view, began: now, writes: 0, waited: Duration::ZERO, histogram }
        });
    }

    /// Counts a write that has its outcome `now`. One that has waited through a view change counts for no primary.
    pub(crate) fn note_write(&self, submitted: Instant, now: Instant) {
        if let Some(present) = self.measured().0.as_mut().filter(|present| present.began <= submitted)
            && let Some(writes) = present.writes.checked_add(1)
        {
            (present.writes, present.waited) = (writes, present.waited + (now - submitted));
            present.histogram.observe((now - submitted).as_secs_f64());
        }
    }

    pub(crate) fn alarms(&self) -> Vec<v1::Alarm> {
        let alarm = |(name, term): (&String, &Term)| {
            let text = format!(
                "its clients' writes were slow in the last {} terms of {name}: lately {} ms on average, against {} ms \
                 under the other primaries",
                term.slow_terms,
                term.mean.as_millis(),
                term.usual.as_millis()
            );
            v1::Alarm { peer: name.clone(), ..v1::Alarm::new(alarm::SLOW_PRIMARY, text) }
        };
        self.measured().1.slow().map(alarm).collect()
    }

    pub(crate) fn set_gauges(&self) {
        let (_, terms) = &*self.measured();
        for (_, member) in self.members.iter() {
            self.metrics.primaries.set_slow(&member.name, terms.slow().any(|(name, _)| *name == member.name));
        }
    }
}

#[cfg(test)]
mod tests;
