//! Chooses the state that answers a read, and tells the client how current that state is.

use super::input::DEFAULT_WAIT_MS;
use super::problem::Problem;
use crate::api::contracts::BLOCK_WAIT;
use crate::api::service::Service;
use crate::pipeline::pages::asking;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use quorate_api::v1;
use quorate_ledger::Snapshot;
use quorate_types::Seq;
use serde::Deserialize;
use std::time::Duration;
use tokio::time::Instant;
use utoipa::ToSchema;

/// The longest wait of a current read, as for a proof.
const MAX_WAIT_MS: u32 = 30_000;

/// The value of the `read` parameter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Read {
    /// From the state that this replica has.
    Local,
    /// Linearizable (X7).
    #[default]
    Current,
}

/// A current read for which the node has caught up with a quorum.
pub(super) struct CaughtUp {
    deadline: Instant,
}

impl CaughtUp {
    /// Waits until the node has executed every write that was acknowledged before this call.
    pub(super) async fn wait(service: &Service, wait_ms: Option<u32>) -> Result<Self, Problem> {
        // No current read could succeed without waiting, so zero stands for the default.
        let wait_ms = wait_ms.filter(|wait_ms| *wait_ms > 0).unwrap_or(DEFAULT_WAIT_MS).min(MAX_WAIT_MS);
        let (wait, shared) = (Duration::from_millis(wait_ms.into()), &service.shared);
        let deadline = Instant::now() + wait;
        service.check_readable()?;
        if service.within(wait, shared.marks.caught_up()).await.is_none() {
            let height = shared.state.read().height();
            return Err(not_current(service, &shared.marks.obstacle(&shared.trust, height)));
        }
        Ok(Self { deadline })
    }

    /// Waits until a quorum has signed the block at `height`. If an answer showed a block before
    /// that, a later read at another gateway could return an older state (X1).
    async fn certified(&self, service: &Service, height: Seq) -> Result<(), Problem> {
        let mut proven = service.shared.proven();
        let is_proven = async { proven.wait_for(|proven| *proven >= height).await.is_ok() };
        match service.within(self.deadline.saturating_duration_since(Instant::now()), is_proven).await {
            Some(true) => Ok(()),
            _ => Err(not_current(service, &format!("no quorum has signed its block {height} yet"))),
        }
    }
}

fn not_current(service: &Service, why: &str) -> Problem {
    let why = if service.shared.has_ended() { "it is stopping, or beginning a new epoch" } else { why };
    Problem::not_current(format!("this gateway cannot tell that its state is current: {why}"))
}

fn about(service: &Service, height: u64, block_time_ms: u64) -> v1::ReadLocalResponse {
    v1::ReadLocalResponse {
        height,
        block_time_ms,
        silent_ms: service.shared.silence_ms(),
        ..Default::default()
    }
}

/// A way to read, with the client's limit on the wait.
#[derive(Clone, Copy)]
pub(super) struct Freshness(pub(super) Read, pub(super) Option<u32>);

impl Freshness {
    /// Answers from one state, which `read` gets. `read` must take little time.
    pub(super) async fn quickly(
        self,
        service: &Service,
        read: impl FnOnce(&Service, &Snapshot) -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        self.answer(service, self.certified_state(service).await?, read)
    }

    /// Like [`Freshness::quickly`], for a slow read.
    pub(super) async fn slowly(
        self,
        service: &Service,
        read: impl FnOnce(&Service, &Snapshot) -> Result<Response, Problem> + Send + 'static,
    ) -> Result<Response, Problem> {
        let state = self.certified_state(service).await?;
        service.slowly(move |service| self.answer(service, state, read)).await
    }

    /// Like [`Freshness::slowly`], for a page of a list. A later page names the `anchor`, the block of the first.
    /// `read` also returns whether the list goes on.
    pub(super) async fn page(
        self,
        service: &Service,
        anchor: Option<Seq>,
        read: impl FnOnce(&Service, &Snapshot) -> Result<(bool, Response), Problem> + Send + 'static,
    ) -> Result<Response, Problem> {
        let begin = move |service: &Service| {
            service.check_readable()?;
            let hold = asking::Read::local(&service.shared, anchor);
            service.kept_state(hold.anchor).map(|kept| (hold, kept.snapshot))
        };
        // The first page has shown that the list is current.
        let caught_up = match anchor {
            None => self.catch_up(service).await?,
            Some(_) => (self.0 == Read::Current).then(|| CaughtUp { deadline: Instant::now() + BLOCK_WAIT }),
        };
        let (_place, mut begun) = (service.page_place().await, None);
        if let Some(caught_up) = caught_up {
            let (hold, state) = begin(service)?;
            caught_up.certified(service, state.height).await?;
            begun = Some((hold, state));
        }
        let answer = move |service: &Service| -> Result<Response, Problem> {
            let (mut hold, state) = begun.map_or_else(|| begin(service), Ok)?;
            let page = read(service, &state).map(|(goes_on, response)| {
                hold.goes_on = goes_on;
                response
            });
            Ok((self.headers(&about(service, state.height.get(), state.time.0)), page).into_response())
        };
        service.slowly(answer).await
    }

    /// Answers a slow read of the ledger's own records, such as its members, which no snapshot
    /// lists. `read` also returns the height and the time of the newest block that it has seen.
    pub(super) async fn records(
        self,
        service: &Service,
        read: impl FnOnce(&Service) -> Result<(u64, u64, Response), Problem> + Send + 'static,
    ) -> Result<Response, Problem> {
        self.around(service, service.slowly(read)).await
    }

    /// Like [`Freshness::records`], for a read that waits for its own turn.
    pub(super) async fn around(
        self,
        service: &Service,
        read: impl Future<Output = Result<(u64, u64, Response), Problem>>,
    ) -> Result<Response, Problem> {
        let caught_up = self.catch_up(service).await?;
        let (height, block_time_ms, response) = read.await?;
        if let Some(caught_up) = caught_up {
            caught_up.certified(service, Seq::new(height)).await?;
        }
        Ok((self.headers(&about(service, height, block_time_ms)), response).into_response())
    }

    /// Does nothing for a local read.
    pub(super) async fn catch_up(self, service: &Service) -> Result<Option<CaughtUp>, Problem> {
        match self {
            Self(Read::Local, _) => Ok(None),
            Self(Read::Current, wait_ms) => CaughtUp::wait(service, wait_ms).await.map(Some),
        }
    }

    /// The state for a current read. A local read takes its state only when its turn has come.
    async fn certified_state(
        self,
        service: &Service,
    ) -> Result<Option<(Snapshot, v1::ReadLocalResponse)>, Problem> {
        let Some(caught_up) = self.catch_up(service).await? else { return Ok(None) };
        let (state, about) = service.begin_read()?;
        caught_up.certified(service, state.height).await?;
        Ok(Some((state, about)))
    }

    fn answer(
        self,
        service: &Service,
        state: Option<(Snapshot, v1::ReadLocalResponse)>,
        read: impl FnOnce(&Service, &Snapshot) -> Result<Response, Problem>,
    ) -> Result<Response, Problem> {
        let (state, about) = state.map_or_else(|| service.begin_read(), Ok)?;
        // That a key is absent is an answer too, so errors also get the headers.
        Ok((self.headers(&about), read(service, &state)).into_response())
    }

    fn headers(self, about: &v1::ReadLocalResponse) -> HeaderMap {
        let mut headers = self.consistency("local");
        headers.insert("quorate-height", about.height.into());
        headers.insert("quorate-block-time-ms", about.block_time_ms.into());
        headers.insert("quorate-silent-ms", about.silent_ms.into());
        headers
    }

    /// The headers that name the guarantee of an answer, which is `weaker` unless the read is
    /// current.
    pub(super) fn consistency(self, weaker: &'static str) -> HeaderMap {
        let (mut headers, is_current) = (HeaderMap::new(), self.0 == Read::Current);
        let name = if is_current { "current" } else { weaker };
        headers.insert("quorate-consistency", HeaderValue::from_static(name));
        if is_current {
            headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        headers
    }

    /// Completes `address`, the path and query of a list's next page.
    pub(super) fn next(self, address: &str) -> String {
        match self {
            Self(Read::Local, _) => format!("{address}&read=local"),
            Self(Read::Current, None) => address.to_owned(),
            Self(Read::Current, Some(wait_ms)) => format!("{address}&wait_ms={wait_ms}"),
        }
    }
}
