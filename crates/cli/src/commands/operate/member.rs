//! `quorate member`: shows and changes the members.

mod documents;
mod joining;
mod list;
mod pair;
pub(super) mod ready;
pub(super) mod recovery;
pub(crate) mod request;
mod rotation;

use super::key::agent;
use super::proposal::{self, Group};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::addresses;
use crate::governance::council::{Council, proposed_already};
use crate::governance::documents::MEMBER_WITHDRAW;
use crate::governance::obstacles::doubts;
use crate::governance::overrides::Risks;
use crate::governance::progress::{Approval, MEMBER_APPROVE, MEMBER_PROPOSE, NewMembers};
use crate::governance::proposal::Proposal;
use crate::governance::raising::standing::of_all_members;
use crate::governance::seats::SeatingWords;
use crate::governance::voters::Voters;
use crate::governance::wait::{self, Wait};
use crate::governance::{Stage, as_operator, current, outdated, seats, submit_call, verb, what_next};
use crate::names::word;
use crate::options::NodeFile;
use crate::pages::Consistency;
use crate::schema::Schema;
use clap::Subcommand;
use documents::{MEMBER_LIST, MEMBER_PROMOTE, MEMBER_READY, MEMBER_REQUEST};
use quorate_client::governance::{ChangeError, ReadyFrom, Seating, with_addresses};
use quorate_client::{Client, Membership, ProvenOutcome};
use quorate_node::{FileConfig, StoreAt};
use quorate_types::genesis::address::{api_fault, peer_fault};
use quorate_types::{AccessChange, Change, ErrorCode, Refusal, Seat, TransactionId};
use std::path::{Path, PathBuf};

const AFTER_THE_EPOCH: &str = "try again once the next epoch has begun; to see when: quorate member list";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// List the members, the number of tolerated faults, and the proposed changes
    List {
        #[command(flatten)]
        consistency: Consistency,
    },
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
        #[command(flatten)]
        agent: agent::Options,
    },
    /// Propose a node as a new member
    ///
    /// Give the newcomer's request. Or run this on the machine of the node, with --dir and --peer.
    /// The node must run, and must reach the members. The same proposal raises the number of
    /// tolerated faults as far as the members then allow.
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
        #[arg(conflicts_with_all = ["dir", "agent", "label", "max_bytes"])]
        request: Option<PathBuf>,
        #[command(flatten)]
        file: NodeFile,
        #[command(flatten)]
        agent: agent::Options,
        #[command(flatten)]
        wait: Wait,
    },
    /// Make the standby of a pair its primary
    ///
    /// Run this on the standby's machine, while the pair is in step. It is for planned work: the
    /// standby cannot take over from a primary that is away.
    #[command(
        after_help = "With the last approval, the command returns once the new primary has taken over. From that \
                      approval on, the ledger needs the new primary.\n\nExample:\n  \
                      quorate member promote --dir bob --key operator.pem"
    )]
    Promote {
        #[command(flatten)]
        file: NodeFile,
        #[command(flatten)]
        wait: Wait,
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
        #[command(flatten)]
        risks: Risks,
        #[command(flatten)]
        wait: Wait,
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
        #[command(flatten)]
        wait: Wait,
    },
    /// The same as `proposal approve`
    Approve {
        /// Id of the proposal, from `proposal list`
        id: String,
        /// Statement that `member ready` printed on the new member's machine. By default, the
        /// command fetches the statement from the new member's client API
        #[arg(long, value_name = "TEXT")]
        ready: Option<String>,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        risks: Risks,
    },
    /// The same as `proposal withdraw`
    Withdraw {
        /// Id of the proposal, from `proposal list`
        id: String,
    },
}

pub(crate) async fn run(context: &Context, command: Command) -> Result {
    match command {
        Command::List { consistency } => list::run(context, &consistency).await,
        Command::Request { rotate: false, agent, .. } if agent.is_given() => {
            Err(Failure::new(ErrorCode::Usage)
                .what("--agent needs --rotate")
                .why("a new member has its keys already")
                .fix("make them with: quorate key new --role replica --agent SOCKET --out DIR"))
        }
        Command::Request { node, rotate: false, .. } => joining::request(context, &node),
        Command::Request { node, rotate: true, agent } => {
            let config = context.config_with_keys(&node.file)?;
            rotation::request(&context.near(&config, true)?, &config, &agent).await
        }
        Command::Add(add) => joining::add(context, add).await,
        Command::Ready { file } => ready::print(context, &context.config_with_keys(&file)?).await,
        Command::Rotate { request: Some(path), wait, .. } => {
            rotation::propose_request(&wait.onto(context), &path).await
        }
        Command::Rotate { request: None, file, agent, wait } => {
            let config = context.config_with_keys(&file)?;
            rotation::rotate(&wait.onto(context).near(&config, true)?, &config, &agent).await
        }
        Command::Promote { file, wait } => {
            let config = context.config_with_keys(&file)?;
            pair::promote(&wait.onto(context).near(&config, true)?, &config).await
        }
        Command::Remove { name, faults, risks, wait } => {
            remove(&risks.onto(wait.onto(context)), name, faults).await
        }
        Command::Address { name, peer, api, wait } => address(&wait.onto(context), name, (peer, api)).await,
        Command::Approve { id, ready, wait, risks } => {
            proposal::approve(&risks.onto(wait.onto(context)), &id, ready.as_deref(), Group::MemberOrOperator)
                .await
        }
        Command::Withdraw { id } => proposal::withdraw(context, &id, Group::MemberOrOperator).await,
    }
}

/// Connects a client that signs with an operator's key.
async fn client(context: &Context) -> Result<Client> {
    as_operator(context).client(None).await
}

/// Fails if `change` would stop the ledger or lose history, unless the user allows that.
async fn check_quorum(context: &Context, client: &Client, known: &Membership, change: &Change) -> Result {
    let wider = async { of_all_members(&as_operator(context), client.clone()).await };
    let checked = match context.global.allows_no_quorum {
        true => client.access().check_history(known, change, wider).await.map(|()| None),
        false => client.access().check_quorum(known, change, wider).await,
    };
    if context.global.accepts_loss && matches!(checked, Err(ChangeError::LastCopy(_))) {
        return Ok(());
    }
    if let Some(roll) = checked? {
        let (needed, all, doubts) = (roll.needed, roll.signers.len(), doubts(&roll));
        context.output.note(format!("warning: commits will need {needed} of {all} members, and {doubts}"));
    }
    Ok(())
}

/// Proposes `change`, and prints the outcome. If `context` comes from [`Wait::onto`], waits as the
/// user asks.
async fn propose(
    context: &Context,
    client: &Client,
    known: &Membership,
    change: Change,
    ready: &ReadyFrom,
) -> Result {
    // The check of the quorum counts on the new node. Its READY also shows that its client API answers.
    client.access().ready(&change, ready).await?;
    addresses::warn(context, addresses::joiners_peer(&change), None).await;
    let seating = Seating::new(client, known.newest());
    check_quorum(context, client, known, &change).await?;
    let same = known.proposals.iter().filter(|(_, pending)| pending.change == change);
    let same: Vec<Proposal> = same.map(|(id, pending)| Proposal::of_members(*id, pending.clone())).collect();
    if !same.is_empty() {
        let voters = Voters::proven(client, client.access().since(known.height.get()), &same).await?;
        for other in same.iter().filter(|other| !other.has_expired(client) && !voters.is_stuck(other)) {
            if !outdated::is_refused(client, known.height.get(), other.id, &other.matter).await? {
                let what = format!("this change is proposed already: {}", seating.in_words(&change));
                return Err(proposed_already(what, other.id));
            }
        }
    }
    let sent = submit_call(context, client.access().send_proposal(&change, ready)).await;
    let done = sent.map_err(|failure| match failure.refusal.and_then(Refusal::from_code) {
        Some(Refusal::ChangePending) => failure.fix(AFTER_THE_EPOCH),
        Some(Refusal::NotAnOperator) => failure.fix(
            "sign with the key of an operator: --key operator.pem; to see the operators: quorate operator \
             list",
        ),
        _ => failure,
    })?;
    seating.warning_of_new_pair(&change).into_iter().for_each(|warning| context.output.note(warning));
    report(context, client, (done.verified.id, &done), (seating, &change), None).await
}

/// Prints the block at which a change takes effect, or says that the change still needs approvals.
/// `before` holds the members before `change`. Its proposer has no `approval`.
async fn report(
    context: &Context,
    client: &Client,
    (id, done): (TransactionId, &ProvenOutcome),
    (before, change): (Seating<'_>, &Change),
    approval: Option<Approval>,
) -> Result {
    let (words, after) = (before.in_words(change), before.arithmetic_after(change));
    let (joiner, height) = (seats::joiner_lines(change), done.verified.height.get());
    let pending = Stage::pending(client, id, height).await?;
    let known = client.access().since(height).membership().await?;
    let promoted = change.add.as_ref().filter(|_| before.is_promotion(change)).map(|joiner| &joiner.name);
    let stage = pending.unwrap_or_else(|| Stage::From(client.access().effective_from(&known, height)));
    let document = |stage: &Stage| {
        let members = NewMembers { arithmetic: after.clone(), joiner: seats::joiner_document(change) };
        stage.progress(&words, height, known.approvals).of_members(id, members, approval.clone())
    };
    let takes_over = async |name: &str, height| {
        let from = wait::for_takeover(context, client, height, name).await?;
        context.output.data(&document(&Stage::From(from)), || {
            format!("{} is the primary from block {from} on\n  {after}", word(name))
        });
        Ok(())
    };
    if let (Some(name), Stage::From(_)) = (promoted, &stage) {
        return takes_over(name, height).await;
    }
    if !(context.global.waits && context.output.is_json()) {
        context.output.data(&document(&stage), || match &stage {
            Stage::Pending(proposal, voters) => {
                format!(
                    "{} {id}: {words}{joiner}\n  then {after}{}",
                    verb(id, done),
                    what_next(&[id], proposal, voters)
                )
            }
            Stage::From(from) => format!("{words} from block {from} on{joiner}\n  {after}"),
        });
    }
    let from = match (stage, context.global.waits) {
        (Stage::Pending(..), true) => wait::for_proposals(context, client, &[id], height).await?,
        (Stage::From(_), true) => wait::for_epoch(context, client, height).await?,
        (Stage::Pending(..), false) => return Ok(()),
        (Stage::From(_), false) => {
            wait::estimate(context, &known, &format!("quorate proposal show {id} --wait"));
            return Ok(());
        }
    };
    if let Some(name) = promoted {
        return takes_over(name, from - 1).await;
    }
    context.output.data(&document(&Stage::From(from)), || {
        format!("{words}: the next epoch has begun with block {from}")
    });
    Ok(())
}

async fn remove(context: &Context, name: String, faults: Option<u16>) -> Result {
    let client = client(context).await?;
    let known = current(context, &client).await?.membership().await?;
    pair::check_leaver(Seating::new(&client, &known.set), &name)?;
    let (left, faults) = (known.set.seats.len() - 1, faults.unwrap_or(known.set.faults));
    let change = Change { remove: Some(name.clone()), add: None, faults };
    propose(context, &client, &known, change, &ReadyFrom::default()).await.map_err(|failure| {
        if !failure.is_refusal(Refusal::BadQuorum) {
            return failure;
        }
        if known.next.is_some() {
            return failure.why(Refusal::ChangePending.to_string()).fix(AFTER_THE_EPOCH);
        }
        let (name, needed, possible) = (word(&name), 3 * usize::from(faults) + 1, left.saturating_sub(1) / 3);
        let failure = failure
            .what(format!("{name} cannot leave"))
            .why(format!(
                "{left} members would remain, and cannot tolerate f={faults} faulty: that takes {needed}"
            ))
            .fix(format!("let a new member take the seat: quorate member add REQUEST --replace {name}"));
        match possible > 0 || (left > 0 && client.trust().genesis().allow_crash_only) {
            true => failure
                .fix(format!("or tolerate fewer faults: quorate member remove {name} --faults {possible}")),
            false => failure,
        }
    })
}

/// Returns the peer address and the client API address of `seat`.
fn addresses(client: &Client, seat: &Seat) -> (String, String) {
    let Seat { peer, api, .. } = with_addresses(&client.trust(), seat);
    (peer, api)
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
    addresses::warn(context, peer.as_deref(), api.as_deref()).await;
    Council::meet_urgently(context).await?.decide(AccessChange::SetMemberAddress { member, peer, api }).await
}

fn bad_address(option: &str, address: &str, fault: impl Into<String>) -> Failure {
    Failure::input(format!("{option} {} cannot be used", word(address)), fault)
        .fix("write addresses like these: --peer 10.0.0.5:7238 --api https://10.0.0.5:7238")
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
    super::reopened_stores::check_replaceable(dir)?;
    if !quorate_node::is_initialised(dir) && dir.join("META.toml").try_exists().is_ok() {
        return Err(Failure::new(ErrorCode::Io)
            .what(format!("{} is not initialised", dir.display()))
            .why("the members admit a node together with its data directory")
            .fix("for a node that joins: quorate node init --dir DIR --join")
            .fix("for a member that has lost its disk: quorate node recover --dir DIR"));
    }
    quorate_node::store_at(dir).map_err(|error| Failure::new(error.code()).what(error.to_string()))
}

/// Approves `proposal`, a change of members that is pending after block `height`. `is_last` says
/// that this approval would decide it.
pub(super) async fn approve(
    context: &Context,
    (client, height): (&Client, u64),
    (proposal, change, is_last): (TransactionId, &Change, bool),
    ready: Option<&str>,
    approval: Approval,
) -> Result {
    let known = client.access().since(height).membership().await?;
    let seating = Seating::new(client, known.newest());
    let client = &match is_last {
        true => {
            check_quorum(context, client, &known, change).await?;
            pair::before_last_approval(context, client, seating, change).await?
        }
        false => client.clone(),
    };
    let given = ready.filter(|_| change.add.is_some()).map(ready::from_text).transpose()?;
    let ready = ready::of_joiner(context, given)?;
    let sent = submit_call(context, client.access().send_approval(proposal, change, &ready)).await;
    let done = sent.map_err(|failure| match failure.is_refusal(Refusal::NotReady) {
        true => failure.fix(
            "the node's statement that it is ready is too old: approve again. If you passed it with \
             --ready, get a new one: quorate member ready --dir DIR",
        ),
        false => failure,
    })?;
    report(context, client, (proposal, &done), (seating, change), Some(approval)).await
}

/// Withdraws `proposal`, whatever kind of change it contains. Returns the block that did so.
pub(super) async fn withdraw(context: &Context, client: &Client, proposal: TransactionId) -> Result<u64> {
    Ok(submit_call(context, client.access().withdraw(proposal)).await?.verified.height.get())
}

pub(super) const DOCUMENTS: &[Schema] = &[
    MEMBER_APPROVE.schema(),
    MEMBER_LIST.schema(),
    MEMBER_PROMOTE.schema(),
    MEMBER_PROPOSE.schema(),
    MEMBER_READY.schema(),
    MEMBER_REQUEST.schema(),
    MEMBER_WITHDRAW.schema(),
];
