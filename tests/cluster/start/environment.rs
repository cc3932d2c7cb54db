//! Tests commands under real-world conditions: empty environment variables, an unusable home
//! directory, and a binary that has been rebuilt.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use support::harness::{Place, is_alive, until};

#[test]
fn ordinary_environments_stop_no_command() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    net.succeed(&["kv", "put", "hello", "world"]);
    let said = |command: &mut Command| {
        let output = command.output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{command:?}: {error}");
        error
    };

    // Commands must ignore empty variables, because Docker Compose files often leave unneeded
    // variables empty.
    let mut get = net.command(&["kv", "get", "hello"]);
    for name in ["ENDPOINTS", "GENESIS", "KEY", "PASSPHRASE_FILE", "TLS_TRUST", "TLS_IDENTITY", "CONFIG"] {
        get.env(format!("QUORATE_{name}"), "");
    }
    said(&mut get);
    // A variable is no error for a command that would refuse its option.
    said(net.command(&["node", "check", "--dir", "node0"]).env("QUORATE_GENESIS", "other.toml"));
    assert_eq!(net.fail(&["node", "check", "--dir", "node0", "--genesis", "other.toml"], 2)["code"], "Q0101");
    let warning = said(net.command(&["status"]).env("QUORATE_END_POINTS", "a:1"));
    assert!(warning.contains("did you mean QUORATE_ENDPOINTS?"), "{warning}");

    // Commands that sign nothing must work without a key file, and without a home directory in
    // which to keep a session.
    let missing = ["-k", "missing.pem"];
    for command in [&["status"][..], &["kv", "list"], &["block", "show"]] {
        let text = said(net.command(&[&missing, command].concat()).env("HOME", "/dev/null"));
        assert!(!text.contains("warning"), "{text}");
    }
    let state = place.path("home/.local/state/quorate");
    let mut sessions = std::fs::read_dir(&state).unwrap().map(|entry| entry.unwrap().path());
    let session = sessions.find(|path| path.extension().is_some()).unwrap();
    std::fs::write(&session, [0; 200]).unwrap();
    assert!(!said(&mut net.command(&["kv", "put", "a", "1"])).contains("warning"));
    assert_ne!(std::fs::read(&session).unwrap(), [0; 200], "a new session replaces a damaged one");
    let warning = said(net.command(&["kv", "put", "a", "3"]).env("HOME", "/dev/null"));
    assert!(warning.contains("the next command cannot continue this session"), "{warning}");
    assert_eq!(std::fs::metadata(&state).unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
fn a_restart_runs_the_program_that_was_built_meanwhile() {
    let place = Place::new();
    let program = place.path("quorate");
    let built = std::path::Path::new(env!("CARGO_BIN_EXE_quorate"));
    let build = || {
        let _ = std::fs::remove_file(&program);
        // Try a hard link first, because it is faster than a copy. Linking fails if the two
        // directories are on different disks.
        std::fs::hard_link(built, &program).or_else(|_| std::fs::copy(built, &program).map(|_| ())).unwrap();
    };
    build();
    let net = place.new_testnet(&["-n", "1", "--allow-crash-only"]);
    let run = |arguments: &[&str]| {
        let like = net.command(&[]);
        let mut command = Command::new(&program);
        command.args(arguments).current_dir(net.dir()).env_clear();
        command.envs(like.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let output = command.output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stderr).unwrap()
    };
    run(&["testnet", "up", ".", "--detach"]);
    let pid = |line: &str| -> u64 {
        let (_, rest) = line.rsplit_once("pid ").unwrap();
        rest.trim().trim_end_matches(')').parse().unwrap()
    };
    build();
    let replica = pid(&run(&["testnet", "restart", "0"]));
    assert!(is_alive(replica));
    assert_eq!(std::fs::read_link(format!("/proc/{replica}/exe")).unwrap(), program);
    until("the replica votes", || net.status().0);
    // Simulate a rebuild: the binary is missing while the compiler writes it.
    std::fs::remove_file(&program).unwrap();
    net.succeed(&["testnet", "restart", "0"]);
    until("the replica votes again", || net.status().0);
}

#[test]
fn a_key_that_cannot_be_read_stops_the_reads_that_need_it() {
    for (options, is_private) in [(&[][..], false), (&["--private"], true)] {
        let place = Place::new();
        let net = place.testnet(&[&["-n", "1", "--allow-crash-only"], options].concat());
        let ledger = String::from_utf8(net.run(&["genesis", "hash"]).stdout).unwrap();
        let listed =
            net.run(&["--genesis", ledger.trim(), "-e", &net.api(0), "-k", "missing.pem", "kv", "list"]);
        let said = String::from_utf8_lossy(&listed.stderr);
        assert_eq!(
            (listed.status.success(), said.contains("missing.pem")),
            (!is_private, is_private),
            "{said}"
        );
    }
}
