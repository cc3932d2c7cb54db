//! Seals and reads the data directories that earlier programs have written (O1 – O3).

use quorate_ledger::applications;
use quorate_storage::reopen::{Scratch, Search, Source, find_end, seal};
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Every file and folder below `folder`, with its content.
fn files_in(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(files_in(&path));
        }
        files.insert(path.clone(), std::fs::read(&path).unwrap_or_default());
    }
    files
}

#[test]
fn read_only_directories_of_every_format_give_their_last_block() {
    for sample in ["format-1/whole", "format-1/pruned", "format-3/paged", "format-4/paged", "format-5/paged"]
    {
        let place = tempfile::tempdir().unwrap();
        let archive = format!("{}/../../tests/ledgers/{sample}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let archive = flate2::read::GzDecoder::new(std::fs::File::open(archive).unwrap());
        tar::Archive::new(archive).unpack(place.path()).unwrap();
        let root = place.path().join(sample.split_once('/').unwrap().1);
        let text = std::fs::read_to_string(root.join("genesis.toml")).unwrap();
        let genesis = quorate_proof::genesis_file::parse(&text).unwrap();
        let paths: Vec<_> =
            (0..2).map(|at| root.join(format!("node{at}/data"))).filter(|path| path.exists()).collect();
        paths.iter().for_each(|path| drop(seal(path).unwrap()));
        let before = files_in(&root);
        let set_modes = |file: u32| {
            let mode = |path: &Path| {
                std::fs::Permissions::from_mode(if path.is_dir() { file | 0o100 } else { file })
            };
            before.keys().for_each(|path| std::fs::set_permissions(path, mode(path)).unwrap());
        };
        set_modes(0o400);
        let sources: Vec<_> = paths.iter().map(|path| Source::open(path, &genesis).unwrap()).collect();
        let program = applications().into();
        let end = find_end(
            &Search::new(&genesis, &program, Scratch::Folder(place.path().to_owned())),
            &sources,
            |_| {},
        );
        set_modes(0o600);
        let end = end.unwrap();
        let blocks = quorate_storage::RealDisk::open(&paths[0].join("blocks")).unwrap();
        assert!(
            end.header.height >= quorate_storage::backup::newest_height(&blocks, end.header.ledger).unwrap(),
            "{sample}"
        );
        assert_eq!((&end.losses[..], &end.flaws[..]), (&[][..], &[][..]), "{sample}");
        assert!(before == files_in(&root), "{sample}");
    }
}
