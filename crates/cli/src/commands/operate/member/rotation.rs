//! How a member gets new keys. Its present vote key signs the request, so an operator on another
//! machine can tell the member's own wish from a takeover of its seat.

use super::joining::{check_fields, print_request};
use super::request;
use super::{addresses, client, own_seat, propose, ready, store};
use crate::commands::operate::key::{MemberFile, agent, new_or_referred};
use crate::commands::operate::node::check::try_signer;
use crate::context::Context;
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::governance::{current, outdated};
use crate::names::word;
use quorate_client::governance::{Node, ReadyFrom, Request, joiner};
use quorate_client::{Client, Membership};
use quorate_custody::SigningKey;
use quorate_node::{FileConfig, Keys};
use quorate_types::{Change, Joiner, PublicKey, Seat};
use std::path::Path;

/// Creates the next keys of the member in `seat`, unless they exist. Returns the member as it will be,
/// and its next vote key.
fn prepare(
    context: &Context,
    client: &Client,
    (config, agent): (&FileConfig, &agent::Options),
    seat: &Seat,
) -> Result<(Joiner, SigningKey)> {
    let (name, store) = (seat.member.name.clone(), store(&config.node.dir)?);
    choose_custody(context, client, config, agent)?;
    let (vote, transport) = quorate_node::make_next_keys(config)?;
    MemberFile::write(&config.node.keys.join(quorate_node::MEMBER_FILES[1]), &name, &vote, &transport)?;
    // The node needs its next keys before this command ends.
    crate::owner::hand_over();
    let addresses = addresses(client, seat);
    let ledger = client.trust().ledger();
    Ok((vote.signing(|vote| joiner(&ledger, (name, store.id), (vote, &transport), addresses))?, vote))
}

/// With `--agent`, makes the agent's key the next vote key. Without it, refuses to take the member's vote out of
/// an agent.
fn choose_custody(context: &Context, client: &Client, config: &FileConfig, agent: &agent::Options) -> Result {
    let (path, keys) = (config.node.keys.join(quorate_node::VOTE_FILES[1]), Keys::load(config)?.vote_keys());
    let (present, next) = (&keys[0], keys.get(1).map(SigningKey::public_key));
    let Some(reference) = agent.reference(context)? else {
        if present.is_in_memory() || next.is_some() {
            return Ok(());
        }
        return Err(Failure::input(
            format!("the vote key is in {}", present.name()),
            "the next one would be in a file",
        )
        .only_fix("make a key in the device, and name it: --agent SOCKET --label LABEL")
        .fix(format!("or, to leave the agent, first run: quorate key new --out {}", path.display())));
    };
    if reference.key == present.public_key() {
        return Err(Failure::input(
            "this is the member's present vote key",
            "the next key must differ from it",
        )
        .only_fix("make another key in the device, and name it: --label LABEL"));
    }
    if next.is_some_and(|next| next != reference.key) {
        return Err(Failure::input(
            format!("{} has another key", path.display()),
            "an earlier rotation has made it",
        )
        .only_fix("to finish that rotation, leave out --agent")
        .fix("or withdraw its proposal, if there is one, delete that file and restart the node"));
    }
    if let Some(Err(too_slow)) = try_signer(&reference.clone().into(), &client.trust())? {
        context.output.loud().note(format!("warning: {}", too_slow.sentence()));
    }
    if next.is_none() {
        new_or_referred(context, &path, Some(reference))?;
    }
    Ok(())
}

fn advise_backup(context: &Context, config: &FileConfig) {
    context.output.note(format!(
        "back up the new keys in {} now: once the node uses them, it cannot run with the old keys",
        config.node.keys.components().as_path().display()
    ));
}

fn change_to(joiner: Joiner, known: &Membership) -> Change {
    Change { remove: Some(joiner.name.clone()), add: Some(joiner), faults: known.set.faults }
}

/// `member rotate`, on the machine that has both the node's keys and an operator's key.
pub(super) async fn rotate(context: &Context, config: &FileConfig, agent: &agent::Options) -> Result {
    let client = client(context).await?;
    let known = current(context, &client).await?.membership().await?;
    let own = own_seat(config, &known)?;
    let (joiner, vote) = prepare(context, &client, (config, agent), own)?;
    advise_backup(context, config);
    let node = Node::new(joiner.store, vec![own.member.vote, joiner.vote]);
    propose(context, &client, &known, change_to(joiner, &known), &ReadyFrom::Key(vote, node)).await
}

/// `member request --rotate`. The members are public, so this needs no registered key.
pub(super) async fn request(context: &Context, config: &FileConfig, agent: &agent::Options) -> Result {
    let client = context.client(None).await?;
    let known = client.access().membership().await?;
    let own = own_seat(config, &known)?;
    let keys = Keys::load(config)?;
    let present = keys.in_use().0;
    if present.public_key() != own.member.vote {
        return Err(Failure::input(
            "the last rotation is not complete",
            "the ledger has the new keys, but the node has not switched to them yet",
        )
        .fix("start the node, and wait until quorate status shows it as normal"));
    }
    let (joiner, _) = prepare(context, &client, (config, agent), own)?;
    print_request(context, &client.trust().ledger(), &joiner, present)?;
    advise_backup(context, config);
    Ok(())
}

/// `member rotate REQUEST`.
pub(super) async fn propose_request(context: &Context, path: &Path) -> Result {
    let Request { joiner, replaces, .. } = request::read(path, &context.ledger()?)?;
    let Some(present) = replaces else {
        return Err(Failure::input(
            "this request is not for a rotation",
            format!("{} asks to join, and no member has signed that", word(&joiner.name)),
        )
        .fix("propose the new member: quorate member add REQUEST"));
    };
    let client = client(context).await?;
    let known = current(context, &client).await?.membership().await?;
    let seat = seat_of(&known, &joiner, present)?;
    let change = change_to(joiner.clone(), &known);
    let undone = outdated::moves_undone(&client, &known.set, &change);
    if !undone.is_empty() {
        return Err(Failure::input("this request is out of date", undone.join("; "))
            .fix("have a new one made on the member's machine: quorate member request --rotate --dir DIR"));
    }
    if addresses(&client, seat) != (joiner.peer.clone(), joiner.api.clone()) {
        check_fields(&joiner.name, &joiner.peer, &joiner.api)?;
        let [name, peer, api] =
            [&joiner.name, &joiner.peer, &joiner.api].map(|text| shell_word(text.as_bytes()));
        return Err(Failure::input(
            format!("the request would also move {}", word(&joiner.name)),
            format!("it has the addresses {peer} and {api}, and this machine's genesis has others"),
        )
        .only_fix(format!(
            "if those are right, first decide on them: quorate member address {name} --peer {peer} --api {api}"
        ))
        .fix("otherwise correct the genesis on the member's machine, and have a new request made"));
    }
    propose(context, &client, &known, change, &ready::of_joiner(context, None)?).await
}

/// The seat that `joiner` asks to keep. Its vote key must be `present`, which signed the request.
fn seat_of<'k>(known: &'k Membership, joiner: &Joiner, present: PublicKey) -> Result<&'k Seat> {
    let name = word(&joiner.name);
    let (why, fix) = match known.set.seats.iter().find(|seat| seat.member.name == joiner.name) {
        Some(seat) if seat.member.vote == present => return Ok(seat),
        Some(seat) if seat.member.vote == joiner.vote => {
            (format!("{name} has these keys already"), "to see the members: quorate member list")
        }
        Some(_) => (
            format!("the key that signed it is not the vote key of {name}, so it is out of date or forged"),
            "ask the member's organisation whether it sent the request",
        ),
        None => (format!("no member is called {name}"), "to see the members: quorate member list"),
    };
    Err(Failure::input("this request cannot be proposed", why).fix(fix))
}
