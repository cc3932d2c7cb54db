//! One connection, none of whose calls waits for ever.
//!
//! TCP stays alive when a server hangs, or behind a pooler or a tunnel, and a long statement sends nothing either. So
//! while no byte moves, a second connection asks the server whether it works for the session.

use super::trouble::{Backend, Troubles};
use crate::db::PATIENCE;
use crate::error::Error;
use futures_util::future::BoxFuture;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, NoTls, Row, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

/// How often the server is asked about a statement that has no answer yet.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// How long a statement may take if the server answers, but cannot tell what the session does.
const BLIND_PATIENCE: Duration = Duration::from_secs(600);
/// How long a session may take to say goodbye.
const CLOSING: Duration = Duration::from_secs(1);

type Answer<T> = Result<T, tokio_postgres::Error>;

/// Why a call has no result.
pub(super) enum Fault {
    Server(tokio_postgres::Error),
    /// The session is of no further use.
    Silence(String),
}

impl Fault {
    pub(super) fn code(&self) -> Option<&SqlState> {
        match self {
            Self::Server(error) => error.code(),
            Self::Silence(_) => None,
        }
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Server(error) => error.into(),
            Fault::Silence(why) => Self::Silent(why),
        }
    }
}

/// One way to log in to one server.
pub(super) struct Door {
    /// The server, as messages name it.
    pub(super) server: String,
    pub(super) config: Config,
    pub(super) tls: Option<MakeRustlsConnect>,
}

impl Door {
    /// The client works while the future is polled, which ends after the client is dropped.
    async fn open(&self) -> Answer<(Client, BoxFuture<'static, Answer<()>>)> {
        Ok(match self.tls.clone() {
            Some(tls) => {
                let (client, connection) = self.config.connect(tls).await?;
                (client, Box::pin(connection))
            }
            None => {
                let (client, connection) = self.config.connect(NoTls).await?;
                (client, Box::pin(connection))
            }
        })
    }
}

/// What a second connection has learned.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    /// The server runs our statement.
    Works,
    /// It waits for us, or has lost the session.
    Idle,
    /// It refuses the question, as when it has no connection to spare.
    Refuses,
    /// It takes the login, but leaves the question open. So does a pooler whose sessions are all in use, or hang.
    Queues,
    /// It takes no login.
    Gone,
}

/// What the task of a connection has seen.
struct Traffic {
    /// When bytes have last moved, in either direction.
    moved: Instant,
    /// Why the connection has ended. Its client learns only that it has.
    end: Option<tokio_postgres::Error>,
}

fn lock(traffic: &Mutex<Traffic>) -> MutexGuard<'_, Traffic> {
    traffic.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs the task of a connection while a call waits.
struct Driver {
    runtime: Runtime,
    task: JoinHandle<()>,
    traffic: Arc<Mutex<Traffic>>,
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = self.runtime.block_on(async { timeout(CLOSING, &mut self.task).await });
    }
}

pub(super) struct Session {
    /// Must be dropped before the driver, which then closes the connection.
    client: Client,
    driver: Driver,
    door: Door,
    troubles: Troubles,
    /// The server's process behind the session, if that is known.
    backend: Option<Backend>,
    /// Whether leaving the session would lose its work. A writer just begins again at the copy's last block.
    pub(super) is_reader: bool,
}

impl Session {
    /// Logs in, and lets `check` judge the server, all within `connect_timeout`.
    pub(super) fn open(
        door: Door,
        troubles: Troubles,
        check: impl AsyncFnOnce(&Client) -> Result<(), Error>,
    ) -> Result<Self, Error> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Error::Away(error.to_string()))?;
        // The library's limit covers only the socket, which even a stopped server accepts.
        let limit = door.config.get_connect_timeout().copied().unwrap_or(PATIENCE);
        let silent = |_| Error::Away(format!("the server has not answered within {} s", limit.as_secs()));
        let end = Instant::now() + limit;
        let opened = runtime.block_on(async { timeout_at(end, door.open()).await });
        let (client, mut connection) = opened.map_err(silent)??;
        let traffic = Arc::new(Mutex::new(Traffic { moved: Instant::now(), end: None }));
        let seen = traffic.clone();
        // Only a new request or the socket wakes this task.
        let task = runtime.spawn(poll_fn(move |context| {
            let mut seen = lock(&seen);
            seen.moved = Instant::now();
            connection.as_mut().poll(context).map(|ended| seen.end = ended.err())
        }));
        let driver = Driver { runtime, task, traffic };
        let session = Self { client, driver, door, troubles, backend: None, is_reader: false };
        let checked =
            session.driver.runtime.block_on(async { timeout_at(end, check(&session.client)).await });
        checked.map_err(silent)?.map(|()| session)
    }

    /// Begins a transaction of this `mode`, in which only `pg_catalog` is searched until the `settings` say otherwise.
    pub(super) fn begin(&mut self, mode: &str, settings: &str) -> Result<(), Fault> {
        let begin = format!("begin {mode}; set local search_path = pg_catalog");
        if self.backend.is_some_and(|backend| backend.is_own) {
            return self.run(&format!("{begin}; {settings}"));
        }
        self.backend = None;
        let statements = format!("{begin}; {}; {settings}", Backend::QUERY);
        self.backend = Backend::of(&self.call(async |client| client.simple_query(&statements).await)?);
        Ok(())
    }

    /// Notes that the process of the last transaction serves only this session, as no pooler's does.
    pub(super) fn own_backend(&mut self) {
        self.backend = self.backend.map(|backend| Backend { is_own: true, ..backend });
    }

    pub(super) fn troubles(&self) -> &Troubles {
        &self.troubles
    }

    pub(super) fn run(&self, statements: &str) -> Result<(), Fault> {
        self.call(async |client| client.batch_execute(statements).await)
    }

    /// The only row of a `query`.
    pub(super) fn row(&self, query: &str, values: &[(&(dyn ToSql + Sync), Type)]) -> Result<Row, Fault> {
        self.call(async |client| client.query_typed_one(query, values).await)
    }

    /// Waits for `call`, unless the session goes silent.
    pub(super) fn call<T>(&self, call: impl AsyncFnOnce(&Client) -> Answer<T>) -> Result<T, Fault> {
        let answer = self.driver.runtime.block_on(async {
            tokio::select! {
                biased;
                answer = call(&self.client) => Ok(answer),
                sign = self.silence() => Err(sign),
            }
        });
        let sign = match answer {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(error)) if error.is_closed() => {
                // A tunnel may have closed only our end.
                self.troubles.leave(self.backend);
                return Err(Fault::Server(lock(&self.driver.traffic).end.take().unwrap_or(error)));
            }
            Ok(Err(error)) => return Err(Fault::Server(error)),
            Err(sign) => sign,
        };
        self.driver.task.abort();
        self.troubles.leave(self.backend);
        if sign != Sign::Idle {
            self.troubles.avoid(&self.door.server);
        }
        let (server, seconds) = (&self.door.server, self.patience(sign).as_secs());
        Err(Fault::Silence(format!("{server}: the session has been silent for {seconds} s")))
    }

    fn patience(&self, sign: Sign) -> Duration {
        let is_blind = sign == Sign::Refuses || (sign == Sign::Queues && self.is_reader);
        if is_blind && self.backend.is_some() { BLIND_PATIENCE } else { PATIENCE }
    }

    /// Ends once the session has shown no sign of life for too long.
    async fn silence(&self) -> Sign {
        let (mut alive, mut sign) = (Instant::now(), Sign::Idle);
        loop {
            alive = alive.max(lock(&self.driver.traffic).moved);
            let quiet = alive.elapsed();
            if quiet < LOOK_INTERVAL {
                sign = Sign::Idle;
                sleep(LOOK_INTERVAL - quiet).await;
            } else if quiet < self.patience(sign) {
                sign = self.look((self.patience(sign) - quiet).min(PATIENCE)).await;
                if sign == Sign::Works {
                    alive = Instant::now();
                } else {
                    sleep(self.patience(sign).saturating_sub(alive.elapsed()).min(LOOK_INTERVAL)).await;
                }
            } else {
                return sign;
            }
        }
    }

    /// Asks the same server, on another connection, what the session does.
    async fn look(&self, limit: Duration) -> Sign {
        let condition = self.backend.map_or("false".to_owned(), |backend| backend.condition());
        let question = format!(
            "begin; set local search_path = pg_catalog; set local role none;
             select from pg_stat_get_activity(null) a
             where {condition} and wait_event_type is distinct from 'Client'; commit"
        );
        let mut sign = Sign::Gone;
        let asking = async {
            let (client, connection) = self.door.open().await?;
            sign = Sign::Queues;
            tokio::join!(async move { client.simple_query(&question).await }, connection).0
        };
        match timeout(limit, asking).await {
            Ok(Ok(rows)) if rows.iter().any(|row| matches!(row, SimpleQueryMessage::Row(_))) => Sign::Works,
            Ok(Ok(_)) => Sign::Idle,
            // These are the errors of a pooler that lacks its server, and of a server that stops or starts.
            Ok(Err(error)) => match error.code().map(SqlState::code) {
                Some(code) if !code.starts_with("08") && !code.starts_with("57P") => Sign::Refuses,
                _ => Sign::Gone,
            },
            Err(_) => sign,
        }
    }
}
