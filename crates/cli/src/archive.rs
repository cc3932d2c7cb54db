//! Shows the way to the blocks of the ledger that a reopened ledger continues. They stay in the old
//! members' sealed data directories, the archives (O1).

use crate::context::Context;
use crate::failure::Failure;
use crate::names::words;
use crate::output::time;
use quorate_client::{Client, ErrorCode, v1};
use quorate_ledger::reopen::GAP;
use quorate_types::{LedgerId, TransactionId};
use serde::Serialize;
use utoipa::ToSchema;

/// Where a node listens on a sealed data directory, unless it is told otherwise.
pub(crate) const ARCHIVE_ADDRESS: &str = "127.0.0.1:7239";

/// The ledger from whose last state the present one was reopened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Predecessor {
    ledger: LedgerId,
    /// The old ledger's last block.
    end: u64,
    /// The present ledger's first block.
    opening: u64,
}

/// The ledger that this one continues.
#[derive(Serialize, ToSchema)]
pub(crate) struct PredecessorDocument {
    ledger: String,
    end_height: u64,
    opening_height: u64,
}

impl Predecessor {
    /// The predecessor that `weak` of the `statuses` name, or all of them if there are fewer. No proof
    /// covers it, so one gateway's word does not count against the others.
    pub(crate) fn agreed<'s>(statuses: impl Iterator<Item = &'s v1::Status>, weak: usize) -> Option<Self> {
        let claims: Vec<Option<Self>> = statuses.map(Self::named_in).collect();
        let is_agreed = |claim: &Self| {
            claims.iter().filter(|other| **other == Some(*claim)).count() >= weak.min(claims.len())
        };
        claims.iter().flatten().copied().find(is_agreed)
    }

    fn named_in(status: &v1::Status) -> Option<Self> {
        let named = status.predecessor.as_ref()?;
        let ledger = LedgerId(named.ledger_id[..].try_into().ok()?);
        Some(Self { ledger, end: named.end_height, opening: named.opening_height })
    }

    /// Asks the gateways of `client`. Returns `None` for a ledger that began with its genesis.
    pub(crate) async fn of(client: &Client) -> Option<Self> {
        Self::agreed(statuses(client).await.iter(), client.trust().members().quorums().weak())
    }

    pub(crate) fn ledger(self) -> LedgerId {
        self.ledger
    }

    /// The old ledger's last block.
    pub(crate) fn end(self) -> u64 {
        self.end
    }

    /// The present ledger's first block.
    pub(crate) fn opening(self) -> u64 {
        self.opening
    }

    pub(crate) fn document(self) -> PredecessorDocument {
        PredecessorDocument {
            ledger: self.ledger.to_string(),
            end_height: self.end,
            opening_height: self.opening,
        }
    }

    pub(crate) fn text(self) -> String {
        format!(
            "this ledger was reopened: its block {} follows block {} of the ledger {}",
            self.opening, self.end, self.ledger
        )
    }

    /// How to run the present command against an archive, or against the original of a clone.
    pub(crate) fn way(self) -> String {
        // O5: only a clone opens without the gap.
        if self.opening.saturating_sub(self.end) < GAP {
            return format!(
                "this ledger is a clone that begins at block {}, and blocks up to {} are in the original: \
                 repeat this command with --genesis {} -e ADDRESS, for one of the original's nodes",
                self.opening, self.end, self.ledger
            );
        }
        format!(
            "this ledger was reopened at block {}, and blocks up to {} are in the archive: start an old node \
             with quorate node run --dir OLD, then repeat this command with --genesis {} -e http://{ARCHIVE_ADDRESS}",
            self.opening, self.end, self.ledger
        )
    }
}

/// What those gateways of `client` report that serve its ledger.
async fn statuses(client: &Client) -> Vec<v1::Status> {
    let answers = client.status().await.into_iter().filter_map(|(_, status)| status.ok());
    answers.filter(|status| status.ledger_id == client.trust().ledger().0).collect()
}

/// Rewords the `failure` to find the transaction `id`, if only archives answer. Waiting cannot help then.
pub(crate) async fn if_sealed(client: &Client, id: TransactionId, failure: Failure) -> Failure {
    let statuses = statuses(client).await;
    let last = statuses.iter().map(|status| status.certified).max();
    let Some(last) = last.filter(|_| statuses.iter().all(|status| status.sealed)) else { return failure };
    let blocks = match first_block(client).await {
        Some((first, since)) => format!("the certified blocks {first} to {last}, all since {}", time(since)),
        None => format!("no certified block after block {last}, and does not show its first one"),
    };
    failure
        .what("the ledger was sealed, and the transaction is not in the archive")
        .txid(id)
        .why(format!("the archive has {blocks}"))
        .only_fix(
            "sign the transaction anew, for the new ledger, only if no `later` line of the reopening's report \
             has it, and it was first signed after the archive's time",
        )
        .fix("if the report names another archive, ask that one first")
}

/// Whether every gateway answers, and says that its ledger is sealed.
pub(crate) async fn is_archive(client: &Client) -> bool {
    client.status().await.iter().all(|(_, status)| status.as_ref().is_ok_and(|status| status.sealed))
}

/// The height and the time of the oldest block that the gateways have.
async fn first_block(client: &Client) -> Option<(u64, u64)> {
    let block = match client.block(1).await {
        Ok(block) => block,
        Err(error) => client.block(error.first_kept()?).await.ok()?,
    };
    Some((block.header.height.get(), block.header.time.0))
}

/// Rewords a `failure` to read old topic entries, if gateways of a reopened ledger lack the file with
/// the entries from before the opening (O7). Only that file tells a node its predecessor.
pub(crate) async fn with_old_entries(client: &Client, failure: Failure) -> Failure {
    if failure.code != ErrorCode::Pruned {
        return failure;
    }
    let statuses = statuses(client).await;
    let is_reopened = statuses.iter().any(|status| status.predecessor.is_some() || status.executed >= GAP);
    let lacking = || statuses.iter().filter(|status| status.predecessor.is_none());
    if !is_reopened || lacking().next().is_none() {
        return failure;
    }
    failure
        .why(format!(
            "the entries from before the reopening are in the file reopened.redb, which is missing at {}",
            words(lacking().map(|status| status.node.as_str()))
        ))
        .fix("or wait until it has fetched that file; if no member has it, copy reopened.redb there from a backup")
}

/// Prints the way to the archive, if the ledger has one.
pub(crate) async fn note_way(context: &Context, client: &Client) {
    if let Some(predecessor) = Predecessor::of(client).await {
        context.output.note(predecessor.way());
    }
}

/// Adds the way to the archive to a `failure` that a block from before the opening can cause.
pub(crate) async fn with_way(client: &Client, failure: Failure) -> Failure {
    if ![ErrorCode::Pruned, ErrorCode::Unknown].contains(&failure.code) {
        return failure;
    }
    match Predecessor::of(client).await {
        Some(predecessor) => failure.with_default_fix().fix(predecessor.way()),
        None => failure,
    }
}

/// Applies [`with_way`] to the failure in `result`.
pub(crate) async fn or_way<T>(client: &Client, result: Result<T, impl Into<Failure>>) -> Result<T, Failure> {
    match result.map_err(Into::into) {
        Ok(value) => Ok(value),
        Err(failure) => Err(with_way(client, failure).await),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_gateway_cannot_invent_a_predecessor() {
        let naming = |id: Vec<u8>| v1::Status {
            predecessor: Some(v1::Predecessor { ledger_id: id, end_height: 7, opening_height: 128 }),
            ..v1::Status::default()
        };
        let (true_one, lie, silent) = (naming(vec![1; 32]), naming(vec![2; 32]), v1::Status::default());
        let agreed = |statuses: &[&v1::Status]| {
            Predecessor::agreed(statuses.iter().copied(), 2).map(|found| found.ledger)
        };
        assert_eq!(agreed(&[&lie, &silent, &silent]), None);
        assert_eq!(agreed(&[&lie, &true_one, &silent, &true_one]), Some(LedgerId([1; 32])));
        assert_eq!(agreed(&[&true_one]), Some(LedgerId([1; 32])));
        assert_eq!(agreed(&[&naming(vec![1; 31])]), None);
    }
}
