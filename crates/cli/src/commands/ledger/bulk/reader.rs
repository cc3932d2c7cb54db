//! Reads an input, checks its records against the ledger's limits, and passes them on as events.

use super::input::{Content, Input};
use super::record::{Record, Span, Unit};
use super::repeats::{MAX_KEYS, Repeats, repeated};
use super::sealer::Sealer;
use super::spool::{Spool, part_of, place_of};
use crate::failure::{Failure, Result};
use crate::table::{Fault, Source};
use quorate_client::{Operation, Operations};
use quorate_system::wall_ms;
use quorate_types::{ErrorCode, Signature, Transaction, operation, rules};
use std::time::Duration;

/// While it sorts, the reader tells its position once for so many records.
const TELL_EVERY: u64 = 4_096;

/// The order in which the records are written.
#[derive(Clone, Copy)]
pub(super) enum Order {
    OfInput,
    /// Sorted into parts, without the parts before `from`.
    Parts {
        from: u64,
    },
}

pub(super) struct Job {
    pub(super) source: Source,
    pub(super) content: Content,
    /// How long a key lasts for which the input names no time.
    pub(super) ttl: Option<Duration>,
    pub(super) order: Order,
    pub(super) sealer: Option<Sealer>,
}

/// What the reader tells the command.
pub(super) enum Event<W> {
    Begun(Unit),
    Note(String),
    /// A record was passed on. `bytes_read` is the position in the input.
    Write {
        span: Span,
        write: W,
        bytes_read: u64,
    },
    /// A key was left out, because its time has passed.
    Expired,
    /// The last write has the key of an earlier one.
    Repeated,
    /// Sorting has come to this position in the input.
    Sorting(u64),
    /// The records follow by parts, and their spans count parts. `is_whole` says whether they are
    /// all that the input has.
    PartsBegin {
        from: u64,
        is_whole: bool,
    },
    /// All parts were passed on. They cover the input up to this line or entry.
    PartsEnd(Option<u64>),
    Ended(Result),
}

/// A record that is within the ledger's limits.
pub(super) struct Checked {
    pub(super) record: Record,
    pub(super) lasts: Option<Duration>,
}

/// Checks each record before the writer gets it, so that nothing after a bad one is written.
#[derive(Clone)]
pub(super) struct Rules {
    pub(super) is_topic: bool,
    /// Whether a key may occur twice. `None` for a topic, and for whole records, whose reader checks that.
    allows_repeats: Option<bool>,
    pub(super) sealer: Option<Sealer>,
    ttl: Option<Duration>,
    max_transaction_bytes: u32,
    clock_ahead_ms: i64,
}

impl Rules {
    /// How many bytes the ledger stores for the value of `record`.
    pub(super) fn stored_size(&self, record: &Record) -> usize {
        self.sealer.as_ref().map_or(record.value.len(), |sealer| sealer.size(record.value.len()))
    }

    fn left_ms(&self, at: i64) -> i128 {
        i128::from(at) - i128::from(wall_ms()) - i128::from(self.clock_ahead_ms)
    }

    /// Keeps the time at which the key of `write` expires, although it has waited since its check.
    pub(super) fn renew(&self, write: &mut Checked) {
        if let Some(at) = write.record.expires_ms {
            write.lasts = Some(Duration::from_millis(u64::try_from(self.left_ms(at)).unwrap_or(0).max(1)));
        }
    }

    /// Returns `None` for a key that has expired.
    fn check(&self, record: Record) -> Result<Option<Checked>, Fault> {
        let length = record.key.len();
        if length == 0 {
            return Err(Fault::new("its key is empty", "give it a key, or remove it"));
        }
        if length > rules::newest().max_key_bytes {
            let why =
                format!("its key has {length} bytes; at most {} are allowed", rules::newest().max_key_bytes);
            return Err(Fault::new(why, "shorten the key"));
        }
        let lasts = match record.expires_ms.map(|at| u64::try_from(self.left_ms(at))) {
            None => self.ttl,
            Some(Err(_) | Ok(0)) => return Ok(None),
            Some(Ok(left)) if rules::newest().expire_ms.contains(&left) => Some(Duration::from_millis(left)),
            Some(Ok(_)) => {
                return Err(Fault::new("it expires in more than ten years", "give an earlier time, or null"));
            }
        };
        // Measuring takes time, and a record of half the limit fits with any framing.
        let (size, most) = (self.stored_size(&record), self.max_transaction_bytes as usize);
        if 2 * (2 * length + size + Transaction::FIXED_BYTES) > most {
            let room = most.saturating_sub(self.framing(&record.key, lasts.is_some()));
            if size > room {
                let sealed = if self.sealer.is_some() { " once it is sealed" } else { "" };
                let why = format!("it holds {size} bytes{sealed}, but a transaction has room for {room}");
                return Err(Fault::new(why, "keep the data elsewhere, and store their SHA-256 hash"));
            }
        }
        Ok(Some(Checked { record, lasts }))
    }

    /// The size of a transaction that writes an empty value to `key`.
    fn framing(&self, key: &[u8], expires: bool) -> usize {
        let mut operations = vec![match self.is_topic {
            true => Operation::Append { topic: key.to_vec(), entry: Vec::new() },
            false => Operation::Put { key: key.to_vec(), value: Vec::new() },
        }];
        operations.extend(expires.then(|| Operation::Expire { key: key.to_vec(), lasts_ms: 1 }));
        Transaction::FIXED_BYTES
            + operation::APP.len()
            + Operations(operations).to_payload().len()
            + Signature::LEN
    }

    /// Reads the input, and tells each event until `tell` returns false.
    pub(super) async fn read(&self, job: Job, mut tell: impl AsyncFnMut(Event<Checked>) -> bool) {
        let (mut repeats, is_sorted) = (Repeats::default(), matches!(job.order, Order::Parts { .. }));
        let (name, mut unit) = (job.source.name.clone(), Unit::Line);
        let mut tell = async |event: Event<Checked>| {
            let remark = match &event {
                Event::Begun(begun) => {
                    unit = *begun;
                    None
                }
                Event::Write { span, write: Checked { record, .. }, .. } if self.allows_repeats.is_some() => {
                    let is_repeat = repeats.has_seen(&record.key, is_sorted.then_some(span.first));
                    if is_repeat && self.allows_repeats == Some(false) {
                        let place = format!("{} {} of {name}", unit.name(), span.first);
                        tell(Event::Ended(Err(repeated(&record.key).at(&place)))).await;
                        return false;
                    }
                    is_repeat.then_some(Event::Repeated)
                }
                Event::Ended(_) if repeats.has_overflowed => Some(Event::Note(format!(
                    "only repeats of the first {MAX_KEYS} keys were looked for; a sorted import finds all"
                ))),
                _ => None,
            };
            let goes_on = tell(event).await;
            match remark {
                Some(remark) if goes_on => tell(remark).await,
                _ => goes_on,
            }
        };
        let Order::Parts { from } = job.order else { return self.read_in_order(job, tell).await };
        if let Err(error) = self.read_by_parts(job, from, &mut tell).await {
            let instead = if from > 1 { " in place of --from-part" } else { "" };
            let failure = Failure::new(ErrorCode::Io)
                .what(format!("cannot keep a sorted copy of the input in {}", std::env::temp_dir().display()))
                .why(error.to_string())
                .fix(format!("set TMPDIR to a folder with room for the file, or pass --keep-order{instead}"));
            tell(Event::Ended(Err(failure))).await;
        }
    }

    /// Sorts the records up to the first fault, and then tells them. Fails if the temporary file does.
    async fn read_by_parts(
        &self,
        job: Job,
        from: u64,
        tell: &mut impl AsyncFnMut(Event<Checked>) -> bool,
    ) -> std::io::Result<()> {
        let (mut spool, mut added, mut ended) = (Spool::new()?, Ok(()), None);
        let (mut count, mut last, mut size, name) = (0_u64, None, 0, job.source.name.clone());
        let sort = async |event| match event {
            Event::Write { span, write: Checked { record, .. }, bytes_read } => {
                (last, size) = (Some(span.last), bytes_read);
                let place = place_of(&record.key);
                if part_of(place) < from {
                    return true;
                }
                (added, count) = (spool.add(place, &record), count + 1);
                added.is_ok() && (!count.is_multiple_of(TELL_EVERY) || tell(Event::Sorting(bytes_read)).await)
            }
            Event::Ended(end) => ended.replace(end).is_none(),
            other => tell(other).await,
        };
        self.read_in_order(job, sort).await;
        added?;
        let Some(ended) = ended else { return Ok(()) };
        if self.allows_repeats == Some(false)
            && let Some(key) = spool.repeated_key()?
        {
            tell(Event::Ended(Err(repeated(&key).at(&name)))).await;
            return Ok(());
        }
        if !tell(Event::PartsBegin { from, is_whole: ended.is_ok() }).await {
            return Ok(());
        }
        let mut done = 0;
        while let Some(records) = spool.take()? {
            for record in records {
                done += u128::from(size);
                let (span, bytes_read) =
                    (record.span, u64::try_from(done / u128::from(count)).unwrap_or(size));
                // Time has passed since the first check, so the key has less of it left.
                let write = self.check(record).map_err(|_| std::io::Error::other("the file is damaged"))?;
                if !tell(write.map_or(Event::Expired, |write| Event::Write { span, write, bytes_read })).await
                {
                    return Ok(());
                }
            }
        }
        if tell(Event::PartsEnd(last)).await {
            tell(Event::Ended(ended)).await;
        }
        Ok(())
    }

    async fn read_in_order(&self, job: Job, mut tell: impl AsyncFnMut(Event<Checked>) -> bool) {
        let mut input = match Input::begin(job.source, job.content) {
            Ok(input) => input,
            Err(failure) => {
                tell(Event::Ended(Err(failure))).await;
                return;
            }
        };
        let mut event = Event::Begun(input.unit());
        let mut told = 0;
        loop {
            while let Some(note) = input.source.notes.get(told) {
                tell(Event::Note(note.clone())).await;
                told += 1;
            }
            let is_last = matches!(event, Event::Ended(_));
            if !tell(event).await || is_last {
                return;
            }
            event = self.next(&mut input).unwrap_or_else(|failure| Event::Ended(Err(failure)));
        }
    }

    fn next(&self, input: &mut Input) -> Result<Event<Checked>> {
        let Some(record) = input.next()? else { return Ok(Event::Ended(Ok(()))) };
        let (span, bytes_read) = (record.span, input.source.bytes_read);
        match self.check(record) {
            Ok(Some(write)) => Ok(Event::Write { span, write, bytes_read }),
            Ok(None) => Ok(Event::Expired),
            Err(fault) => {
                Err(fault.at(&format!("{} {} of {}", input.unit().name(), span.first, input.source.name)))
            }
        }
    }
}

impl Job {
    pub(super) fn rules(&self, max_transaction_bytes: u32, clock_ahead_ms: i64) -> Rules {
        let is_topic = matches!(self.content, Content::Lines { .. });
        let allows_repeats = match &self.content {
            Content::Keys(reading) if !reading.records => Some(reading.allow_repeats),
            _ => None,
        };
        Rules {
            is_topic,
            allows_repeats,
            sealer: self.sealer.clone(),
            ttl: self.ttl,
            max_transaction_bytes,
            clock_ahead_ms,
        }
    }
}
