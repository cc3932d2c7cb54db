use super::*;

fn open(directory: &Path) -> Session {
    Session::in_directory(directory, LedgerId([1; 32]), PublicKey([2; 32])).unwrap()
}

#[test]
fn only_its_owner_may_read_a_new_directory() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().unwrap();
    let new = directory.path().join("quorate");
    open(&new).take().unwrap();
    assert_eq!(std::fs::metadata(&new).unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
fn numbers_continue_in_the_next_process() {
    let directory = tempfile::tempdir().unwrap();
    let (id, first) = open(directory.path()).take().unwrap();
    let (again, second) = open(directory.path()).take().unwrap();
    assert_eq!((id, first, second), (again, Number::new(0), Number::new(1)));
}

#[test]
fn a_session_without_copies_still_continues_its_numbers() {
    let directory = tempfile::tempdir().unwrap();
    let mut session = open(directory.path());
    session.stop_copying();
    let (id, _) = session.take().unwrap();
    assert!(session.pending().is_none());
    assert_eq!(open(directory.path()).take().unwrap(), (id, Number::new(1)));
}

#[test]
fn sessions_that_share_a_file_never_take_the_same_number() {
    let directory = tempfile::tempdir().unwrap();
    let mut numbers: Vec<u64> = std::thread::scope(|scope| {
        let takers: Vec<_> = (0..4)
            .map(|_| {
                scope.spawn(|| {
                    let session = open(directory.path());
                    (0..25).map(|_| session.take().unwrap().1.get()).collect::<Vec<_>>()
                })
            })
            .collect();
        takers.into_iter().flat_map(|taker| taker.join().unwrap()).collect()
    });
    numbers.sort_unstable();
    assert_eq!(numbers, (0..100).collect::<Vec<u64>>());
}

#[test]
fn a_renewed_session_has_a_new_id_and_starts_at_zero() {
    let directory = tempfile::tempdir().unwrap();
    let session = open(directory.path());
    let (old, _) = session.take().unwrap();
    session.renew(old).unwrap();
    let (new, number) = open(directory.path()).take().unwrap();
    assert_ne!(old, new);
    assert_eq!(number, Number::ZERO);
    session.renew(old).unwrap();
    assert_eq!(
        session.take().unwrap(),
        (new, Number::new(1)),
        "the second renewal of the same session does nothing"
    );
}

#[test]
fn damaged_files_and_those_of_other_ledgers_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let Session(Kind::File { path, .. }) = open(directory.path()) else { panic!("the session has a file") };
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, text.replace("0101", "0303")).unwrap();
    let other = Session::in_directory(directory.path(), LedgerId([1; 32]), PublicKey([2; 32]));
    assert!(matches!(other, Err(SessionError::OfAnother(_))));
    std::fs::write(&path, "{").unwrap();
    let damaged = Session::in_directory(directory.path(), LedgerId([1; 32]), PublicKey([2; 32]));
    assert!(matches!(damaged, Err(SessionError::Malformed(..))));
}

/// Returns a session that falls back to memory if its file is unusable, and a list that collects
/// the session's warnings.
fn lenient(directory: &Path) -> (Session, Arc<Mutex<Vec<String>>>) {
    let warnings: Arc<Mutex<Vec<String>>> = Arc::default();
    let told = warnings.clone();
    let warn: Warn = Arc::new(move |error| told.lock().unwrap().push(error.to_string()));
    (Session::in_usable_directory(directory, LedgerId([1; 32]), PublicKey([2; 32]), warn), warnings)
}

#[test]
fn a_damaged_file_is_replaced_with_a_warning() {
    let directory = tempfile::tempdir().unwrap();
    let (old, _) = open(directory.path()).take().unwrap();
    let Session(Kind::File { path, .. }) = open(directory.path()) else { panic!("the session has a file") };
    std::fs::write(&path, [0; 200]).unwrap();
    let (session, warnings) = lenient(directory.path());
    let (new, number) = session.take().unwrap();
    assert_ne!(new, old);
    assert_eq!((warnings.lock().unwrap().len(), number), (1, Number::ZERO));
    assert_eq!(open(directory.path()).take().unwrap(), (new, Number::new(1)), "the file is whole again");
}

#[test]
fn a_session_that_cannot_be_kept_goes_on_in_memory_with_one_warning() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    std::fs::write(&file, "").unwrap();
    let (session, warnings) = lenient(&file.join("below"));
    assert!(warnings.lock().unwrap().is_empty(), "nothing is opened before the first transaction");
    let (id, first) = session.take().unwrap();
    assert_eq!((session.take().unwrap(), first), ((id, Number::new(1)), Number::ZERO));
    session.renew(id).unwrap();
    assert_ne!(session.take().unwrap().0, id);
    assert_eq!(warnings.lock().unwrap().len(), 1);
}
