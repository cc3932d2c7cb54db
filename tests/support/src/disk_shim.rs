//! Simulates failing disks, full disks and power cuts for all processes of a test, by compiling and
//! preloading `shim/disk.c`.

use crate::harness::Place;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// An unsynced write at offset `at`. It changed the length of the file from `before` to `after`,
/// and the bytes from `old` to `new`.
struct Write {
    at: u64,
    before: u64,
    after: u64,
    old: Vec<u8>,
    new: Vec<u8>,
}

/// The simulated disks of a test.
pub struct DiskShim {
    faults: PathBuf,
    journals: PathBuf,
    names: PathBuf,
}

/// How many unsynced changes a power cut undid.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lost {
    pub writes: usize,
    /// How many file creations, renames and removals were undone.
    pub names: usize,
}

impl DiskShim {
    /// Preloads the disk shim into every process that the test starts from now on.
    pub fn preload(place: &mut Place) -> Self {
        let root = place.dir.path().canonicalize().unwrap();
        let library = root.join("disk.so");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("shim/disk.c");
        let options = ["-O1", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-o"];
        let compiler = std::env::var("CC").unwrap_or_else(|_| "cc".to_owned());
        let compiled = Command::new(compiler)
            .args(options)
            .args([&library, &source])
            .args(["-ldl", "-lpthread"])
            .status();
        assert!(compiled.unwrap().success(), "{} compiles", source.display());
        let [faults, journals, names] = ["faults", "journals", "names"].map(|name| root.join(name));
        for folder in [&faults, &journals, &names] {
            std::fs::create_dir(folder).unwrap();
        }
        place.environment = vec![
            ("LD_PRELOAD", library),
            ("QUORATE_SHIM_ROOT", root),
            ("QUORATE_SHIM_FAULTS", faults.clone()),
            ("QUORATE_SHIM_JOURNALS", journals.clone()),
            ("QUORATE_SHIM_NAMES", names.clone()),
        ];
        Self { faults, journals, names }
    }

    /// Like [`Self::preload`], with disks whose syncs take `sync_ms` milliseconds.
    pub fn preload_slow(place: &mut Place, sync_ms: u64) -> Self {
        let disks = Self::preload(place);
        place.environment.push(("QUORATE_SHIM_SLOW_MS", PathBuf::from(sync_ms.to_string())));
        disks
    }

    /// Injects a disk fault for all files whose path contains `path`. If `fault` is "full", writes
    /// that extend a file fail. If it is "eio", syncs fail.
    pub fn inject(&self, fault: &str, path: &str) {
        let draft = self.faults.join("draft");
        std::fs::write(&draft, path).unwrap();
        std::fs::rename(draft, self.faults.join(fault)).unwrap();
    }

    pub fn repair(&self, fault: &str) {
        std::fs::remove_file(self.faults.join(fault)).unwrap();
    }

    /// Applies a power cut to the files of killed processes. Calls `keeps` once for each unsynced
    /// write, to decide whether the write survives. Also calls it once for each directory, to
    /// decide whether that directory's unsynced creations, renames and removals survive.
    pub fn cut_power(&self, mut keeps: impl FnMut() -> bool) -> Lost {
        let mut lost = Lost::default();
        for entry in std::fs::read_dir(&self.journals).unwrap() {
            let journal = entry.unwrap().path();
            let name = journal.file_name().unwrap().to_str().unwrap().to_owned();
            let file = PathBuf::from(name.replace('%', "/"));
            let writes = writes_of(&std::fs::read(&journal).unwrap());
            if let Ok(file) = File::options().write(true).open(&file) {
                // Restore the last synced content, then apply the surviving writes.
                for write in writes.iter().rev() {
                    file.write_all_at(&write.old, write.at).unwrap();
                    file.set_len(write.before).unwrap();
                }
                for write in writes {
                    if keeps() {
                        file.write_all_at(&write.new, write.at).unwrap();
                        if write.new.is_empty() {
                            file.set_len(write.after).unwrap();
                        }
                    } else {
                        lost.writes += 1;
                    }
                }
            }
            std::fs::remove_file(journal).unwrap();
        }
        // Undo the changes to directories that were not synced. For each directory, the folder
        // `self.names` holds a list of the files that were created, renamed or removed since the
        // last sync. The folder also holds a link to each removed or replaced file, so that the
        // file can be restored. Sorting puts each list before its links.
        let mut entries: Vec<PathBuf> =
            std::fs::read_dir(&self.names).unwrap().map(|entry| entry.unwrap().path()).collect();
        entries.sort();
        for entry in &entries {
            let folder = PathBuf::from(entry.file_name().unwrap().to_str().unwrap().replace('%', "/"));
            if folder.is_dir() && !keeps() {
                lost.names += take_names_back(entry, &folder);
            }
        }
        for entry in entries.iter().filter(|entry| entry.exists()) {
            std::fs::remove_file(entry).unwrap();
        }
        lost
    }
}

/// Undoes the creations, renames and removals in `folder`, latest first. The file `lines` lists the
/// changes. Returns the number of changes.
fn take_names_back(lines: &Path, folder: &Path) -> usize {
    let text = std::fs::read_to_string(lines).unwrap();
    let kept = |id: &str| PathBuf::from(format!("{}.{id}", lines.display()));
    for line in text.lines().rev() {
        let words: Vec<&str> = line.split(' ').collect();
        // Ignore errors. There may be nothing to undo: the shim records a change before making it,
        // and the process may have been killed in between.
        let _ = match words[..] {
            ["+", name, _] => std::fs::remove_file(folder.join(name)),
            ["-", name, id] => std::fs::rename(kept(id), folder.join(name)),
            [">", from, to, id] => std::fs::rename(folder.join(to), folder.join(from))
                .and_then(|()| if id == "-" { Ok(()) } else { std::fs::rename(kept(id), folder.join(to)) }),
            _ => panic!("{line:?} must describe a creation, a renaming or a removal"),
        };
    }
    text.lines().count()
}

/// Parses the records of a journal. The shim finishes recording a write before performing it. So a
/// truncated record at the end belongs to a write that did not happen, and is left out.
fn writes_of(bytes: &[u8]) -> Vec<Write> {
    let mut writes = Vec::new();
    let mut rest = bytes;
    while let Some((head, behind)) = rest.split_at_checked(40) {
        let word = |at: usize| u64::from_ne_bytes(head[8 * at..8 * at + 8].try_into().unwrap());
        let (old, new) = (usize::try_from(word(2)).unwrap(), usize::try_from(word(3)).unwrap());
        let Some((old, behind)) = behind.split_at_checked(old) else { break };
        let Some((new, behind)) = behind.split_at_checked(new) else { break };
        let (at, before, after) = (word(0), word(1), word(4));
        writes.push(Write { at, before, after, old: old.to_vec(), new: new.to_vec() });
        rest = behind;
    }
    writes
}
