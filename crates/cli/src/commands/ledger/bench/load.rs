//! The load generator of `quorate tx bench`: clients that write or read in a closed or an open loop,
//! and what they measure.

use super::measured::{Done, Measured};
use quorate_client::v1::read_local_request::Query;
use quorate_client::{Client, ClientError, Freshness, Operation, Operations, Outcome, Writer};
use quorate_types::{ErrorCode, StateKey};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::{JoinHandle, JoinSet};

/// The maximum number of transactions in flight in an open loop. With more in flight, the benchmark
/// process itself would become the bottleneck.
const OPEN_LOOP_IN_FLIGHT: usize = 1_000;
/// The number of keys that reading clients read.
pub(super) const READ_KEYS: u64 = 64;

/// One client of the benchmark. It writes only keys or topics whose names begin with its own
/// prefix.
#[derive(Debug)]
pub(super) struct Load {
    pub(super) client: Client,
    pub(super) prefix: String,
    /// The size of each value, in bytes.
    pub(super) size: usize,
    /// Appends this many values to a topic in each transaction, instead of putting one key.
    pub(super) appends: Option<usize>,
    /// Sends this payload, instead of operations of `kv`.
    pub(super) payload: Option<Vec<u8>>,
    /// The application or contract that gets `payload`.
    pub(super) app: String,
    /// Reads at this consistency level (`current`, `proven` or `local`), instead of writing.
    pub(super) reads: Option<String>,
}

/// The key of the read with this number. The caller must give each of these keys a value.
pub(super) fn read_key(number: u64) -> Vec<u8> {
    format!("bench/read/{}", number % READ_KEYS).into_bytes()
}

impl Load {
    async fn one(&self, number: u64, writer: Option<&Writer>) -> Result<Done, Option<ErrorCode>> {
        let Some(writer) = writer else { return self.alone(number).await.map(|()| Done::First) };
        match writer.put(self.key(number), vec![b'x'; self.size]).await {
            Ok(written) if written.position == 0 => Ok(Done::First),
            Ok(_) => Ok(Done::Follower),
            Err(error) => Err(Some(error.code())),
        }
    }

    fn key(&self, number: u64) -> Vec<u8> {
        format!("{}/{}", self.prefix, number % 64).into_bytes()
    }

    async fn alone(&self, number: u64) -> Result<(), Option<ErrorCode>> {
        match &self.reads {
            Some(consistency) => self.read(consistency, number).await.map_err(|error| Some(error.code())),
            None => match self.write(number).await {
                Ok(Outcome::Committed(_)) => Ok(()),
                Ok(other) => Err(other.code()),
                Err(error) => Err(Some(error.code())),
            },
        }
    }

    async fn read(&self, consistency: &str, number: u64) -> Result<(), ClientError> {
        let key = read_key(number);
        let keys = [StateKey::Kv(&key)];
        let found = match consistency {
            "current" => self.client.read_current(&keys).await?.kv(0).is_some(),
            "proven" => self.client.read_proven(&keys, Freshness::default()).await?.kv(0).is_some(),
            _ => !self.client.read_local(Query::KvGet(key)).await?.answer.entries.is_empty(),
        };
        if found { Ok(()) } else { Err(ClientError::NotFound("a benchmark key has no value".into())) }
    }

    async fn write(&self, number: u64) -> Result<Outcome, ClientError> {
        if let Some(payload) = &self.payload {
            return self.client.execute_payload(&self.app, payload).await;
        }
        let value = vec![b'x'; self.size];
        let operations = match self.appends {
            None => vec![Operation::Put { key: self.key(number), value }],
            Some(count) => {
                let topic = self.prefix.clone().into_bytes();
                vec![Operation::Append { topic, entry: value }; count]
            }
        };
        self.client.execute(&Operations(operations)).await
    }
}

/// Starts a closed loop: each client sends its next transaction when its previous one has finished.
/// The task ends when the last one has.
pub(super) fn closed_loop(loads: Vec<Load>, measured: Arc<Measured>) -> JoinHandle<()> {
    closed(loads, None, measured)
}

/// Starts a loop in which all clients put their keys through `writer`: an open loop if there is an
/// `interval`, and otherwise a closed one. Of each load, only `prefix` and `size` count.
pub(super) fn writer_loop(
    loads: Vec<Load>,
    writer: Writer,
    interval: Option<Duration>,
    measured: Arc<Measured>,
) -> JoinHandle<()> {
    match interval {
        None => closed(loads, Some(writer), measured),
        Some(interval) => open(loads, Some(writer), interval, measured),
    }
}

fn closed(loads: Vec<Load>, writer: Option<Writer>, measured: Arc<Measured>) -> JoinHandle<()> {
    let mut tasks = JoinSet::new();
    for load in loads {
        let (writer, measured) = (writer.clone(), measured.clone());
        tasks.spawn(async move {
            let mut number = 0;
            while Instant::now() < measured.until {
                let start = Instant::now();
                let outcome = load.one(number, writer.as_ref()).await;
                measured.record(start, outcome);
                number += 1;
            }
        });
    }
    tokio::spawn(async move { while tasks.join_next().await.is_some() {} })
}

/// Starts an open loop, which sends a transaction every `interval`, without waiting for the outcomes
/// of earlier ones. If too many transactions are in flight, the next one waits, and its latency
/// includes that wait.
pub(super) fn open_loop(loads: Vec<Load>, interval: Duration, measured: Arc<Measured>) -> JoinHandle<()> {
    open(loads, None, interval, measured)
}

fn open(
    loads: Vec<Load>,
    writer: Option<Writer>,
    interval: Duration,
    measured: Arc<Measured>,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        let loads: Vec<Arc<Load>> = loads.into_iter().map(Arc::new).collect();
        let in_flight = Arc::new(tokio::sync::Semaphore::new(OPEN_LOOP_IN_FLIGHT));
        let mut tasks = JoinSet::new();
        let mut due = Instant::now();
        let mut number = 0u64;
        while due < measured.until {
            tokio::time::sleep_until(due.into()).await;
            let Ok(permit) = in_flight.clone().acquire_owned().await else { break };
            let load = loads[usize::try_from(number).unwrap_or(0) % loads.len()].clone();
            let (writer, measured) = (writer.clone(), measured.clone());
            tasks.spawn(async move {
                let outcome = load.one(number, writer.as_ref()).await;
                measured.record(due, outcome);
                drop(permit);
            });
            while tasks.try_join_next().is_some() {}
            number += 1;
            due += interval;
        }
        while tasks.join_next().await.is_some() {}
    })
}
