//! Refuses an output that would destroy a file which the user still needs, before the command does anything.

use super::unused::command_of;
use crate::failure::{Failure, Result};
use crate::safe_files;
use clap::ArgMatches;
use quorate_types::ErrorCode;
use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The ids of the options whose file replaces whatever is there. Other outputs, such as `--out` and `--cursor`,
/// take only a new file or one of their own kind.
const REPLACING: [&str; 3] = ["receipt", "hdr", "ready_file"];

pub(super) fn check(matches: &ArgMatches) -> Result {
    let (_, own) = command_of(matches);
    for id in REPLACING {
        let Ok(Some(output)) = own.try_get_one::<PathBuf>(id) else { continue };
        let Some(place) = place_of(output) else { continue };
        let mut others =
            own.ids().filter(|other| other.as_str() != id).flat_map(|other| files(own, other.as_str()));
        let why = match safe_files::irreplaceable(output) {
            Some(why) => why,
            None if others.any(|other| place_of(other).as_ref() == Some(&place)) => {
                "another argument, or a variable such as QUORATE_KEY, names this file for another purpose"
            }
            None => continue,
        };
        let option = format!("--{}", id.replace('_', "-"));
        return Err(Failure::new(ErrorCode::Usage)
            .what(format!("{option} would overwrite {}, so nothing was done", output.display()))
            .why(why)
            .fix(format!("give {option} a file of its own")));
    }
    Ok(())
}

/// The files that the argument `id` names, on the command line or by its variable.
fn files<'m>(own: &'m ArgMatches, id: &str) -> Vec<&'m Path> {
    let paths = own.try_get_many::<PathBuf>(id).ok().flatten().into_iter().flatten();
    let texts = own.try_get_many::<String>(id).ok().flatten().into_iter().flatten();
    let in_texts = texts.filter_map(|text| match id {
        "genesis" => Some(Path::new(text)),
        "readers" => text.strip_prefix('@').map(Path::new),
        _ => None,
    });
    paths.map(PathBuf::as_path).chain(in_texts).filter(|path| *path != Path::new("-")).collect()
}

/// What all paths to a file share: its device and inode, or for a new file those of its folder, and its name.
/// `None` for what keeps no data, such as a terminal.
fn place_of(path: &Path) -> Option<(u64, u64, Option<OsString>)> {
    if let Ok(file) = path.metadata() {
        return file.is_file().then(|| (file.dev(), file.ino(), None));
    }
    let target = safe_files::target(path)?;
    let folder = target.parent()?.metadata().ok()?;
    Some((folder.dev(), folder.ino(), Some(target.file_name()?.to_owned())))
}
