//! Finds blocks for which replicas computed different results, by comparing their ATTESTs (K4, M8).

use crate::normal::attestation::Tally;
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

/// Groups the members in `tally` by the result that they attested. Returns the groups only if they
/// prove that honest members disagree. That takes two groups of at least f + 1 members (the
/// argument `weak`), since a group of that size contains an honest member.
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
    /// The lowest uncertified block with conflicting results. Only the lowest matters, because
    /// later blocks build on it and so inherit the conflict. Returns `None` if this replica has
    /// halted, because the replica has then already reported the cause.
    pub(crate) fn two_results(&self) -> Option<TwoResults> {
        let seq = self.two_results_at()?;
        let sides = sides(self.attestations.tallies.get(&seq)?, self.quorums().weak())?;
        Some(TwoResults { seq, sides })
    }

    /// The height of the lowest uncertified block for which honest replicas computed different
    /// results.
    pub(crate) fn two_results_at(&self) -> Option<Seq> {
        let settled = self.attestations.proven().max(self.progress.stable_checkpoint());
        self.attestations.two_results.filter(|seq| *seq > settled && !self.halted)
    }

    /// Called when an ATTEST for block `seq` arrives. If the block's ATTESTs show that honest
    /// replicas computed different results, reports this conflict, but only once.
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

    /// Called when a new certificate arrives. A replica reports only the lowest block with
    /// conflicting results. If the certificate has settled that block's result, this function looks
    /// for the next conflict to report.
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
