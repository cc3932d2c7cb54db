//! `quorate member list`: shows the members and the proposed changes, as one gateway reports them.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::names::{word, words};
use quorate_client::{Client, v1};
use quorate_crypto::public_key_to_text;
use quorate_types::{Change, ErrorCode, MemberSet, Pending, PublicKey, Quorums, Seat, Seq, TransactionId};
use serde_json::{Value, json};

/// The members and the proposed membership changes, as one gateway reports them. The report comes
/// without a proof. A command that acts on a false report does no harm, because the ledger itself
/// validates every change that the command submits.
pub(super) struct KnownMembers {
    pub(super) epoch: u64,
    pub(super) height: Seq,
    pub(super) set: MemberSet,
    pub(super) next: Option<MemberSet>,
    pub(super) approvals: u32,
    pub(super) proposals: Vec<(TransactionId, Pending)>,
}

impl KnownMembers {
    pub(super) async fn ask(client: &Client) -> Result<Self> {
        let found = client.members().await?;
        let bad = || {
            Failure::new(ErrorCode::Unreachable)
                .what("a gateway's list of members cannot be read")
                .why("the gateway is faulty, or runs another version of the program")
                .fix("ask another gateway: --endpoint HOST:PORT")
        };
        let set = |bytes: &[u8]| MemberSet::from_bytes(bytes).map_err(|_| bad());
        let proposal = |wire: &v1::Proposal| {
            let id = wire.id[..].try_into().map_err(|_| bad())?;
            Ok((TransactionId(id), Pending::from_bytes(&wire.pending).map_err(|_| bad())?))
        };
        Ok(Self {
            epoch: found.epoch,
            height: Seq::new(found.height),
            set: set(&found.members)?,
            next: Some(&found.next_members)
                .filter(|bytes| !bytes.is_empty())
                .map(|bytes| set(bytes))
                .transpose()?,
            approvals: found.approvals,
            proposals: found.proposals.iter().map(proposal).collect::<Result<_>>()?,
        })
    }

    pub(super) fn seat(&self, vote: &PublicKey) -> Option<&Seat> {
        self.set.seats.iter().find(|seat| seat.member.vote == *vote)
    }

    /// How many members there are after `change`.
    pub(super) fn count_after(&self, change: &Change) -> usize {
        self.set.seats.len() + usize::from(change.add.is_some()) - usize::from(change.remove.is_some())
    }
}

/// Describes the quorum size for `n` members that tolerate `faults` faulty members.
pub(super) fn arithmetic(n: usize, faults: u16) -> String {
    let n = u16::try_from(n).unwrap_or(u16::MAX);
    Quorums::declared(n, faults).map_or_else(|error| error.to_string(), |quorums| quorums.explain())
}

pub(super) async fn run(context: &Context) -> Result {
    let client = context.client(None).await?;
    let known = KnownMembers::ask(&client).await?;
    let seat = |seat: &Seat| {
        json!({
            "name": seat.member.name, "vote": public_key_to_text(&seat.member.vote),
            "transport": public_key_to_text(&seat.member.transport),
            "store": seat.member.store.map(|store| store.to_string()), "peer": seat.peer, "api": seat.api,
        })
    };
    let proposals: Vec<Value> = known
        .proposals
        .iter()
        .map(|(id, pending)| {
            json!({
                "id": id.to_string(), "remove": pending.change.remove,
                "add": pending.change.add.as_ref().map(|joiner| joiner.name.clone()),
                "faults": pending.change.faults, "approvals": pending.approvals.len(), "until_ms": pending.until.0,
            })
        })
        .collect();
    let arithmetic = arithmetic(known.set.seats.len(), known.set.faults);
    let document = json!({
        "schema": "quorate.member.list.v1", "epoch": known.epoch, "height": known.height.get(),
        "faults": known.set.faults, "arithmetic": arithmetic, "approvals_needed": known.approvals,
        "members": known.set.seats.iter().map(seat).collect::<Vec<_>>(),
        "epoch_ends_after": known.next.as_ref().map(|next| next.after.get()), "proposals": proposals,
    });
    context.output.data(&document, || text(&known, &arithmetic));
    Ok(())
}

fn text(known: &KnownMembers, arithmetic: &str) -> String {
    let mut lines =
        vec![format!("epoch {}, which began after block {}: {arithmetic}", known.epoch, known.set.after)];
    for Seat { member, .. } in &known.set.seats {
        lines.push(format!("{:<12} {}", word(&member.name), public_key_to_text(&member.vote)));
    }
    if let Some(next) = &known.next {
        let names = words(next.seats.iter().map(|seat| seat.member.name.as_str()));
        lines.push(format!("from block {} on: {names}", next.after.next()));
    }
    for (id, pending) in &known.proposals {
        let (have, need) = (pending.approvals.len(), known.approvals);
        lines.push(format!(
            "proposed {id}: {}, approved by {have} of {need} operators",
            in_words(&pending.change)
        ));
    }
    lines.join("\n")
}

pub(super) fn in_words(change: &Change) -> String {
    let joiner = change.add.as_ref().map(|joiner| word(&joiner.name));
    match (change.remove.as_deref().map(word), joiner) {
        (Some(name), Some(joiner)) if name == joiner => format!("{name} gets other keys"),
        (Some(name), Some(joiner)) => format!("{joiner} takes the place of {name}"),
        (Some(name), None) => format!("{name} leaves"),
        (None, Some(joiner)) => format!("{joiner} joins"),
        (None, None) => "nothing changes".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Operators approve a change after reading its description, such as "eve leaves". So a crafted
    /// member name, such as "eve joins, dave", must not make the description mean something else.
    #[test]
    fn the_name_of_a_member_cannot_add_to_the_sentence() {
        let leaves = |name: &str| in_words(&Change { remove: Some(name.to_owned()), add: None, faults: 1 });
        assert_eq!(leaves("eve"), "eve leaves");
        assert_eq!(leaves("eve joins, dave"), r#""eve joins, dave" leaves"#);
        assert_eq!(leaves("eve\u{1b}[1A"), r#""eve\u001b[1A" leaves"#);
    }
}
