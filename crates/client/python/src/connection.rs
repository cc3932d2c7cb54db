//! A Rust client, and the thread that runs it.
//!
//! A forked child inherits the client's sockets, but not the thread. So the child leaves all that alone, and
//! makes a connection of its own. The thread pauses for the fork, so that it holds no lock of the process or of a file.

use crate::call::Call;
use crate::convert::{Any, ToPy, argument};
use crate::failure::Failure;
use crate::keys::Signer;
use crate::lock;
use crate::proofs::Root;
use pyo3::prelude::*;
use quorate_client::{Builder, Client, ClientError};
use quorate_types::{LedgerId, SignedTransaction, limits};
use std::collections::VecDeque;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, Semaphore, oneshot};

exports!(; Connection, Pause);

/// A value that only the process which made it drops. In a child, its destructor would act on the parent's sockets.
pub(crate) struct OfProcess<T>(Option<T>, u32);

impl<T> OfProcess<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Some(value), std::process::id())
    }
}

impl<T> Deref for OfProcess<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_ref().expect("only the destructor takes the value")
    }
}

impl<T> Drop for OfProcess<T> {
    fn drop(&mut self) {
        if self.1 != std::process::id() {
            let _ = ManuallyDrop::new(self.0.take());
        }
    }
}

/// Python's seconds. Rust's timers take any length, but no infinity.
pub(crate) fn duration(seconds: f64) -> Duration {
    const LONGEST: f64 = 30.0 * 365.0 * 86_400.0;
    Duration::try_from_secs_f64(seconds.min(LONGEST)).unwrap_or_default()
}

/// The latest transactions whose outcome is unknown.
pub(crate) type Undecided = Arc<Mutex<VecDeque<Arc<SignedTransaction>>>>;

pub(crate) struct Shared {
    builder: Builder,
    client: OnceCell<Client>,
    pub(crate) undecided: Undecided,
    /// A write's timeout and validity begin with its turn, so a program may start any number at once.
    pub(crate) turns: Semaphore,
}

impl Shared {
    async fn client(&self) -> Result<Client, ClientError> {
        let connect = || async {
            let undecided = self.undecided.clone();
            Ok(self.builder.clone().connect().await?.on_unknown(move |signed| {
                let mut undecided = lock(&undecided);
                undecided.truncate(limits::SUBMITS_IN_FLIGHT);
                undecided.push_front(signed.clone());
            }))
        };
        self.client.get_or_try_init(connect).await.cloned()
    }
}

type Running = (Arc<Shared>, oneshot::Sender<()>);

/// Connects at its first call. Closing or dropping it ends all calls and connections.
#[pyclass(frozen, module = "quorate_client._native")]
pub(crate) struct Connection {
    pub(crate) runtime: OfProcess<Handle>,
    running: OfProcess<Mutex<Option<Running>>>,
}

#[derive(FromPyObject)]
struct Options<'py> {
    /// A [`Root`], or the ledger's id.
    genesis: Any<'py>,
    endpoints: Vec<String>,
    sessions: Option<PathBuf>,
    timeout: f64,
    valid_for: f64,
    tls_trust: Option<PathBuf>,
    tls_identity: Option<PathBuf>,
    follow_members: Option<bool>,
}

impl Options<'_> {
    fn builder(self) -> PyResult<Builder> {
        let builder = Client::builder().endpoints(self.endpoints).timeout(duration(self.timeout));
        let mut builder = match self.genesis.cast::<Root>() {
            Ok(root) => builder.genesis((*root.get().0).clone()),
            Err(_) => builder.genesis_hash(argument::<LedgerId>(&self.genesis, "the ledger's id")?),
        };
        let unusable = |error: quorate_client::ClientError| match Failure::from(&error) {
            Failure::Os(..) => Failure::new("ClientError", error.code(), error),
            other => other,
        };
        if let Some(path) = self.tls_trust {
            builder = builder.tls_trust_file(path).map_err(unusable)?;
        }
        if let Some(path) = self.tls_identity {
            builder = builder.tls_identity_file(path).map_err(unusable)?;
        }
        builder = self.sessions.into_iter().fold(builder, Builder::sessions_in);
        builder = self.follow_members.into_iter().fold(builder, Builder::follow_members);
        Ok(builder.valid_for(duration(self.valid_for)))
    }
}

impl Connection {
    pub(crate) fn shared(&self) -> Result<Arc<Shared>, Failure> {
        lock(&self.running).as_ref().map(|(shared, _)| shared.clone()).ok_or_else(Failure::closed)
    }

    /// The client of a connection whose first call has succeeded.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.shared()?.client.get().cloned().ok_or_else(Failure::closed)
    }

    pub(crate) fn call<T, F>(&self, work: impl FnOnce(Client) -> F + Send + 'static) -> PyResult<Call>
    where
        T: ToPy + Send + Sync + 'static,
        F: Future<Output = Result<T, Failure>> + Send,
    {
        let shared = self.shared()?;
        Ok(Call::spawn(&self.runtime, async move { work(shared.client().await?).await }))
    }
}

#[pymethods]
impl Connection {
    #[new]
    fn new(options: Options<'_>, signer: Option<&Signer>) -> PyResult<Self> {
        let builder =
            signer.into_iter().fold(options.builder()?, |builder, key| builder.signer(key.0.clone()));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
        std::thread::Builder::new().name("quorate-client".to_owned()).spawn(move || {
            let _ = runtime.block_on(stopped);
            // A signer or a name lookup may hang.
            runtime.shutdown_background();
        })?;
        let turns = Semaphore::new(limits::SUBMITS_IN_FLIGHT);
        let shared = Arc::new(Shared { builder, client: OnceCell::new(), undecided: Arc::default(), turns });
        Ok(Self {
            runtime: OfProcess::new(handle),
            running: OfProcess::new(Mutex::new(Some((shared, stop)))),
        })
    }

    fn connect(&self) -> PyResult<Call> {
        self.call(|_| async { Ok(()) })
    }

    fn is_connected(&self) -> bool {
        self.shared().is_ok_and(|shared| shared.client.initialized())
    }

    /// What the client has learned: the members, and their addresses.
    fn knowledge(&self) -> PyResult<(Root, Vec<String>)> {
        let client = self.client()?;
        Ok((Root(client.trust()), client.gateways()))
    }

    fn clock_ahead_ms(&self) -> i64 {
        self.client().map_or(0, |client| client.clock_ahead_ms())
    }

    fn close(&self) {
        lock(&self.running).take();
    }

    /// Holds the thread between two tasks, until the result is dropped.
    fn pause(&self) -> Pause {
        let ((pausing, paused), (resume, resumed)) = (mpsc::channel(), mpsc::channel());
        self.runtime.spawn(async move {
            let _ = pausing.send(());
            let _ = resumed.recv();
        });
        let _ = paused.recv();
        Pause { _resume: OfProcess::new(resume) }
    }
}

#[pyclass(frozen, module = "quorate_client._native")]
struct Pause {
    _resume: OfProcess<mpsc::Sender<()>>,
}
