//! Keeps a node's files usable for the user who runs the node, when root runs a command on them.
//!
//! That user owns the node's transport key, or else its directory. What root's command creates or changes there goes
//! to this *owner*, and `node check` judges the files with the owner's rights.

mod access;

pub(crate) use access::check;

use crate::escape::shell_word;
use crate::output::Output;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use nix::unistd::{Uid, User, geteuid};
use quorate_node::FileConfig;
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// No folder of a node lies deeper in its data directory.
const MAX_DEPTH: usize = 6;

/// The nodes whose configuration this command has read as root.
static VISITED: Mutex<Vec<Visit>> = Mutex::new(Vec::new());

fn visited() -> MutexGuard<'static, Vec<Visit>> {
    VISITED.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone, Copy)]
struct Owner {
    uid: u32,
    gid: u32,
}

impl Owner {
    /// `None` unless root runs this command on the node of another user.
    fn of(file: &Path, config: &FileConfig) -> Option<Self> {
        let owner = |path: &Path| path.metadata().ok().filter(|found| found.uid() != 0);
        let found = [&config.node.keys.join("transport.pem"), folder_of(file), &config.node.dir]
            .into_iter()
            .find_map(owner)?;
        geteuid().is_root().then(|| Self { uid: found.uid(), gid: found.gid() })
    }

    /// Opens `path` if it is the owner's. The configuration is the owner's too, and could name any folder.
    fn open(self, path: &Path) -> Option<File> {
        let folder = File::open(path.join(".")).ok()?;
        folder.metadata().is_ok_and(|found| found.uid() == self.uid).then_some(folder)
    }
}

fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn names_in(folder: &Path) -> BTreeSet<OsString> {
    folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.file_name()).collect()
}

/// Calls `each` with root's entry `name` of the open `folder`, and with root's entries on the `depth` levels below it.
/// The owner can change these folders meanwhile, so this follows no link, and yields only open files.
fn walk(
    (folder, path): (&File, &Path),
    name: &OsStr,
    depth: usize,
    each: &mut impl FnMut(&OsStr, &File, Stamp),
) {
    let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    let Ok(entry) = openat(folder, name, flags, Mode::empty()).map(File::from) else { return };
    let Ok(found) = entry.metadata() else { return };
    if found.is_dir() && depth > 0 {
        let path = path.join(name);
        names_in(&path).iter().for_each(|name| walk((&entry, &path), name, depth - 1, each));
    }
    if found.uid() == 0 && (found.is_dir() || (found.is_file() && found.nlink() == 1)) {
        each(name, &entry, (found.ino(), found.ctime(), found.ctime_nsec()));
    }
}

/// A file's inode, and the time of its last change.
type Stamp = (u64, i64, i64);

struct Visit {
    owner: Owner,
    data: PathBuf,
    /// The other folders in which commands and nodes create files.
    others: Vec<PathBuf>,
    /// What root had there before this command.
    before: BTreeSet<Stamp>,
}

impl Visit {
    fn roots_files(&self, mut each: impl FnMut(&OsStr, &File, Stamp)) {
        let (data, parent) = (&self.data, folder_of(&self.data));
        let mut within = |path: &Path, names: BTreeSet<OsString>, depth| {
            let Some(folder) = self.owner.open(path) else { return false };
            names.iter().for_each(|name| walk((&folder, path), name, depth, &mut each));
            true
        };
        self.others.iter().for_each(|path| _ = within(path, names_in(path), 0));
        if !within(data, names_in(data), MAX_DEPTH) {
            // The data directory is new, or the root of a new disk.
            within(parent, data.file_name().map(OsStr::to_owned).into_iter().collect(), MAX_DEPTH + 1);
        }
    }

    fn hand_over(&self) {
        let mut has_written = false;
        self.roots_files(|_, _, stamp| has_written |= !self.before.contains(&stamp));
        self.roots_files(|name, file, stamp| {
            // A killed command may have left the lock, which nothing changes. No node needs an authority's key.
            if (!self.before.contains(&stamp) || (has_written && name == "LOCK")) && name != "ca-key.pem" {
                let _ = fchown(file, Some(self.owner.uid), Some(self.owner.gid));
            }
        });
    }
}

/// Notes that this command has read `config` from `file`, and may now create files for that node.
pub(crate) fn visit(file: &Path, config: &FileConfig) {
    let Some(owner) = Owner::of(file, config) else { return };
    let (node, log) = (&config.node, config.api.access_log.as_deref());
    let folders = [Some(folder_of(file)), Some(&node.keys), node.record.as_deref(), log.map(folder_of)];
    let others = folders.into_iter().flatten().map(Path::to_owned).collect();
    let (visit, mut before) =
        (Visit { owner, data: node.dir.clone(), others, before: BTreeSet::new() }, BTreeSet::new());
    visit.roots_files(|_, _, stamp| _ = before.insert(stamp));
    visited().push(Visit { before, ..visit });
}

/// Gives the owners what root has created so far.
pub(crate) fn hand_over() {
    visited().iter().for_each(Visit::hand_over);
}

/// Like [`hand_over`], at the end of a command. Warns of a data directory that stays root's.
pub(crate) fn leave(output: Output) {
    hand_over();
    let is_roots = |visit: &&Visit| visit.data.metadata().is_ok_and(|found| found.uid() == 0);
    if let Some(Visit { owner, data, .. }) = visited().iter().find(is_roots) {
        let fix = chown(Uid::from_raw(owner.uid), &data.join("."));
        output.note(format!(
            "warning: {} belongs to root, so the node's user cannot use it: {fix}",
            data.display()
        ));
    }
}

fn user_name(uid: Uid) -> String {
    User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name)
}

fn chown(uid: Uid, path: &Path) -> String {
    format!("chown -R {} {}", user_name(uid), shell_word(path.as_os_str().as_bytes()))
}
