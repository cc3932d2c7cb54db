//! A READY is a node's signed statement that it is following the ledger. The ledger requires a
//! READY before it admits a new member, new keys for a member, or a new data directory (G3).

use super::{ChangeError, Result};
use crate::signing::QueuedKey;
use crate::{Access, Builder, Client, GatewayError, v1};
use quorate_crypto::Signer;
use quorate_custody::SigningKey;
use quorate_types::{Change, ErrorCode, LedgerId, PublicKey, Ready, Seq, Signature, StoreId};
use std::time::{Duration, Instant};

/// The pause before a node is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// Where the READY of a change comes from. A [`Builder`] gives only its TLS settings: the request carries no
/// access token, since the node may be a stranger's.
#[derive(Debug)]
#[non_exhaustive]
pub enum ReadyFrom {
    /// The client API that the change names. This is the default.
    Joiner(Builder),
    /// The node at this address.
    Address(Builder, String, Node),
    /// This vote key signs it, for a member's node that is among the client's gateways.
    Key(SigningKey, Node),
    /// The node's organisation has sent it.
    Given(Ready),
}

impl Default for ReadyFrom {
    fn default() -> Self {
        Self::Joiner(Client::builder())
    }
}

/// How to recognise the answer of one node among those of all gateways.
#[derive(Clone, Debug)]
pub struct Node {
    store: StoreId,
    keys: Vec<PublicKey>,
}

impl Node {
    /// The node on the data directory `store`. One of the vote `keys` must sign its answer. Give none for a
    /// node on its original directory, which signs no answer.
    pub fn new(store: StoreId, keys: Vec<PublicKey>) -> Self {
        Self { store, keys }
    }

    /// Asks `url` once for a READY of this node, and prefers the last of its keys.
    ///
    /// # Errors
    /// Says why the answer holds none.
    pub async fn ready_at(&self, tls: &Builder, url: &str, ledger: &LedgerId) -> Result<Ready, GatewayError> {
        let answers = [tls.ready_of(url).await?];
        if answers[0].store != self.store.0 {
            return Err("the node at this address uses another data directory".into());
        }
        let signed =
            self.keys.iter().rev().find_map(|vote| newest_signed(ledger, &answers, *vote, self.store));
        signed.ok_or_else(|| "the node has no keys and no data directory that need admitting".into())
    }
}

/// Repeats `attempt` for up to `wait`, as long as its result is temporary.
pub(super) async fn retry<T, F: Future<Output = T>>(
    wait: Duration,
    is_temporary: fn(&T) -> bool,
    attempt: impl Fn() -> F,
) -> T {
    let start = Instant::now();
    loop {
        let result = attempt().await;
        if !is_temporary(&result) || start.elapsed() >= wait {
            return result;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// A node that has just started may still be fetching blocks, and a busy node may answer slowly.
pub(super) fn is_early<T>(result: &Result<T>) -> bool {
    result.as_ref().is_err_and(|error| error.code() == ErrorCode::NotReady)
}

impl Access<'_> {
    /// Gets the READY of the node that `change` admits. `None` if it admits none.
    ///
    /// # Errors
    /// If the node does not show within the client's timeout that it follows the ledger.
    pub async fn ready(&self, change: &Change, from: &ReadyFrom) -> Result<Option<Ready>> {
        retry(self.client.timeout, is_early, || self.ask_ready(change, from)).await
    }

    /// Like [`Access::ready`], but asks once.
    pub(super) async fn ask_ready(&self, change: &Change, from: &ReadyFrom) -> Result<Option<Ready>> {
        let Some(joiner) = &change.add else { return Ok(None) };
        let (trust, vote, store) = (self.client.trust(), joiner.vote, joiner.store);
        let ledger = &trust.ledger();
        let ready = match from {
            ReadyFrom::Given(ready)
                if (ready.vote, ready.store) == (vote, store) && is_signed(ready, ledger) =>
            {
                Ok(*ready)
            }
            ReadyFrom::Given(_) => Err(ChangeError::OtherReady(joiner.name.clone())),
            ReadyFrom::Key(key, node) => self.sign_ready(key, node).await,
            ReadyFrom::Address(tls, url, node) => {
                let found = node.ready_at(tls, url, ledger).await;
                found.map_err(|why| ChangeError::NoReady { joiner: None, url: url.clone(), why: why.into() })
            }
            ReadyFrom::Joiner(tls) => {
                let mut found = Node::new(store, vec![vote]).ready_at(tls, &joiner.api, ledger).await;
                // A member that keeps its seat may be one of the gateways, under another address. A newcomer
                // is none, and a gateway could replay its READY after it has stopped.
                let is_member = change.remove.as_ref() == Some(&joiner.name)
                    || trust.members().by_vote_key(&vote).is_some();
                if found.is_err() && is_member {
                    let answers = answers_for(self.client, store).await;
                    found = newest_signed(ledger, &answers, vote, store).map_or(found, Ok);
                }
                found.map_err(|why| ChangeError::NoReady {
                    joiner: Some(joiner.name.clone()),
                    url: joiner.api.clone(),
                    why: why.into(),
                })
            }
        };
        ready.map(Some)
    }

    /// Signs a READY with the height that `node` reports, since only the node knows how far it has caught up.
    pub(super) async fn sign_ready(&self, vote: &SigningKey, node: &Node) -> Result<Ready> {
        let known = Seq::new(self.newest().await?.height);
        let (trust, answers) = (self.client.trust(), answers_for(self.client, node.store).await);
        let ledger = &trust.ledger();
        let height = if node.keys.is_empty() {
            // Any gateway can claim the directory. It must not make the node look further than it is.
            answers.iter().map(|answer| Seq::new(answer.height)).min()
        } else {
            let signed =
                node.keys.iter().filter_map(|vote| newest_signed(ledger, &answers, *vote, node.store));
            signed.map(|ready| ready.height).max()
        };
        let height = height.ok_or(ChangeError::NodeAway)?.min(known);
        // G3: the ledger would refuse a node that is more than two checkpoint intervals behind.
        if known.above(height) > 2 * trust.genesis().parameters.checkpoint_every {
            return Err(ChangeError::NodeBehind { height: height.get(), known: known.get() });
        }
        let ready =
            Ready { vote: vote.public_key(), store: node.store, height, signature: Signature([0; 64]) };
        let bytes = ready.signed_bytes(ledger);
        let signed = QueuedKey::new(vote).lend(move |vote| vote.sign(&bytes)).await;
        Ok(Ready { signature: signed.map_err(crate::ClientError::from)?, ..ready })
    }

    /// Whether a gateway says that it runs on the data directory `store`.
    pub async fn has_gateway_on(&self, store: StoreId) -> bool {
        !answers_for(self.client, store).await.is_empty()
    }
}

fn is_signed(ready: &Ready, ledger: &LedgerId) -> bool {
    super::is_signed(ready.vote, ready.signed_bytes(ledger), ready.signature)
}

/// Returns the answers of the gateways that claim to run on the data directory `store`.
async fn answers_for(client: &Client, store: StoreId) -> Vec<v1::Ready> {
    let answers = client.readies().await.into_iter().filter_map(|(_, ready)| ready.ok());
    answers.filter(|ready| ready.store == store.0).collect()
}

/// Returns the READY with the greatest height among those that `vote` has really signed.
fn newest_signed(ledger: &LedgerId, answers: &[v1::Ready], vote: PublicKey, store: StoreId) -> Option<Ready> {
    let signed = answers.iter().filter_map(|answer| {
        let of = answer.of.iter().find(|of| of.vote == vote.0)?;
        let signature = Signature(of.signature[..].try_into().ok()?);
        let ready = Ready { vote, store, height: Seq::new(answer.height), signature };
        is_signed(&ready, ledger).then_some(ready)
    });
    signed.max_by_key(|ready| ready.height)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::Refusal;
    use std::cell::Cell;

    /// Lets the first attempt end with `refusal`, and the second without one. Returns the last result.
    async fn after(refusal: Refusal, wait: Duration) -> Option<Refusal> {
        let next = Cell::new(Some(refusal));
        retry(wait, |found| *found == Some(Refusal::NotReady), || async { next.take() }).await
    }

    #[tokio::test]
    async fn only_a_temporary_result_is_tried_again() {
        let long = Duration::from_secs(60);
        assert_eq!(after(Refusal::NotReady, long).await, None);
        assert_eq!(after(Refusal::NotReady, Duration::ZERO).await, Some(Refusal::NotReady));
        assert_eq!(after(Refusal::ChangePending, long).await, Some(Refusal::ChangePending));
    }
}
