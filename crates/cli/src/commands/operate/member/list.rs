//! `quorate member list`: shows the members and the proposed changes.

use crate::context::Context;
use crate::failure::Result;
use crate::governance::council::persons_of;
use crate::names::{word, words};
use quorate_client::{Client, Evidence, Membership, OperatorKey};
use quorate_crypto::public_key_to_text;
use quorate_types::{Change, MemberSet, Pending, Quorums, Seat};
use serde_json::{Value, json};

/// Describes the quorum size of the members `set` after `change`.
pub(super) fn arithmetic_after(set: &MemberSet, change: &Change) -> String {
    let joined = set.seats.len() + usize::from(change.add.is_some());
    arithmetic(joined.saturating_sub(usize::from(change.remove.is_some())), change.faults)
}

/// Counts the approvals of proposals as the ledger does: each person once, and no removed key (A4).
pub(super) struct Tally(Option<Vec<OperatorKey>>);

impl Tally {
    /// Reads the operators, if there is a proposal to count.
    pub(super) async fn of(client: &Client, known: &Membership) -> Self {
        if known.proposals.is_empty() || known.evidence != Evidence::Proof {
            return Self(None);
        }
        Self(client.access().since(known.height.get()).operators().await.ok())
    }

    /// Counts keys instead of persons if the operators are unknown, as they are to a stranger on a
    /// private ledger.
    pub(super) fn count(&self, pending: &Pending) -> usize {
        self.0.as_ref().map_or(pending.approvals.len(), |operators| persons_of(operators, &pending.approvals))
    }
}

/// Describes the quorum size for `n` members that tolerate `faults` faulty members.
fn arithmetic(n: usize, faults: u16) -> String {
    let n = u16::try_from(n).unwrap_or(u16::MAX);
    Quorums::declared(n, faults).map_or_else(|error| error.to_string(), |quorums| quorums.explain())
}

pub(super) async fn run(context: &Context) -> Result {
    let client = context.client(None).await?;
    let known = client.access().membership().await?;
    let tally = Tally::of(&client, &known).await;
    let evidence = match known.evidence {
        Evidence::Proof => "proof",
        Evidence::Agreement => "agreement",
        _ => {
            context.output.note(
                "warning: this list is the word of one gateway; before you approve anything, list again \
                 with your key (--key FILE) or with more gateways",
            );
            "hearsay"
        }
    };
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
                "faults": pending.change.faults, "approvals": tally.count(pending), "until_ms": pending.until.0,
                "joiner": joiner_document(&pending.change), "proposer": public_key_to_text(&pending.proposer),
            })
        })
        .collect();
    let arithmetic = arithmetic(known.set.seats.len(), known.set.faults);
    let document = json!({
        "schema": "quorate.member.list.v1", "epoch": known.epoch, "height": known.height.get(),
        "faults": known.set.faults, "arithmetic": arithmetic, "approvals_needed": known.approvals,
        "members": known.set.seats.iter().map(seat).collect::<Vec<_>>(),
        "epoch_ends_after": known.next.as_ref().map(|next| next.after.get()), "proposals": proposals,
        "evidence": evidence,
    });
    context.output.data(&document, || text(&known, &tally, &arithmetic));
    Ok(())
}

fn text(known: &Membership, tally: &Tally, arithmetic: &str) -> String {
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
        let (have, need) = (tally.count(pending), known.approvals);
        lines.push(format!(
            "proposed {id}: {}, approved by {have} of {need} operators{}\n  then {}",
            in_words(&pending.change),
            joiner_lines(&pending.change),
            arithmetic_after(&known.set, &pending.change)
        ));
    }
    lines.join("\n")
}

/// Describes the keys and addresses that `change` gives a seat to. Only these tell a member's own
/// rotation from a takeover of its seat. Each line begins with a line break.
pub(super) fn joiner_lines(change: &Change) -> String {
    let Some(joiner) = &change.add else { return String::new() };
    let lines = [
        ("vote key", public_key_to_text(&joiner.vote)),
        ("transport key", public_key_to_text(&joiner.transport)),
        ("data directory", joiner.store.to_string()),
        ("peer address", word(&joiner.peer)),
        ("client API", word(&joiner.api)),
    ];
    lines.iter().map(|(what, value)| format!("\n  {what:<15} {value}")).collect()
}

/// The JSON form of [`joiner_lines`].
pub(super) fn joiner_document(change: &Change) -> Value {
    change.add.as_ref().map_or(Value::Null, |joiner| {
        json!({
            "name": joiner.name, "vote": public_key_to_text(&joiner.vote),
            "transport": public_key_to_text(&joiner.transport), "store": joiner.store.to_string(),
            "peer": joiner.peer, "api": joiner.api,
        })
    })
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
