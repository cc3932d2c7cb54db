//! `member promote`, and the checks that keep a pair from losing its primary (P1, P6).

use super::documents::{MEMBER_PROMOTE, Promoted};
use super::{addresses, client, own_seat, propose, store};
use crate::context::Context;
use crate::diagnosis::pair::{Pair, State, reopen_command};
use crate::failure::{Failure, Result};
use crate::governance::raising::standing::of_all_members;
use crate::governance::{as_operator, current, wait};
use crate::names::word;
use quorate_client::governance::{Node, ReadyFrom, Seating, joiner, statuses};
use quorate_client::{Client, v1};
use quorate_crypto::Signer;
use quorate_node::{FileConfig, Keys};
use quorate_types::{Change, ErrorCode};
use std::time::{Duration, Instant};

/// The pause between two looks at a standby that catches up.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// `member promote`, for the node that `config` describes.
pub(super) async fn promote(context: &Context, config: &FileConfig) -> Result {
    let client = of_all_members(&as_operator(context), client(context).await?).await;
    // Without the primary, every read below would only time out.
    let (pair, statuses) = look(&client).await;
    let is_starting = statuses.iter().any(|status| status.state == "starting");
    if let Some(pair) = pair.filter(|pair| pair.state == State::PrimaryAway && !is_starting) {
        return Err(not_in_step(&pair));
    }
    let known = current(context, &client).await?.membership().await?;
    let own = own_seat(config, &known)?;
    let name = &own.member.name;
    let Some([primary, _]) = Seating::new(&client, &known.set).pair() else {
        return Err(Failure::new(ErrorCode::ChangeRefused)
            .what("the members of this ledger are no pair")
            .why("only a genesis with `standby` and exactly two members has a standby; other members choose their primary themselves")
            .fix("to see the members: quorate member list"));
    };
    // A repeated command takes up the wait of an interrupted one.
    let newest = known.newest();
    if Seating::new(&client, newest).is_primary(name) {
        wait::for_takeover(context, &client, newest.after.get(), name).await?;
        let epoch = client.trust().members().epoch().get();
        let document = MEMBER_PROMOTE.of(&Promoted { primary: name.clone(), epoch });
        context.output.data(&document, || format!("{} is the primary (epoch {epoch})", word(name)));
        return Ok(());
    }
    let (keys, store) = (Keys::load(config)?, store(&config.node.dir)?);
    let (vote, transport) = keys.in_use();
    if (vote.public_key(), transport.public_key()) != (own.member.vote, own.member.transport) {
        return Err(Failure::input(
            "the last rotation is not complete",
            "the ledger has the new keys, but the node has not switched to them yet",
        )
        .fix("start the node, and wait until quorate status shows the pair in step"));
    }
    need_in_step(context, &client).await?;
    let (ledger, addresses) = (client.trust().ledger(), addresses(&client, own));
    let joiner =
        vote.signing(|vote| joiner(&ledger, (name.clone(), store.id), (vote, transport), addresses))?;
    let change =
        Change { remove: Some(primary.member.name.clone()), add: Some(joiner), faults: known.set.faults };
    // A node on its original directory signs no READY yet (G3).
    let node = Node::new(store.id, Vec::from_iter(store.must_be_named.then_some(own.member.vote)));
    propose(context, &client, &known, change, &ReadyFrom::Key(vote.clone(), node)).await
}

/// Checks `change` before the approval that decides it. Returns the client to go on with, which for a
/// promotion must reach both members.
pub(super) async fn before_last_approval(
    context: &Context,
    client: &Client,
    seating: Seating<'_>,
    change: &Change,
) -> Result<Client> {
    if !seating.is_promotion(change) {
        return Ok(client.clone());
    }
    let client = of_all_members(&as_operator(context), client.clone()).await;
    need_in_step(context, &client).await?;
    // A READY from before the standby's recovery would make a lost data directory the primary.
    let admitted = seating.pair().and_then(|[_, standby]| standby.member.store);
    if let Some((admitted, joiner)) = admitted.zip(change.add.as_ref())
        && admitted != joiner.store
        && client.access().has_gateway_on(admitted).await
    {
        return Err(Failure::new(ErrorCode::ChangeRefused)
            .what("the proposal is out of date")
            .why(format!("{} now runs on another data directory", word(&joiner.name)))
            .fix("propose the promotion again: quorate member promote --dir DIR"));
    }
    Ok(client)
}

async fn look(client: &Client) -> (Option<Pair>, Vec<v1::Status>) {
    let statuses = statuses(client).await;
    (Pair::of(client.trust().members(), statuses.iter(), |_| false), statuses)
}

/// Fails unless the pair is in step. A standby that runs gets until the timeout to catch up.
async fn need_in_step(context: &Context, client: &Client) -> Result {
    let begun = Instant::now();
    loop {
        let (pair, statuses) = look(client).await;
        match pair {
            Some(pair) if pair.state == State::InStep => {
                pair.short_history().into_iter().for_each(|warning| context.output.note(warning));
                return Ok(());
            }
            Some(_) if statuses.len() > 1 && begun.elapsed() < context.global.timeout => {}
            Some(pair) => return Err(not_in_step(&pair)),
            None => return Err(Failure::new(ErrorCode::NotReady).what("neither member of the pair answers")),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn not_in_step(pair: &Pair) -> Failure {
    Failure::new(ErrorCode::NotReady)
        .what("the standby cannot be promoted, because the pair is not in step")
        .why(pair.text())
        .fix("let both nodes run, and try again once quorate status says: in step")
}

/// Fails if `name` is the primary of a pair, which can neither leave nor be replaced.
pub(super) fn check_leaver(seating: Seating<'_>, name: &str) -> Result {
    let Some([_, standby]) = seating.pair().filter(|_| seating.is_primary(name)) else { return Ok(()) };
    let (name, standby) = (word(name), word(&standby.member.name));
    Err(Failure::new(ErrorCode::ChangeRefused)
        .what(format!("{name} is the primary of a pair, and cannot leave"))
        .why("only a promotion makes sure that the next primary has every block")
        .fix(format!("first run on the machine of {standby}: quorate member promote --dir DIR --key FILE")))
}

/// Fails if `name` is the primary of a pair, whose data directory cannot be replaced.
pub(super) fn check_recovery(seating: Seating<'_>, name: &str) -> Result {
    let Some([_, standby]) = seating.pair().filter(|_| seating.is_primary(name)) else { return Ok(()) };
    let reopen = reopen_command(&standby.member.name);
    let (name, standby) = (word(name), word(&standby.member.name));
    Err(Failure::new(ErrorCode::ChangeRefused)
        .what(format!("{name} is the primary of a pair, and cannot get another data directory"))
        .why("only the primary's own votes could admit one")
        .fix(format!("if {name} still has its data directory, start it with that, promote {standby}, and then recover {name}"))
        .fix(format!("if its disk is lost, switch {name} off and run: {reopen}")))
}
