//! Downloads a certified state in parts (T2), and verifies each part.
//!
//! The gateway that lists the parts chooses the state and how it is cut. A faulty one can thus make
//! itself the only source, and then be slow. So [`Client::download_leaves`] begins again with another
//! gateway's list if a download falls behind a minimum rate.

mod piece;
mod sources;

use super::Client;
use crate::checks::check_application;
use crate::error::{ClientError, Error};
use crate::failures::Failures;
use crate::gateways::{Api, Gateway, Pool};
use futures_util::stream::{Stream, TryStreamExt, select_all, try_unfold};
use piece::{KeysAndValues, Place};
use quorate_api::v1::{self, get_state_request::What};
use quorate_crypto::header_hash;
use quorate_crypto::sparse::parts::root_of;
use quorate_types::state::namespace;
use quorate_types::{BlockCertificate, CertificateKind, Header, Message, Seq, StateParts};
use sources::{Miss, Sources, ask};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout_at};

/// A download may take this long, plus [`TIME_PER_BYTE`] for each verified byte.
const GRACE: Duration = Duration::from_secs(2);
const TIME_PER_BYTE: Duration = Duration::from_micros(1);
/// Each round tries the list of every gateway, and multiplies the allowed time by its factor. The
/// later rounds are for slow links.
const ROUNDS: [u32; 4] = [1, 4, 16, 64];
/// How many requests a download keeps in flight, so that gateways read while the client verifies.
const LANES: u32 = 4;
/// How many leaves a download gathers before it hands them to the caller's collection.
const BATCH_LEAVES: usize = if cfg!(test) { 4 } else { 8_192 };

/// All leaves of one application in a certified state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaves {
    /// The height of the last block applied to the state.
    pub height: Seq,
    /// The keys and values, sorted by key. The keys lack the prefix that names the application.
    pub leaves: Vec<(Vec<u8>, Vec<u8>)>,
}

/// The download of a certified state, which keeps no leaves itself. [`Client::download_checkpoint`]
/// begins one.
#[derive(Debug)]
pub struct StateDownload {
    pool: Arc<Pool>,
    list: StateParts,
    sources: Sources,
    /// Where the next piece begins. `None` after the last piece.
    next: Option<Place>,
    /// The index of the part before which this download ends.
    end: u32,
}

impl Client {
    /// Downloads all leaves of the application `app`, from a certified state whose height is at least
    /// `not_before`. Gateways keep the state of their last checkpoint. An application that the ledger
    /// lacks has no leaves.
    ///
    /// The client must fetch the whole state to know that no leaf is missing, but it drops the leaves
    /// of other applications as they arrive. It turns to other gateways if one lies or is slow, and
    /// to a later state if the gateways replace this one.
    ///
    /// # Errors
    /// [`ClientError::NotFound`] if f + 1 gateways have no such state, as before the first checkpoint.
    /// [`ClientError::MayNotRead`] if the client's key may not read the whole ledger.
    /// [`ClientError::Unreachable`] if no gateway sends the state, or [`ClientError::BadAnswer`] if one has
    /// also sent a false one.
    pub async fn download_leaves(&self, app: &str, not_before: Seq) -> Result<Leaves, Error> {
        let (height, mut leaves) = self.download_leaves_into::<Vec<_>>(app, not_before).await?;
        // The leaves arrive in sorted batches, which the stable sort only merges.
        leaves.sort();
        Ok(Leaves { height, leaves })
    }

    /// Like [`Client::download_leaves`], but adds the leaves to a collection of your own, in no order.
    /// Another thread does that while the download goes on. If the download begins again, so does the
    /// collection. Also returns the state's height.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::download_leaves`].
    pub async fn download_leaves_into<C>(&self, app: &str, not_before: Seq) -> Result<(Seq, C), Error>
    where
        C: Default + Extend<(Vec<u8>, Vec<u8>)> + Send + 'static,
    {
        check_application(app)?;
        Ok(self.in_time(leaves_below(&self.pool, &namespace(app), not_before, GRACE)).await?)
    }

    /// Begins to download the whole state of a checkpoint, usually the last one.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::download_leaves`].
    pub async fn download_checkpoint(&self) -> Result<StateDownload, ClientError> {
        let suits = |list: &StateParts| list.certificate.kind == CertificateKind::Checkpoint;
        let begun = self.in_time(StateDownload::begin(&self.pool, Seq::ZERO, &[], suits)).await?;
        Ok(begun.1)
    }
}

/// Downloads the leaves whose keys begin with `prefix`.
async fn leaves_below<C: Default + Extend<(Vec<u8>, Vec<u8>)> + Send + 'static>(
    pool: &Arc<Pool>,
    prefix: &[u8],
    not_before: Seq,
    grace: Duration,
) -> Result<(Seq, C), ClientError> {
    let (mut why, mut lie) = (Failures::default(), None);
    for factor in ROUNDS {
        let mut tried = Vec::new();
        while tried.len() < pool.gateways().len() {
            let (source, download) = match StateDownload::begin(pool, not_before, &tried, |_| true).await {
                Ok(begun) => begun,
                Err(error) if tried.is_empty() => return Err(error),
                Err(_) => break,
            };
            tried.push(source);
            match download.keep_below(prefix, grace * factor, TIME_PER_BYTE * factor).await {
                Ok(leaves) => return Ok(leaves),
                Err(ClientError::NotFound(text) | ClientError::Unreachable(text)) => why = text,
                Err(error @ ClientError::BadAnswer { .. }) => why = lie.insert(error).to_string().into(),
                Err(error) => return Err(error),
            }
            tracing::info!(%why, "the download of the state begins again");
        }
    }
    Err(lie.unwrap_or(ClientError::Unreachable(why)))
}

impl StateDownload {
    /// Fetches a list of parts that `suits`, from a gateway whose address is not in `except`. Also
    /// returns the address of that gateway.
    async fn begin(
        pool: &Arc<Pool>,
        not_before: Seq,
        except: &[String],
        suits: impl Fn(&StateParts) -> bool,
    ) -> Result<(String, Self), ClientError> {
        let (mut sources, suits) = (Sources::new(pool), &suits);
        let fetch = |gateway: Gateway| async move {
            let list = list_of(pool, &gateway, not_before).await?;
            suits(&list).then_some(list).ok_or_else(|| Miss::Failed("its state is no checkpoint".into()))
        };
        // Do not wait for the last f gateways if all others lack the state: they may never answer.
        let enough = (pool.gateways().len() + 1).saturating_sub(pool.weak_quorum()).max(pool.witnesses());
        let found = sources.race(pool, except, enough, fetch).await;
        let (source, list) = found.map_err(|misses| misses.error(pool, pool.witnesses()))?;
        Ok((
            source,
            Self { pool: pool.clone(), next: Place::first_from(&list, 0), end: u32::MAX, list, sources },
        ))
    }

    /// The header of the last block applied to the state.
    pub fn header(&self) -> &Header {
        &self.list.header
    }

    /// The verified certificate of [`StateDownload::header`].
    pub fn certificate(&self) -> &BlockCertificate {
        &self.list.certificate
    }

    /// Fetches and verifies some more keys and values, at most one network frame of them. Returns
    /// `None` once it has returned every leaf of the state. This method is cancel safe.
    ///
    /// # Errors
    /// If no gateway sends the leaves. [`ClientError::NotFound`] means that a gateway has replaced
    /// this state with a later one, so begin a new download.
    pub async fn next(&mut self) -> Result<Option<KeysAndValues>, ClientError> {
        let Some(place) = self.next.filter(|place| place.index < self.end) else { return Ok(None) };
        let (pool, list) = (&*self.pool, &self.list);
        let fetch = |gateway: Gateway| async move { place.fetch(pool, &gateway, list).await };
        let found = self.sources.race(pool, &[], usize::MAX, fetch).await;
        let (_, piece) = found.map_err(|misses| misses.error(pool, 1))?;
        self.next = piece.next;
        Ok(Some(piece.leaves))
    }

    /// Fetches all pieces, from [`LANES`] ranges of parts at once.
    fn pieces(&self) -> impl Stream<Item = Result<KeysAndValues, ClientError>> + Unpin + use<> {
        let width = u32::try_from(self.list.parts.len()).unwrap_or(u32::MAX).div_ceil(LANES);
        select_all((0..LANES).map(|lane| {
            let (pool, list, sources) = (self.pool.clone(), self.list.clone(), self.sources.clone());
            let (next, end) = (Place::first_from(&list, lane * width), width.saturating_mul(lane + 1));
            Box::pin(try_unfold(Self { pool, list, sources, next, end }, |mut lane| async move {
                Ok(lane.next().await?.map(|piece| (piece, lane)))
            }))
        }))
    }

    /// Carries out the download, and keeps the leaves whose keys begin with `prefix`. Gives up if it
    /// takes longer than `grace`, plus `time_per_byte` for each verified byte.
    async fn keep_below<C: Default + Extend<(Vec<u8>, Vec<u8>)> + Send + 'static>(
        self,
        prefix: &[u8],
        grace: Duration,
        time_per_byte: Duration,
    ) -> Result<(Seq, C), ClientError> {
        let (mut filling, mut batch) = (spawn_blocking(C::default), Vec::new());
        let (mut pieces, mut deadline) = (self.pieces(), Instant::now() + grace);
        let slow = |_| ClientError::Unreachable("the state arrives too slowly".into());
        while let Some(piece) = timeout_at(deadline, pieces.try_next()).await.map_err(slow)?? {
            let bytes: usize = piece.iter().map(|(key, value)| key.len() + value.len()).sum();
            deadline += time_per_byte * u32::try_from(bytes).unwrap_or(u32::MAX);
            let own = |(key, value): (Vec<u8>, _)| Some((key.strip_prefix(prefix)?.to_vec(), value));
            batch.extend(piece.into_iter().filter_map(own));
            if batch.len() >= BATCH_LEAVES && filling.is_finished() {
                filling = fill(filled(filling).await?, std::mem::take(&mut batch));
            }
        }
        Ok((self.list.header.height, filled(fill(filled(filling).await?, batch)).await?))
    }
}

/// Adds `batch` to `leaves` on another thread. A tree takes sorted keys with fewer cache misses.
fn fill<C: Extend<(Vec<u8>, Vec<u8>)> + Send + 'static>(
    mut leaves: C,
    mut batch: KeysAndValues,
) -> JoinHandle<C> {
    spawn_blocking(move || {
        batch.sort_unstable();
        leaves.extend(batch);
        leaves
    })
}

async fn filled<C>(filling: JoinHandle<C>) -> Result<C, ClientError> {
    filling.await.map_err(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(_) => ClientError::Unreachable("the runtime is shutting down".into()),
    })
}

/// Fetches and verifies the list of parts of a gateway's newest state.
async fn list_of(pool: &Pool, gateway: &Gateway, not_before: Seq) -> Result<StateParts, Miss> {
    let asked = v1::GetStateRequest { what: Some(What::PartsAbove(not_before.get().saturating_sub(1))) };
    let answer = ask(pool, gateway, |mut api: Api| async move { api.get_state(asked).await }).await?;
    let Message::StateParts(list) = answer else { return Err(Miss::invalid()) };
    let StateParts { header, certificate, parts } = &*list;
    pool.trust.learn(&mut gateway.api(), certificate.epoch.get()).await;
    let is_proven = header.height >= not_before
        && certificate.header == header_hash(header)
        && root_of(parts) == Some(header.state_root)
        && pool.root().check_certificate(certificate).is_ok();
    if !is_proven {
        gateway.record_invalid_answer();
        return Err(Miss::invalid());
    }
    Ok(*list)
}
