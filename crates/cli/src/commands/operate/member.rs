//! `quorate member`: shows and changes the members. Also contains the second step of `quorate node
//! recover`, in which the members admit a new data directory.

mod list;
mod ready;

use crate::clock::wall_ms;
use crate::context::{Context, load_config};
use crate::failure::{Failure, Result};
use crate::governance::{as_operator, decide, recent, submit_call};
use crate::names::{check_new, word};
use crate::options::NodeFile;
use crate::outcome::txid;
use crate::schema::{Document, Fields};
use clap::Subcommand;
use list::{Tally, arithmetic_after, in_words, joiner_document, joiner_lines};
use quorate_client::{Client, Membership, ProvenOutcome};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_node::{FileConfig, StoreAt};
use quorate_types::genesis::address::{api_fault, peer_fault};
use quorate_types::{
    AccessChange, Change, ErrorCode, Governance, Joiner, MemberSet, Pending, Ready, Refusal, Seat, Signature,
    StoreId, TransactionId, governance,
};
use serde_json::json;
use std::path::Path;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// List the members, the number of tolerated faults, and the proposed changes
    List,
    /// Give a member new keys
    ///
    /// Run this on the machine of the member's node, with the key of an operator.
    #[command(
        after_help = "When the next epoch begins, the node switches to the new keys and deletes the old \
                      keys."
    )]
    Rotate {
        #[command(flatten)]
        file: NodeFile,
    },
    /// Propose a node as a new member
    ///
    /// Run this on the machine of the node, with the key of an operator.
    #[command(
        after_help = "Example, where the directory eve holds vote.pem, transport.pem and quorate.toml:\n  \
                      quorate node init --dir eve --join\n  quorate node run --dir eve &\n  \
                      quorate member add --dir eve --peer 10.0.0.5:7238 --key operator.pem"
    )]
    Add {
        #[command(flatten)]
        file: NodeFile,
        /// Address at which the other members reach the node
        #[arg(long, value_name = "HOST:PORT")]
        peer: String,
        /// URL of the node's client API; by default the address of --peer, with https:// if the
        /// node uses TLS
        #[arg(long, value_name = "URL")]
        api: Option<String>,
        /// Existing member that the new node replaces
        #[arg(long, value_name = "NAME")]
        replace: Option<String>,
        /// Number of faulty members to tolerate after the change; unchanged by default
        #[arg(long)]
        faults: Option<u16>,
    },
    /// Print a new member's signed confirmation that its node follows the ledger
    ///
    /// Send the output to the operator who gives the last approval. That operator passes the output
    /// to `member approve --ready`.
    Ready {
        #[command(flatten)]
        file: NodeFile,
    },
    /// Propose to remove a member
    Remove {
        /// Name of the member
        name: String,
        /// Number of faulty members to tolerate after the change; unchanged by default
        #[arg(long)]
        faults: Option<u16>,
    },
    /// Change a member's peer address or client API address
    #[command(group(clap::ArgGroup::new("addresses").required(true).multiple(true).args(["peer", "api"])))]
    Address {
        /// Name of the member
        name: String,
        /// Address at which the other members reach the node
        #[arg(long, value_name = "HOST:PORT")]
        peer: Option<String>,
        /// URL of the node's client API
        #[arg(long, value_name = "URL")]
        api: Option<String>,
    },
    /// Approve a change that another operator proposed
    Approve {
        /// Id of the proposal, from `member list`
        id: String,
        /// Statement that `member ready` printed on the new member's machine. By default, the
        /// command fetches the statement from the new member's client API
        #[arg(long, value_name = "TEXT")]
        ready: Option<String>,
    },
    /// Take back a change that you proposed
    Withdraw {
        /// Id of the proposal, from `member list`
        id: String,
    },
}

pub(crate) async fn run(context: &Context, command: Command) -> Result {
    match command {
        Command::List => list::run(context).await,
        Command::Add { file, peer, api, replace, faults } => {
            let config = load_config(&file)?;
            let scheme = if config.api.tls_cert.is_some() { "https" } else { "http" };
            let joining =
                Joining { api: api.unwrap_or_else(|| format!("{scheme}://{peer}")), peer, replace, faults };
            add(&context.near(&config, false)?, &config, joining).await
        }
        Command::Ready { file } => {
            let config = load_config(&file)?;
            print_ready(&context.near(&config, false)?, &config).await
        }
        Command::Rotate { file } => {
            let config = load_config(&file)?;
            rotate(&context.near(&config, true)?, &config).await
        }
        Command::Remove { name, faults } => {
            let client = client(context).await?;
            let known = recent::current(context, &client).await?.membership().await?;
            let change = Change { remove: Some(name), add: None, faults: faults.unwrap_or(known.set.faults) };
            propose(context, &client, &known, change, None).await
        }
        Command::Address { name, peer, api } => address(context, name, (peer, api)).await,
        Command::Approve { id, ready } => approve(context, &id, ready.as_deref()).await,
        Command::Withdraw { id } => withdraw(context, &id).await,
    }
}

/// Connects a client that signs with an operator's key.
async fn client(context: &Context) -> Result<Client> {
    as_operator(context).client(None).await
}

/// Submits a governance transaction. If the ledger refuses it, returns an error that includes the
/// ledger's reason.
async fn submit(context: &Context, client: &Client, call: &Governance) -> Result<ProvenOutcome> {
    let signed = client.sign_payload(governance::APP, call.to_payload())?;
    let submitted = submit_call(context, client.submit(signed)).await;
    submitted.map_err(|failure| match call {
        Governance::Approve { .. } if failure.is_why(Refusal::NotReady) => failure.fix(
            "run on the joining node's machine: quorate member ready --dir DIR; then approve again, with \
             the printed text: --ready TEXT",
        ),
        _ => failure,
    })
}

async fn propose(
    context: &Context,
    client: &Client,
    known: &Membership,
    change: Change,
    ready: Option<Ready>,
) -> Result {
    let words = in_words(&change);
    let waits = |pending: &Pending| pending.change == change && pending.until.0 > wall_ms();
    if let Some((id, _)) = known.proposals.iter().find(|(_, pending)| waits(pending)) {
        return Err(Failure::new(ErrorCode::ChangeRefused)
            .what(format!("this change is proposed already: {words}"))
            .why(format!("other operators have not approved the proposal {id} yet"))
            .fix(format!("let each of them run: quorate member approve {id}")));
    }
    let done = submit(context, client, &Governance::Propose { change: change.clone(), ready }).await?;
    report(context, client, "quorate.member.propose.v1", (done.verified.id, &done), (&known.set, &change))
        .await
}

/// Prints the block at which a change takes effect, or says that the change still needs approvals.
/// `before` holds the members before `change`.
async fn report(
    context: &Context,
    client: &Client,
    schema: &str,
    (proposal, done): (TransactionId, &ProvenOutcome),
    (before, change): (&MemberSet, &Change),
) -> Result {
    let (words, joiner, after) = (in_words(change), joiner_lines(change), arithmetic_after(before, change));
    let access = client.access().since(done.verified.height.get());
    // Look the proposal up by its id, because a gateway can leave it out of a list.
    let waits = access.member_proposal(proposal).await?;
    let mut known = access.membership().await?;
    known.proposals = Vec::from_iter(waits.clone().map(|pending| (proposal, pending)));
    let tally = Tally::of(client, &known).await;
    let waits = waits.map(|pending| tally.count(&pending));
    let from = known.next.as_ref().map_or(known.set.after, |next| next.after).next();
    let document = json!({
        "schema": schema, "proposal": proposal.to_string(), "height": done.verified.height.get(), "change": words,
        "arithmetic": after, "approvals": waits, "joiner": joiner_document(change),
        "approvals_needed": known.approvals, "effective_from": waits.is_none().then_some(from.get()),
    });
    context.output.data(&document, || match waits {
        Some(have) => {
            let need = known.approvals;
            format!(
                "proposed {proposal}: {words}, approved by {have} of {need} operators{joiner}\n  then {after}"
            )
        }
        None => format!("{words} from block {from} on{joiner}\n  {after}"),
    });
    Ok(())
}

async fn rotate(context: &Context, config: &FileConfig) -> Result {
    let client = client(context).await?;
    let known = recent::current(context, &client).await?.membership().await?;
    let own = own_seat(config, &known)?.clone();
    let store = store(&config.node.dir)?;
    let (vote, transport) = quorate_node::make_next_keys(config)?;
    let (peer, api) = addresses(&client, &own);
    let joiner = joiner(&client, (own.member.name.clone(), store.id), (&vote, &transport), (peer, api));
    let change = Change { remove: Some(own.member.name), add: Some(joiner), faults: known.set.faults };
    let node = ready::Node { store: store.id, keys: vec![own.member.vote, vote.public_key()] };
    let attempt = async || {
        let ready = ready::at_height_of_node(&client, &vote, &node, context.global.timeout).await?;
        propose(context, &client, &known, change.clone(), Some(ready)).await
    };
    ready::retry_if_too_old(context.global.timeout, attempt).await?;
    context.output.note(format!(
        "back up the new keys in {} now: once the node uses them, it cannot run with the old keys",
        config.node.keys.display()
    ));
    Ok(())
}

/// Returns the peer address and the client API address of `seat`. If the ledger's state lacks an
/// address, takes that address from the genesis.
fn addresses(client: &Client, seat: &Seat) -> (String, String) {
    let trust = client.trust();
    let in_genesis = trust.genesis().members.iter().find(|member| member.name == seat.member.name);
    let or = |own: &String, other: Option<&String>| match own.is_empty() {
        false => own.clone(),
        true => other.cloned().unwrap_or_default(),
    };
    let (peer, api) = (in_genesis.map(|member| &member.peer), in_genesis.map(|member| &member.api));
    (or(&seat.peer, peer), or(&seat.api, api))
}

/// The options of `member add`, which describe the new member.
struct Joining {
    peer: String,
    api: String,
    replace: Option<String>,
    faults: Option<u16>,
}

/// Builds the description of a joining member, signed with `vote` and `transport`. The signatures
/// prove that the member's node owns both keys (G5).
fn joiner(
    client: &Client,
    (name, store): (String, StoreId),
    (vote, transport): (&Ed25519Signer, &Ed25519Signer),
    (peer, api): (String, String),
) -> Joiner {
    let unsigned = Signature([0; 64]);
    let (vote_key, transport_key) = (vote.public_key(), transport.public_key());
    let mut joiner = Joiner {
        name,
        vote: vote_key,
        transport: transport_key,
        store,
        peer,
        api,
        vote_proof: unsigned,
        transport_proof: unsigned,
    };
    let bytes = joiner.signed_bytes(&client.trust().ledger());
    (joiner.vote_proof, joiner.transport_proof) = (vote.sign(&bytes), transport.sign(&bytes));
    joiner
}

/// Fails if the new member would be unreachable at the addresses in `joining`.
fn check_address(client: &Client, known: &Membership, joining: &Joining) -> Result {
    let Joining { peer, api, replace, .. } = joining;
    for (option, address, fault) in [("--peer", peer, peer_fault(peer)), ("--api", api, api_fault(api))] {
        if let Some(fault) = fault {
            return Err(bad_address(option, address, fault));
        }
    }
    let others = known.set.seats.iter().filter(|seat| Some(&seat.member.name) != replace.as_ref());
    match others.into_iter().find(|seat| addresses(client, seat).0 == *peer) {
        Some(seat) => Err(Failure::input(
            format!("--peer {} is the address of another member", word(peer)),
            format!("{} has this address", word(&seat.member.name)),
        )
        .fix(
            "give the new node's own address; or, if the new node replaces that member, add: --replace NAME",
        )),
        None => Ok(()),
    }
}

/// Changes the peer address or the client API address of `member`.
async fn address(context: &Context, member: String, (peer, api): (Option<String>, Option<String>)) -> Result {
    let faults = [
        ("--peer", &peer, peer.as_deref().and_then(peer_fault)),
        ("--api", &api, api.as_deref().and_then(api_fault)),
    ];
    for (option, address, fault) in faults {
        if let (Some(address), Some(fault)) = (address, fault) {
            return Err(bad_address(option, address, fault));
        }
    }
    decide(context, AccessChange::SetMemberAddress { member, peer, api }).await
}

fn bad_address(option: &str, address: &str, fault: impl Into<String>) -> Failure {
    Failure::input(format!("{option} {} cannot be used", word(address)), fault)
        .fix("write addresses like these: --peer 10.0.0.5:7238 --api http://10.0.0.5:7238")
}

async fn add(context: &Context, config: &FileConfig, joining: Joining) -> Result {
    let client = client(context).await?;
    let known = recent::current(context, &client).await?.membership().await?;
    check_address(&client, &known, &joining)?;
    let store = store(&config.node.dir)?;
    check_new(&store.node)?;
    if !store.must_be_named {
        return Err(Failure::new(ErrorCode::AlreadyInitialised)
            .what(format!(
                "the data directory {} belongs to a member that the genesis names",
                config.node.dir.display()
            ))
            .why(
                "a joining node needs a data directory created with --join, so that it does not vote until \
                 the members admit the node",
            )
            .fix("create a new data directory: quorate node init --dir DIR --join"));
    }
    let keys = quorate_node::Keys::load(config)?;
    let (vote, transport) = keys.in_use();
    let joiner = joiner(&client, (store.node, store.id), (vote, transport), (joining.peer, joining.api));
    let faults = joining.faults.unwrap_or(known.set.faults);
    let change = Change { remove: joining.replace, add: Some(joiner), faults };
    let attempt = async || {
        let ready = ready::at_newest_block(&client, vote, store.id).await?;
        propose(context, &client, &known, change.clone(), Some(ready)).await
    };
    ready::retry_if_too_old(context.global.timeout, attempt).await
}

/// Finds the member whose vote key is in the node's directory.
fn own_seat<'k>(config: &FileConfig, known: &'k Membership) -> Result<&'k Seat> {
    let keys = quorate_node::Keys::load(config)?.vote_keys();
    let seat =
        keys.iter().find_map(|key| known.set.seats.iter().find(|seat| seat.member.vote == key.public_key()));
    seat.ok_or_else(|| {
        Failure::new(ErrorCode::NotAMember)
            .what(format!("the keys in {} belong to no member", config.node.keys.display()))
    })
}

fn store(dir: &Path) -> Result<StoreAt> {
    quorate_node::store_at(dir).map_err(|error| Failure::new(error.code()).what(error.to_string()))
}

/// Approves the proposal `id`, which may be a membership change or any other operator proposal.
pub(crate) async fn approve(context: &Context, id: &str, ready: Option<&str>) -> Result {
    let client = client(context).await?;
    let proposal = txid(id)?;
    let proven = recent::newest(&client).await?;
    let Some(pending) = proven.member_proposal(proposal).await? else {
        return crate::governance::approve(context, proven, &client, proposal).await;
    };
    let known = proven.membership().await?;
    let ready = match (&pending.change.add, ready) {
        (None, _) => None,
        (Some(_), Some(text)) => Some(ready::from_text(text)?),
        (Some(joiner), None) => ready::from_gateways(&client, joiner, context.global.timeout).await,
    };
    let done = submit(context, &client, &Governance::Approve { proposal, ready }).await?;
    report(context, &client, "quorate.member.approve.v1", (proposal, &done), (&known.set, &pending.change))
        .await
}

/// Withdraws the operator's own proposal `id`, whatever kind of change it contains.
pub(crate) async fn withdraw(context: &Context, id: &str) -> Result {
    let client = client(context).await?;
    let proposal = txid(id)?;
    let done = submit(context, &client, &Governance::Withdraw { proposal }).await?;
    let document = json!({
        "schema": "quorate.member.withdraw.v1", "proposal": id, "height": done.verified.height.get(),
    });
    context.output.data(&document, || format!("withdrawn {id}"));
    Ok(())
}

async fn print_ready(context: &Context, config: &FileConfig) -> Result {
    let client = client(context).await?;
    let keys = quorate_node::Keys::load(config)?;
    let store = store(&config.node.dir)?;
    let ready = ready::at_newest_block(&client, keys.in_use().0, store.id).await?;
    let text = ready::to_text(&ready);
    let document =
        json!({ "schema": "quorate.member.ready.v1", "ready": text, "height": ready.height.get() });
    context.output.data(&document, || text.clone());
    Ok(())
}

/// Asks the members to admit the new data directory of a member that lost its disk (L2). The node
/// must be running on the new directory and following the ledger.
pub(crate) async fn recover(context: &Context, config: &FileConfig) -> Result {
    let client = client(context).await?;
    let known = recent::newest(&client).await?.membership().await?;
    let own = own_seat(config, &known)?;
    let StoreAt { id: store, must_be_named, .. } = store(&config.node.dir)?;
    if own.member.store == Some(store) {
        let document = json!({
            "schema": "quorate.node.recover.v1", "step": "named", "store": store.to_string(), "epoch": known.epoch,
        });
        context.output.data(&document, || {
            format!("the members have admitted this data directory (epoch {})", known.epoch)
        });
        return Ok(());
    }
    let vote = own.member.vote;
    let keys = quorate_node::Keys::load(config)?.vote_keys();
    let key = keys
        .into_iter()
        .find(|key| key.public_key() == vote)
        .expect("one of these keys belongs to the member");
    // A node on its original directory signs nothing that could serve in a RECOVER (G3).
    let node = ready::Node { store, keys: Vec::from_iter(must_be_named.then_some(vote)) };
    let attempt = async || {
        let ready = ready::at_height_of_node(&client, &key, &node, context.global.timeout).await?;
        submit(context, &client, &Governance::Recover { ready }).await
    };
    let submitted = ready::retry_if_too_old(context.global.timeout, attempt).await;
    let done = submitted.map_err(|failure| match failure.code {
        ErrorCode::Unknown => failure.fix(
            "run this command again. Do not put the former data directory back: the members may still \
             admit the new directory, and the node could then no longer vote with the former directory",
        ),
        _ => failure,
    })?;
    let after = client.access().since(done.verified.height.get()).membership().await?;
    let from = after.next.as_ref().map_or(after.set.after, |next| next.after).next();
    let document = json!({
        "schema": "quorate.node.recover.v1", "step": "named", "store": store.to_string(),
        "height": done.verified.height.get(), "effective_from": from.get(),
    });
    context.output.data(&document, || {
        format!("{} votes with this data directory from block {from} on", word(&own.member.name))
    });
    Ok(())
}

const CHANGE: Fields = &[
    ("proposal", "hash"),
    ("height", "integer"),
    ("change", "string"),
    ("arithmetic", "string"),
    ("joiner?", "any"),
    ("approvals", "any"),
    ("approvals_needed", "integer"),
    ("effective_from", "any"),
];

pub(super) const DOCUMENTS: &[Document] = &[
    ("member.approve", CHANGE, &[]),
    (
        "member.list",
        &[
            ("epoch", "integer"),
            ("height", "integer"),
            ("faults", "integer"),
            ("arithmetic", "string"),
            ("approvals_needed", "integer"),
            ("members", "objects"),
            ("epoch_ends_after", "any"),
            ("evidence?", "string"),
            ("proposals", "objects"),
        ],
        &[],
    ),
    ("member.propose", CHANGE, &[]),
    ("member.ready", &[("ready", "string"), ("height", "integer")], &[]),
    ("member.withdraw", &[("proposal", "hash"), ("height", "integer")], &[]),
];
