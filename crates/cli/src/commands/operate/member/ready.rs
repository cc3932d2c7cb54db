//! Finds the READY of the node on this machine (G3), and writes and reads one as text.

use super::documents::{MEMBER_READY, Readiness};
use super::store;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::obstacles::not_following;
use quorate_client::governance::{Node, ReadyFrom};
use quorate_client::{Client, ErrorCode, Reason};
use quorate_node::FileConfig;
use quorate_storage::directory::has_running_node;
use quorate_types::{Governance, Ready};
use std::time::{Duration, Instant};

/// The pause before a node is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// Fetches a READY from the node that `config` describes, which runs on this machine. The node may
/// have just been started, so this function retries until the timeout.
/// Also returns where to get a newer one.
pub(super) async fn of_local_node(context: &Context, config: &FileConfig) -> Result<(Ready, ReadyFrom)> {
    let begun = Instant::now();
    loop {
        match ask_local_node(context, config).await {
            Err(failure)
                if failure.code == ErrorCode::NotReady && begun.elapsed() < context.global.timeout =>
            {
                tokio::time::sleep(RETRY_PAUSE).await
            }
            done => return done,
        }
    }
}

/// Takes the READY that the user has `given`, or else one from the joiner's client API.
pub(super) fn of_joiner(context: &Context, given: Option<Ready>) -> Result<ReadyFrom> {
    Ok(match given {
        Some(ready) => ReadyFrom::Given(ready),
        None => ReadyFrom::Joiner(context.with_tls(Client::builder())?),
    })
}

/// Like [`of_local_node`], but asks once.
async fn ask_local_node(context: &Context, config: &FileConfig) -> Result<(Ready, ReadyFrom)> {
    let keys = quorate_node::Keys::load(config)?;
    let votes = keys.vote_keys().iter().map(quorate_custody::SigningKey::public_key).collect();
    let node = Node::new(store(&config.node.dir)?.id, votes);
    let (mut context, mut config) = (context.clone(), config.clone());
    config.api.listen = quorate_node::waiting_at(&config.node.dir).unwrap_or(config.api.listen);
    context.global.ask_node(&config);
    let url = config.api.own_endpoint();
    let tls = context.with_tls(Client::builder())?;
    let ready = node.ready_at(&tls, &url, &keys.trust().ledger()).await.map_err(|why| {
        let failure = not_following("the node", &url, &why);
        match (has_running_node(&config.node.dir), why.has_reason(Reason::WaitsToJoin)) {
            (_, true) => failure,
            (true, _) => failure.fix("read the node's log; to see its state: quorate node status --dir DIR"),
            (false, _) => failure
                .what(format!("no node runs in {}", config.node.dir.display()))
                .fix("start it, and keep it running: quorate node run --dir DIR"),
        }
    })?;
    Ok((ready, ReadyFrom::Address(tls, url, node)))
}

/// Says what a node that waits to join still lacks.
pub(crate) async fn why_waiting(context: &Context, config: &FileConfig) -> Failure {
    match ask_local_node(context, config).await {
        Err(failure) => failure,
        Ok((ready, _)) => Failure::new(ErrorCode::NotReady)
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
    let (ready, _) = of_local_node(context, config).await?;
    let text = to_text(&ready);
    let document = MEMBER_READY.of(&Readiness { ready: text.clone(), height: ready.height.get() });
    context.output.data(&document, || text.clone());
    Ok(())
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
    use quorate_types::{PublicKey, Seq, Signature, StoreId};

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
