//! Delivers the events of a watch in order: prints each, runs the user's command, and moves the cursor.

use super::Watch;
use super::command::{self, Call};
use super::cursor::{Cursor, Position};
use super::event::{Event, Place};
use super::gap::{FROM_BLOCKS, Gap};
use super::source::{Stop, after_outages, next_height};
use crate::archive::with_way;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema::extend;
use quorate_client::{Client, ClientError, Reason};
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::fs::File;
use std::os::fd::AsFd;
use std::time::Duration;
use tokio::time::Instant;
use utoipa::ToSchema;

/// How often blocks without events move the cursor. If they never did, pruning would overtake it.
const QUIET_INTERVAL: Duration = Duration::from_secs(1);

/// What the feed adds to the document of every event.
#[derive(Serialize, ToSchema)]
pub(crate) struct EventId {
    /// Only with `--cursor`. An event that comes again has the same id.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    id: Option<String>,
}

pub(crate) struct Feed<'a> {
    context: &'a Context,
    client: &'a Client,
    watch: &'a Watch,
    subject: String,
    cursor: Option<Cursor>,
    position: Position,
    /// The position that the cursor has, and since when.
    stored: (Position, Instant),
}

impl<'a> Feed<'a> {
    /// Finds the first block, and stores it in a new cursor. `subject` is the command with the arguments
    /// that choose its events, such as `kv watch --prefix order/`. Cursors and ids depend on its text.
    pub(crate) async fn open(
        context: &'a Context,
        client: &'a Client,
        watch: &'a Watch,
        subject: String,
    ) -> Result<Self> {
        let (mut cursor, mut resumed) = (None, None);
        if let Some(path) = &watch.cursor {
            watch.command.first().map_or(Ok(()), |program| command::check(program))?;
            let ledger = client.trust().ledger();
            let stored = cursor.insert(Cursor::take(path, ledger, &subject).await?).read()?;
            if let Some((position, old)) = stored {
                if old != ledger.to_string() {
                    let gap = Gap { position: &position, cursor: Some(path.as_path()) };
                    return Err(gap.foreign(client, path, &old).await);
                }
                resumed = Some(position);
            }
        }
        let position = match (resumed, watch.from) {
            (Some(position), _) => {
                context.output.note(format!("continuing at block {}, as the cursor says", position.height));
                position
            }
            (None, from) => {
                let height = match from {
                    Some(from) => from.max(1),
                    None => next_height(client).await?,
                };
                cursor.iter().try_for_each(|cursor| cursor.store(&Position::before(height)))?;
                Position::before(height)
            }
        };
        let stored = (position.clone(), Instant::now());
        Ok(Self { context, client, watch, subject, cursor, position, stored })
    }

    /// The next block to look at.
    pub(crate) fn height(&self) -> u64 {
        self.position.height
    }

    pub(crate) fn has_cursor(&self) -> bool {
        self.cursor.is_some()
    }

    /// Waits for the result of `next`, through any outage.
    pub(crate) async fn wait<T>(&mut self, next: impl AsyncFnMut() -> Result<T, ClientError>) -> Result<T> {
        let mut next = std::pin::pin!(after_outages(self.context.output, self.client, next));
        let found = loop {
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(self.stored.1 + QUIET_INTERVAL), if self.is_ahead() => self.store()?,
                found = &mut next => break found,
            }
        };
        let stop = match found {
            Ok(found) => return Ok(found),
            Err(stop) => stop,
        };
        // The advice names the position, so the cursor must have the same.
        if self.is_ahead() {
            self.store()?;
        }
        let gap = Gap { position: &self.position, cursor: self.watch.cursor.as_deref() };
        // Blocks do not show the keys that `app watch` follows.
        let or_blocks = |failure: Failure| {
            if self.subject.starts_with("app ") { failure } else { failure.fix(FROM_BLOCKS) }
        };
        let failure = match stop {
            Stop::Replaced(statuses) => gap.replaced(self.client, &statuses),
            Stop::Archive => gap.at_archive(),
            Stop::Failed(error @ ClientError::NotAgreed(_)) => or_blocks(error.into()),
            Stop::Failed(error) if error.is_pruned() && error.because(Reason::NoChanges).is_some() => {
                return Err(or_blocks(gap.pruned(error)));
            }
            Stop::Failed(error) if error.is_pruned() => gap.pruned(error),
            Stop::Failed(error) => error.into(),
        };
        Err(with_way(self.client, failure).await)
    }

    /// Delivers those `events` of block `height` that are still due. Returns whether the watch goes on.
    pub(crate) async fn deliver(&mut self, height: u64, mut events: Vec<Event>) -> Result<bool> {
        let position = |event: &Event| Position { height, after: Some(event.place.clone()) };
        if self.cursor.is_some() {
            events.sort_by(|one, other| one.place.cmp(&other.place));
            events.retain(|event| position(event) > self.position);
        }
        let (end, count) = (Position::before(height.saturating_add(1)), events.len());
        for (number, mut event) in (1..).zip(events) {
            self.pass_on(height, &mut event).await?;
            self.position = if number == count { end.clone() } else { position(&event) };
            self.store()?;
            if self.watch.once {
                return Ok(false);
            }
        }
        self.position = end;
        Ok(true)
    }

    async fn pass_on(&self, height: u64, event: &mut Event) -> Result {
        let (output, id) = (self.context.output, self.id(height, &event.place));
        extend(&mut event.document, &EventId { id: self.cursor.is_some().then(|| id.clone()) });
        match event.line.take() {
            Some(line) => output.event(&event.document, || line),
            None => output.bytes_of(&event.document, &event.value),
        }
        let Watch { command, stdin, hex_key, .. } = self.watch;
        let call = Call { output, command, stdin: *stdin, hex_key: *hex_key, event, height, id: &id };
        match (&self.cursor, command.is_empty()) {
            (None, true) => {}
            (None, false) => call.run(None).await?,
            (Some(cursor), false) => call.run(Some(cursor.command_lock().as_path())).await?,
            // After a power cut, a file must not lack what the cursor has passed. A pipe cannot be synced.
            (Some(_), true) => drop(
                std::io::stdout().as_fd().try_clone_to_owned().and_then(|own| File::from(own).sync_data()),
            ),
        }
        Ok(())
    }

    /// Names an event. A repeat has the same id, and no event of another watch or ledger has it.
    fn id(&self, height: u64, place: &Place) -> String {
        let place = match place {
            Place::Expiry(key) => format!("expiry {}", hex::encode(key)),
            Place::Number(number) => number.to_string(),
        };
        let hash =
            Sha256::digest(format!("{}\n{}\n{height}\n{place}", self.client.trust().ledger(), self.subject));
        format!("{height}-{}", hex::encode(&hash[..12]))
    }

    fn is_ahead(&self) -> bool {
        self.cursor.is_some() && self.position != self.stored.0
    }

    fn store(&mut self) -> Result {
        if let Some(cursor) = &self.cursor {
            cursor.store(&self.position)?;
            self.stored = (self.position.clone(), Instant::now());
        }
        Ok(())
    }
}
