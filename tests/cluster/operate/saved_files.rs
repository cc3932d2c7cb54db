//! Tests how the commands that create a genesis handle their input files. Files that an editor or a
//! Windows tool has saved again must still work, and wrong input must be refused.

use std::os::unix::fs::PermissionsExt;
use support::harness::Place;

const NAMES: [&str; 4] = ["alice", "bob", "carol", "dave"];

/// Re-saves the file `name` as Notepad would, in UTF-16 with a byte-order mark and CRLF line
/// endings.
fn save_as_notepad(place: &Place, name: &str) {
    let text = std::fs::read_to_string(place.path(name)).unwrap().replace('\n', "\r\n");
    let bytes: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(place.path(name), bytes).unwrap();
}

#[test]
fn a_genesis_comes_from_files_as_people_pass_them_on() {
    let place = Place::new();
    let mut new = vec!["genesis".to_owned(), "new".to_owned(), "--name".to_owned(), "trade".to_owned()];
    for (host, name) in NAMES.iter().enumerate() {
        place.succeed(&["key", "new", "--role", "replica", "--out", name]);
        save_as_notepad(&place, &format!("{name}/member.toml"));
        new.extend(["--member".to_owned(), format!("{name}/member.toml@10.0.0.{}:7238", host + 1)]);
    }
    for role in ["client", "operator"] {
        let file = format!("{role}.pem");
        place.succeed(&["key", "new", "--role", role, "--out", &file]);
        save_as_notepad(&place, &file);
        new.extend([format!("--{role}"), place.succeed(&["key", "show", &file])]);
    }
    let new: Vec<&str> = new.iter().map(String::as_str).collect();
    let shown = place.succeed(&new);
    assert!(shown.contains("1 of 1 operators must approve"), "{shown}");
    let ledger = place.succeed(&["genesis", "hash", "genesis.toml"]);
    save_as_notepad(&place, "genesis.toml");
    assert_eq!(place.succeed(&["genesis", "hash", "genesis.toml"]), ledger);

    // `genesis new` must refuse each of these wrong options, and must not write a genesis file.
    let client = new[new.iter().position(|option| *option == "--client").unwrap() + 1];
    for (options, exit, cause) in [
        (["--client", client], 1, "given twice"),
        (["--client", "client.pem"], 8, "the name of a file"),
        (["--member", "alice/member.toml@10.0.0.5"], 1, "no port"),
        (["--member", "bob/member.toml@10.0.0.1:7238"], 1, "have the same address"),
    ] {
        let error = place.fail(&[&new[..], &options[..], &["--out", "other.toml"]].concat(), exit);
        assert!(error.to_string().contains(cause), "{error}");
        assert!(!place.path("other.toml").exists());
    }
    // If the ledger has only one member, port 0 is allowed. The operating system then chooses the
    // port.
    let sole = ["--member", "alice/member.toml@127.0.0.1:0", "--allow-crash-only", "--out", "sole.toml"];
    let made = place.run(&[&new[..4], &sole, &new[new.len() - 4..]].concat());
    assert!(
        made.status.success() && String::from_utf8_lossy(&made.stderr).contains("not a port"),
        "{made:?}"
    );
    let error = place.fail(&["key", "new", "--role", "replica", "--name", "eve\u{1b}[2K", "--out", "eve"], 1);
    assert!(error["what"].as_str().unwrap().contains("control characters"), "{error}");
    assert!(!place.path("eve").exists());

    let words = place.path("words");
    std::fs::write(&words, "\nopen sesame\n").unwrap();
    std::fs::set_permissions(&words, std::fs::Permissions::from_mode(0o600)).unwrap();
    let error = place.fail(&["key", "new", "--out", "empty.pem", "--passphrase-file", "words"], 8);
    assert!(error["what"].as_str().unwrap().contains("passphrase"), "{error}");
    assert!(!place.path("empty.pem").exists());

    // The user names a 1 TB file by mistake. Commands must refuse it without reading all of it into
    // memory.
    std::fs::File::create(place.path("video.mp4")).unwrap().set_len(1 << 40).unwrap();
    std::fs::set_permissions(place.path("video.mp4"), std::fs::Permissions::from_mode(0o600)).unwrap();
    for command in [["genesis", "check"], ["key", "show"]] {
        let refused = place.run(&[&command[..], &["video.mp4"]].concat());
        let text = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && text.contains("MiB"), "{text}");
    }
}
