//! `quorate member`: shows and changes the members.

mod joining;
mod list;
pub(super) mod ready;
pub(super) mod recovery;
mod request;
mod rotation;

use crate::clock::wall_ms;
use crate::context::{Context, load_config};
use crate::failure::{Failure, Result};
use crate::governance::{as_operator, decide, recent, submit_call};
use crate::names::word;
use crate::options::NodeFile;
use crate::outcome::txid;
use crate::schema::{Document, Fields};
use clap::Subcommand;
use list::{Tally, arithmetic_after, in_words, joiner_document, joiner_lines};
use quorate_client::{Client, Membership, ProvenOutcome};
use quorate_crypto::Signer;
use quorate_node::{FileConfig, StoreAt};
use quorate_types::genesis::address::{api_fault, peer_fault};
use quorate_types::{
    AccessChange, Change, ErrorCode, Governance, MemberSet, Pending, Ready, Refusal, Seat, TransactionId,
    governance,
};
use serde_json::json;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// List the members, the number of tolerated faults, and the proposed changes
    List,
    /// Write a signed request to admit a node, or to give a member new keys
    ///
    /// Run this on the machine of the node. It needs no operator's key, and its output holds no
    /// secret. An operator proposes the request with `member add` or `member rotate`.
    #[command(
        after_help = "Example, where the directory eve holds vote.pem, transport.pem and quorate.toml:\n  \
                      quorate node init --dir eve --join\n  quorate node run --dir eve &\n  \
                      quorate member request --dir eve --peer 10.0.0.5:7238 > eve-request.toml"
    )]
    Request {
        #[command(flatten)]
        node: joining::NewNode,
        /// Create new keys for a member, and ask to replace its present keys with them
        #[arg(id = "instead", long = "rotate", conflicts_with_all = ["peer", "api", "name"])]
        rotate: bool,
    },
    /// Propose a node as a new member
    ///
    /// Give the newcomer's request. Or run this on the machine of the node, with --dir and --peer.
    /// The node must run, and must reach the members.
    #[command(after_help = "Examples:\n  quorate member add eve-request.toml --key operator.pem\n  \
                            quorate member add --dir eve --peer 10.0.0.5:7238 --key operator.pem")]
    Add(joining::Add),
    /// Give a member new keys
    ///
    /// Give the member's request. Or run this on the machine of the member's node, with --dir.
    #[command(
        after_help = "When the next epoch begins, the node switches to the new keys and deletes the old \
                      keys."
    )]
    Rotate {
        /// File that `member request --rotate` wrote on the member's machine
        #[arg(conflicts_with = "dir")]
        request: Option<PathBuf>,
        #[command(flatten)]
        file: NodeFile,
    },
    /// Print a node's signed statement that it runs and follows the ledger
    ///
    /// Operators need this only if they cannot reach the node's client API. They pass the output to
    /// `member add --ready`, or to `proposal approve --ready` with the last approval.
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
        Command::Request { node, rotate: false } => joining::request(context, &node),
        Command::Request { node, rotate: true } => {
            let config = load_config(&node.file)?;
            rotation::request(&context.near(&config, true)?, &config).await
        }
        Command::Add(add) => joining::add(context, add).await,
        Command::Ready { file } => ready::print(context, &load_config(&file)?).await,
        Command::Rotate { request: Some(path), .. } => rotation::propose_request(context, &path).await,
        Command::Rotate { request: None, file } => {
            let config = load_config(&file)?;
            rotation::rotate(&context.near(&config, true)?, &config).await
        }
        Command::Remove { name, faults } => remove(context, name, faults).await,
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
            "the node's statement that it is ready is too old: approve again. If you passed it with \
             --ready, get a new one: quorate member ready --dir DIR",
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

async fn remove(context: &Context, name: String, faults: Option<u16>) -> Result {
    let client = client(context).await?;
    let known = recent::current(context, &client).await?.membership().await?;
    let (left, faults) = (known.set.seats.len() - 1, faults.unwrap_or(known.set.faults));
    let change = Change { remove: Some(name.clone()), add: None, faults };
    propose(context, &client, &known, change, None).await.map_err(|failure| {
        if !failure.is_why(Refusal::BadQuorum) {
            return failure;
        }
        let (name, needed, possible) = (word(&name), 3 * usize::from(faults) + 1, left.saturating_sub(1) / 3);
        let failure = failure
            .what(format!("{name} cannot leave"))
            .why(format!(
                "{left} members would remain, and cannot tolerate f={faults} faulty: that takes {needed}"
            ))
            .fix(format!("let a new member take the seat: quorate member add REQUEST --replace {name}"));
        match possible > 0 || client.trust().genesis().allow_crash_only {
            true => failure
                .fix(format!("or tolerate fewer faults: quorate member remove {name} --faults {possible}")),
            false => failure,
        }
    })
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
    let send = async |ready| submit(context, &client, &Governance::Approve { proposal, ready }).await;
    let done = ready::approve_with(context, &client, &pending.change, ready, send).await?;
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
    ("member.request", &[("request", "string"), ("name", "string"), ("vote", "string")], &[]),
    ("member.withdraw", &[("proposal", "hash"), ("height", "integer")], &[]),
];
