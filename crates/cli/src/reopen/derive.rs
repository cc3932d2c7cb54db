//! Computes the old ledger's end from the sources, and the new ledger's opening from the end (O2 – O5).

use super::error::{Error, Mismatch, Result};
use super::inputs::{Choices, Old, Watcher};
use super::plan_file::{Plan, Point};
use super::rivals::Rivals;
use quorate_crypto::{Claim, Ed25519Verifier, Rule, Verifier};
use quorate_ledger::reopen::{self, OpeningError};
use quorate_ledger::{Program, applications};
use quorate_proof::TrustRoot;
use quorate_storage::opening::Opening;
use quorate_storage::reopen::{End, Scratch, Search, Source, find_end};
use quorate_types::{
    Epoch, Genesis, GenesisMember, Header, LedgerId, LedgerTime, ReplicaId, Seq, Signature, Statement,
};
use std::path::{Path, PathBuf};

/// How far a reopening has come.
#[derive(Clone, Copy)]
pub(crate) enum Stage {
    /// The sources count as if they were sealed.
    Preview,
    /// They count as they are. The id is that of the new ledger, if a plan exists.
    Sealed(Option<LedgerId>),
}

/// The end of the old ledger.
pub(crate) struct Ending<'a> {
    pub(crate) old: &'a Old,
    pub(crate) choices: &'a Choices,
    pub(crate) end: End,
    /// Where the sources would end without `--end-at`, unless their later blocks cannot be executed.
    pub(crate) latest: Option<End>,
    /// The folder for temporary files.
    pub(crate) scratch: &'a Path,
    /// Keeps nodes and backups out of the sources.
    pub(crate) sources: Vec<Source>,
}

/// The new ledger.
pub(crate) struct Successor {
    pub(crate) trust: TrustRoot,
    pub(crate) header: Header,
    end: Point,
    choices: Choices,
}

fn refused(error: OpeningError) -> Error {
    Error::Store(error.into())
}

/// Fails if `plan` reopens another ledger than that of the sources.
pub(crate) fn check_ledger(old: &Old, plan: &Plan) -> Result {
    if plan.end.ledger == old.trust.ledger() {
        return Ok(());
    }
    let (planned, own, genesis_file) = (plan.end.ledger, old.trust.ledger(), old.genesis_file.clone());
    Err(Error::Plan(Mismatch::Ledger { planned, own, genesis_file }))
}

impl<'a> Ending<'a> {
    pub(crate) fn find(
        watcher: &impl Watcher,
        old: &'a Old,
        choices: &'a Choices,
        (stage, scratch): (Stage, &'a Path),
    ) -> Result<Self> {
        let (genesis, program) = (old.trust.genesis(), Program::from(applications()));
        let sources = old.places.iter().map(|place| Source::open(&place.data, genesis));
        let sources = sources.collect::<Result<Vec<_>, _>>().map_err(Error::Sources)?;
        let mut search = Search::new(genesis, &program, Scratch::Folder(scratch.to_owned()));
        search.end_at = choices.end_at.map(Seq::new);
        match stage {
            Stage::Preview => search.as_if_sealed = true,
            Stage::Sealed(successor) => search.successor = successor,
        }
        // A machine that gave its node a small cache has little memory.
        let caches = old.places.iter().filter_map(|place| place.config.as_ref());
        let caches = caches.map(|config| usize::from(config.storage.cache_mib.get()) << 20);
        search.sizes.cache_bytes = caches.fold(search.sizes.cache_bytes, usize::min);
        let end = watcher.step("verifying the sources", |tell| find_end(&search, &sources, tell));
        let end = end.map_err(Error::Sources)?;
        let latest = search.end_at.take().and_then(|_| {
            watcher.step("reading the dropped blocks", |tell| find_end(&search, &sources, tell).ok())
        });
        Ok(Self { old, choices, end, latest, scratch, sources })
    }

    /// The ledger that `members` open `now`, above all `rivals`. `check` may refuse their names and addresses.
    pub(crate) fn first_successor<E: From<Error>>(
        &self,
        (members, now): (Vec<GenesisMember>, LedgerTime),
        rivals: &Rivals,
        check: fn(&Genesis) -> Result<(), E>,
    ) -> Result<Successor, E> {
        self.successor((members, now), check, |usual, _| Ok(rivals.floor(usual)))
    }

    /// The ledger that `members` open at the time `created`. `floor` gets the opening's height without and
    /// with `--above`, and may name a further height to exceed.
    fn successor<E: From<Error>>(
        &self,
        (members, created): (Vec<GenesisMember>, LedgerTime),
        check: fn(&Genesis) -> Result<(), E>,
        floor: impl FnOnce(u64, u64) -> Result<Option<u64>>,
    ) -> Result<Successor, E> {
        let Choices { operators, standby, faults, allow_crash_only, clone, above, .. } = self.choices.clone();
        if standby && members.len() != 2 {
            return Err(Error::NoPair(members.len()).into());
        }
        let (state, end) = (self.end.state.read(), &self.end.header);
        let mut asked = reopen::Successor::new(members, created);
        (asked.name, asked.standby, asked.faults, asked.allow_crash_only) =
            (clone, standby, faults, allow_crash_only);
        asked.reset_time = self.choices.reset_time;
        if !operators.is_empty() {
            asked.approvals = u16::try_from(operators.len() / 2 + 1).ok();
            asked.operators = Some(operators);
        }
        let genesis = reopen::genesis_after(self.old.trust.genesis(), &state, &asked).map_err(refused)?;
        // Only the members are new. The other names are the old ledger's, and need not be good ones.
        check(&Genesis::new("-", created, genesis.members.clone()))?;
        let height = |above: Option<u64>| {
            reopen::opening_height(end, &genesis, asked.name.is_some(), above.map(Seq::new)).map_err(refused)
        };
        let height = height(above.max(floor(height(None)?.get(), height(above)?.get())?))?;
        let header = reopen::opening_header(&state, end, &genesis, height).map_err(refused)?;
        let trust = TrustRoot::from_genesis(genesis).map_err(|error| Error::Genesis(error.to_string()))?;
        Ok(Successor { trust, header, end: Point::of(end), choices: self.choices.clone() })
    }

    /// O6: computes the opening of `plan` from these sources, and fails unless it is the plan's.
    pub(crate) fn confirm<E: From<Error>>(
        &self,
        (plan, now): (&Plan, LedgerTime),
        rivals: &Rivals,
        check: fn(&Genesis) -> Result<(), E>,
    ) -> Result<Successor, E> {
        let differs = |how| Err(Error::Plan(how).into());
        let end = Point::of(&self.end.header);
        if end != plan.end {
            return differs(Mismatch::End { planned: plan.end.height, own: end.height });
        }
        // Ledger time never goes back, so a time in the future would end all leases early.
        let skew = self.old.trust.genesis().parameters.max_clock_skew_ms;
        let created = plan.opening.time;
        if created.0 > now.0.saturating_add(skew) && (created > end.time || self.choices.reset_time) {
            return differs(Mismatch::Future { created, now });
        }
        let successor =
            self.successor((plan.members.clone(), created), check, |_, asked| rivals.floor_of(plan, asked))?;
        let (own, planned) = (Point::of(&successor.header), plan.opening);
        let parts = [
            (own.ledger != planned.ledger, "ledger id"),
            (own.height != planned.height, "height"),
            (own.state_root != planned.state_root, "state root"),
            (own != planned, "header"),
        ];
        match parts.into_iter().find(|(differs, _)| *differs) {
            Some((_, part)) => differs(Mismatch::Opening(part)),
            None => Ok(successor),
        }
    }

    /// Calls `work` with all that the new data directories are made from.
    pub(crate) fn with_opening<T>(&self, successor: &Successor, work: impl FnOnce(Opening<'_>) -> T) -> T {
        let sources: Vec<PathBuf> = self.old.places.iter().map(|place| place.data.clone()).collect();
        work(Opening {
            old: self.old.trust.genesis(),
            end: &self.end.header,
            state: &self.end.state.read(),
            later: &self.end.later,
            sources: &sources,
            genesis: successor.trust.genesis(),
            height: successor.header.height,
        })
    }
}

impl Successor {
    /// The plan for this ledger, without signatures.
    pub(crate) fn plan(&self) -> Plan {
        Plan {
            end: self.end,
            opening: Point::of(&self.header),
            choices: self.choices.clone(),
            members: self.trust.genesis().members.clone(),
            signatures: Default::default(),
        }
    }

    pub(crate) fn name_of(&self, id: ReplicaId) -> &str {
        self.trust.members().get(id).map_or("", |member| &member.name)
    }

    /// What a member signs for the opening.
    pub(super) fn checkpoint_bytes(&self) -> Vec<u8> {
        let Point { ledger, height, header, .. } = Point::of(&self.header);
        Statement::Checkpoint { seq: height, header }.signed_bytes(&ledger, Epoch::ZERO)
    }

    /// The signatures in `plan` that count. Fails if one is not valid.
    pub(crate) fn signers(&self, plan: &Plan) -> Result<Vec<(ReplicaId, Signature)>> {
        let (members, mut signers) = (self.trust.members(), Vec::new());
        for (id, member) in members.iter().filter(|(id, _)| members.counts(*id)) {
            let Some(&signature) = plan.signatures.get(&member.name) else { continue };
            let claim = Claim::new(member.vote, self.checkpoint_bytes(), signature, Rule::Strict);
            if Ed25519Verifier.verify(&[claim]) != [true] {
                return Err(Error::Plan(Mismatch::Signature(member.name.clone())));
            }
            signers.push((id, signature));
        }
        Ok(signers)
    }
}
