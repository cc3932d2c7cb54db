use super::*;

#[test]
fn lines_that_cannot_be_written_are_counted_and_no_error() {
    let lost = AtomicU64::new(0);
    let mut room = [0; 8];
    let mut log = Lossy { to: &mut room[..], lost: &lost };
    for line in ["first\n", "second\n", "third\n"] {
        log.write_all(line.as_bytes()).expect("a lost line is no error");
    }
    assert_eq!(lost.load(Ordering::Relaxed), 2);
    assert!(room.starts_with(b"first\n"));
}

#[test]
fn no_level_silences_a_node_by_mistake() {
    let cases = [
        ("warning", "warn"),
        ("Information", "info"),
        ("verbose", "debug"),
        ("", "info"),
        ("2", "warn"),
        ("off", "off"),
        ("info, quorate_node=verbose", "info,quorate_node=debug"),
        ("info,h2", "info,h2"),
        ("quorate_node=debug", "warn,quorate_node=debug"),
        ("[request{peer=1}]=debug", "warn,[request{peer=1}]=debug"),
    ];
    for (text, expected) in cases {
        let found = directives(text).expect(text);
        assert_eq!(found, expected, "{text}");
        assert!(tracing_subscriber::EnvFilter::try_new(&found).is_ok(), "{found}");
    }
    for text in ["warnign", "quorate_node=loud", "quorate_node="] {
        let why = directives(text).expect_err(text);
        assert!(why.contains("not a log level") && why.contains("debug"), "{why}");
    }
}

#[test]
fn a_reader_that_takes_nothing_does_not_stop_the_writer() {
    let (reader, mut writer) = io::pipe().expect("a pipe");
    let line = [b'x'; 10_000];
    let error = loop {
        if let Err(error) = write_if_ready(&mut writer, &line, 0) {
            break error;
        }
    };
    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    drop(reader);
}

#[test]
fn the_journal_gets_the_priority_of_every_line() {
    let written = |level| {
        let mut lines = Lines { to: Vec::new(), level };
        lines.write_all(b"one\ntwo\n").unwrap();
        String::from_utf8(lines.to).unwrap()
    };
    assert_eq!(written(Some(Level::WARN)), "<4>one\n<4>two\n");
    assert_eq!(written(Some(Level::INFO)), "<6>one\n<6>two\n");
    assert_eq!(written(None), "one\ntwo\n");
}
