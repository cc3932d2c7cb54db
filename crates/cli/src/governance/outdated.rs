//! Finds the later decisions that a waiting proposal would undo (G6).

use super::proposal::{Matter, Proposal, prove};
use super::voters::Voters;
use crate::failure::{Failure, Result};
use crate::names::word;
use quorate_client::governance::{ChangeError, Seating};
use quorate_client::{Client, Membership, Outcome};
use quorate_crypto::public_key_to_text;
use quorate_types::decisions::{Subject, height_in, outdates, proposed_key};
use quorate_types::{Change, Epoch, ErrorCode, MemberSet, StateKey, TransactionId};
use std::time::Duration;

/// How many leaves one proof covers.
const AT_ONCE: usize = 64;

pub(crate) enum Outdated {
    /// The ledger will refuse the last approval, for this reason.
    Refused(String),
    /// The ledger would carry the proposal out with these effects, so the commands do not approve it.
    Undoes(Vec<String>),
}

/// Compares the proposal `id` with proven states at `height` or later.
pub(crate) async fn find(
    client: &Client,
    height: u64,
    id: TransactionId,
    matter: &Matter,
) -> Result<Option<Outdated>> {
    let subjects = Vec::from_iter(match matter {
        Matter::Members(change) => Subject::behind_members(change),
        Matter::Access(changes) => Subject::behind(changes),
        Matter::Raise(_) => return Ok(None),
    });
    let mut proposed = None;
    for some in subjects.chunks(AT_ONCE - 3) {
        let raw = Vec::from_iter([proposed_key(&id)].into_iter().chain(some.iter().map(Subject::key)));
        let mut keys = vec![StateKey::Proposal(id), StateKey::AccessProposal(id)];
        keys.extend(raw.iter().map(|key| StateKey::Of("", &key[StateKey::OWN.len()..])));
        let read = prove(client, &keys, height).await?;
        // The proposal may have just been carried out, and then the last decision is its own.
        if read.leaf(0).or(read.leaf(1)).is_none() {
            return Ok(None);
        }
        proposed = height_in(read.leaf(2));
        for (at, subject) in (3..).zip(some) {
            if let Some(block) = height_in(read.leaf(at)).filter(|decided| outdates(*decided, proposed)) {
                let why = format!("a later decision has set {} (block {block})", in_words(subject));
                return Ok(Some(Outdated::Refused(why)));
            }
        }
    }
    let Matter::Members(change) = matter else { return Ok(None) };
    let known = client.access().since(height).membership().await?;
    if proposed.is_some() {
        return match client.access().check_faults(&known, id, change).await {
            Err(outgrown @ ChangeError::Outgrown { .. }) => {
                Ok(Some(Outdated::Undoes(vec![outgrown.to_string()])))
            }
            checked => Ok(checked.map(|()| None)?),
        };
    }
    // The proposal was made under rules that record no decisions.
    let mut undone = moves_undone(client, known.newest(), change);
    undone.extend(epochs_undone(client, &known, id, change).await?);
    Ok((!undone.is_empty()).then_some(Outdated::Undoes(undone)))
}

/// Whether `id` is out of date, so that the same change may be proposed again.
pub(crate) async fn is_refused(
    client: &Client,
    height: u64,
    id: TransactionId,
    matter: &Matter,
) -> Result<bool> {
    Ok(find(client, height, id, matter).await?.is_some())
}

/// Fails if an approval of `proposal` would be in vain, or would help to undo a later decision.
pub(crate) async fn check(client: &Client, height: u64, proposal: &Proposal, voters: &Voters) -> Result {
    let failure = Failure::new(ErrorCode::ChangeRefused)
        .what("the proposal is out of date")
        .fix("if the change is still wanted, propose it again")
        .fix(voters.way_out(proposal));
    match find(client, height, proposal.id, &proposal.matter).await? {
        Some(Outdated::Refused(why)) => Err(failure.why(why)),
        Some(Outdated::Undoes(all)) => Err(failure.why(all.join("; "))),
        None => Ok(()),
    }
}

fn in_words(subject: &Subject<'_>) -> String {
    match subject {
        Subject::Seat(member) => format!("the seat of {}", word(member)),
        Subject::Peer(member) => format!("the peer address of {}", word(member)),
        Subject::Api(member) => format!("the client API of {}", word(member)),
        Subject::Faults => "the number of tolerated faults".to_owned(),
        Subject::Approvals => "the operators or the number of approvals".to_owned(),
        Subject::Registry => "who may read and write".to_owned(),
        Subject::ViewTimeouts => "the view timeouts".to_owned(),
        Subject::Budget(role) => format!("the budget of the role {}", word(role)),
        Subject::Freeze(key) => format!("whether {} is frozen", public_key_to_text(key)),
        _ => "one of its values".to_owned(),
    }
}

/// The addresses that `change` would take from a node that keeps its seat. Neither a rotation nor a
/// promotion is made to move a node.
pub(crate) fn moves_undone(client: &Client, set: &MemberSet, change: &Change) -> Vec<String> {
    let Some(joiner) = &change.add else { return Vec::new() };
    let Some(seat) = set.seats.iter().find(|seat| seat.member.name == joiner.name) else { return Vec::new() };
    let is_other_node = seat.member.store.is_some_and(|store| store != joiner.store);
    if is_other_node && !Seating::new(client, set).is_promotion(change) {
        return Vec::new();
    }
    let name = &joiner.name;
    [(Subject::Peer(name), &seat.peer, &joiner.peer), (Subject::Api(name), &seat.api, &joiner.api)]
        .into_iter()
        // The state has no address of a founder that has never moved.
        .filter(|(_, now, then)| !now.is_empty() && now != then)
        .map(|(what, now, then)| {
            format!("it sets {} from {} back to {}", in_words(&what), word(now), word(then))
        })
        .collect()
}

/// What `change` would undo of the epochs that have begun, or were decided, since its proposal.
async fn epochs_undone(
    client: &Client,
    known: &Membership,
    id: TransactionId,
    change: &Change,
) -> Result<Vec<String>> {
    let (now, newest) = (known.newest(), known.epoch + u64::from(known.next.is_some()));
    // The gateways may have pruned the proposal's block. Then any earlier epoch can be the proposal's.
    let proposed = match client.outcome(id, Duration::ZERO).await {
        Ok(Outcome::Committed(done)) => Some(done.verified.height),
        _ => None,
    };
    let is_older = |set: &MemberSet| proposed.is_some_and(|height| set.after < height);
    if newest == 0 || is_older(now) {
        return Ok(Vec::new());
    }
    let keys = Vec::from_iter((0..newest).rev().take(AT_ONCE).map(|at| StateKey::MemberSet(Epoch::new(at))));
    let read = prove(client, &keys, known.height.get()).await?;
    let mut sets =
        Vec::from_iter((0..keys.len()).filter_map(|at| MemberSet::from_bytes(read.leaf(at)?).ok()));
    sets.truncate(sets.iter().position(is_older).map_or(sets.len(), |own| own + 1));

    let mut undone = Vec::new();
    if change.faults != now.faults && sets.iter().any(|set| set.faults == change.faults) {
        undone.push(format!("it sets f from {} back to {}", now.faults, change.faults));
    }
    let possible = Seating::new(client, now).faults_with_newcomer();
    let has_grown = proposed.is_some() && sets.last().is_some_and(|then| then.seats.len() < now.seats.len());
    if has_grown && change.remove.is_none() && change.faults < possible {
        undone.push(ChangeError::Outgrown { faults: change.faults, possible }.to_string());
    }
    if let (Some(name), Some(then), Some(_)) = (&change.remove, sets.last(), proposed) {
        let key_in =
            |set: &MemberSet| Some(set.seats.iter().find(|seat| seat.member.name == *name)?.member.vote);
        if key_in(now).is_some() && key_in(now) != key_in(then) {
            undone.push(format!(
                "it takes the seat of {} from keys that got it after the proposal",
                word(name)
            ));
        }
    }
    Ok(undone)
}
