//! Checks what the profiles optimise, and which features a build gets.

use crate::packages::cargo;
use std::collections::BTreeSet;

/// The packages of the program `quorate`, each with its features.
fn packages(options: &str) -> BTreeSet<String> {
    let line = format!("tree --locked --prefix none --format {{p}}[{{f}}] {options}");
    let trees = cargo(&Vec::from_iter(line.split(' ')));
    // Later trees leave out what an earlier one has shown.
    let tree = trees.split("\n\n").next().filter(|tree| tree.starts_with("quorate v")).unwrap();
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn the_tests_reuse_the_build_of_cargo_run() {
    let (run, test) = (packages("--workspace -e no-dev"), packages("--workspace"));
    assert!(run.len() > 100);
    let again = Vec::from_iter(run.difference(&test));
    assert!(again.is_empty(), "tests add features to {again:?}: name them in tests/features/Cargo.toml");
}

#[test]
fn the_installed_program_has_no_feature_for_tests() {
    for package in packages("-p quorate -e no-dev") {
        // Only the features of `api` are not for tests.
        let has_features = package.starts_with("quorate") && !package.ends_with("[]");
        let has_features =
            has_features && !(package.starts_with("quorate-api ") && package.ends_with("[json,server]"));
        assert!(!has_features && !package.contains("test-util"), "{package}");
    }
}

#[test]
fn releases_optimise_every_package_and_have_no_debug_assertions() {
    let manifest: toml::Table = include_str!("../../../Cargo.toml").parse().unwrap();
    for profile in ["release", "dist"].map(|name| &manifest["profile"][name]) {
        let packages = profile.get("package").into_iter().flat_map(|all| all.as_table().unwrap().values());
        for settings in packages.chain([profile]) {
            assert!(
                settings.get("opt-level").is_none_or(|level| level.as_integer() >= Some(2)),
                "{settings}"
            );
            assert!(settings.get("debug-assertions").is_none(), "{settings}");
        }
    }
}
