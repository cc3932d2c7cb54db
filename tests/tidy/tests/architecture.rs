//! Checks that ARCHITECTURE.md and the headers of crates mention only files that exist.

use std::path::{Path, PathBuf};

/// The paths that appear between backticks in `text`, such as `pbft/src/outbox.rs`. They are
/// relative to the root of the repository or to `crates/`.
fn named_files(text: &str) -> Vec<&str> {
    let quoted = text.split('`').skip(1).step_by(2);
    quoted.filter(|name| name.contains('/') && (name.ends_with(".rs") || name.ends_with(".md"))).collect()
}

#[test]
fn every_file_that_the_architecture_names_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let text = std::fs::read_to_string(root.join("ARCHITECTURE.md")).unwrap();
    let files = named_files(&text);
    assert!(files.len() > 20, "{files:?}");
    for file in files {
        let exists = root.join(file).exists() || root.join("crates").join(file).exists();
        assert!(exists, "{file} does not exist");
    }
}

#[test]
fn every_file_that_a_header_points_to_exists() {
    let mut count = 0;
    for folder in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates")).unwrap() {
        let folder = folder.unwrap().path().join("src");
        let text = std::fs::read_to_string(folder.join("lib.rs")).unwrap_or_default();
        let answers =
            text.split_once("# Where to find").map_or("", |(_, rest)| rest.split("\n\n").next().unwrap());
        for file in named_files(answers) {
            assert!(folder.join(file).exists(), "{} lacks {file}", folder.display());
            count += 1;
        }
    }
    assert!(count > 15, "{count}");
}

/// The node's source folders, from the highest layer to the lowest. A folder must not import from
/// those before it in this list.
const NODE_FOLDERS: [&str; 4] = ["api", "startup", "pipeline", "diagnostics"];

#[test]
fn the_folders_of_the_node_import_downwards() {
    let node = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/node/src");
    for (index, folder) in NODE_FOLDERS.iter().enumerate() {
        let mut files = vec![node.join(format!("{folder}.rs"))];
        sources(&node.join(folder), &mut files);
        assert!(files.len() > 3, "{folder} has files");
        for path in files {
            let text = std::fs::read_to_string(&path).unwrap();
            for above in &NODE_FOLDERS[..index] {
                assert!(!text.contains(&format!("crate::{above}")), "{} imports {above}", path.display());
            }
        }
    }
}

pub(crate) fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}
