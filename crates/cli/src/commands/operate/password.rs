//! `quorate password`: edits the file of users for `quorate proxy --users`.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema::{Document, Schema};
use crate::{safe_files, text_files};
use clap::{Args, Subcommand};
use quorate_proxy::{UsersError, UsersFile};
use quorate_types::ErrorCode;
use serde::Serialize;
use std::fs::File;
use std::path::{Path, PathBuf};
use utoipa::ToSchema;
use zeroize::Zeroizing;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Add a user to a file of users, or replace the user's password
    #[command(
        after_help = "Creates the file if it is missing. Give every proxy a copy; a running proxy needs no \
                            restart.\n\nExamples:\n  quorate password set shop --users users.toml\n  quorate \
                            password set shop --users users.toml --from password.txt"
    )]
    Set {
        /// The name with which the user logs in
        name: String,
        #[command(flatten)]
        file: Place,
        /// File whose only line is the password, or - for standard input. Without it, the command
        /// makes a password and prints it
        #[arg(long, value_name = "FILE")]
        from: Option<PathBuf>,
    },
    /// Remove a user. Proxies with this file then end the user's open calls
    Remove {
        /// The user's name
        name: String,
        #[command(flatten)]
        file: Place,
    },
    /// List the names in a file of users
    List(Place),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Place {
    /// The file of users
    #[arg(long, value_name = "FILE")]
    users: PathBuf,
}

pub(super) fn run(context: &Context, command: &Command) -> Result {
    match command {
        Command::Set { name, file, from } => set(context, name, &file.users, from.as_deref()),
        Command::Remove { name, file: Place { users: path } } => {
            let _lock = lock(path);
            let mut users = read(path)?;
            if !users.remove(name) {
                return Err(Failure::new(ErrorCode::NotFound)
                    .what(format!("{} has no user {name:?}", path.display()))
                    .why("names must match exactly")
                    .only_fix(format!("list them: quorate password list --users {}", path.display())));
            }
            write(path, &users)?;
            let document = PASSWORD_REMOVE.of(&RemovedUser { name: name.clone() });
            context.output.data(&document, || format!("removed {name}"));
            Ok(())
        }
        Command::List(file) => {
            let users = read(&file.users)?;
            let list = UserList { names: users.names().map(str::to_owned).collect() };
            let rows: Vec<_> = list.names.iter().map(|name| vec![name.clone()]).collect();
            context.output.table(&PASSWORD_LIST.of(&list), "names", &["NAME"], &rows);
            Ok(())
        }
    }
}

fn set(context: &Context, name: &str, path: &Path, from: Option<&Path>) -> Result {
    let password = Zeroizing::new(from.map_or_else(|| Ok(generate()), text_files::password)?);
    let _lock = lock(path);
    let exists = path.try_exists().map_err(|error| Failure::io(path, &error))?;
    let mut users = if exists { read(path)? } else { UsersFile::generate() };
    let verb = if users.names().any(|known| known == name) { "replaced the password of" } else { "added" };
    users.set(name, &password).map_err(|error| {
        Failure::input(format!("cannot set the password of {name:?}"), error.to_string())
            .only_fix("choose another name or password")
    })?;
    write(path, &users)?;
    let made = from.is_none().then(|| password.to_string());
    let document = PASSWORD_SET.of(&User { name: name.to_owned(), password: made });
    if from.is_some() {
        context.output.data(&document, || format!("{verb} {name}"));
    } else {
        context.output.note(format!("{verb} {name}; the file keeps only a hash of this password:"));
        context.output.data(&document, || password.to_string());
    }
    Ok(())
}

fn generate() -> String {
    let mut bytes = Zeroizing::new([0; 16]);
    getrandom::fill(&mut *bytes).expect("the system must give random bytes");
    hex::encode(&bytes[..])
}

/// Keeps two commands from losing each other's change. It locks the folder, since the file is replaced.
/// Some file systems have no locks.
fn lock(path: &Path) -> Option<File> {
    let path = path.canonicalize().or_else(|_| std::path::absolute(path)).ok()?;
    File::open(path.parent()?).ok().filter(|folder| folder.lock().is_ok())
}

pub(crate) fn read(path: &Path) -> Result<UsersFile> {
    const CREATE: &str = "to create a file of users: quorate password set NAME --users FILE";
    let name = path.display();
    UsersFile::read(path).map_err(|error| match &error {
        UsersError::Unreadable(error) => text_files::refused(path, error).fix(CREATE),
        UsersError::Exposed(_) => Failure::new(ErrorCode::Permissions)
            .what(format!("other users have access to {name}"))
            .why(error.to_string())
            .only_fix(format!("chmod 0600 {name}")),
        _ => Failure::input(format!("{name} cannot be used"), error.to_string())
            .only_fix("check that this is the right file")
            .fix(CREATE),
    })
}

fn write(path: &Path, users: &UsersFile) -> Result {
    let text = Zeroizing::new(users.to_toml());
    safe_files::replace(path, text.as_bytes(), safe_files::SECRET).map_err(|error| Failure::io(path, &error))
}

#[derive(Serialize, ToSchema)]
struct User {
    name: String,
    /// Only if the command has made the password.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    password: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct RemovedUser {
    name: String,
}

#[derive(Serialize, ToSchema)]
struct UserList {
    names: Vec<String>,
}

const PASSWORD_SET: Document<User> = Document::new("password.set");
const PASSWORD_REMOVE: Document<RemovedUser> = Document::new("password.remove");
const PASSWORD_LIST: Document<UserList> = Document::new("password.list");

pub(super) const DOCUMENTS: &[Schema] =
    &[PASSWORD_SET.schema(), PASSWORD_REMOVE.schema(), PASSWORD_LIST.schema()];
