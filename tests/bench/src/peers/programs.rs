//! Finds the programs of the compared systems, and starts their processes.

use crate::processes::Running;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const INSTALL: &str = "run tests/bench/install-peers and put target/peers on your PATH";

/// A program that is known to exist.
pub(super) struct Program {
    pub(super) path: PathBuf,
    /// The system's name, and a peer's version, such as `etcd 3.7.5`.
    pub(super) title: String,
}

impl Program {
    pub(super) fn quorate(path: &Path) -> Result<Self, String> {
        Ok(Self { path: crate::absolute(path)?, title: "Quorate".to_owned() })
    }

    pub(super) fn etcd(path: &Path) -> Result<Self, String> {
        Self::peer("etcd", path, "--version", "name it with --etcd, or leave it out of --systems")
    }

    /// The `etcdctl` beside `etcd`, or on the PATH if `etcd` is there.
    pub(super) fn etcdctl(etcd: &Path) -> Result<Self, String> {
        Self::peer("etcdctl", &etcd.with_file_name("etcdctl"), "version", "pass --no-etcdctl")
    }

    pub(super) fn cometbft(path: &Path) -> Result<Self, String> {
        let mut program =
            Self::peer("CometBFT", path, "version", "name it with --cometbft, or leave it out of --systems")?;
        // Version 0.40.1 calls itself 0.39.0. Go records the true version in the program.
        if let Some(version) =
            contents(path).and_then(|file| module_version(&file, "github.com/cometbft/cometbft"))
        {
            program.title = format!("CometBFT {version}");
        }
        Ok(program)
    }

    fn peer(name: &str, path: &Path, asks_version: &str, otherwise: &str) -> Result<Self, String> {
        let fails = |why: String| format!("{name} does not run ({why}): {INSTALL}, or {otherwise}");
        let text = output(path, |command| _ = command.arg(asks_version)).map_err(fails)?;
        let version = text.lines().next().and_then(|line| line.split(' ').next_back());
        let version = version.filter(|version| version.starts_with(|first: char| first.is_ascii_digit()));
        let version = version.ok_or_else(|| fails(format!("`{}` names no version", path.display())))?;
        Ok(Self { path: path.to_owned(), title: format!("{name} {version}") })
    }
}

/// The bytes of `program`. A name without a folder is looked up on the PATH.
fn contents(program: &Path) -> Option<Vec<u8>> {
    if program.components().count() > 1 {
        return std::fs::read(program).ok();
    }
    std::env::split_paths(&std::env::var_os("PATH")?)
        .find_map(|folder| std::fs::read(folder.join(program)).ok())
}

/// The version of `module` in the build information of a Go program.
pub(super) fn module_version(program: &[u8], module: &str) -> Option<String> {
    let text = String::from_utf8_lossy(program);
    let (_, rest) = text.split_once(&format!("\t{module}\tv"))?;
    rest.split(['\t', '\n']).next().map(str::to_owned)
}

/// A command that inherits only the PATH. Both peers would take settings from other variables.
fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default()).stdin(Stdio::null());
    command
}

/// Runs `program` with the arguments that `arguments` adds, and returns what it prints.
pub(super) fn output(program: &Path, arguments: impl FnOnce(&mut Command)) -> Result<String, String> {
    let mut command = command(program);
    arguments(&mut command);
    let output = command.output().map_err(|why| format!("`{}`: {why}", program.display()))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(format!("`{}`: {}: {}", program.display(), output.status, said.trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Starts a node that writes to `log`. It ends at the latest with the calling thread.
pub(super) fn spawn(
    program: &Path,
    log: &Path,
    arguments: impl FnOnce(&mut Command),
) -> Result<Running, String> {
    let log = std::fs::File::create(log).map_err(|why| why.to_string())?;
    let mut command = command(Path::new("setpriv"));
    command.args(["--pdeathsig", "KILL"]).arg(program);
    arguments(&mut command);
    command.stdout(log.try_clone().map_err(|why| why.to_string())?).stderr(log);
    command.spawn().map(Running).map_err(|why| format!("setpriv (of util-linux): {why}"))
}
