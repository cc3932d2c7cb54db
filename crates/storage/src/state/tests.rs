use super::*;
use quorate_types::{CertificateKind, Epoch, LedgerId, ReplicaId, Signature};

fn after(height: u64, header: u8) -> quorate_ledger::Checkpointed<'static> {
    quorate_ledger::Checkpointed { height: Seq::new(height), header_hash: Digest([header; 32]), proof: None }
}

fn changes(of: &[(&str, Option<&str>)]) -> Changes {
    let one = |(key, value): &(&str, Option<&str>)| {
        (key.as_bytes().to_vec(), value.map(|value| value.as_bytes().into()))
    };
    of.iter().map(one).collect()
}

fn state(height: u64, leaves: &[(&str, &str)]) -> StoredState {
    let leaves = leaves.iter().map(|(key, value)| (key.as_bytes().to_vec(), value.as_bytes().to_vec()));
    StoredState { height: Seq::new(height), header_hash: Digest([7; 32]), leaves: leaves.collect() }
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
fn the_state_is_that_of_the_last_commit() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("state.redb");
    let mut store = RedbStateStore::open(&path).unwrap();
    assert_eq!((store.load().unwrap(), store.position().unwrap()), (None, None));
    store.commit(after(3, 3), &changes(&[("a", Some("1")), ("b", Some("2"))])).unwrap();
    store.commit(after(6, 7), &changes(&[("a", None), ("c", Some("3"))])).unwrap();
    drop(store);
    let store = RedbStateStore::open(&path).unwrap();
    assert_eq!(store.load().unwrap(), Some(state(6, &[("b", "2"), ("c", "3")])));
    assert_eq!(store.position().unwrap(), Some(Seq::new(6)));
}

#[test]
fn a_replaced_state_keeps_no_old_leaves() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("state.redb");
    let mut store = RedbStateStore::open(&path).unwrap();
    store.commit(after(3, 3), &changes(&[("a", Some("1")), ("b", Some("2"))])).unwrap();
    assert_eq!(store.proof().unwrap(), None);
    store.replace(state(90, &[("b", "9"), ("z", "0")]), &proof(90)).unwrap();
    drop(store);
    let mut store = RedbStateStore::open(&path).unwrap();
    assert_eq!(store.load().unwrap(), Some(state(90, &[("b", "9"), ("z", "0")])));
    store.commit(after(93, 7), &changes(&[("z", None)])).unwrap();
    assert_eq!(store.load().unwrap(), Some(state(93, &[("b", "9")])));
    assert_eq!(
        store.proof().unwrap(),
        None,
        "a commit without a proof removes the proof of the earlier state"
    );
    let proven = proof(96);
    let after = Checkpointed { proof: Some(&proven), ..after(96, 7) };
    store.commit(after, &changes(&[("a", Some("1"))])).unwrap();
    assert_eq!(store.proof().unwrap(), Some(proven));
}

#[test]
fn a_state_file_can_be_read_without_changing_it() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("state.redb");
    assert_eq!(read_state_file(&path).unwrap(), StateFile::Empty);
    assert!(!path.exists(), "reading created the file");
    let mut store = RedbStateStore::open(&path).unwrap();
    assert_eq!(read_state_file(&path).unwrap(), StateFile::InUse);
    store.commit(after(3, 7), &changes(&[("a", Some("1"))])).unwrap();
    // The store is still open, so the copy looks like a file left behind by a killed node.
    let killed = place.path().join("killed.redb");
    std::fs::copy(&path, &killed).unwrap();
    drop(store);
    let bytes = std::fs::read(&path).unwrap();
    assert_eq!(read_state_file(&path).unwrap(), StateFile::State(state(3, &[("a", "1")]), None));
    assert_eq!(std::fs::read(&path).unwrap(), bytes, "reading changed the file");
    assert_eq!(read_state_file(&killed).unwrap(), StateFile::NotClosed);
    std::fs::write(&path, b"no database").unwrap();
    assert!(read_state_file(&path).is_err());
}

/// If a node starts while `quorate verify` is reading its state file, the node must not report the
/// file as damaged.
#[test]
fn a_state_file_with_a_reader_is_in_use_and_not_damaged() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("state.redb");
    drop(RedbStateStore::open(&path).unwrap());
    let reader = ReadOnlyDatabase::open(&path).unwrap();
    assert!(RedbStateStore::open(&path).unwrap_err().is_in_use());
    drop(reader);
    std::fs::write(&path, "no database").unwrap();
    let error = RedbStateStore::open(&path).unwrap_err();
    assert!(!error.is_in_use() && !error.is_of_disk(), "{error}");
}

/// A killed process does not close its state file. The next process rewrites the file before using
/// it, which must not change the content.
#[test]
fn k1_a_state_file_that_was_not_closed_keeps_its_content() {
    let place = tempfile::tempdir().unwrap();
    let (path, killed) = (place.path().join("state.redb"), place.path().join("killed.redb"));
    let mut store = RedbStateStore::open(&path).unwrap();
    store.commit(after(3, 7), &changes(&[("a", Some("1"))])).unwrap();
    std::fs::copy(&path, &killed).unwrap();
    assert_eq!(read_state_file(&killed).unwrap(), StateFile::NotClosed);
    assert_eq!(RedbStateStore::open(&killed).unwrap().load().unwrap(), Some(state(3, &[("a", "1")])));
}

/// Peers get the same parts from every member, whether the member has them in memory or in a file.
/// The state is written and read in several pieces, as a large state would be.
#[test]
fn a_state_is_cut_and_replaced_without_being_in_memory() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("state.redb");
    let store = RedbStateStore::open(&path).unwrap();
    let leaves: Vec<_> = (0..3_000_u32).rev().map(|key| (key.to_be_bytes().to_vec(), vec![7; 100])).collect();
    let mut draft = store.begin_replacing().unwrap();
    draft.add(leaves.clone()).unwrap();
    assert_eq!(store.load().unwrap(), None, "the stored state changes only at the end");
    draft.finish((Seq::new(90), Digest([7; 32])), &proof(90)).unwrap();
    let whole = store.load().unwrap().unwrap();
    assert!(whole.leaves.iter().eq(leaves.iter().rev()), "all leaves are there, in order");

    let (in_file, in_memory) = (store.cut().unwrap().unwrap(), quorate_ledger::PartedState::new(whole));
    assert_eq!((in_file.position(), in_file.parts().len()), ((Seq::new(90), Digest([7; 32])), 8));
    assert_eq!(in_file.parts(), in_memory.parts());
    for index in 0..9 {
        assert_eq!(in_file.leaves_of(index).unwrap().as_ref(), in_memory.leaves_of(index), "part {index}");
    }
    assert_eq!(std::fs::read_dir(place.path()).unwrap().count(), 1, "the parts are in a file without a name");
    drop((in_file, store));
    let OpenedState::Open(reader) = open_state_file(&path).unwrap() else { panic!("a state") };
    assert_eq!(reader.leaves_below(&[0, 0, 1]).unwrap().map(Result::unwrap).count(), 256);
    assert_eq!(reader.in_parts(place.path()).unwrap().unwrap().parts(), in_memory.parts());
}

/// The hashes of 3,000 leaves exceed the memory buffer of a test build, so the last case exercises
/// the temporary file.
#[test]
fn the_root_of_a_state_file_is_that_of_its_tree() {
    for count in [0, 1, 2, 3_000_u32] {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("state.redb");
        let leaves: Vec<_> =
            (0..count).map(|key| (key.to_be_bytes().to_vec(), key.to_string().into())).collect();
        let root = quorate_ledger::tree::Tree::from_leaves(leaves.clone()).root();
        let stored = StoredState { leaves, ..state(9, &[]) };
        RedbStateStore::open(&path).unwrap().replace(stored, &proof(9)).unwrap();
        let OpenedState::Open(reader) = open_state_file(&path).unwrap() else { panic!("a state") };
        assert_eq!(reader.root(place.path()).unwrap(), root, "{count} leaves");
        let without_folder = reader.root(&place.path().join("missing")).map_err(|error| error.is_of_disk());
        assert_eq!(without_folder, if count < 3_000 { Ok(root) } else { Err(true) });
    }
}
