use super::*;
use crate::simulated::SimulatedDisk;
use quorate_crypto::sparse::parts::{part_of_key, part_with, root_of};
use quorate_crypto::{Ed25519Verifier, header_hash, sparse::key_hash};
use quorate_ledger::tree::Tree;
use quorate_types::{
    BlockCertificate, CertificateKind, Epoch, Header, LedgerId, Member, Parameters, PublicKey, Seq,
    StateLeaves, StateSlice,
};

fn members() -> Members {
    let member = |id: u16| Member {
        name: format!("node{id}"),
        vote: PublicKey([1; 32]),
        transport: PublicKey([2; 32]),
        store: None,
    };
    Members::new(LedgerId([0; 32]), Epoch::ZERO, 1, (0..4).map(member).collect()).unwrap()
}

fn caps() -> Caps {
    Caps::new(&members(), &Parameters::default())
}

type File = TransferFile<SimulatedDisk>;

const DEPTH: usize = 2;

/// A state for the tests to transfer, split into four parts. The states at two different heights
/// differ only in the values of part 1.
struct Source {
    list: StateParts,
    leaves: Vec<PartLeaves>,
}

impl Source {
    fn at(version: u8) -> Self {
        let mut leaves = vec![PartLeaves::new(); 1 << DEPTH];
        for key in 0..40 {
            let index = part_of_key(&key_hash(&[key]), DEPTH);
            leaves[index].push((vec![key], vec![if index == 1 { version } else { 0 }; 50]));
        }
        let part = |index: usize| {
            part_with(DEPTH, index, leaves[index].iter().map(|(key, value)| (&key[..], &value[..]))).unwrap()
        };
        let parts: Vec<_> = (0..leaves.len()).map(part).collect();
        let (height, epoch, kind) = (Seq::new(version.into()), Epoch::ZERO, CertificateKind::Checkpoint);
        let header =
            Header { state_root: root_of(&parts).unwrap(), ..Header::for_tests(LedgerId([0; 32]), height) };
        let certificate =
            BlockCertificate { epoch, height, header: header_hash(&header), kind, signatures: vec![] };
        Self { list: StateParts { header, certificate, parts }, leaves }
    }

    /// Simulates a replica that fetches this state into the transfer file on `disk`. If the file
    /// was begun for another state, the transfer switches to this one. Fetches the parts in slices,
    /// starting with the last part, and stops after `most` slices. Returns the file and the number
    /// of slices added to it.
    fn fetch(&self, disk: &SimulatedDisk, most: usize) -> io::Result<(File, usize)> {
        let (mut file, resumed) = open(disk)?;
        let StateParts { header, parts, .. } = &self.list;
        let begun = resumed.as_ref().is_some_and(|resumed| resumed.header == *header);
        let mut assembly =
            resumed.map_or_else(|| Assembly::new(header, parts.clone()).unwrap(), |kept| kept.assembly);
        if !begun {
            assembly.retarget(header, parts.clone()).unwrap();
            file.begin(&self.list, assembly.held())?;
        }
        let tree = Tree::from_leaves(self.leaves.concat());
        for added in 0..most {
            let Some((index, from)) = assembly.missing().last() else { return Ok((file, added)) };
            let (siblings, leaves) = tree.slice(DEPTH, &from, 300).unwrap().unwrap();
            let slice = StateSlice {
                height: header.height,
                index: u32::try_from(index).unwrap(),
                from,
                siblings,
                leaves,
            };
            assembly.accept_slice(&slice).unwrap();
            file.add(&Message::StateSlice(Box::new(slice)))?;
        }
        Ok((file, most))
    }

    /// Fetches the rest of this state. Then checks that the transfer file holds all keys and values
    /// of the state, in the right order. Returns how many slices this call fetched.
    fn complete(&self, disk: &SimulatedDisk) -> usize {
        let sorted = |mut leaves: PartLeaves| {
            leaves.sort_by_cached_key(|(key, _)| key_hash(key));
            leaves
        };
        let (file, added) = self.fetch(disk, usize::MAX).unwrap();
        for file in [file, open(disk).unwrap().0] {
            let found: PartLeaves = file.leaves().flat_map(|leaves| sorted(leaves.unwrap())).collect();
            assert_eq!(found, sorted(self.leaves.concat()));
        }
        added
    }

    fn whole(&self, index: u32) -> Message {
        let leaves = self.leaves[index as usize].clone();
        Message::StateLeaves(Box::new(StateLeaves { height: self.list.header.height, index, leaves }))
    }
}

fn open(disk: &SimulatedDisk) -> io::Result<(File, Option<ResumedTransfer>)> {
    File::open_with(disk.clone(), &caps(), |list| match list {
        Message::StateParts(parts) => Some(*parts),
        _ => None,
    })
}

#[test]
fn t2_a_transfer_resumes_after_any_slice() {
    let source = Source::at(1);
    let all = source.complete(&SimulatedDisk::new());
    assert!(all > 8, "{all} slices");
    for before in 0..=all {
        let disk = SimulatedDisk::new();
        source.fetch(&disk, before).unwrap();
        assert_eq!(source.complete(&disk), all - before);
    }
}

#[test]
fn a_whole_part_replaces_its_slices_and_a_false_part_is_skipped() {
    let (source, disk) = (Source::at(1), SimulatedDisk::new());
    let (mut file, _) = source.fetch(&disk, 1).unwrap();
    file.add(&Source::at(2).whole(1)).unwrap();
    file.add(&source.whole(3)).unwrap();
    assert_eq!(open(&disk).unwrap().1.unwrap().assembly.held(), &BTreeSet::from([3]));
    source.complete(&disk);
    file.end().unwrap();
    assert!(disk.list().unwrap().is_empty() && file.add(&source.whole(3)).is_err());
}

#[test]
fn t2_later_states_keep_unchanged_parts_in_a_bounded_file() {
    let disk = SimulatedDisk::new();
    Source::at(1).complete(&disk);
    let size = disk.read(FILE).unwrap().len();
    for version in 2..20 {
        let source = Source::at(version);
        source.fetch(&disk, 1).unwrap();
        assert_eq!(open(&disk).unwrap().1.unwrap().assembly.progress(), (3, 4));
        if version % 2 == 0 {
            source.complete(&disk);
        }
        assert!(disk.read(FILE).unwrap().len() <= 2 * size);
    }
}

#[test]
fn t2_damage_is_noticed_and_costs_only_a_refetch() {
    let source = Source::at(1);
    for at in (0..).step_by(13) {
        let mut disk = SimulatedDisk::new();
        let (file, _) = source.fetch(&disk, usize::MAX).unwrap();
        let list_bytes = file.entry_at(0).unwrap().len() as u64;
        let Ok(byte) = disk.read_at(FILE, at, 1) else { break };
        disk.write_at(FILE, at, &[byte[0] ^ 4]).unwrap();
        assert_eq!(file.leaves().any(|leaves| leaves.is_err()), at >= list_bytes, "byte {at}");
        assert!(source.complete(&disk) > 0, "byte {at}");
    }
}

/// Cuts the power at each disk operation in turn.
#[test]
fn t2_a_transfer_survives_a_crash() {
    let sources = [1, 2, 3, 4].map(Source::at);
    let fetch = |disk: &SimulatedDisk| sources.iter().try_for_each(|source| source.fetch(disk, 99).map(drop));
    let counting = SimulatedDisk::new();
    fetch(&counting).unwrap();
    for at in 0..=counting.operations() {
        for kept in 0..=5 {
            let disk = SimulatedDisk::new();
            disk.fail_at(at);
            let _ = fetch(&disk);
            disk.crash(|len| len * kept / 5);
            sources[3].complete(&disk);
        }
    }
}

#[test]
fn a_file_without_a_valid_certificate_or_without_checksums_is_removed() {
    let (source, mut disk) = (Source::at(1), SimulatedDisk::new());
    source.complete(&disk);
    assert!(File::open(disk.clone(), &caps(), &members(), &Ed25519Verifier).unwrap().1.is_none());
    let plain = [Message::StateParts(Box::new(source.list.clone())), source.whole(0)].map(|message| {
        let entry = entry(0, &message);
        [&entry[..CHECKSUM_AT], &entry[MESSAGE_AT..]].concat()
    });
    disk.create(FILE, 0).unwrap();
    disk.write_at(FILE, 0, &plain.concat()).unwrap();
    assert!(open(&disk).unwrap().1.is_none() && disk.list().unwrap().is_empty());
}

#[test]
fn d4_a_transfer_resumes_before_a_bad_sector() {
    let (disk, source) = (SimulatedDisk::new(), Source::at(1));
    let all = source.complete(&disk);
    disk.make_unreadable(FILE, disk.read(FILE).unwrap().len() - 1);
    assert_eq!(source.fetch(&disk, all).unwrap().1, 1);
}
