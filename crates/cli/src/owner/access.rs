//! Judges whether the user who runs a node may use its files.

use super::{MAX_DEPTH, Owner, chown, folder_of, names_in, user_name};
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use nix::errno::Errno;
use nix::fcntl::AtFlags;
use nix::unistd::{AccessFlags, Gid, Uid, User, faccessat, getegid, geteuid, setegid, seteuid};
use quorate_node::FileConfig;
use quorate_storage::directory::{folders_set_aside, has_running_node};
use quorate_types::ErrorCode;
use std::fs::File;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Every file and folder that the node needs, with the access that it needs.
fn needs(file: &Path, config: &FileConfig) -> Vec<(PathBuf, AccessFlags)> {
    let FileConfig { node, api, peer, .. } = config;
    let keys =
        ["vote.pem", "transport.pem", "vote.next.pem", "transport.next.pem"].map(|name| node.keys.join(name));
    let named = [&node.key_passphrase_file, &api.tls_cert, &api.tls_key, &api.tls_clients];
    let named =
        named.into_iter().chain([&peer.gateways_trust, &peer.gateways_cert, &peer.gateways_key]).flatten();
    let read = [file.to_owned(), node.genesis.clone()].into_iter().chain(keys).chain(named.cloned());
    let mut needs = Vec::from_iter(read.map(|path| (path, AccessFlags::R_OK)));
    let mut written =
        Vec::from_iter(api.access_log.iter().chain([&node.dir]).map(|path| (path.clone(), MAX_DEPTH)));
    // A node that runs can use its data, whoever runs it.
    written.retain(|_| !has_running_node(&node.dir));
    let unused = folders_set_aside(&node.dir);
    while let Some((path, depth)) = written.pop() {
        let inside = names_in(&path).into_iter().filter(|name| depth > 0 && name != "lost+found");
        written.extend(
            inside.map(|name| (path.join(name), depth - 1)).filter(|(path, _)| !unused.contains(path)),
        );
        needs.push((path, AccessFlags::R_OK | AccessFlags::W_OK));
    }
    needs
}

/// Checks that the node's user may use all files of the node with the configuration `config` from `file`. That user
/// is the caller, unless root calls for another owner. Then the whole process has that owner's rights for a moment.
pub(crate) fn check(file: &Path, config: &FileConfig) -> Result {
    let (needs, base) = (needs(file, config), folder_of(file));
    // A container may mount this folder, so the folders above it do not count.
    let Ok(folder) = File::open(base) else { return Ok(()) };
    let is_refused = |(path, access): &&(PathBuf, AccessFlags)| {
        let path = path
            .strip_prefix(base)
            .map_or_else(|_| std::path::absolute(path), |inside| Ok(Path::new(".").join(inside)));
        path.is_ok_and(|path| faccessat(&folder, &path, *access, AtFlags::AT_EACCESS) == Err(Errno::EACCES))
    };
    let judge = || (geteuid(), needs.iter().find(is_refused));
    let (user, refused) = match Owner::of(file, config) {
        Some(owner) => as_user(owner, judge),
        None => judge(),
    };
    let Some((path, access)) = refused else { return Ok(()) };
    let (verb, letter) = if access.contains(AccessFlags::W_OK) { ("write", "rwX") } else { ("read", "r") };
    let path = &PathBuf::from_iter(path.components());
    let whole = if path.starts_with(&config.node.dir) { config.node.dir.join(".") } else { path.clone() };
    let (why, fix) = match path.metadata().map(|found| Uid::from_raw(found.uid())) {
        Ok(holder) if holder == user => (
            "its mode forbids that".to_owned(),
            format!("chmod u+{letter} {}", shell_word(path.as_os_str().as_bytes())),
        ),
        Ok(holder) => {
            (format!("it belongs to {}", user_name(holder)), format!("as root: {}", chown(user, &whole)))
        }
        Err(_) => {
            ("a directory in its path is closed".to_owned(), format!("as root: {}", chown(user, &whole)))
        }
    };
    let what = format!("the user {} may not {verb} {}", user_name(user), path.display());
    Err(Failure::new(ErrorCode::Permissions).what(what).why(why).only_fix(fix))
}

/// Runs `work` with the rights of `owner`.
fn as_user<T>(owner: Owner, work: impl FnOnce() -> T) -> T {
    let (group, user) = (getegid(), User::from_uid(Uid::from_raw(owner.uid)).ok().flatten());
    quorate_system::take_groups_of(user.as_ref());
    let _ = setegid(user.map_or(Gid::from_raw(owner.gid), |user| user.gid));
    let _ = seteuid(Uid::from_raw(owner.uid));
    let done = work();
    let _ = (seteuid(Uid::from_raw(0)), setegid(group));
    done
}
