use super::*;

fn text(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

#[test]
fn a_full_file_is_renamed() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("access.jsonl");
    let mut writer = Writer::open(&path, 10).unwrap();
    for line in ["one\n", "two\n", "three\n", "four\n"] {
        writer.append(line.as_bytes()).unwrap();
    }
    assert_eq!(text(&path), "four\n");
    assert_eq!(text(&place.path().join("access.jsonl.1")), "three\n", "it replaced the first file");
    // After a restart, the writer appends to the same file.
    Writer::open(&path, 10).unwrap().append(b"five\n").unwrap();
    assert_eq!(text(&path), "four\nfive\n");
}

#[test]
fn a_line_that_does_not_fit_gets_a_file_of_its_own() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("access.jsonl");
    let mut writer = Writer::open(&path, 3).unwrap();
    writer.append(b"a long line\n").unwrap();
    writer.append(b"another\n").unwrap();
    assert_eq!(text(&path), "another\n");
}

#[test]
fn the_writer_follows_its_path_when_logrotate_has_moved_the_file() {
    let place = tempfile::tempdir().unwrap();
    let (path, moved) = (place.path().join("access.jsonl"), place.path().join("moved"));
    let mut writer = Writer::open(&path, 100).unwrap();
    writer.append(b"one\n").unwrap();
    std::fs::rename(&path, &moved).unwrap();
    writer.checked = Instant::now().checked_sub(MOVED_CHECK).unwrap();
    writer.append(b"two\n").unwrap();
    assert_eq!((text(&moved), text(&path)), ("one\n".to_owned(), "two\n".to_owned()));
}

/// Simulates a full disk with `/dev/full`, where every write fails with "no space left on device".
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn a_full_disk_loses_lines_and_nothing_else() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("access.jsonl");
    let mut writer = Writer::open(&path, 100).unwrap();
    let full = std::fs::OpenOptions::new().append(true).open("/dev/full").unwrap();
    let disk = std::mem::replace(&mut writer.file, full);
    assert!(writer.append(b"never written\n").is_err());
    // Once the disk has space again, the writer must resume and log how many lines were lost.
    writer.file = disk;
    let (lines, waiting) = sync_channel(8);
    lines.send("after".to_owned()).unwrap();
    drop(lines);
    run(writer, &waiting, &AtomicU64::new(1), &Mutex::new(Refusals::new(100, Instant::now())));
    assert_eq!(text(&path), "{\"event\":\"lost\",\"lines\":1}\nafter\n");
}

#[test]
fn the_copy_that_logrotate_has_made_is_never_replaced() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("access.jsonl");
    let (copy, full) = (beside(&path, "", ".1"), beside(&path, "", ".full"));
    let mut writer = Writer::open(&path, 10).unwrap();
    for line in ["sunday\n", "monday\n"] {
        writer.append(line.as_bytes()).unwrap();
    }
    // This is what logrotate does with `copytruncate`.
    std::fs::rename(&copy, beside(&path, "", ".2")).unwrap();
    std::fs::copy(&path, &copy).unwrap();
    File::create(&path).unwrap();
    writer.append(b"tuesday\n").unwrap();
    assert_eq!([&path, &copy, &full].map(|path| text(path)), ["tuesday\n", "monday\n", ""]);
    writer.append(b"wednesday\n").unwrap();
    assert_eq!([&path, &copy, &full].map(|path| text(path)), ["wednesday\n", "monday\n", "tuesday\n"]);
}

#[test]
fn a_link_stays_and_its_file_is_rotated_across_restarts() {
    let place = tempfile::tempdir().unwrap();
    let (link, file) = (place.path().join("link"), place.path().join("file"));
    std::os::unix::fs::symlink(&file, &link).unwrap();
    for line in ["one\n", "two\n", "three\n"] {
        Writer::open(&link, 5).unwrap().append(line.as_bytes()).unwrap();
    }
    assert!(link.is_symlink());
    assert_eq!([text(&file), text(&beside(&file, "", ".1"))], ["three\n", "two\n"]);
}

#[test]
fn a_file_that_may_not_or_cannot_be_renamed_loses_no_lines() {
    use std::os::fd::AsRawFd;
    let place = tempfile::tempdir().unwrap();
    let (redirected, stuck) = (place.path().join("output"), place.path().join("stuck"));
    let output = File::create(&redirected).unwrap();
    for name in [".1", ".full"] {
        std::fs::create_dir(beside(&stuck, "", name)).unwrap();
    }
    for (path, file) in
        [(format!("/dev/fd/{}", output.as_raw_fd()).into(), redirected), (stuck.clone(), stuck)]
    {
        let mut writer = Writer::open(&path, 5).unwrap();
        for line in ["one\n", "two\n", "three\n"] {
            writer.append(line.as_bytes()).unwrap();
        }
        assert_eq!(text(&file), "one\ntwo\nthree\n");
    }
}

#[test]
fn refusals_get_an_eighth_of_the_file_a_day_and_the_rest_is_counted() {
    let now = Instant::now();
    let mut refusals = Refusals::new(8 * 1_024, now);
    let mut flood = |at| (0..100).filter(|_| refusals.admit(128, at)).count();
    assert_eq!([flood(now), flood(now + REFUSAL_PERIOD / 2), flood(now + REFUSAL_PERIOD * 9)], [8, 4, 8]);
    assert_eq!(refusals.count(now).unwrap(), r#"{"event":"omitted","refusals":280}"#);
    assert!(!refusals.admit(128, now));
    assert_eq!(refusals.count(now), None);
    assert!(refusals.count(now + OMITTED_INTERVAL).is_some());
}
