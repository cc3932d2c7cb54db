//! A READY is a node's signed statement that it is following the ledger. The ledger requires a
//! READY before it admits a new member, new keys for a member, or a new data directory (G3).

use crate::failure::{Failure, Result};
use quorate_client::{Client, ErrorCode, v1};
use quorate_crypto::{Claim, Ed25519Signer, Ed25519Verifier, Rule, Signer, Verifier};
use quorate_types::{Governance, Joiner, PublicKey, Ready, Refusal, Seq, Signature, StoreId};
use std::time::{Duration, Instant};

/// The pause before a node is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// Runs `attempt`, which must sign a new READY and submit it. If the ledger refuses the READY as
/// too old, tries again for up to `wait`. On a busy ledger, a READY can become too old between
/// signing and execution. A refused transaction changes nothing, so another attempt is safe.
pub(super) async fn retry_if_too_old<T>(wait: Duration, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    retry(wait, |failure| failure.is_why(Refusal::NotReady), attempt).await
}

/// Repeats `attempt` for up to `wait`, as long as it fails with a temporary failure.
async fn retry<T>(
    wait: Duration,
    is_temporary: impl Fn(&Failure) -> bool,
    attempt: impl AsyncFn() -> Result<T>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt().await {
            Err(failure) if is_temporary(&failure) && start.elapsed() < wait => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            done => return done,
        }
    }
}

/// Signs a READY for a node that is not a member yet. A READY normally states the height that the
/// node has reached. But a new node has no height, because it fetches the ledger's state only after
/// joining. This READY therefore states the height of the newest certified block that this command
/// has verified.
pub(super) async fn at_newest_block(client: &Client, vote: &Ed25519Signer, store: StoreId) -> Result<Ready> {
    Ok(sign(client, vote, store, Seq::new(client.access().newest().await?.height)))
}

/// How to recognise the answer of one node among those of all gateways.
pub(super) struct Node {
    pub(super) store: StoreId,
    /// The vote keys, of which one must sign the answer. Empty for a node that signs no answer.
    pub(super) keys: Vec<PublicKey>,
}

/// Signs a READY for the node of an existing member. The node must be running. The READY names the
/// height that the node reports, since only the node knows how far it has caught up.
///
/// A node that has just started may still be fetching blocks, and a busy node may answer slowly.
/// This function therefore retries for up to `wait`.
pub(super) async fn at_height_of_node(
    client: &Client,
    vote: &Ed25519Signer,
    node: &Node,
    wait: Duration,
) -> Result<Ready> {
    let ask = async || height_of_node(client, node).await;
    let height = retry(wait, |failure| failure.code == ErrorCode::NotReady, ask).await?;
    Ok(sign(client, vote, node.store, height))
}

async fn height_of_node(client: &Client, node: &Node) -> Result<Seq> {
    let known = Seq::new(client.access().newest().await?.height);
    let answers = answers_for(client, node.store).await;
    let height = if node.keys.is_empty() {
        // Any gateway can claim the directory. It must not make the node look further than it is.
        answers.iter().map(|answer| Seq::new(answer.height)).min()
    } else {
        let signed = node.keys.iter().filter_map(|vote| newest_signed(client, &answers, *vote, node.store));
        signed.map(|ready| ready.height).max()
    };
    let height = height.ok_or_else(|| {
        Failure::new(ErrorCode::NotReady)
            .what("the node that uses this directory does not answer")
            .why("only the node itself knows how far it has caught up with the ledger")
            .fix("start the node, and add its client API address to --endpoint HOST:PORT,...")
            .fix("if the node runs, check that it can read all key files in its directory")
    })?;
    let height = height.min(known);
    // G3: a READY states how far the node has caught up. The ledger would refuse it if the node is
    // more than two checkpoint intervals behind, so fail now.
    if known.above(height) > 2 * client.trust().genesis().parameters.checkpoint_every {
        return Err(Failure::new(ErrorCode::NotReady)
            .what("the node that uses this directory has not caught up yet")
            .why(format!("the node has executed block {height}, but the other nodes are at block {known}"))
            .fix(
                "wait until quorate status shows the same height for all nodes, then run this command again",
            ));
    }
    Ok(height)
}

fn sign(client: &Client, vote: &Ed25519Signer, store: StoreId, height: Seq) -> Ready {
    let ready = Ready { vote: vote.public_key(), store, height, signature: Signature([0; 64]) };
    let signature = vote.sign(&ready.signed_bytes(&client.trust().ledger()));
    Ready { signature, ..ready }
}

/// Fetches a signed READY from the node of `joiner`. This works only if that node is one of the
/// gateways that `client` uses. Retries for up to `wait` if the node does not answer.
pub(super) async fn from_gateways(client: &Client, joiner: &Joiner, wait: Duration) -> Option<Ready> {
    let start = Instant::now();
    let is_gateway =
        client.endpoints().any(|url| url.trim_end_matches('/') == joiner.api.trim_end_matches('/'));
    loop {
        let found =
            newest_signed(client, &answers_for(client, joiner.store).await, joiner.vote, joiner.store);
        if found.is_some() || !is_gateway || start.elapsed() >= wait {
            return found;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns the answers of the gateways that claim to run on the data directory `store`.
async fn answers_for(client: &Client, store: StoreId) -> Vec<v1::Ready> {
    let answers = client.readies().await.into_iter().filter_map(|(_, ready)| ready.ok());
    answers.filter(|ready| ready.store == store.0).collect()
}

/// Returns the READY with the greatest height among those that `vote` has really signed.
fn newest_signed(client: &Client, answers: &[v1::Ready], vote: PublicKey, store: StoreId) -> Option<Ready> {
    let signed = answers.iter().filter_map(|answer| {
        let of = answer.of.iter().find(|of| of.vote == vote.0)?;
        let signature = Signature(of.signature[..].try_into().ok()?);
        let ready = Ready { vote, store, height: Seq::new(answer.height), signature };
        let claim = Claim::new(vote, ready.signed_bytes(&client.trust().ledger()), signature, Rule::Strict);
        (Ed25519Verifier.verify(&[claim]) == [true]).then_some(ready)
    });
    signed.max_by_key(|ready| ready.height)
}

/// Encodes `ready` in the format that `member ready` prints.
pub(super) fn to_text(ready: &Ready) -> String {
    hex::encode(Governance::Recover { ready: *ready }.to_payload())
}

/// Reads a READY that `member ready` printed. Ignores line breaks, since mail programs wrap long
/// lines.
pub(super) fn from_text(text: &str) -> Result<Ready> {
    let bytes = hex::decode(text.split_whitespace().collect::<String>()).ok();
    match bytes.and_then(|bytes| Governance::from_payload(&bytes).ok()) {
        Some(Governance::Recover { ready }) => Ok(ready),
        _ => Err(Failure::input(
            "the text after --ready cannot be read",
            "it is not what quorate member ready prints",
        )
        .fix("run quorate member ready on the new node's machine, and copy its whole output")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::PublicKey;
    use std::cell::Cell;

    /// Lets the ledger refuse the first attempt with `refusal`, and accept the second. Returns
    /// whether the command succeeded, and how many attempts it made.
    async fn after_refusal(refusal: Refusal, wait: Duration) -> (bool, u32) {
        let attempts = Cell::new(0);
        let attempt = async || match attempts.replace(attempts.get() + 1) {
            0 => Err(Failure::new(ErrorCode::ChangeRefused).why(refusal.to_string())),
            _ => Ok(()),
        };
        (retry_if_too_old(wait, attempt).await.is_ok(), attempts.get())
    }

    #[tokio::test]
    async fn only_a_ready_that_became_too_old_is_signed_again() {
        let long = Duration::from_secs(60);
        assert_eq!(after_refusal(Refusal::NotReady, long).await, (true, 2));
        assert_eq!(after_refusal(Refusal::NotReady, Duration::ZERO).await, (false, 1));
        assert_eq!(after_refusal(Refusal::ChangePending, long).await, (false, 1));
    }

    #[test]
    fn a_ready_reads_as_people_paste_it() {
        let ready = Ready {
            vote: PublicKey([1; 32]),
            store: StoreId([2; 16]),
            height: Seq::new(3),
            signature: Signature([4; 64]),
        };
        let text = to_text(&ready);
        let wrapped = format!("  {}\r\n{}\n", &text[..76], &text[76..]);
        for pasted in [text.clone(), wrapped, text.to_uppercase()] {
            assert_eq!(from_text(&pasted).expect("read"), ready, "{pasted:?}");
        }
        assert!(from_text(&text[..76]).expect_err("a part").sentence().contains("cannot be read"));
    }
}
