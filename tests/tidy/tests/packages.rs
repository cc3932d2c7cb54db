//! Checks the contents and dependencies of the published crates. Also checks that `.dockerignore`
//! lets only source files into the container build.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use support::needs;

/// The crates that users depend on directly. Their dependencies must be published too.
const USED: [&str; 2] = ["quorate", "quorate-client"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

pub(crate) fn cargo(arguments: &[&str]) -> String {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let output = Command::new(cargo).args(arguments).arg("--offline").current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn packages_contain_what_they_need() {
    let metadata = cargo_metadata::MetadataCommand::new()
        .manifest_path(root().join("Cargo.toml"))
        .no_deps()
        .exec()
        .unwrap();
    let mut packages = BTreeSet::new();
    let mut next: Vec<String> = USED.map(str::to_owned).into();
    while let Some(name) = next.pop() {
        let package = metadata.packages.iter().find(|package| package.name.as_str() == name).unwrap();
        if packages.insert(name.clone()) {
            assert_eq!(
                package.publish, None,
                "{name} must be public: cargo does not package a crate that depends on a private one"
            );
            for other in package.dependencies.iter().filter(|other| other.name.starts_with("quorate")) {
                // Every dependency of a published crate needs a version. Dev-dependencies are
                // exempt, because cargo drops unversioned ones when it publishes the crate.
                let for_tests = other.kind == cargo_metadata::DependencyKind::Development;
                let versioned = !other.req.comparators.is_empty();
                assert!(versioned || for_tests, "{name}: {} has no version", other.name);
                next.extend(versioned.then(|| other.name.clone()));
            }
        }
    }
    assert!(packages.len() > 10);
    for name in &packages {
        let list = cargo(&["package", "--list", "--allow-dirty", "-p", name]);
        let files: BTreeSet<&str> = list.lines().collect();
        for file in ["README.md", "LICENSE-MIT", "LICENSE-APACHE"] {
            assert!(files.contains(file), "{name} has no {file}");
        }
        assert!(!list.contains(".py"), "{name} contains Python: {list}");
        let page = files.contains("page/main.js") && files.contains("page/sdk/index.js");
        assert_eq!(page, name == "quorate-console", "only quorate-console contains the page and its SDK");
        let proto = files.contains("proto/quorate/v1/ledger.proto");
        assert_eq!(proto, name == "quorate-api", "only quorate-api contains the proto file");
    }
}

/// Programs that use only the client must not have to compile server code.
#[test]
fn the_client_depends_on_no_server() {
    let tree = cargo(&["tree", "--locked", "-p", "quorate-client", "-e", "normal", "--prefix", "none"]);
    assert!(tree.contains("tonic v"), "{tree}");
    for server in ["axum v", "quorate-node v", "quorate-ledger v", "quorate-state v", "quinn v"] {
        assert!(!tree.contains(server), "{server}");
    }
}

/// Keys and data directories are often kept in the root of a checkout. They must not end up in a
/// container image.
#[test]
fn the_container_build_gets_only_sources() {
    let text = std::fs::read_to_string(root().join(".dockerignore")).unwrap();
    let mut rules = text.lines().filter(|line| !line.starts_with('#'));
    assert_eq!(rules.next(), Some("*"), "everything is left out, except what the other lines name");
    let read: Vec<&str> = rules.filter_map(|line| line.strip_prefix('!')).collect();
    let metadata = cargo_metadata::MetadataCommand::new()
        .manifest_path(root().join("Cargo.toml"))
        .no_deps()
        .exec()
        .unwrap();
    for package in &metadata.packages {
        let path = package.manifest_path.strip_prefix(root()).unwrap();
        assert!(read.iter().any(|name| path.starts_with(name)), "the build needs {path}");
    }
    if needs::lacks(&["git"]) {
        return;
    }
    if !root().join(".git").exists() {
        return needs::skip("these sources are not a git checkout");
    }
    for name in read {
        let tracked =
            Command::new("git").args(["ls-files", "--", name]).current_dir(root()).output().unwrap();
        assert!(name == ".git" || !tracked.stdout.is_empty(), "{name} has no tracked files");
    }
}
