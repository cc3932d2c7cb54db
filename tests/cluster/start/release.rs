//! Runs `deploy/release.sh` and checks the release that the script packs.

use std::path::Path;
use std::process::Command;
use support::harness::Place;

#[test]
fn a_release_has_everything_that_a_machine_needs() {
    let place = Place::new();
    // Avoid a real release build. Give `release.sh` a fake `cargo` that does nothing, and link the
    // already built `quorate` to the path where the script expects the release binary.
    let (tools, built) = (place.path("tools"), place.path("target/dist"));
    std::fs::create_dir_all(&tools).unwrap();
    std::fs::create_dir_all(&built).unwrap();
    std::os::unix::fs::symlink("/bin/true", tools.join("cargo")).unwrap();
    std::os::unix::fs::symlink("/bin/echo", tools.join("maturin")).unwrap();
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_quorate"), built.join("quorate")).unwrap();
    let path = format!("{}:{}", tools.display(), std::env::var("PATH").unwrap());
    let packed = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/release.sh"))
        .env("PATH", path)
        .env("CARGO_TARGET_DIR", place.path("target"))
        .output()
        .unwrap();
    assert!(packed.status.success(), "{}", String::from_utf8_lossy(&packed.stderr));
    let asked = String::from_utf8(packed.stderr).unwrap();
    let commands = Vec::from_iter(asked.lines().filter_map(|line| line.split_once(" --manifest-path ")));
    assert!(matches!(commands[..], [("sdist", _), ("build", _)]), "{asked}");
    let archive = String::from_utf8(packed.stdout).unwrap();
    let listed = Command::new("tar").args(["-tzf", archive.trim()]).output().unwrap();
    let listed = String::from_utf8(listed.stdout).unwrap();
    for file in [
        "bin/quorate",
        "CHANGELOG.md",
        "LICENSE-APACHE",
        "LICENSE-MIT",
        "systemd/quorate@.service",
        "systemd/quorate-proxy@.service",
        "systemd/quorate-sql@.service",
        "prometheus/alerts.yml",
        "completions/quorate.bash",
        "completions/_quorate",
        "completions/quorate.fish",
        "man/man1/quorate.1",
        "man/man1/quorate-node-run.1",
    ] {
        assert!(
            listed.lines().any(|line| line.ends_with(&format!("/{file}"))),
            "{file} is missing: {listed}"
        );
    }
}
