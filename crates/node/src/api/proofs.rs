//! Reads entries of the state for clients, with proofs that a quorum has signed that state (X5).

use crate::api::access_log;
use crate::api::auth::{Need, Reader};
use crate::api::errors::{Reason, refuse};
use crate::api::service::{Service, with_blocks};
use crate::pipeline::channel::lock;
use quorate_api::{Cause, proven_state_to, v1};
use quorate_ledger::Snapshot;
use quorate_proof::{ProvenLeaf, ProvenState};
use quorate_storage::blocks::ProvenHeader;
use quorate_types::Seq;
use std::time::Duration;
use tonic::Status;

/// The largest number of keys in one request. The limit bounds the size of the answer, which
/// contains one Merkle path for each key.
const MAX_KEYS: usize = 64;
/// A request for more keys than this is a slow read.
const FEW_KEYS: usize = 4;
/// How long a call waits for the certificate of an executed block.
const CERTIFICATE_WAIT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The maximum time that a call waits for a newer block, even if the client asks for longer.
const MAX_WAIT: Duration = Duration::from_secs(30);

fn too_old(height: Seq) -> Cause {
    Cause::from(Reason::TooOld).with("height", Some(height))
}

impl Service {
    /// Returns the values that the requested keys have after the last executed block, with a proof.
    /// The proof needs a certificate that covers the block, so the call waits for one.
    pub(crate) async fn prove_state(
        &self,
        reader: &Reader,
        asked: v1::ProveStateRequest,
    ) -> Result<v1::ProvenState, Status> {
        if asked.keys.is_empty() || asked.keys.len() > MAX_KEYS {
            return Err(refuse(Reason::BadRequest, format!("ask for 1 to {MAX_KEYS} keys")));
        }
        access_log::reads(|| asked.keys.iter().map(|key| access_log::state_key(key)).collect());
        reader.needs(asked.keys.iter().cloned().map(Need::Key))?;
        let wait = Duration::from_millis(asked.wait_ms.into()).min(MAX_WAIT);
        self.reach((asked.at_least, asked.not_before_ms), wait).await?;
        self.check_readable()?;
        let Snapshot { height, tree, .. } = self.shared.state.snapshot();
        let (header, links, certificate) = self.certified(height).await?;
        let is_short = asked.keys.len() <= FEW_KEYS;
        // The values are read last, so that no waiting call holds any.
        let read = move |service: &Self| {
            let leaf = |key: &Vec<u8>| {
                Ok(ProvenLeaf { value: tree.get(key)?.map(|value| value.to_vec()), path: tree.prove(key)? })
            };
            let leaves = service.or_stop(asked.keys.iter().map(leaf).collect())?;
            Ok(v1::ProvenState {
                silent_ms: service.shared.silence_ms(),
                asked_ms: asked.asked_ms,
                ..proven_state_to(&ProvenState { header, links, certificate, leaves })
            })
        };
        if is_short { read(self) } else { self.slowly(read).await }
    }

    /// Waits until the last executed block has at least the `wanted` height and time.
    pub(super) async fn reach(&self, wanted: (u64, u64), wait: Duration) -> Result<(), Status> {
        let new_enough = async {
            while !self.is_new_enough(wanted) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if self.within(wait, new_enough).await.is_none() {
            let height = self.shared.state.read().height();
            return Err(refuse(
                too_old(height),
                format!("this replica's last block, {height}, is older than the request allows"),
            ));
        }
        Ok(())
    }

    fn is_new_enough(&self, (height, time_ms): (u64, u64)) -> bool {
        let state = self.shared.state.read();
        state.height().get() >= height && state.time().0 >= time_ms
    }

    /// Waits until a certificate proves the block at `height`, then returns the block's header and
    /// its proof. Only the first calls after a new block read them from the block store.
    pub(super) async fn certified(&self, height: Seq) -> Result<ProvenHeader, Status> {
        if height == Seq::ZERO {
            return Err(refuse(
                too_old(height),
                "no block is committed yet, and the state of the genesis has no signatures",
            ));
        }
        let known = || lock(&self.reading.last_proven).clone().filter(|(header, ..)| header.height == height);
        if let Some(known) = known() {
            return Ok(known);
        }
        let mut proven = self.shared.proven();
        let is_proven = async { proven.wait_for(|proven| *proven >= height).await.is_ok() };
        self.within(CERTIFICATE_WAIT, is_proven).await;
        if let Some(known) = known() {
            return Ok(known);
        }
        let read = self.slowly(move |service| {
            let most_links = service.shared.trust.genesis().parameters.most_links();
            with_blocks(&service.shared, |blocks| blocks.proven_header(height, most_links))
        });
        let found = read
            .await?
            .ok_or_else(|| refuse(Reason::NotCertified, "no quorum has signed the last block yet"))?;
        *lock(&self.reading.last_proven) = Some(found.clone());
        Ok(found)
    }
}
