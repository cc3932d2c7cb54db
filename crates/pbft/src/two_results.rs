//! Finds blocks for which replicas computed different results, by comparing their ATTESTs (K4, M8).

use crate::attestation::Tally;
use crate::outbox::{Outbox, Report};
use crate::replica::Replica;
use quorate_crypto::Signer;
use quorate_types::{Digest, ReplicaId, Seq};
use std::collections::BTreeMap;

/// A block for which honest replicas computed different results.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TwoResults {
    pub seq: Seq,
    /// The members that attested the block, grouped by result. The groups are sorted by their first
    /// member.
    pub sides: Vec<Vec<ReplicaId>>,
}

/// Groups the members in `tally` by the result that they attested. Returns the groups only if at
/// least two of them have `weak` or more members. `weak` is f + 1, so each of these groups has an
/// honest member.
fn sides(tally: &Tally, weak: usize) -> Option<Vec<Vec<ReplicaId>>> {
    let mut headers = tally.values().map(|(header, _)| header);
    let first = headers.next()?;
    if headers.all(|header| header == first) {
        return None;
    }
    let mut by_header: BTreeMap<Digest, Vec<ReplicaId>> = BTreeMap::new();
    for (member, (header, _)) in tally {
        by_header.entry(*header).or_default().push(*member);
    }
    let mut sides: Vec<Vec<ReplicaId>> = by_header.into_values().collect();
    sides.sort_unstable();
    (sides.iter().filter(|side| side.len() >= weak).count() >= 2).then_some(sides)
}

impl<S: Signer> Replica<S> {
    /// The lowest uncertified block with conflicting results. Later blocks build on it, so their
    /// results conflict too. Returns `None` if this replica has halted, because the replica has
    /// then already reported the cause.
    pub(crate) fn two_results(&self) -> Option<TwoResults> {
        let seq = self.two_results_at()?;
        let sides = sides(self.attestations.tallies.get(&seq)?, self.quorums().weak())?;
        Some(TwoResults { seq, sides })
    }

    /// The height of the lowest uncertified block with two results.
    pub(crate) fn two_results_at(&self) -> Option<Seq> {
        let settled = self.attestations.proven().max(self.progress.stable_checkpoint());
        self.attestations.two_results.filter(|seq| *seq > settled && !self.halted)
    }

    /// Compares the ATTESTs for block `seq` when a new one arrives. If they show two results,
    /// reports the block, but only once.
    pub(crate) fn compare_results(&mut self, seq: Seq, out: &mut Outbox) {
        if self.halted
            || seq <= self.attestations.proven()
            || self.two_results_at().is_some_and(|known| known <= seq)
        {
            return;
        }
        let weak = self.quorums().weak();
        let Some(sides) = self.attestations.tallies.get(&seq).and_then(|tally| sides(tally, weak)) else {
            return;
        };
        self.attestations.two_results = Some(seq);
        out.report(Report::TwoResults(TwoResults { seq, sides }));
    }

    /// Called when a new certificate arrives. If the certificate resolves the reported conflict,
    /// looks for a later block with conflicting results.
    pub(crate) fn compare_later_results(&mut self, out: &mut Outbox) {
        if self.attestations.two_results.is_none() || self.two_results_at().is_some() {
            return;
        }
        self.attestations.two_results = None;
        let open = self.attestations.proven().next();
        let later: Vec<Seq> = self.attestations.tallies.range(open..).map(|(seq, _)| *seq).collect();
        for seq in later {
            self.compare_results(seq, out);
        }
    }
}

#[cfg(test)]
mod tests;
