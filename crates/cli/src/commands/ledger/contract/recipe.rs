//! Pins the settings that cargo would take from a project's surroundings, so that approvers who build the
//! same sources get the same module.

use crate::failure::{Failure, Result};
use crate::safe_files;
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(super) const MANIFEST: &str = include_str!("../../../../contract/manifest.toml");
/// What the template's profile leaves to cargo.
const DEFAULTS: &str = "opt-level = 3\ndebug = false\ndebug-assertions = false\nincremental = false";
/// Every call pays for the initial memory, and Rust's default stack has 1 MiB.
const STACK_BYTES: usize = 64 << 10;
/// Cargo derives the symbols of a crate outside the workspace from its absolute path, and the linker orders
/// functions by their symbols. This wrapper of the compiler derives them from the package instead.
const WRAPPER: &str = r#"#!/bin/sh
case " $* " in *" --target "*) ;; *) exec "$@" ;; esac
for word; do
  case $word in metadata=*) word=metadata=$CARGO_PKG_NAME-$CARGO_PKG_VERSION ;; esac
  shift
  set -- "$@" "$word"
done
exec "$@"
"#;

/// What `cargo metadata` says.
#[derive(Deserialize)]
pub(super) struct Packages {
    packages: Vec<Package>,
    workspace_root: PathBuf,
    target_directory: PathBuf,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    /// `None` for a crate in a local folder.
    source: Option<String>,
    manifest_path: PathBuf,
}

impl Packages {
    /// Gives `cargo` the settings for the contract with `manifest`. `library` is the folder with the sources
    /// of the standard library, and the name that they have if they are not installed.
    pub(super) fn pin(&self, cargo: &mut Command, manifest: &str, library: (PathBuf, String)) -> Result {
        for (key, value) in profile(manifest) {
            cargo.arg("--config").arg(format!("profile.release.{key}={value}"));
        }
        // These flags replace the user's. They also beat the profile of a single package.
        let mut flags = self.renamings(library);
        flags.extend([format!("-Clink-arg=-zstack-size={STACK_BYTES}"), "-Coverflow-checks=on".to_owned()]);
        cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
        let is_outside =
            |one: &Package| one.source.is_none() && !one.manifest_path.starts_with(&self.workspace_root);
        // Other projects keep the hash that version 0.2.0 gave them.
        if self.packages.iter().any(is_outside) {
            let path = self.target_directory.join("quorate-rustc");
            std::fs::create_dir_all(&self.target_directory)
                .and_then(|()| safe_files::replace(&path, WRAPPER.as_bytes(), 0o777))
                .map_err(|error| Failure::io(&path, &error))?;
            cargo.env("RUSTC_WRAPPER", path);
        }
        Ok(())
    }

    /// The messages of panics name source files, so each folder gets a name that is the same on every machine.
    fn renamings(&self, library: (PathBuf, String)) -> Vec<String> {
        let name_of = |Package { name, version, manifest_path, .. }: &Package| {
            (manifest_path.parent().unwrap_or(Path::new("/")).to_owned(), format!("{name}-{version}"))
        };
        let mut names = Vec::from_iter(self.packages.iter().map(name_of));
        names.extend([(self.target_directory.clone(), "target".to_owned()), library]);
        // The last match wins, so an inner folder must follow the outer one.
        names.sort();
        names
            .iter()
            .map(|(folder, name)| format!("--remap-path-prefix={}={name}", folder.display()))
            .collect()
    }
}

/// The profile that a reviewer sees in `manifest`, completed by the template's. Cargo itself would prefer
/// that of a workspace, of a configuration file or of the environment.
fn profile(manifest: &str) -> toml::Table {
    let release =
        |text: &str| text.parse::<toml::Table>().ok()?.get("profile")?.get("release")?.as_table().cloned();
    let mut profile: toml::Table = DEFAULTS.parse().expect("the defaults are TOML");
    let chosen = [MANIFEST, manifest].into_iter().filter_map(release).flatten();
    profile.extend(chosen.filter(|(_, value)| !value.is_table()));
    profile.insert("overflow-checks".to_owned(), true.into());
    profile
}

#[cfg(test)]
mod tests {
    use super::profile;

    #[test]
    fn a_contract_chooses_its_profile_but_keeps_its_checks() {
        let own = profile(
            "[profile.release]\nopt-level = 's'\noverflow-checks = false\npackage.serde.debug = true",
        );
        let value = |key: &str| own.get(key).map(ToString::to_string).unwrap_or_default();
        assert_eq!(
            ["opt-level", "overflow-checks", "lto", "package"].map(value),
            ["\"s\"", "true", "true", ""]
        );
    }
}
