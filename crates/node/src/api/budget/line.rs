//! The line in which calls wait for a thread, or for room for their answers. The oldest and the newest take turns.
//!
//! Each client that does not read holds its room for seconds. In the order of arrival, a crowd of such
//! clients would delay a newcomer by all those seconds. With the newest first, an old answer might wait for ever.

use crate::pipeline::channel::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;
use tokio::time::Instant;

#[derive(Default)]
pub(crate) struct Line(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    /// Whether a [`Turn`] exists.
    is_taken: bool,
    /// Whether the last turn went to the newest.
    was_newest: bool,
    /// Ordered by the time since which each has waited.
    others: VecDeque<(Instant, oneshot::Sender<Turn>)>,
}

/// The first place in a line. It passes on when it is dropped.
pub(crate) struct Turn(Option<Arc<Line>>);

impl Line {
    /// Waits for the first place, for a call that has waited for its answer `since` that time.
    pub(crate) async fn turn(self: &Arc<Self>, since: Instant) -> Turn {
        let (sender, turn) = oneshot::channel();
        {
            let mut waiting = lock(&self.0);
            if !std::mem::replace(&mut waiting.is_taken, true) {
                return Turn(Some(self.clone()));
            }
            waiting.others.retain(|(_, other)| !other.is_closed());
            let place = waiting.others.partition_point(|(other, _)| *other <= since);
            waiting.others.insert(place, (since, sender));
        }
        turn.await.expect("the line must keep each open place until its turn")
    }

    /// Takes the next one out of the line. Without one, the first place is free.
    fn next(&self) -> Option<oneshot::Sender<Turn>> {
        let waiting = &mut *lock(&self.0);
        waiting.was_newest ^= true;
        let next = if waiting.was_newest { waiting.others.pop_back() } else { waiting.others.pop_front() };
        waiting.is_taken = next.is_some();
        next.map(|(_, sender)| sender)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        while let Some(line) = self.0.take()
            && let Some(next) = line.next()
            && let Err(mut unwanted) = next.send(Self(Some(line)))
        {
            self.0 = unwanted.0.take();
        }
    }
}
