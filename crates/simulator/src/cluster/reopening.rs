//! Ends a cluster by a power cut, and makes another one its successor (O4 – O6).

use super::{Cluster, EPOCH_MS};
use crate::checkers::{Checkers, Violation};
use crate::replica::SEGMENT_BYTES;
use quorate_codec::Caps;
use quorate_crypto::{Signer, genesis_ledger_id, header_hash};
use quorate_ledger::StateProof;
use quorate_ledger::reopen::{Successor, genesis_after, open, opening_height};
use quorate_ledger::tree::TreeSizes;
use quorate_storage::opening::begin_stores_with;
use quorate_storage::reopen::End;
use quorate_storage::{SegmentedLog, SimulatedDisks, StateStore};
use quorate_test_signer::TestSigner;
use quorate_types::{
    BlockCertificate, CertificateKind, Epoch, GenesisMember, Header, LedgerTime, ReplicaId, Seq,
};
use std::error::Error;
use std::sync::Arc;

/// O5 assumes that no ledger makes more blocks than this in a millisecond.
const BLOCKS_PER_MS: u64 = 1;

impl Cluster {
    /// Lets the checkers keep every agreed block, which a reopening is compared with. Call this
    /// before the first block.
    pub fn keep_blocks(&mut self) {
        self.checkers.agreement.keep_blocks();
    }

    /// Cuts the power of all machines in the same instant.
    pub fn cut_all_power(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.process = None);
        self.instances().for_each(|machine| self.crash(machine));
    }

    /// Makes this cluster, which has not started, the ledger that opens at the `end` of `old`. That
    /// happens `pause_micros` after the cut. The last `without_state` members begin with empty disks.
    /// Returns the height of the opening.
    pub(crate) fn reopen(
        &mut self,
        old: &Self,
        end: &End,
        (pause_micros, without_state): (u64, usize),
    ) -> Result<Seq, Violation> {
        // Nobody signs an opening whose time is in the future (O6).
        self.now = (old.now + pause_micros).max(end.header.time.0.saturating_sub(EPOCH_MS) * 1_000);
        let signers = usize::from(self.members.count()) - without_state;
        let failed = |error| Violation { property: "O4 the ledger opens", what: format!("{error}") };
        let header = self.open(old, end, signers).map_err(failed)?;
        // The old members may have ordered a window of slots more, and may have gone on since.
        let since_cut = (self.now - old.now) / 1_000 * BLOCKS_PER_MS;
        let reach =
            old.checkers.height().max(end.header.height.get()) + old.genesis.parameters.window + since_cut;
        if header.height.get() <= reach {
            let what =
                format!("the opening is block {}, but the old ledger may reach block {reach}", header.height);
            return Err(Violation { property: "O5 heights rise", what });
        }
        self.checkers =
            Checkers::after((&old.checkers, &old.genesis, end), (&self.members, &self.genesis, &header))?;
        Ok(header.height)
    }

    /// Derives the genesis, and gives the first `signers` members the stores of the opening.
    fn open(&mut self, old: &Self, end: &End, signers: usize) -> Result<Header, Box<dyn Error>> {
        let key = |kind: &str, name: &str| TestSigner::named(&format!("{kind} of {name} after reopening"));
        let mut members = Vec::new();
        for (node, GenesisMember { name, .. }) in self.nodes.iter_mut().zip(&self.genesis.members) {
            node.keys = vec![key("vote", name)];
            members.push(GenesisMember::new(
                name.clone(),
                node.keys[0].public_key(),
                key("transport", name).public_key(),
            ));
        }
        let (state, successor) =
            (end.state.read(), Successor::new(members, LedgerTime(EPOCH_MS + self.now / 1_000)));
        self.genesis = genesis_after(&old.genesis, &state, &successor)?;
        let ledger = genesis_ledger_id(&self.genesis);
        self.members = self.genesis.members_of_epoch_0(ledger)?;
        self.caps = Caps::new(&self.members, &self.genesis.parameters);
        let height = opening_height(&end.header, &self.genesis, false, None)?;
        let disks = SimulatedDisks::default();
        let store = StateStore::open(Arc::new(disks.state.clone()), ledger, TreeSizes::TINY)?;
        let (header, stored) =
            open(&state, &end.header, &self.genesis, height, store.empty_tree(), |_, _| {})?;
        store.commit(stored, None, Seq::ZERO)?;
        let (epoch, kind) = (Epoch::ZERO, CertificateKind::Checkpoint);
        let mut certificate =
            BlockCertificate { epoch, height, header: header_hash(&header), kind, signatures: Vec::new() };
        let bytes = certificate.statement().signed_bytes(&ledger, epoch);
        let quorum = ReplicaId::all(self.members.count()).take(self.members.quorums().strong());
        certificate.signatures = quorum.map(|id| (id, self.nodes[id.index()].keys[0].sign(&bytes))).collect();
        let open_log = |ledger| SegmentedLog::open_with(disks.log.clone(), ledger, SEGMENT_BYTES);
        begin_stores_with(
            &store,
            disks.blocks.clone(),
            open_log,
            StateProof { header: header.clone(), certificate },
        )?;
        self.nodes.iter_mut().take(signers).for_each(|node| node.disks = disks.fork());
        Ok(header)
    }
}
