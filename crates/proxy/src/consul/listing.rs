//! Builds lists in JSON, and limits what they cost the other clients.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tokio::sync::Semaphore;

use super::failure::Failure;

const MAX_BYTES: usize = 128 << 20;

/// A list in JSON, and what it may still take.
pub(super) struct Listing {
    /// Lacks the closing bracket.
    json: Vec<u8>,
    steps: usize,
    max_bytes: usize,
    exceeded: bool,
}

impl Listing {
    fn new(steps: usize, max_bytes: usize) -> Self {
        Self { json: vec![b'['], steps, max_bytes, exceeded: false }
    }

    /// Runs `fill` at once if the list is short. Otherwise runs it again on another thread, a few at
    /// a time, so that a long list delays no renewal of a session.
    pub(super) async fn of<T: Send + 'static>(
        fill: impl Fn(&mut Self) -> Result<T, Failure> + Send + 'static,
    ) -> Result<(Self, T), Failure> {
        static LONG: Semaphore = Semaphore::const_new(2);
        let mut listing = Self::new(1 << 10, 256 << 10);
        let filled = fill(&mut listing);
        if !listing.exceeded {
            return Ok((listing, filled?));
        }
        drop((listing, filled));
        let permit = LONG.acquire().await;
        let task = tokio::task::spawn_blocking(move || {
            let (_permit, mut listing) = (permit, Self::new(usize::MAX, MAX_BYTES));
            fill(&mut listing).map(|filled| (listing, filled))
        });
        task.await.map_err(|error| Failure::internal(format!("The listing did not finish: {error}")))?
    }

    /// Counts a key or lease that was looked at.
    pub(super) fn step(&mut self) -> Result<(), Failure> {
        self.steps = self.steps.checked_sub(1).ok_or_else(|| self.exceed())?;
        Ok(())
    }

    pub(super) fn push(&mut self, entry: &impl Serialize) -> Result<(), Failure> {
        if !self.is_empty() {
            self.json.push(b',');
        }
        serde_json::to_writer(&mut self.json, entry).map_err(|error| Failure::internal(error.to_string()))?;
        if self.json.len() < self.max_bytes { Ok(()) } else { Err(self.exceed()) }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.json.len() == 1
    }

    pub(super) fn equals(&self, other: &Self) -> bool {
        self.json == other.json
    }

    /// The answer whose JSON has the list between `head` and `tail`.
    pub(super) fn within(mut self, head: &str, tail: &str) -> Response {
        self.json.splice(..0, head.bytes());
        self.json.push(b']');
        self.json.extend(tail.bytes());
        ([(header::CONTENT_TYPE, "application/json")], self.json).into_response()
    }

    fn exceed(&mut self) -> Failure {
        self.exceeded = true;
        let text = format!("The listing exceeds {} MiB: ask for a part of it", MAX_BYTES >> 20);
        Failure(StatusCode::PAYLOAD_TOO_LARGE, text)
    }
}

impl IntoResponse for Listing {
    fn into_response(self) -> Response {
        self.within("", "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_long_list_is_built_on_another_thread() {
        let here = std::thread::current().id();
        for (steps, bytes, stays) in [(10, 10, true), (10_000, 10, false), (10, 300_000, false)] {
            let built = Listing::of(move |listing| {
                listing.push(&"a".repeat(bytes))?;
                (0..steps).try_for_each(|_| listing.step())?;
                Ok(std::thread::current().id())
            });
            let (listing, thread) = built.await.unwrap();
            assert_eq!((thread == here, listing.json.len()), (stays, bytes + 3));
        }
    }

    #[test]
    fn the_limit_counts_the_bytes_of_the_json() {
        let mut listing = Listing::new(0, 20);
        listing.push(&"abc").unwrap();
        assert_eq!(listing.push(&"\0\0\0").unwrap_err().0, StatusCode::PAYLOAD_TOO_LARGE);
    }
}
