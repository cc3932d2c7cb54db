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
fn a_full_disk_loses_lines_and_nothing_else() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("access.jsonl");
    let mut writer = Writer::open(&path, 100).unwrap();
    let full = OpenOptions::new().append(true).open("/dev/full").unwrap();
    let disk = std::mem::replace(&mut writer.file, full);
    assert!(writer.append(b"never written\n").is_err());
    // Once the disk has space again, the writer must resume and log how many lines were lost.
    writer.file = disk;
    let (lines, waiting) = sync_channel(8);
    lines.send("after".to_owned()).unwrap();
    drop(lines);
    run(writer, &waiting, &AtomicU64::new(1));
    assert_eq!(text(&path), "{\"event\":\"lost\",\"lines\":1}\nafter\n");
}
