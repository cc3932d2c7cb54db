//! The members of each epoch, as the genesis and the sources' handovers prove them (G2).

use super::error::ReopenError;
use super::source::{Flaws, Source};
use crate::disk::Unchanged;
use crate::handovers::Handovers;
use quorate_crypto::{Attested, Cache, Verifier, genesis_ledger_id, header_hash, members_hash, verify_all};
use quorate_ledger::LedgerError;
use quorate_types::{BlockCertificate, Epoch, Genesis, Handover, Members, Seq};

/// The known epochs, from epoch 0 on.
pub(super) struct Epochs<'a> {
    sets: Vec<Members>,
    verifier: &'a dyn Verifier,
    /// The logs of several sources hold the same batches.
    cache: Cache,
    /// The valid handovers, each with the index of a source that has it.
    pub(super) handovers: Vec<(usize, Handover)>,
}

impl<'a> Epochs<'a> {
    /// Follows the handovers for as long as any source has the next one. Ignores those above `limit`.
    pub(super) fn follow(
        (genesis, verifier): (&Genesis, &'a dyn Verifier),
        (sources, flaws): (&[Source], &Flaws<'_>),
        limit: Seq,
    ) -> Result<Self, ReopenError> {
        let ledger = genesis_ledger_id(genesis);
        let first = genesis.members_of_epoch_0(ledger).map_err(LedgerError::from)?;
        let mut epochs =
            Self { sets: vec![first], verifier, cache: Cache::new(1 << 16), handovers: Vec::new() };
        loop {
            let (epoch, mut next) = (Epoch::new(epochs.sets.len() as u64 - 1), None::<Members>);
            for (at, source) in sources.iter().enumerate() {
                let Some(folder) = &source.handovers else { continue };
                let read = Handovers::new(Unchanged(folder.by_name()), ledger).get(epoch);
                let Some(handover) = flaws.unless_damaged(at, "a handover", read)?.flatten() else {
                    continue;
                };
                let Some(members) = epochs.members_after(&handover, genesis) else {
                    flaws.note(at, format!("the handover of epoch {epoch} does not verify"));
                    continue;
                };
                let known = next.get_or_insert_with(|| members.clone());
                let height = known.after().min(members.after());
                if known.after_header() != members.after_header() && height <= limit {
                    return Err(ReopenError::TwoChains { height });
                }
                epochs.handovers.push((at, handover));
            }
            match next {
                Some(members) => epochs.sets.push(members),
                None => return Ok(epochs),
            }
        }
    }

    /// The members that `handover` proves, if it is valid.
    fn members_after(
        &self,
        Handover { header, certificate, next }: &Handover,
        genesis: &Genesis,
    ) -> Option<Members> {
        let members = next.members(header.ledger, header.epoch.next()).ok()?.with_standby(genesis.standby);
        let is_valid = certificate.header == header_hash(header)
            && members_hash(&members) == header.members_hash
            && self.is_valid(certificate);
        is_valid.then(|| members.opened_with(certificate.clone()))
    }

    pub(super) fn get(&self, epoch: Epoch) -> Option<&Members> {
        self.sets.get(usize::try_from(epoch.get()).ok()?)
    }

    /// Adds the next epoch, whose members execution has found. Its handover may have been lost.
    pub(super) fn learn(&mut self, members: Members) {
        if members.epoch().get() == self.sets.len() as u64 {
            self.sets.push(members);
        }
    }

    /// Verifies `items` with the keys of `epoch`. An invalid item gives `None`.
    pub(super) fn verify<T: Attested>(&self, epoch: Epoch, items: Vec<T>) -> Vec<Option<T::Checked>> {
        let Some(members) = self.get(epoch) else { return items.iter().map(|_| None).collect() };
        let results = verify_all(members, self.verifier, &self.cache, items);
        results.into_iter().map(|result| Some(result.ok()?.into_inner())).collect()
    }

    /// Whether a quorum has signed `certificate`, for a block of its own epoch (G4).
    pub(super) fn is_valid(&self, certificate: &BlockCertificate) -> bool {
        let BlockCertificate { epoch, height, .. } = *certificate;
        self.get(epoch).is_some_and(|members| members.after() < height)
            && self.get(epoch.next()).is_none_or(|next| height <= next.after())
            && self.verify(epoch, vec![certificate.clone()])[0].is_some()
    }
}
