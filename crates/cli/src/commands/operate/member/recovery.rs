//! The second step of `quorate node recover`, in which the members admit a new data directory (L2).

use super::{client, own_seat, pair, store};
use crate::commands::operate::node::{NODE_RECOVER, Recovery};
use crate::context::Context;
use crate::failure::Result;
use crate::governance::{submit_call, wait};
use crate::names::word;
use quorate_client::Membership;
use quorate_client::governance::{Node, Seating};
use quorate_node::{FileConfig, StoreAt};
use quorate_types::{ErrorCode, MemberSet, Refusal};

/// Asks the members to admit the new data directory of a member that lost its disk (L2). The node
/// must be running on the new directory and following the ledger.
pub(crate) async fn recover(context: &Context, config: &FileConfig) -> Result {
    let client = client(context).await?;
    let mut known = client.access().recent().await?.membership().await?;
    let StoreAt { id: store, must_be_named, .. } = store(&config.node.dir)?;
    let admits = |next: &MemberSet| next.seats.iter().any(|seat| seat.member.store == Some(store));
    // The ledger makes one change of members at a time (G1).
    while context.global.waits && known.next.as_ref().is_some_and(|next| !admits(next)) {
        wait::for_epoch(context, &client, known.height.get()).await?;
        known = client.access().recent().await?.membership().await?;
    }
    let own = own_seat(config, &known)?;
    if own.member.store == Some(store) {
        let document = NODE_RECOVER.of(&Recovery::Admitted {
            step: "named",
            store: store.to_string(),
            epoch: known.epoch,
        });
        context.output.data(&document, || {
            format!("the members have admitted this data directory (epoch {})", known.epoch)
        });
        return Ok(());
    }
    pair::check_recovery(Seating::new(&client, &known.set), &own.member.name)?;
    let report = async |height: u64, after: &Membership| {
        let from = match context.global.waits {
            true => wait::for_epoch(context, &client, height).await?,
            false => client.access().effective_from(after, height),
        };
        let document = NODE_RECOVER.of(&Recovery::Scheduled {
            step: "named",
            store: store.to_string(),
            height,
            effective_from: from,
        });
        context.output.data(&document, || {
            format!("{} votes with this data directory from block {from} on", word(&own.member.name))
        });
        if !context.global.waits {
            wait::estimate(context, after, "repeat this command with --wait");
        }
        Ok(())
    };
    if known.next.as_ref().is_some_and(admits) {
        return report(known.height.get(), &known).await;
    }
    let vote = own.member.vote;
    let keys = quorate_node::Keys::load(config)?.vote_keys();
    let key = keys
        .into_iter()
        .find(|key| key.public_key() == vote)
        .expect("one of these keys belongs to the member");
    // A node on its original directory signs nothing that could serve in a RECOVER (G3).
    let node = Node::new(store, Vec::from_iter(must_be_named.then_some(vote)));
    let submitted = submit_call(context, client.access().recover_member(&key, &node)).await;
    let done = submitted.map_err(|failure| match failure.code {
        ErrorCode::Unknown => failure.only_fix(
            "run this command again. Do not put the former data directory back: the members may still \
             admit the new directory, and the node could then no longer vote with the former directory",
        ),
        _ if failure.is_refusal(Refusal::ChangePending) => {
            failure.fix("run this command again with --wait, which first waits for the other change")
        }
        _ => failure,
    })?;
    let after = client.access().since(done.verified.height.get()).membership().await?;
    report(done.verified.height.get(), &after).await
}
