//! Computes `QUORATE_CODE`, a fingerprint of the code that the simulator runs. The value is a hash
//! of the simulated crates, the simulator itself and the versions of all external dependencies.
//! Unit tests and programs (`bin`) are left out, because they cannot affect a simulated run.

use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const CRATES: [&str; 12] = [
    "crates/types",
    "crates/crypto",
    "crates/codec",
    "crates/pbft",
    "crates/state",
    "crates/sandbox",
    "crates/ledger",
    "crates/storage",
    "crates/engine",
    "crates/proof",
    "crates/simulator",
    "tests/signer",
];

fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    let Ok(entries) = std::fs::read_dir(directory) else { return };
    for path in entries.filter_map(|entry| entry.ok().map(|entry| entry.path())) {
        if path.is_dir() {
            if !["tests", "bin"].iter().any(|name| path.ends_with(name)) {
                sources(&path, found);
            }
        } else if path.extension().is_some_and(|kind| kind == "rs") && !path.ends_with("tests.rs") {
            found.push(path);
        }
    }
}

/// Returns the strings in the field `name` of `package`, a `Cargo.lock` entry. An array field can
/// have several strings.
fn values<'lock>(package: &'lock str, name: &str) -> Vec<&'lock str> {
    let Some((_, after)) = package.split_once(&format!("\n{name} = ")) else { return Vec::new() };
    let end = if after.starts_with('[') { after.find(']') } else { after.find('\n') };
    after[..end.unwrap_or(after.len())].split('"').skip(1).step_by(2).collect()
}

/// The lock file entries of all external packages that the simulator depends on, directly or
/// indirectly. Workspace packages are left out, because `main` hashes their sources.
fn dependencies(lock: &str) -> String {
    let packages: Vec<&str> = lock.split("[[package]]").skip(1).collect();
    let named = |dependency: &str| {
        // A dependency is listed as "name", or as "name version" if the lock file has several
        // versions of the package.
        let (name, version) =
            dependency.split_once(' ').map_or((dependency, None), |(name, v)| (name, Some(v)));
        packages.iter().position(|package| {
            values(package, "name") == [name]
                && version.is_none_or(|version| values(package, "version") == [version])
        })
    };
    let mut needed = BTreeSet::new();
    let mut next: Vec<usize> = named("quorate-simulator").into_iter().collect();
    while let Some(package) = next.pop() {
        // The lock file also lists what unit tests need, and that crate would bring in the whole client.
        if Some(package) != named("quorate-test-support") && needed.insert(package) {
            next.extend(values(packages[package], "dependencies").into_iter().filter_map(named));
        }
    }
    needed
        .into_iter()
        .map(|package| packages[package])
        .filter(|package| package.contains("\nsource = "))
        .collect()
}

fn main() {
    let root = Path::new("../..");
    let mut files = Vec::new();
    for name in CRATES {
        let directory = root.join(name).join("src");
        println!("cargo:rerun-if-changed={}", directory.display());
        sources(&directory, &mut files);
    }
    println!("cargo:rerun-if-changed=../../Cargo.lock");
    files.sort();
    let lock = std::fs::read_to_string(root.join("Cargo.lock")).unwrap_or_default();
    let mut hash = Sha256::new();
    hash.update(dependencies(&lock));
    for file in files {
        let bytes = std::fs::read(&file).unwrap_or_default();
        hash.update(file.to_string_lossy().as_bytes());
        hash.update((bytes.len() as u64).to_be_bytes());
        hash.update(bytes);
    }
    let code: String = hash.finalize().iter().take(6).map(|byte| format!("{byte:02x}")).collect();
    println!("cargo:rustc-env=QUORATE_CODE={code}");
}
