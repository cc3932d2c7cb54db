//! Checks the rules of the repository that the compiler cannot check: dependencies between crates,
//! banned calls, and the table of known failures.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use support::needs;

/// Crates that must not use threads, sockets or clocks.
const PURE: &[&str] =
    &["types", "crypto", "codec", "pbft", "state", "sandbox", "ledger", "engine", "proof", "simulator"];

/// Lists the workspace crates that each crate may depend on. ARCHITECTURE.md refers to this table.
const ALLOWED_DEPENDENCIES: &[(&str, &str)] = &[
    ("system", ""),
    ("types", ""),
    ("crypto", "types"),
    ("codec", "types"),
    ("pbft", "types crypto"),
    ("state", "types crypto"),
    ("sandbox", "types crypto"),
    ("ledger", "types crypto state sandbox"),
    ("storage", "types crypto codec pbft ledger"),
    ("engine", "types crypto pbft ledger proof"),
    ("proof", "types crypto"),
    ("api", "types crypto proof"),
    ("custody", "types crypto"),
    ("sealed", "types crypto proof"),
    ("network", "types crypto"),
    ("node", "system types crypto custody codec pbft ledger storage engine proof api network"),
    ("client", "system types crypto custody sealed codec proof api"),
    ("python", "types crypto custody proof api client"),
    ("testnet", "system types crypto storage proof node client"),
    ("proxy", "system types crypto ledger proof api client"),
    ("sql", "types crypto codec ledger proof"),
    ("console", "types proof api client testnet"),
    (
        "cli",
        "console testnet proxy sql node client api proof storage ledger sandbox types crypto custody system",
    ),
    ("examples", "crypto client"),
    ("test-signer", "types crypto"),
    ("test-support", "types crypto ledger storage proof client"),
    ("simulator", "types crypto codec pbft ledger storage engine test-signer"),
    ("bench", "types crypto codec sandbox ledger storage proof client simulator test-support"),
    ("byz", "system types crypto codec proof api network node simulator"),
    ("driver", "client"),
    ("features", "state"),
    ("model", "types crypto pbft test-signer"),
    (
        "fuzz-targets",
        "types crypto custody sealed codec pbft sandbox ledger storage engine proof api network node proxy cli test-signer",
    ),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

fn metadata() -> cargo_metadata::Metadata {
    cargo_metadata::MetadataCommand::new().manifest_path(root().join("Cargo.toml")).no_deps().exec().unwrap()
}

#[test]
fn crates_have_only_allowed_dependencies() {
    let allowed: BTreeMap<&str, BTreeSet<&str>> = ALLOWED_DEPENDENCIES
        .iter()
        .map(|(name, others)| (*name, others.split_whitespace().collect()))
        .collect();
    let metadata = metadata();
    let mut seen = 0;
    for package in metadata.packages.iter().filter(|package| package.name.as_str() != "quorate-tidy") {
        let name = package.name.strip_prefix("quorate-").unwrap_or("cli");
        let may = allowed.get(name).unwrap_or_else(|| panic!("{name} is not in the table"));
        seen += 1;
        for dependency in &package.dependencies {
            let normal = dependency.kind == cargo_metadata::DependencyKind::Normal;
            if let Some(other) = dependency.name.strip_prefix("quorate-").filter(|_| normal) {
                assert!(may.contains(other), "{name} must not depend on {other}");
            }
            let runtime = ["tokio", "quinn", "tonic", "axum", "rustls"].contains(&dependency.name.as_str());
            assert!(!(runtime && PURE.contains(&name)), "{name} must not depend on {}", dependency.name);
        }
    }
    assert_eq!(seen, ALLOWED_DEPENDENCIES.len(), "every crate of the table exists");
}

/// The Byzantine member (`quorate-byz`) is only for tests. No released crate may depend on it, and
/// the hook that lets it replace a node's outgoing messages may appear only in `quorate-node`.
/// Released crates must also have no default features, so that a test-only feature cannot be on by
/// default.
#[test]
fn released_crates_have_no_byzantine_code() {
    let metadata = metadata();
    let byz = metadata.packages.iter().find(|package| package.name.as_str() == "quorate-byz").unwrap();
    assert!(byz.manifest_path.ends_with("tests/byz/Cargo.toml"));
    assert_eq!(byz.publish.as_deref(), Some(&[][..]), "the Byzantine member must never be published");
    let crates = root().join("crates");
    let released: Vec<_> =
        metadata.packages.iter().filter(|package| package.manifest_path.starts_with(&crates)).collect();
    assert!(released.len() > 10);
    for package in &released {
        let knows = package.dependencies.iter().any(|other| other.name == byz.name.as_str());
        assert!(!knows, "{} depends on the Byzantine member", package.name);
        assert!(!package.features.contains_key("default"), "{} has default features", package.name);
    }
    let mut files = Vec::new();
    sources(&crates, &mut files);
    for path in files.iter().filter(|path| !path.starts_with(crates.join("node/src"))) {
        let text = std::fs::read_to_string(path).unwrap();
        let name = path.display();
        assert!(
            !text.contains("quorate_node::Outgoing") && !text.contains("run_with("),
            "{name} must not replace outgoing messages"
        );
    }
}

fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// A review of safety skips these folders.
#[test]
fn flow_control_and_the_monitor_can_neither_sign_nor_log() {
    let mut files = Vec::new();
    for folder in ["flow", "monitor"].map(|name| root().join("crates/pbft/src").join(name)) {
        sources(&folder, &mut files);
        files.push(folder.with_extension("rs"));
    }
    assert!(files.len() > 15);
    for path in files.iter().filter(|path| !path.ends_with("tests.rs")) {
        let text = std::fs::read_to_string(path).unwrap();
        let mut words = text.split(|c: char| !c.is_alphanumeric());
        let found = words.find(|word| ["Replica", "Outbox", "Signer", "SafetyRules"].contains(word));
        assert_eq!(found, None, "{}", path.display());
    }
}

#[test]
fn nothing_banned_is_in_the_sources() {
    let mut files = Vec::new();
    for crate_dir in std::fs::read_dir(root().join("crates")).unwrap().flatten() {
        sources(&crate_dir.path().join("src"), &mut files);
    }
    assert!(files.len() > 100);
    for path in files {
        let text = std::fs::read_to_string(&path).unwrap();
        let name = path.strip_prefix(root()).unwrap().display().to_string();
        for banned in ["todo!(", "unimplemented!(", "#[ignore]", "FIXME"] {
            assert!(!text.contains(banned), "{banned} in {name}");
        }
        // The simulator's binary may catch panics, because it must report which seed caused each
        // one.
        let runs_seeds = name.starts_with("crates/simulator/src/bin/");
        // `panics.rs` catches application panics. It also catches redb's panics on damaged pages.
        let catches = name == "crates/ledger/src/panics.rs";
        assert!(runs_seeds || catches || !text.contains("catch_unwind"), "catch_unwind in {name}");
        let crate_name = name.split('/').nth(1).unwrap_or_default();
        assert!(
            crate_name == "simulator" || !text.to_lowercase().contains("mutant"),
            "a mutant in {name}: put it into tests/mutants/table.toml"
        );
        if PURE.contains(&crate_name) && !name.contains("/tests") && !name.contains("/bin/") {
            for banned in ["std::thread::", "std::net::", "Instant::now", "SystemTime::now"] {
                assert!(!text.contains(banned), "{banned} in {name}");
            }
        }
        // macOS lacks these. Tests may use them.
        let code = text.split("#[cfg(test)]").next().unwrap();
        for banned in
            ["\"/proc/", "prctl"].iter().filter(|_| crate_name != "system" && !name.contains("/tests"))
        {
            assert!(!code.contains(banned), "{banned} in {name}: use quorate-system");
        }
        let lines = text.lines().count();
        assert!(lines <= 600, "{name} has {lines} lines: split it");
    }
}

/// The node and the simulator must both change their stores through the functions in
/// `storage/src/steps.rs`. The simulator then tests the same code that a real node runs.
#[test]
fn node_and_simulator_share_the_storage_steps() {
    let mut files = Vec::new();
    for name in ["node", "simulator"] {
        sources(&root().join("crates").join(name).join("src"), &mut files);
    }
    for path in files {
        let text = std::fs::read_to_string(&path).unwrap();
        for step in ["blocks.restart_after(", "blocks.prune(", "StoredBlock {"] {
            let name = path.display();
            assert!(!text.contains(step), "{name} must use `storage::steps` instead of {step}");
        }
    }
}

fn unit(name: &str) -> String {
    std::fs::read_to_string(root().join(format!("deploy/systemd/{name}@.service"))).unwrap()
}

/// Runs `systemd-analyze verify` on the unit files. The test replaces the path of `quorate` with
/// `/bin/true`, because the program in a unit must exist.
#[test]
fn systemd_accepts_the_units() {
    if needs::lacks(&["systemd-analyze"]) {
        return;
    }
    let units = [("quorate", "node run --dir"), ("quorate-proxy", "proxy"), ("quorate-sql", "sql follow")];
    for (name, command) in units {
        let unit = unit(name);
        assert!(unit.contains(&format!("ExecStart=/usr/local/bin/quorate {command} ")));
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(format!("{name}@alice.service"));
        std::fs::write(&path, unit.replace("/usr/local/bin/quorate", "/bin/true")).unwrap();
        let verify =
            std::process::Command::new("systemd-analyze").args(["verify", "--man=no"]).arg(&path).output();
        let output = verify.unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        let about_unit: Vec<&str> = errors.lines().filter(|line| line.contains("quorate")).collect();
        assert!(output.status.success() && about_unit.is_empty(), "{errors}");
    }
}

#[test]
fn proxy_and_follower_are_as_confined_as_a_node() {
    let confinement = |name| unit(name).split_once("\nNoNewPrivileges=").unwrap().1.to_owned();
    assert_eq!(confinement("quorate-proxy"), confinement("quorate"));
    assert_eq!(confinement("quorate-sql"), confinement("quorate"));
}

/// The word with which the ids of each section in `docs/internals/known-failures.md` begin, and the
/// number of its rows. The rows of a section are numbered from 1 without gaps.
const KNOWN_FAILURES: [(&str, u32); 6] =
    [("design", 11), ("counting", 12), ("views", 17), ("disks", 11), ("input", 13), ("locks", 9)];

/// The source text of the simulator. It contains the names of all
/// properties and mutants.
fn simulator_texts() -> String {
    let mut files = Vec::new();
    for directory in ["crates/simulator/src", "crates/simulator/tests"] {
        sources(&root().join(directory), &mut files);
    }
    files.iter().map(|path| std::fs::read_to_string(path).unwrap()).collect()
}

/// Whether `name` refers to an existing file, test, Byzantine behaviour, mutant or property.
/// `docs/internals/known-failures.md` puts such names between backticks.
fn exists(name: &str, simulator: &str) -> bool {
    let file = |path: &str| {
        ["", "crates"].map(|top| root().join(top).join(path)).into_iter().find(|path| path.exists())
    };
    if let Some((path, test)) = name.split_once("::") {
        let Some(path) = file(path) else { return false };
        let text = std::fs::read_to_string(path).unwrap();
        // One of the lines above the function must be an attribute that contains "test", such as
        // `#[test]` or `#[tokio::test]`.
        return text.find(&format!("fn {test}(")).is_some_and(|at| {
            text[..at].trim_end_matches("async ").lines().rev().take(3).any(|line| line.contains("test"))
        });
    }
    let is_numbered = |letter: char| {
        name.strip_prefix(letter).is_some_and(|rest| rest.starts_with(|digit: char| digit.is_ascii_digit()))
    };
    if name.ends_with(".txt") {
        return file(&format!("tests/scenarios/{name}")).is_some();
    }
    if is_numbered('b') {
        return file(&format!("simulator/src/adversary/{name}.rs")).is_some();
    }
    file(name).is_some() || simulator.contains(&format!("\"{name}\""))
}

#[test]
fn known_failures_are_each_mapped_to_tests_that_exist() {
    let text = std::fs::read_to_string(root().join("docs/internals/known-failures.md")).unwrap();
    let simulator = simulator_texts();
    let (head, _) = text.split_once("\n## ").unwrap();
    let rows: Vec<Vec<&str>> = text
        .lines()
        .filter(|line| line.starts_with("| ") && !line.starts_with("| id |"))
        .map(|line| line.split(" | ").collect())
        .collect();
    let expected = KNOWN_FAILURES
        .iter()
        .flat_map(|(word, count)| (1..=*count).map(move |number| format!("{word}-{number}")));
    let found = rows.iter().map(|row| row[0].trim_start_matches("| ").to_owned());
    assert!(found.eq(expected), "the page has each row once, and in order");
    for row in &rows {
        let [id, _, test] = row[..] else { panic!("a row must have three columns: {row:?}") };
        let names: Vec<&str> = test.split('`').skip(1).step_by(2).collect();
        for name in &names {
            assert!(exists(name, &simulator), "{id}: {name} does not exist");
        }
        let excused = [
            "Does not apply",
            "As design-7",
            "the same",
            "seeds",
            "the two tests",
            "the scenarios",
            "Partly",
        ];
        let reason = excused.iter().any(|reason| test.contains(reason));
        assert!(!names.is_empty() || reason, "{id} names neither a test nor a reason");
    }
    assert!(head.contains("tests/tidy"), "the page names the test that checks it");
    assert!(
        !exists("crypto/src/attested/tests.rs::no_such_test", &simulator),
        "the check finds missing tests"
    );
    assert!(!exists("no-such-scenario.txt", &simulator) && !exists("m999", &simulator));
}
