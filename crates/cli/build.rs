//! Sets `QUORATE_COMMIT`, which `quorate version` prints. The value is the current git commit in
//! release builds and "unknown" in other builds. The script also warns if a release build lacks the
//! compiler flag that speeds up signature verification.

use std::path::Path;
use std::process::Command;

/// The `cfg` setting that selects the curve25519-dalek backend for signature verification.
const CURVE_BACKEND: &str = "curve25519_dalek_backend";

/// Runs git with `arguments` and returns its output, or `None` if git or the repository is missing.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !text.is_empty()).then_some(text)
}

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // Only release builds embed the commit id, because otherwise every git commit would trigger a
    // rebuild during development.
    let is_release = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = if is_release { head() } else { None };
    println!("cargo:rustc-env=QUORATE_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
    println!("cargo:rerun-if-env-changed=RUSTFLAGS");
    // This variable holds the compiler flags in effect. Cargo takes them from `RUSTFLAGS` if that
    // is set, and from .cargo/config.toml otherwise. `cargo install --git` ignores that file, and so
    // does a program that depends on this crate.
    let flags = std::env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let is_x86_64 = std::env::var("CARGO_CFG_TARGET_ARCH").is_ok_and(|arch| arch == "x86_64");
    if is_release && is_x86_64 && !flags.contains(CURVE_BACKEND) {
        println!(
            "cargo:warning=this build verifies signatures more slowly on processors with AVX-512, because a \
             compiler flag is missing: build with RUSTFLAGS='--cfg {CURVE_BACKEND}=\"avx512\"'"
        );
    }
}

/// Returns the current git commit, and tells Cargo to rerun this script when the commit changes.
fn head() -> Option<String> {
    // Watching `logs/HEAD` detects a new commit, because git updates that file on every commit and
    // checkout. Watch only files that exist: if a watched file is missing, Cargo runs this script
    // again on every build.
    for file in ["HEAD", "logs/HEAD"] {
        if let Some(path) = git(&["rev-parse", "--git-path", file]).filter(|path| Path::new(path).exists()) {
            println!("cargo:rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}
