//! `quorate member list`: shows the members and the proposed changes.

use super::documents::{MEMBER_LIST, MemberList};
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::documents::{COMPLETENESS, ProposalEntry};
use crate::governance::proposal::{Matter, Proposal, with_other_kinds};
use crate::governance::seats::SeatingWords;
use crate::governance::voters::Voters;
use crate::governance::{seats, unproven_of, wait};
use crate::key_names::KeyNames;
use crate::names::{word, words};
use crate::pages::Consistency;
use crate::schema::Hash;
use quorate_client::governance::{Seating, with_addresses};
use quorate_client::{Client, ClientError, Evidence, Membership};
use quorate_crypto::public_key_to_text;
use quorate_types::{ErrorCode, Pending, Seat, TransactionId};

async fn membership(client: &Client, consistency: &Consistency) -> Result<Membership, ClientError> {
    if consistency.is_local() {
        return client.access().membership().await;
    }
    match async { client.access().since(client.current_height().await?).membership().await }.await {
        // A private ledger proves nothing to a stranger, but its members are public. A gateway that first refuses
        // and then proves has chosen the block.
        Err(denied @ ClientError::MayNotRead(_)) => {
            let known = client.access().membership().await?;
            if known.evidence == Evidence::Proof { Err(denied) } else { Ok(known) }
        }
        known => known,
    }
}

pub(super) async fn run(context: &Context, consistency: &Consistency) -> Result {
    let client = context.client(None).await?;
    let mut known = membership(&client, consistency).await.map_err(|error| consistency.failure(error))?;
    let evidence = match known.evidence {
        Evidence::Proof => "proof",
        Evidence::Agreement => "agreement",
        _ => {
            return Err(Failure::new(ErrorCode::NoQuorum)
                .what("the list of members cannot be confirmed")
                .why("it has no proof, and fewer than f + 1 gateways report the same one")
                .fix("name more gateways with --endpoint; on a private ledger, a registered key does too: --key FILE")
                .fix("to see the members as the gateways report them: quorate status"));
        }
    };
    let trust = client.trust();
    known.set.seats = known.set.seats.iter().map(|seat| with_addresses(&trust, seat)).collect();
    let as_proposal = |(id, pending): &(TransactionId, Pending)| Proposal::of_members(*id, pending.clone());
    known.proposals.retain(|one| !as_proposal(one).has_expired(&client));
    let proposals: Vec<Proposal> = known.proposals.iter().map(as_proposal).collect();
    let (voters, others) =
        tokio::join!(voters(&client, &known, &proposals), others(context, &client, &known));
    let voters = voters?;
    let unproven = unproven_of(&known).or(voters.unproven()).or(others.is_none().then_some(COMPLETENESS));
    let others = others.unwrap_or_default();
    let entry = |((_, Pending { change, .. }), proposal): (&(_, Pending), &Proposal)| ProposalEntry {
        remove: Some(change.remove.clone()),
        add: Some(change.add.as_ref().map(|joiner| joiner.name.clone())),
        faults: Some(change.faults),
        joiner: Some(seats::joiner_document(change)),
        ..voters.describe(proposal)
    };
    let arithmetic = Seating::new(&client, &known.set).arithmetic();
    let document = MEMBER_LIST.of(&MemberList {
        epoch: known.epoch,
        height: known.height.get(),
        faults: known.set.faults,
        arithmetic: arithmetic.clone(),
        approvals_needed: known.approvals,
        members: known.set.seats.iter().map(seats::document).collect(),
        epoch_ends_after: known.next.as_ref().map(|next| next.after.get()),
        evidence,
        proposals: known.proposals.iter().zip(&proposals).map(entry).collect(),
        other_proposals: others.iter().map(Hash::of).collect(),
        unproven,
    });
    context.output.data(&document, || {
        let mut lines = members(&known, &arithmetic);
        lines.extend(
            proposals
                .iter()
                .map(|proposal| voters.entry(proposal, Some(Seating::new(&client, known.newest())))),
        );
        match others.len() {
            0 => {}
            1 => lines.push("1 proposal of another kind is pending: quorate proposal list".to_owned()),
            more => lines.push(format!("{more} proposals of other kinds are pending: quorate proposal list")),
        }
        lines.join("\n")
    });
    if consistency.is_local() {
        context
            .output
            .note(format!("local: the members at block {}, which may not be the newest", known.height));
    }
    if unproven == Some(COMPLETENESS) {
        context.output.note("a proposal may be missing: too few members have signed the list");
    }
    Ok(())
}

/// Reads the operators, if there is a proposal to count. A stranger on a private ledger cannot, and
/// knows only the names in the genesis.
async fn voters(client: &Client, known: &Membership, proposals: &[Proposal]) -> Result<Voters> {
    if !proposals.is_empty() && known.evidence == Evidence::Proof {
        return Voters::proven(client, client.access().since(known.height.get()), proposals).await;
    }
    let names = KeyNames::in_genesis(&client.trust(), proposals.iter().flat_map(Proposal::keys));
    Ok(Voters::new(known.approvals, Vec::new(), names))
}

/// The pending proposals that change no member. `None` if they cannot be read.
async fn others(context: &Context, client: &Client, known: &Membership) -> Option<Vec<TransactionId>> {
    if known.evidence != Evidence::Proof {
        return None;
    }
    let access = client.access().since(known.height.get()).without_retries();
    let all =
        with_other_kinds(context, (client, access), access.proposals().await.ok()?, known).await.ok()?;
    Some(all.iter().filter(|one| !matches!(one.matter, Matter::Members(_))).map(|one| one.id).collect())
}

fn members(known: &Membership, arithmetic: &str) -> Vec<String> {
    let mut lines =
        vec![format!("epoch {}, which began after block {}: {arithmetic}", known.epoch, known.set.after)];
    for Seat { member, peer, api } in &known.set.seats {
        let (name, vote) = (word(&member.name), public_key_to_text(&member.vote));
        lines.push(format!("{name:<12} {vote}  {}  {}", word(peer), word(api)));
    }
    if let Some(next) = &known.next {
        let names = words(next.seats.iter().map(|seat| seat.member.name.as_str()));
        let left = wait::in_blocks(next.after.get().saturating_sub(known.height.get()));
        lines.push(format!("from block {} on: {names}\n  the next epoch begins {left}", next.after.next()));
    }
    lines
}
