//! `quorate proposal`: lists, shows, approves and withdraws proposals of every kind.

mod raise;
mod show;

use super::member;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::addresses;
use crate::governance::council::Council;
use crate::governance::documents::{
    MEMBER_WITHDRAW, PROPOSAL_LIST, PROPOSAL_SHOW, PROPOSAL_WITHDRAW, Withdrawn,
};
use crate::governance::overrides::Risks;
use crate::governance::progress::{Approval, PROPOSAL_APPROVE};
use crate::governance::proposal::{Matter, Prefix, Proposal, look};
use crate::governance::raising::proposals;
use crate::governance::voters::Voters;
use crate::governance::wait::Wait;
use crate::governance::{as_operator, contracts, details, fate, outdated};
use crate::pages::Consistency;
use crate::schema::Schema;
use clap::Subcommand;
use quorate_client::Client;
use quorate_client::governance::Raises;
use quorate_types::contracts::ContractRefusal::{AlreadyPaused, NotPaused, OtherModule};
use quorate_types::{ErrorCode, Refusal};
use serde_json::Value;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// List the proposals that wait for approvals, and say which of them lack yours
    List {
        #[command(flatten)]
        consistency: Consistency,
    },
    /// Show everything that a proposal will change, who has approved it, and when it expires
    ///
    /// The answer comes from a proven state. With a whole id, the command also says what became of
    /// a proposal that is no longer pending.
    Show {
        /// Id of the proposal, or its first digits
        id: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Approve a change that another operator proposed
    ///
    /// An approval cannot be taken back, so read the proposal first with `proposal show`.
    #[command(
        after_help = "Example:\n  quorate proposal show 53c68f2d\n  quorate proposal approve ID --key \
                      operator.pem --wait"
    )]
    Approve {
        /// Id of the proposal, or at least its first 32 digits
        id: String,
        /// Statement that `member ready` printed on a new member's machine. By default, the command
        /// fetches the statement from the new member's client API
        #[arg(long, value_name = "TEXT")]
        ready: Option<String>,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        risks: Risks,
    },
    /// Take back a change that you proposed
    Withdraw {
        /// Id of the proposal, or its first digits
        id: String,
    },
}

/// The group whose `approve` or `withdraw` the user called. The groups differ only in their output.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Group {
    Proposal,
    MemberOrOperator,
}

pub(crate) async fn run(context: &Context, command: Command) -> Result {
    match command {
        Command::List { consistency } => show::list(context, &consistency).await,
        Command::Show { id, wait } => show::one(&wait.onto(context), &id).await,
        Command::Approve { id, ready, wait, risks } => {
            approve(&risks.onto(wait.onto(context)), &id, ready.as_deref(), Group::Proposal).await
        }
        Command::Withdraw { id } => withdraw(context, &id, Group::Proposal).await,
    }
}

/// A pending proposal, and what a command needs to act on it.
struct Found {
    client: Client,
    /// The block whose state holds the proposal.
    height: u64,
    proposal: Proposal,
    voters: Voters,
    /// `Some` if the proposal is a raise of the rules.
    raises: Option<Raises>,
}

const FOUND: &str = "a raise is found among the raises";

/// Connects as an operator, and finds the pending proposal with the id `prefix`. With `even_withdrawn`,
/// also finds a raise that is withdrawn, which too few members may know.
async fn find(context: &Context, prefix: &Prefix, even_withdrawn: bool) -> Result<Found> {
    let context = &as_operator(context);
    let client = context.client(None).await?;
    let height = client.access().newest().await?.height;
    let id = prefix.resolve(context, &client, client.access().since(height)).await?;
    let now = look(&client, id, height).await?;
    let raises = if now.stored.is_none() { proposals::if_any(context, &client).await? } else { None };
    let raise = match raises.as_ref().and_then(|raises| fate::of_raise(raises, id)) {
        Some((_, Some(ended))) if !(even_withdrawn && matches!(ended.fate, fate::Fate::RaiseWithdrawn)) => {
            return Err(ended.failure(format!("the proposal {id} is not pending")));
        }
        raise => raise.map(|(proposal, _)| proposal),
    };
    let Some(proposal) = now.pending(&client).cloned().or(raise) else {
        return Err(match fate::of_id(context, &client, id, &now).await {
            Ok(ended) => ended.failure(format!("the proposal {id} is not pending")),
            Err(failure) if failure.code == ErrorCode::NotFound => failure.recoded(ErrorCode::ChangeRefused),
            Err(failure) => failure,
        });
    };
    let access = client.access().since(now.height);
    let voters = Voters::proven(&client, access, std::slice::from_ref(&proposal)).await?;
    Ok(Found { client, height: now.height, proposal, voters, raises })
}

/// Prints what the proposal `id` changes, and approves it.
pub(super) async fn approve(context: &Context, id: &str, ready: Option<&str>, group: Group) -> Result {
    let Found { client, height, proposal, voters, raises } =
        find(context, &Prefix::read_to_approve(id)?, false).await?;
    let details = details::of((&client, height), &voters, &proposal, true).await?;
    let approval = Approval {
        kind: proposal.kind(),
        changes: show::documents(&details),
        is_generic: group == Group::Proposal,
    };
    if !context.output.is_json() {
        let (id, by) = (proposal.id, voters.named(&proposal.proposer));
        let text = format!("approving {id}, proposed by {by}\n{}", show::changes(&details));
        match group {
            Group::Proposal => context.output.data(&Value::Null, || text),
            Group::MemberOrOperator => context.output.note(text),
        }
    }
    outdated::check(&client, height, &proposal, &voters).await?;
    let is_last = voters.count(&proposal) + 1 >= usize::from(voters.need);
    // The ledger judges only the last approval, and would take any other in vain.
    if let Some(obstacle) = details.iter().find_map(|detail| detail.obstacle.as_ref()).filter(|_| !is_last) {
        return Err(impossible(Failure::new(ErrorCode::ChangeRefused).why(obstacle), &proposal, &voters));
    }
    let approved = match &proposal.matter {
        Matter::Raise(_) => {
            raise::approve(context, (raises.expect(FOUND), proposal.id), &voters, approval).await
        }
        Matter::Members(change) => {
            addresses::warn(context, addresses::joiners_peer(change), None).await;
            member::approve(context, (&client, height), (proposal.id, change, is_last), ready, approval).await
        }
        Matter::Access(changes) => {
            addresses::warn_of_moves(context, changes).await;
            contracts::check_proposed(client.access().since(height), changes).await?;
            let council = Council::of(context, client.clone(), client.access().since(height)).await?;
            council.approve(&proposal, &voters, approval).await
        }
    };
    approved.map_err(|failure| with_way_out(failure, &proposal, &voters))
}

/// Withdraws the operator's own proposal `id`.
pub(super) async fn withdraw(context: &Context, id: &str, group: Group) -> Result {
    let Found { client, height, proposal, voters, raises } = find(context, &Prefix::read(id)?, true).await?;
    let withdrawn = match proposal.matter {
        Matter::Raise(_) => {
            proposals::withdraw(context, raises.expect(FOUND), proposal.id, &as_operator(context).own_key()?)
                .await
                .map(|()| height)
        }
        Matter::Members(_) | Matter::Access(_) => member::withdraw(context, &client, proposal.id).await,
    };
    let height = withdrawn.map_err(|failure| with_way_out(failure, &proposal, &voters))?;
    let (id, words) = (proposal.id.to_string(), voters.words(&proposal));
    let kind = if group == Group::Proposal { PROPOSAL_WITHDRAW } else { MEMBER_WITHDRAW };
    let document = kind.of(&Withdrawn { proposal: id.clone(), height, change: words.clone() });
    context.output.data(&document, || format!("withdrawn {id}: {words}"));
    Ok(())
}

fn impossible(failure: Failure, proposal: &Proposal, voters: &Voters) -> Failure {
    failure
        .what("the proposal cannot be carried out as the ledger stands, so this approval does not count")
        .fix(voters.way_out(proposal))
        .fix("then propose what is still wanted")
}

/// If the ledger has refused to approve or withdraw `proposal`, says who can do what about it.
fn with_way_out(failure: Failure, proposal: &Proposal, voters: &Voters) -> Failure {
    let id = proposal.id;
    let Some(code) = failure.refusal else { return failure };
    match Refusal::from_code(code) {
        Some(Refusal::Contract(OtherModule | AlreadyPaused | NotPaused)) => {
            impossible(failure, proposal, voters)
        }
        None | Some(Refusal::NotReady | Refusal::Contract(_)) => failure,
        Some(Refusal::AlreadyApproved) => {
            let failure =
                failure.what(format!("the proposal has {}, and yours is one", voters.progress(proposal)));
            voters.next_steps(proposal).into_iter().fold(failure, Failure::fix)
        }
        Some(Refusal::NotTheProposer) => failure.fix(voters.way_out(proposal)),
        Some(Refusal::NoSuchProposal) => {
            failure.fix(format!("see what became of it: quorate proposal show {id}"))
        }
        Some(Refusal::ChangePending) => {
            failure.fix("approve again once the next epoch has begun; to see when: quorate member list")
        }
        Some(Refusal::NotAnOperator) => failure
            .fix("sign with the key of an operator: --key FILE")
            .fix(format!("if you did, see which key in the proposal has left: quorate proposal show {id}")),
        Some(_) => impossible(failure, proposal, voters),
    }
}

pub(super) const DOCUMENTS: &[Schema] =
    &[PROPOSAL_APPROVE.schema(), PROPOSAL_LIST.schema(), PROPOSAL_SHOW.schema(), PROPOSAL_WITHDRAW.schema()];
