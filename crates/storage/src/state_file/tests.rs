use super::*;
use crate::state::tests::{LEDGER, leaves_in, reader_of};
use crate::state::{OpenedState, open_state};
use quorate_ledger::tree::{Leaf, Tree};
use quorate_types::{CertificateKind, Epoch, LedgerId, ReplicaId, Signature};

const HASH: Digest = Digest([7; 32]);

fn leaves(of: &[(&str, &str)]) -> Vec<Leaf> {
    of.iter().map(|(key, value)| (key.as_bytes().to_vec(), value.as_bytes().to_vec())).collect()
}

fn replace(file: &StateFile, height: u64, leaves: Vec<Leaf>, proof: Option<&StateProof>) {
    let mut draft = file.begin_replacing().unwrap();
    draft.add(leaves).unwrap();
    draft.finish((Seq::new(height), HASH), proof).unwrap();
}

/// The height, the leaves and the proof of the state in `folder`.
fn read(folder: &Path) -> (u64, Vec<Leaf>, Option<StateProof>) {
    let reader = reader_of(folder, LEDGER);
    assert_eq!(reader.position().1, HASH);
    (reader.position().0.get(), leaves_in(&reader), reader.proof().cloned())
}

fn proof(height: u64) -> StateProof {
    let header = Header::for_tests(LedgerId([7; 32]), Seq::new(height));
    let (epoch, kind) = (Epoch::ZERO, CertificateKind::Checkpoint);
    let certificate = BlockCertificate {
        epoch,
        height: header.height,
        header: Digest([6; 32]),
        kind,
        signatures: vec![(ReplicaId::new(2), Signature([8; 64]))],
    };
    StateProof { header, certificate }
}

#[test]
fn a_replaced_state_keeps_no_old_leaves_and_no_old_proof() {
    let place = tempfile::tempdir().unwrap();
    let open = || StateFile::open(&place.path().join(NAME)).unwrap();
    assert_eq!(open().position().unwrap(), None);
    for (height, leaves, proof) in [
        (3, leaves(&[("a", "1"), ("b", "2")]), None),
        (90, leaves(&[("b", "9"), ("z", "0")]), Some(proof(90))),
        (93, leaves(&[("b", "9")]), None),
    ] {
        replace(&open(), height, leaves.clone(), proof.as_ref());
        assert_eq!(open().position().unwrap(), Some(Seq::new(height)));
        assert_eq!(open().proof().unwrap(), proof);
        assert_eq!(read(place.path()), (height, leaves, proof));
    }
}

#[test]
fn a_state_file_can_be_read_without_changing_it() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join(NAME);
    assert!(matches!(open_state(place.path(), LEDGER), Ok(OpenedState::Empty)));
    assert!(!path.exists(), "reading created the file");
    let file = StateFile::open(&path).unwrap();
    assert!(matches!(open_state(place.path(), LEDGER), Ok(OpenedState::InUse)));
    replace(&file, 3, leaves(&[("a", "1")]), None);
    drop(file);
    let bytes = std::fs::read(&path).unwrap();
    assert_eq!(read(place.path()), (3, leaves(&[("a", "1")]), None));
    assert_eq!(std::fs::read(&path).unwrap(), bytes, "reading changed the file");
    std::fs::write(&path, b"no database").unwrap();
    assert!(open_state(place.path(), LEDGER).is_err());
}

/// If a node starts while `quorate verify` is reading its state file, the node must not report the
/// file as damaged.
#[test]
fn a_state_file_with_a_reader_is_in_use_and_not_damaged() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("state.redb");
    drop(StateFile::open(&path).unwrap());
    let reader = ReadOnlyDatabase::open(&path).unwrap();
    assert!(StateFile::open(&path).unwrap_err().is_in_use());
    drop(reader);
    std::fs::write(&path, "no database").unwrap();
    let error = StateFile::open(&path).unwrap_err();
    assert!(!error.is_in_use() && !error.is_of_disk(), "{error}");
}

/// A killed process does not close its state file. The next process must therefore repair the file
/// before using it. The repair must not change the stored state.
#[test]
fn k1_a_state_file_that_was_not_closed_keeps_its_content() {
    let (place, killed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let file = StateFile::open(&place.path().join(NAME)).unwrap();
    replace(&file, 3, leaves(&[("a", "1")]), None);
    std::fs::copy(place.path().join(NAME), killed.path().join(NAME)).unwrap();
    assert!(matches!(open_state(killed.path(), LEDGER), Ok(OpenedState::NotClosed)));
    drop(StateFile::open(&killed.path().join(NAME)).unwrap());
    assert_eq!(read(killed.path()), (3, leaves(&[("a", "1")]), None));
}

/// The state is written and read in several pieces, as a large state would be.
#[test]
fn a_state_is_replaced_and_read_without_being_in_memory() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join(NAME);
    let file = StateFile::open(&path).unwrap();
    let leaves: Vec<_> = (0..3_000_u32).rev().map(|key| (key.to_be_bytes().to_vec(), vec![7; 700])).collect();
    let mut draft = file.begin_replacing().unwrap();
    draft.add(leaves.clone()).unwrap();
    assert_eq!(file.position().unwrap(), None, "the stored state changes only at the end");
    draft.finish((Seq::new(90), HASH), Some(&proof(90))).unwrap();
    drop(file);
    assert!(read(place.path()).1.iter().eq(leaves.iter().rev()), "all leaves are there, in order");

    let reader = FileReader::open(&path).unwrap();
    assert_eq!(reader.leaves_below(&[0, 0, 1]).unwrap().map(Result::unwrap).count(), 256);
}

/// `root` keeps the hashes of the leaves in a memory buffer, and moves them to a temporary file if
/// they do not fit. The buffer is small in test builds, so the case with 3,000 leaves exercises the
/// temporary file.
#[test]
fn the_root_of_a_state_file_is_that_of_its_tree() {
    for count in [0, 1, 2, 3_000_u32] {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("state.redb");
        let leaves: Vec<_> =
            (0..count).map(|key| (key.to_be_bytes().to_vec(), key.to_string().into())).collect();
        let root = Tree::from_leaves(leaves.clone()).root();
        replace(&StateFile::open(&path).unwrap(), 9, leaves, Some(&proof(9)));
        let reader = FileReader::open(&path).unwrap();
        assert_eq!(reader.root(place.path()).unwrap(), root, "{count} leaves");
        let without_folder = reader.root(&place.path().join("missing")).map_err(|error| error.is_of_disk());
        assert_eq!(without_folder, if count < 3_000 { Ok(root) } else { Err(true) });
    }
}
