//! A READY is a node's signed statement that it is following the ledger. The ledger requires a
//! READY before it admits a new member, new keys for a member, or a new data directory (G3).

use super::store;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::raising::climb;
use crate::names::word;
use quorate_client::{Client, ErrorCode, v1};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_node::FileConfig;
use quorate_storage::directory::has_running_node;
use quorate_types::{
    Change, Governance, Joiner, LedgerId, PublicKey, Ready, Refusal, Seq, Signature, StoreId,
};
use serde_json::json;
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
    let (ledger, answers) = (client.trust().ledger(), answers_for(client, node.store).await);
    let height = if node.keys.is_empty() {
        // Any gateway can claim the directory. It must not make the node look further than it is.
        answers.iter().map(|answer| Seq::new(answer.height)).min()
    } else {
        let signed = node.keys.iter().filter_map(|vote| newest_signed(&ledger, &answers, *vote, node.store));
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

/// Asks `url` for a READY of `node`, and prefers the last of its keys. The inner error says why the
/// answer holds none.
async fn ask(context: &Context, url: &str, ledger: &LedgerId, node: &Node) -> Result<Result<Ready, String>> {
    let answer = context.with_tls(Client::builder())?.ready_of(url).await;
    Ok(answer.and_then(|answer| {
        if answer.store != node.store.0 {
            return Err("the node at this address uses another data directory".to_owned());
        }
        let answers = [answer];
        let signed =
            node.keys.iter().rev().find_map(|vote| newest_signed(ledger, &answers, *vote, node.store));
        signed.ok_or_else(|| "the node has no keys and no data directory that need admitting".to_owned())
    }))
}

fn not_following(name: &str, url: &str, why: &str) -> Failure {
    let failure = Failure::new(ErrorCode::NotReady).why(format!("{}: {why}", word(url)));
    if why.contains(quorate_node::WAITS_TO_JOIN) {
        return failure.what(format!("{name} runs, but does not reach the members")).fix(
            "on the node's machine, check the firewall and peer.gateways-trust; if the genesis has old \
             addresses, list the present ones in peer.gateways",
        );
    }
    failure.what(format!("{name} does not confirm that it runs and follows the ledger"))
}

/// Fetches a READY from the node that `config` describes, which runs on this machine. The node may
/// have just been started, so this function retries until the timeout.
pub(super) async fn of_local_node(context: &Context, config: &FileConfig) -> Result<Ready> {
    let ask = async || ask_local_node(context, config).await;
    retry(context.global.timeout, |failure| failure.code == ErrorCode::NotReady, ask).await
}

/// Like [`of_local_node`], but asks once.
async fn ask_local_node(context: &Context, config: &FileConfig) -> Result<Ready> {
    let keys = quorate_node::Keys::load(config)?;
    let votes = keys.vote_keys().iter().map(Signer::public_key).collect();
    let node = Node { store: store(&config.node.dir)?.id, keys: votes };
    let (mut context, mut config) = (context.clone(), config.clone());
    config.api.listen = quorate_node::waiting_at(&config.node.dir).unwrap_or(config.api.listen);
    context.global.ask_node(&config);
    let url = config.api.own_endpoint();
    ask(&context, &url, &keys.trust().ledger(), &node).await?.map_err(|why| {
        let failure = not_following("the node", &url, &why);
        match (has_running_node(&config.node.dir), why.contains(quorate_node::WAITS_TO_JOIN)) {
            (_, true) => failure,
            (true, _) => failure
                .fix("read the node's log; to see its state: quorate node status --dir DIR")
                .fix("a node of an older release does not answer while it waits to join: run it with this program"),
            (false, _) => failure
                .what(format!("no node runs in {}", config.node.dir.display()))
                .fix("start it, and keep it running: quorate node run --dir DIR"),
        }
    })
}

/// Says what a node that waits to join still lacks.
pub(crate) async fn why_waiting(context: &Context, config: &FileConfig) -> Failure {
    match ask_local_node(context, config).await {
        Err(failure) => failure,
        Ok(ready) => Failure::new(ErrorCode::NotReady)
            .what(quorate_node::WAITS_TO_JOIN)
            .why(format!(
                "it reaches the members, which are at block {}, but they have not admitted it yet",
                ready.height
            ))
            .fix("send an operator the output of: quorate member request --dir DIR --peer HOST:PORT")
            .fix("if the operators have approved that, wait for the next checkpoint"),
    }
}

/// `member ready`.
pub(super) async fn print(context: &Context, config: &FileConfig) -> Result {
    let ready = of_local_node(context, config).await?;
    let text = to_text(&ready);
    let document =
        json!({ "schema": "quorate.member.ready.v1", "ready": text, "height": ready.height.get() });
    context.output.data(&document, || text.clone());
    Ok(())
}

/// Fetches a READY from the node that `change` admits, and retries until the timeout.
pub(super) async fn of_joiner(context: &Context, client: &Client, change: &Change) -> Result<Ready> {
    let ask = async || ask_joiner(context, client, change).await;
    retry(context.global.timeout, |failure| failure.code == ErrorCode::NotReady, ask).await
}

/// Asks the node at the address that `change` gives it. The request carries no access token, since
/// that node may be a stranger's.
async fn ask_joiner(context: &Context, client: &Client, change: &Change) -> Result<Ready> {
    let joiner = change.add.as_ref().expect("only a change that admits a node needs a READY");
    let (ledger, node) = (client.trust().ledger(), Node { store: joiner.store, keys: vec![joiner.vote] });
    let why = match ask(context, &joiner.api, &ledger, &node).await? {
        Ok(ready) => return Ok(ready),
        Err(why) => why,
    };
    // A member that keeps its seat may be one of the gateways, under another address. A newcomer is
    // none, and a gateway could replay its READY after it has stopped.
    if (change.remove.as_ref() == Some(&joiner.name)
        || client.trust().members().by_vote_key(&joiner.vote).is_some())
        && let Some(ready) =
            newest_signed(&ledger, &answers_for(client, node.store).await, joiner.vote, node.store)
    {
        return Ok(ready);
    }
    let failure = not_following(&format!("the node of {}", word(&joiner.name)), &joiner.api, &why);
    if why.contains(quorate_node::WAITS_TO_JOIN) {
        return Err(failure);
    }
    Err(failure
        .fix("have the node started; with TLS, add its organisation's CA to your trusted certificates")
        .fix(
            "if this machine cannot reach the node, have quorate member ready run there, and pass the output \
         with --ready TEXT",
        ))
}

/// Approves `change` with `submit`. Only the last approval of a new node or of new keys needs a
/// READY. So if the node does not answer, this function lets the ledger decide whether that matters.
/// `given` is the text after `--ready`.
pub(super) async fn approve_with<T>(
    context: &Context,
    client: &Client,
    change: &Change,
    given: Option<&str>,
    submit: impl AsyncFn(Option<Ready>) -> Result<T>,
) -> Result<T> {
    let Some(joiner) = &change.add else { return submit(None).await };
    if let Some(text) = given {
        return submit(Some(checked(from_text(text)?, &client.trust().ledger(), joiner)?)).await;
    }
    match submit(ask_joiner(context, client, change).await.ok()).await {
        Err(failure) if failure.is_why(Refusal::NotReady) => {
            let attempt = async || submit(Some(of_joiner(context, client, change).await?)).await;
            retry_if_too_old(context.global.timeout, attempt).await
        }
        done => done,
    }
}

/// Checks that the node of `joiner` has signed `ready`.
pub(super) fn checked(ready: Ready, ledger: &LedgerId, joiner: &Joiner) -> Result<Ready> {
    if (ready.vote, ready.store) == (joiner.vote, joiner.store) && is_signed(&ready, ledger) {
        return Ok(ready);
    }
    let name = word(&joiner.name);
    Err(Failure::input(
        format!("the text after --ready is not a statement of {name}"),
        "it is for other keys, another data directory or another ledger",
    )
    .fix(format!("run quorate member ready on the machine of {name}, and copy its whole output")))
}

fn is_signed(ready: &Ready, ledger: &LedgerId) -> bool {
    climb::is_signed(ready.vote, ready.signed_bytes(ledger), ready.signature)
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

/// Encodes `ready` in the format that `member ready` prints.
fn to_text(ready: &Ready) -> String {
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
