//! Keeps the view events of one gateway, so that every page can fetch those that it lacks.

use prost::Message;
use quorate_client::v1;
use std::collections::VecDeque;
use std::time::Duration;

/// A node keeps no more than this either.
const MAX_EVENTS: usize = 256;
/// A correct node's largest event is a NEW-VIEW, which names a whole window of batches.
const MAX_EVENT_BYTES: usize = 13 << 10;
/// The limit for all events together.
const MAX_BYTES: usize = 256 << 10;

/// The events of one run of a node.
#[derive(Default)]
pub(crate) struct Events {
    run: Option<u64>,
    /// The node's clock at the time of the latest report.
    now_us: u64,
    /// Each event, after the cursor at which it arrived.
    kept: VecDeque<(u64, v1::ViewEvent)>,
    last_index: u64,
}

impl Events {
    /// The run that the events belong to, and the index of the last one.
    pub(crate) fn position(&self) -> Option<(u64, u64)> {
        self.run.map(|run| (run, self.last_index))
    }

    /// Adds the events of `activity`, which has arrived at `cursor`.
    pub(crate) fn add(&mut self, activity: v1::Activity, cursor: u64) {
        if self.run != Some(activity.run) {
            *self = Self::default();
        }
        (self.run, self.now_us) = (Some(activity.run), activity.now_us);
        let surplus = activity.events.len().saturating_sub(MAX_EVENTS);
        for event in activity.events.into_iter().skip(surplus) {
            if event.index > self.last_index {
                self.last_index = event.index;
                self.kept.extend((event.encoded_len() <= MAX_EVENT_BYTES).then_some((cursor, event)));
            }
        }
        let mut bytes = 0;
        let fitting = self.kept.iter().rev().take(MAX_EVENTS).take_while(|(_, event)| {
            bytes += event.encoded_len();
            bytes <= MAX_BYTES
        });
        let surplus = self.kept.len() - fitting.count();
        self.kept.drain(..surplus);
    }

    /// Lets the node's clock run on, after a report that came without activity.
    pub(crate) fn advance(&mut self, time: Duration) {
        self.now_us = self.now_us.saturating_add(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    }

    /// The events that have arrived after `cursor`. `None` if the node reports no activity.
    pub(crate) fn after(&self, cursor: u64) -> Option<v1::Activity> {
        let (run, now_us) = (self.run?, self.now_us);
        let events = self.kept.iter().filter(|(at, _)| *at > cursor).map(|(_, event)| event.clone());
        Some(v1::Activity { run, now_us, events: events.collect(), votes: Vec::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn activity(run: u64, indexes: impl IntoIterator<Item = u64>) -> v1::Activity {
        let events = indexes.into_iter().map(|index| v1::ViewEvent { index, ..Default::default() });
        v1::Activity { run, events: events.collect(), votes: vec![Default::default()], now_us: 0 }
    }

    fn indexes(events: &Events, cursor: u64) -> Vec<u64> {
        events.after(cursor).unwrap().events.iter().map(|event| event.index).collect()
    }

    #[test]
    fn a_page_gets_each_event_once_also_after_a_restart() {
        let mut events = Events::default();
        assert_eq!(events.after(0), None);
        events.add(activity(7, 1..=2), 1);
        events.add(activity(7, 2..=3), 5);
        assert_eq!([0, 1, 5].map(|cursor| indexes(&events, cursor)), [vec![1, 2, 3], vec![3], vec![]]);
        events.add(activity(8, 1..=1), 6);
        assert_eq!((indexes(&events, 0), events.position()), (vec![1], Some((8, 1))));
    }

    #[test]
    fn a_liar_cannot_fill_the_memory() {
        let mut events = Events::default();
        events.add(activity(7, 1..=1_000), 1);
        let mut large = activity(7, 1_001..=1_002);
        large.events[0].reason = "x".repeat(MAX_EVENT_BYTES);
        events.add(large, 2);
        assert_eq!((indexes(&events, 0).len(), indexes(&events, 1)), (MAX_EVENTS, vec![1_002]));
        assert!(events.after(0).unwrap().votes.is_empty());
    }

    #[test]
    fn the_largest_new_views_are_kept_as_far_as_their_bytes_allow() {
        let (mut events, mut new_views) = (Events::default(), activity(7, 1..=100));
        new_views.events.iter_mut().for_each(|event| event.statement = vec![0; 12 << 10]);
        events.add(new_views, 1);
        assert_eq!(indexes(&events, 0), Vec::from_iter(80..=100));
    }
}
