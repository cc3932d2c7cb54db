use super::*;
use crate::state::tests::{CUTS, files_on};
use crate::steps::{append_executed, keep_transfer, proof_of_state};
use crate::{SegmentedLog, SimulatedDisk, SimulatedDisks, TransferFile};
use quorate_codec::Caps;
use quorate_crypto::{Ed25519Signer, Ed25519Verifier, Signer, genesis_ledger_id, header_hash};
use quorate_ledger::{StateProof, TransferRecord, applications};
use quorate_types::{
    Digest, GenesisMember, Header, LedgerTime, ReplicaId, Signature, SignedStatement, StateParts, Statement,
    View,
};

const CHECKPOINT: Seq = Seq::new(16);
const TIP: Seq = Seq::new(18);

/// A stopped replica.
struct Replica {
    genesis: Genesis,
    disks: SimulatedDisks,
    is_alone: bool,
    /// A block that the last step of a start reads.
    read_last: Option<Seq>,
}

fn vote(seq: u64) -> Record {
    Record::Vote(SignedStatement {
        epoch: Epoch::ZERO,
        signer: ReplicaId::new(0),
        statement: Statement::Prepare { view: View::ZERO, seq: Seq::new(seq), digest: Digest([3; 32]) },
        signature: Signature([5; 64]),
    })
}

impl Replica {
    /// Creates a replica whose disks hold blocks up to height [`TIP`], and the state at height
    /// [`CHECKPOINT`].
    fn new(members: u8, is_pruned: bool) -> Self {
        let key = |seed: u8| Ed25519Signer::from_seed(&[seed; 32]).public_key();
        let member = |id: u8| GenesisMember::new(format!("node{id}"), key(id), key(100 + id));
        let mut genesis =
            Genesis::new("repairs", LedgerTime(1), (0..members).map(member).collect()).with_first_rules();
        (genesis.parameters.checkpoint_every, genesis.parameters.window) = (8, 16);
        genesis.allow_crash_only = members == 1;
        let replica = Self { genesis, disks: SimulatedDisks::default(), is_alone: false, read_last: None };
        let OpenedLedger { mut blocks, state, mut machine, .. } = replica.start().unwrap().0;
        let (epoch, kind) = (Epoch::ZERO, CertificateKind::Checkpoint);
        for height in (1..=TIP.get()).map(Seq::new) {
            let block = machine.execute(height, None);
            append_executed(&mut blocks, &block).unwrap();
            let header = header_hash(&block.header);
            blocks
                .append_certificate(BlockCertificate { epoch, height, header, kind, signatures: vec![] })
                .unwrap();
        }
        blocks.sync().unwrap();
        let [earlier, last] =
            [Seq::new(8), CHECKPOINT].map(|height| blocks.certificate(height).unwrap().unwrap());
        let proof = CheckpointProof::Checkpoint(earlier);
        let anchor = Record::Anchor {
            epoch,
            view: View::ZERO,
            active: true,
            stable_checkpoint: proof.clone(),
            local_checkpoint: proof,
        };
        replica
            .log()
            .unwrap()
            .0
            .compact(&[anchor, vote(16), Record::LocalCheckpoint(last), vote(19)])
            .unwrap();
        let proof = proof_of_state(&blocks, CHECKPOINT, None).unwrap();
        state.commit(machine.take_checkpoint(CHECKPOINT).unwrap().unwrap(), proof, Seq::ZERO).unwrap();
        assert!(!is_pruned || blocks.prune(Seq::new(8)).unwrap());
        blocks.seal(CHECKPOINT).unwrap();
        replica
    }

    fn log(&self) -> Result<(SegmentedLog<SimulatedDisk>, Vec<Record>), LogError> {
        let (log, found) =
            SegmentedLog::open_with(self.disks.log.clone(), genesis_ledger_id(&self.genesis), 2_048)?;
        Ok((log, found.records))
    }

    fn start(&self) -> Result<(OpenedLedger<SimulatedDisk>, Option<Repair>), RecoveryError> {
        self.start_retaining(None)
    }

    fn start_retaining(
        &self,
        retain_blocks: Option<u64>,
    ) -> Result<(OpenedLedger<SimulatedDisk>, Option<Repair>), RecoveryError> {
        let ledger = genesis_ledger_id(&self.genesis);
        let mut source = LedgerSource {
            journal: None,
            program: &applications().into(),
            genesis: &self.genesis,
            ledger,
            blocks: &|| Ok(self.disks.blocks.clone()),
            block_file_bytes: 2_000,
            retention: Retention { blocks: retain_blocks, days: None },
            state: Arc::new(self.disks.state.clone()),
            sizes: TreeSizes::TINY,
            handovers: &mut Handovers::new(self.disks.handovers.clone(), ledger),
            is_alone: self.is_alone,
        };
        let ((mut log, mut records), mut repair) = (self.log()?, None);
        // The log's records have no valid signatures, so the start ends with the stores.
        let last_steps = |_: (&mut _, &mut _), _: &mut _, opened: &mut OpenedLedger<_>| {
            Ok(self.read_last.map_or(Ok(None), |height| opened.blocks.header(height))?)
        };
        let (opened, _) = source.open((&mut log, &mut records), |_, how| repair = Some(how), last_steps)?;
        Ok((opened, repair))
    }

    fn fork(&self) -> Self {
        Self { genesis: self.genesis.clone(), disks: self.disks.fork(), ..*self }
    }

    /// Returns copies of the replica, each with a different kind of damage to its state.
    fn damaged(&self) -> [Self; 4] {
        let pages = &self.disks.state.list().unwrap()[0];
        let zeros = vec![0; self.disks.state.read(pages).unwrap().len()];
        let mut copies = [(); 4].map(|()| self.fork());
        copies[0].disks.state.flip("checkpoint", 40, 0);
        copies[1].disks.state.write_at(pages, 0, &zeros).unwrap();
        copies[2].disks.state.remove(pages).unwrap();
        copies[3].disks.state.write_at(pages, 0, &zeros).unwrap();
        state::mark_damaged(&copies[3].disks.state, "a reason").unwrap();
        copies
    }

    /// Returns copies of the replica, each killed at a different disk operation during startup.
    fn interrupted(&self) -> Vec<Self> {
        let (whole, mut copies) = (self.fork(), Vec::new());
        whole.start().unwrap();
        for (at, disk) in whole.disks.files().into_iter().enumerate() {
            for operation in 0..disk.operations() {
                let copy = self.fork();
                copy.disks.files()[at].fail_at(operation);
                assert!(copy.start().is_err());
                copies.push(copy.fork());
            }
        }
        copies
    }

    /// For each kind of power cut, copies the replica, cuts the copy's power and runs `check` on
    /// it. Also runs `check` once without a power cut.
    fn after_any_cut(&self, check: impl Fn(&Self)) {
        for cut in CUTS {
            let copy = self.fork();
            copy.disks.files().into_iter().for_each(|disk| disk.crash(cut));
            check(&copy);
        }
        check(&self.fork());
    }
}

#[test]
fn d4_a_replica_that_is_alone_rebuilds_its_state_from_the_blocks() {
    for replica in [Replica::new(1, false), Replica { is_alone: true, ..Replica::new(4, false) }] {
        let ((before, repair), records) = (replica.start().unwrap(), replica.log().unwrap().1);
        assert_eq!((repair, before.machine.height()), (None, TIP));
        let check = |replica: &Replica| {
            let (after, _) = replica.start().unwrap();
            assert_eq!(after.machine.state().header_hash(), before.machine.state().header_hash());
            assert_eq!((after.state.proof(), after.blocks.disputed()), (before.state.proof(), None));
            after.state.stored().unwrap().0.tree.verify().unwrap();
            assert_eq!(replica.log().unwrap().1, records);
        };
        for damaged in replica.damaged() {
            assert_eq!([(); 2].map(|()| damaged.start().unwrap().1), [Some(Repair::Execute), None]);
            damaged.after_any_cut(check);
        }
        replica.damaged()[0].interrupted().iter().for_each(|killed| killed.after_any_cut(check));
    }
}

/// Checks that the replica is ready to fetch a state from its peers: it starts with no blocks and
/// no stored state, but its log still holds its votes.
fn is_ready_to_fetch(replica: &Replica) {
    let (OpenedLedger { blocks, state, machine, .. }, _) = replica.start().unwrap();
    assert_eq!((machine.height(), blocks.tip(), state.position()), (Seq::ZERO, Seq::ZERO, None));
    assert!(blocks.disputed().unwrap().to >= CHECKPOINT);
    replica.disks.lose_unsynced_writes();
    let mut records = replica.log().unwrap().1;
    assert_eq!((local_checkpoint_in(&records), stable_checkpoint_in(&records)), (Seq::ZERO, CHECKPOINT));
    records.retain(|record| matches!(record, Record::Vote(_)));
    assert_eq!(records, [16, 19].map(vote));
}

#[test]
fn d4_a_replica_with_peers_fetches_a_state_and_keeps_its_votes() {
    for mut replica in [true, false].map(|is_pruned| Replica::new(4, is_pruned)) {
        let damaged = replica.damaged();
        replica.disks.state = SimulatedDisk::new();
        for damaged in damaged.into_iter().chain([replica]) {
            assert_eq!([(); 2].map(|()| damaged.start().unwrap().1), [Some(Repair::Fetch), None]);
            damaged.after_any_cut(is_ready_to_fetch);
        }
    }
}

#[test]
fn d8_a_damaged_places_file_costs_a_start_only_its_own_block_file() {
    let replica = Replica::new(4, false);
    replica.disks.blocks.flip("0000000000000001.places", 20, 0);
    replica.disks.blocks.make_unreadable("0000000000000002.blk", 60);
    let (opened, repair) = replica.start().unwrap();
    assert_eq!((repair, opened.blocks.damaged_files()), (None, vec![]), "the start has read file 2");
    assert!(opened.blocks.block(Seq::new(1)).unwrap().is_some());
    assert_eq!(replica.start().unwrap().0.opened, Opened::Intact);
}

#[test]
fn d8_a_missing_places_file_is_no_damage_and_costs_only_its_own_block_file() {
    let mut replica = Replica::new(4, false);
    replica.disks.blocks.remove("0000000000000001.places").unwrap();
    replica.disks.blocks.make_unreadable("0000000000000002.blk", 60);
    let (OpenedLedger { blocks, opened, .. }, _) = replica.start().unwrap();
    assert_eq!((opened, blocks.damaged_files()), (Opened::Intact, vec![]));
    assert!(blocks.block(Seq::new(1)).unwrap().is_some());
}

#[test]
fn d3_a_crash_while_a_full_disk_is_pruned_leaves_no_damage() {
    let original = Replica::new(4, false);
    let prune = |failure: Option<u64>| {
        let replica = original.fork();
        let (mut blocks, disk) = (replica.start().unwrap().0.blocks, replica.disks.blocks.clone());
        let before = disk.operations();
        disk.limit(disk.used());
        failure.inspect(|at| disk.fail_at(before + at));
        drop(blocks.prune(Seq::new(8)));
        for is_still_full in [false, true] {
            replica.after_any_cut(|cut| {
                let disk = &cut.disks.blocks;
                disk.limit(if is_still_full { disk.used() } else { usize::MAX });
                assert_eq!(cut.start().unwrap().0.opened, Opened::Intact, "{failure:?}");
            });
        }
        (disk.operations() - before, disk.list().unwrap())
    };
    let (operations, names) = prune(None);
    assert!(!names.contains(&"0000000000000001.places".to_owned()), "the store has made no room");
    for at in 0..operations {
        prune(Some(at));
    }
}

#[test]
fn d4_the_repair_of_a_pruned_replica_can_be_interrupted_at_any_operation() {
    for killed in Replica::new(4, true).damaged()[0].interrupted() {
        killed.after_any_cut(is_ready_to_fetch);
        // The repair renames the block files to set them aside. If it got that far, interrupt it a
        // second time, and let a power cut undo up to three of the last renames.
        if killed.disks.blocks.read("base").is_err() {
            for again in killed.interrupted() {
                for lost in 0..4 {
                    let copy = again.fork();
                    copy.disks.blocks.crash(|all| all.saturating_sub(lost));
                    is_ready_to_fetch(&copy);
                }
            }
        }
    }
}

#[test]
fn d4_a_sole_member_without_old_blocks_refuses_and_changes_nothing() {
    for damaged in Replica::new(1, true).damaged() {
        let contents =
            || (damaged.log().unwrap().1, files_on(&damaged.disks.blocks), files_on(&damaged.disks.state));
        let before = contents();
        assert!(matches!(damaged.start(), Err(RecoveryError::State(_))));
        assert!(contents() == before);
    }
}

#[test]
fn d4_a_damage_mark_makes_the_next_start_check_sealed_files() {
    let replica = Replica::new(4, false);
    replica.disks.blocks.flip("0000000000000001.blk", 60, 0);
    let (mut first, _) = replica.start().unwrap();
    assert_eq!(first.opened, Opened::Intact, "a start skips sealed files");
    assert!(is_damage(&first.blocks.block(Seq::new(1)).unwrap_err()));
    assert_eq!([(); 2].map(|()| first.blocks.mark_damaged().unwrap()), [true, false]);
    replica.disks.lose_unsynced_writes();
    let (mut second, repair) = replica.start().unwrap();
    assert!(matches!(second.opened, Opened::Damaged(_)), "{:?}", second.opened);
    assert_eq!((repair, second.blocks.first()), (None, Seq::new(1)));
    assert!((2..=TIP.get()).all(|height| second.blocks.block(Seq::new(height)).unwrap().is_some()));
    assert!(second.blocks.mark_damaged().unwrap(), "the start has removed the mark");
}

#[test]
fn d8_a_replica_with_a_damaged_state_and_a_damaged_block_catches_up_from_its_peers() {
    let [replica, ..] = Replica::new(4, false).damaged();
    replica.disks.blocks.flip("0000000000000001.blk", 60, 0);
    replica.interrupted().iter().step_by(3).for_each(|killed| killed.after_any_cut(is_ready_to_fetch));
    assert_eq!([(); 2].map(|()| replica.start().unwrap().1), [Some(Repair::Fetch), None]);
    replica.after_any_cut(is_ready_to_fetch);
}

#[test]
fn d8_a_damaged_block_below_an_older_state_costs_nothing_else() {
    let replica = Replica::new(4, false);
    let (opened, _) = replica.start().unwrap();
    // The replica logs a local checkpoint, and is killed before it has stored that state.
    let (mut log, mut records) = replica.log().unwrap();
    records.push(Record::LocalCheckpoint(opened.blocks.certificate(TIP).unwrap().unwrap()));
    log.compact(&records).unwrap();
    blocks::remove_places(&mut replica.disks.blocks.clone()).unwrap();
    replica.disks.blocks.flip("0000000000000001.blk", 60, 0);
    let (opened, repair) = replica.start().unwrap();
    assert_eq!((repair, opened.machine.height(), opened.blocks.damaged_files()), (None, TIP, vec![1]));
}

#[test]
fn d8_a_replica_that_has_lost_its_disputed_heights_abstains_for_a_window() {
    let replica = Replica::new(4, false);
    blocks::abstain_up_to(&mut replica.disks.blocks.clone(), genesis_ledger_id(&replica.genesis), TIP)
        .unwrap();
    replica.disks.blocks.flip("disputed", 20, 0);
    assert_eq!([(); 2].map(|()| replica.start().unwrap().1), [Some(Repair::Abstain), None]);
    let (opened, _) = replica.start().unwrap();
    assert_eq!((opened.machine.height(), opened.blocks.disputed().unwrap().to), (TIP, CHECKPOINT.plus(16)));
}

#[test]
fn d4_a_whole_state_survives_damage_to_the_index() {
    let replica = Replica::new(1, true);
    state::mark_damaged(&replica.disks.state, "an index file is damaged").unwrap();
    let check = |replica: &Replica| {
        let (opened, _) = replica.start().unwrap();
        assert_eq!((opened.machine.height(), opened.state.index().lacking()), (TIP, CHECKPOINT));
    };
    replica.interrupted().iter().for_each(|killed| killed.after_any_cut(check));
    assert_eq!([(); 2].map(|()| replica.start().unwrap().1), [Some(Repair::Index), None]);
    // A restart keeps as much of the progress as a commit has stored.
    let state = replica.start().unwrap().0.state;
    let add_next = || state.index().add_lacking(state.index().lacking(), &[]).unwrap();
    add_next();
    let (stored, proof) = state.stored().unwrap();
    state.commit(stored, proof, Seq::ZERO).unwrap();
    add_next();
    replica.after_any_cut(|replica| {
        assert_eq!(replica.start().unwrap().0.state.index().lacking(), CHECKPOINT.previous());
    });
}

#[test]
fn d4_a_repair_does_not_hide_a_lost_log() {
    let [mut replica, ..] = Replica::new(4, true).damaged();
    replica.disks.log = SimulatedDisk::new();
    let before = files_on(&replica.disks.blocks);
    assert!(replica.start().unwrap_err().to_string().contains("the log was lost"));
    assert!(files_on(&replica.disks.blocks) == before);
}

#[test]
fn d3_a_start_prunes_even_if_no_byte_is_free() {
    let replica = Replica::new(1, false);
    let used = replica.disks.blocks.used();
    replica.disks.blocks.limit(used);
    assert_eq!(replica.start_retaining(Some(16)).unwrap().0.blocks.first(), Seq::new(1));
    let first = replica.start_retaining(Some(1)).unwrap().0.blocks.first();
    assert!(first > Seq::new(1) && first < CHECKPOINT && replica.disks.blocks.used() < used, "{first}");
    replica.after_any_cut(|replica| {
        let (opened, repair) = replica.start().unwrap();
        assert_eq!((opened.blocks.first(), opened.machine.height(), repair), (first, TIP, None));
    });
}

#[test]
fn d8_a_damaged_block_leads_to_a_repair_even_if_the_last_step_of_a_start_meets_it() {
    let replica = Replica { read_last: Some(Seq::new(1)), ..Replica::new(4, false) };
    replica.disks.blocks.flip("0000000000000001.blk", 60, 0);
    assert_eq!(replica.start().unwrap().1, Some(Repair::Fetch));
    is_ready_to_fetch(&replica);
}

fn has_state_aside(replica: &Replica) -> bool {
    replica.disks.state.list().unwrap().iter().any(|name| name.ends_with(".damaged"))
}

#[test]
fn d4_a_state_that_the_blocks_can_rebuild_needs_no_room_beside_the_new_one() {
    let (replica, mut stateless) = (Replica::new(1, false), Replica::new(1, false));
    stateless.disks.state = SimulatedDisk::new();
    stateless.start().unwrap();
    let fits = |room: &usize| {
        let mut trial = stateless.fork();
        trial.disks.state = SimulatedDisk::new();
        trial.disks.state.limit(*room);
        trial.start().is_ok()
    };
    // The least room in which a replica without a state can build one.
    let room = (stateless.disks.state.used()..).step_by(64).find(fits).unwrap();
    for damaged in replica.damaged() {
        damaged.disks.state.limit(room);
        assert_eq!(damaged.start().unwrap().0.machine.height(), TIP);
        assert!(!has_state_aside(&damaged));
    }
}

#[test]
fn d4_a_state_stays_aside_if_a_block_that_leads_to_it_is_damaged() {
    for damaged in Replica::new(1, false).damaged() {
        damaged.disks.blocks.flip("0000000000000001.blk", 60, 0);
        for _ in 0..2 {
            assert!(matches!(damaged.start(), Err(RecoveryError::Blocks(_))));
            assert!(has_state_aside(&damaged));
        }
    }
}

#[test]
fn d4_a_state_stays_aside_until_a_peer_supplies_one_that_is_no_older() {
    let replica = Replica::new(4, true);
    let StateProof { header, certificate } = replica.start().unwrap().0.state.proof().unwrap();
    let members = replica.genesis.members_of_epoch_0(header.ledger).unwrap();
    let caps = Caps::new(&members, &replica.genesis.parameters);
    for damaged in replica.damaged() {
        for (height, stays) in [(CHECKPOINT.previous(), true), (CHECKPOINT, false)] {
            let state = damaged.start().unwrap().0.state;
            assert!(has_state_aside(&damaged));
            let disk = damaged.disks.transfer.clone();
            let (mut transfer, _) = TransferFile::open(disk, &caps, &members, &Ed25519Verifier).unwrap();
            let (header, certificate) = (Header { height, ..header.clone() }, certificate.clone());
            let parts = StateParts { header, certificate, parts: Vec::new() }.into();
            let begin = TransferRecord::Begin { parts, kept: Default::default() };
            keep_transfer(&mut transfer, &state, &begin).unwrap();
            assert_eq!(has_state_aside(&damaged), stays);
        }
    }
}
