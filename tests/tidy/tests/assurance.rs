//! Checks that `docs/internals/assurance.md` explains every property and Byzantine behaviour.

use std::path::{Path, PathBuf};

const PAGE: &str = include_str!("../../../docs/internals/assurance.md");

/// The files in `folder` and below it. `folder` is relative to the repository.
fn files(folder: impl AsRef<Path>) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(folder);
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(path) } else { vec![path] }).collect()
}

/// Asserts that there are more than `least` names, and that each begins a row of a table.
fn assert_rows(names: &[String], least: usize) {
    assert!(names.len() > least, "too few were found in the sources: {names:?}");
    let missing = Vec::from_iter(names.iter().filter(|name| !PAGE.contains(&format!("\n| {name} |"))));
    assert!(missing.is_empty(), "the page has no row for {missing:?}");
}

#[test]
fn every_property_has_a_row() {
    let mut names = Vec::new();
    for path in files("crates/simulator/src") {
        let source = std::fs::read_to_string(path).unwrap();
        let named = source.split("property: \"").skip(1).filter_map(|rest| rest.split_once('"'));
        names.extend(named.map(|(name, _)| format!("`{name}`")));
    }
    assert_rows(&names, 30);
}

#[test]
fn every_behaviour_has_a_row() {
    let paths = [files("crates/simulator/src/adversary"), files("tests/byz/src")].concat();
    let number = |path: &PathBuf| path.file_name()?.to_str()?.strip_prefix('b')?.get(..2)?.parse::<u8>().ok();
    assert_rows(&Vec::from_iter(paths.iter().filter_map(number).map(|number| number.to_string())), 40);
}
