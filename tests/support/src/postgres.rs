//! Runs a PostgreSQL server of the test's own, a standby of it, and a pooler.

use crate::harness::{TIME_LIMIT, pause, until};
use crate::needs::skip;
use crate::process::Process;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

/// PostgreSQL refuses to run as root, so it gets a user namespace in which it is someone else. It also
/// gets a small disk. The kernel stops it if the test's thread dies.
const LAUNCH: &str = "mount -t tmpfs -o size=8m,mode=700 small small && exec unshare --map-user=1000 \
                      --map-group=1000 setpriv --pdeathsig QUIT \"$@\"";

/// Where Debian installs it.
const PGBOUNCER: &str = "/usr/sbin/pgbouncer";
/// The number of the pooler's socket, which lies beside the server's.
pub const POOLER_PORT: &str = "6432";

/// The superuser is `admin`. The role `app` owns each database.
pub struct Postgres {
    pub dir: tempfile::TempDir,
    programs: PathBuf,
    options: Vec<String>,
    server: Option<Child>,
}

impl Postgres {
    /// Listens on a socket in its directory, and as the `options` say. Returns `None`, and skips the
    /// test, on a machine without Debian's PostgreSQL.
    pub fn start(options: &[&str]) -> Option<Self> {
        let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let programs =
            versions.map(|version| version.path().join("bin")).filter(|bin| bin.join("initdb").exists());
        let Some(programs) = programs.max() else {
            skip("it needs the package postgresql");
            return None;
        };
        let mut postgres = Self::new(programs, options);
        let made = postgres
            .program("initdb")
            .args("-D data -U admin -E UTF8 --no-locale --no-sync -A trust".split(' '))
            .output();
        assert!(made.as_ref().unwrap().status.success(), "{made:?}");
        postgres.run();
        postgres.sql("admin", "postgres", "create role app login");
        Some(postgres)
    }

    fn new(programs: PathBuf, options: &[&str]) -> Self {
        let options = options.iter().map(|option| format!("--{option}")).collect();
        let postgres = Self { dir: tempfile::tempdir().unwrap(), programs, options, server: None };
        std::fs::create_dir(postgres.dir.path().join("small")).unwrap();
        postgres
    }

    /// Starts a hot standby that streams from this server.
    pub fn standby(&self, options: &[&str]) -> Self {
        let mut standby = Self::new(self.programs.clone(), options);
        let mut command = standby.program("pg_basebackup");
        command.args(
            "-D data -U admin --write-recovery-conf --checkpoint=fast --no-sync --no-manifest".split(' '),
        );
        let made = command.args(["-p", self.port(), "-h"]).arg(self.dir.path()).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        standby.run();
        standby
    }

    /// Starts PgBouncer in transaction mode, with one session of `app` for each database. Returns `None`, and
    /// skips the test, on a machine without it.
    pub fn pooler(&self) -> Option<Process> {
        if !Path::new(PGBOUNCER).exists() {
            skip("it needs the package pgbouncer");
            return None;
        }
        let (dir, port) = (self.dir.path().display(), self.port());
        let settings = format!(
            "[databases]\n* = host={dir} port={port}\n[pgbouncer]\nunix_socket_dir = {dir}\nlisten_port = {POOLER_PORT}\n\
             auth_type = trust\nauth_file = users\npool_mode = transaction\ndefault_pool_size = 1\n"
        );
        std::fs::write(self.dir.path().join("pooler.ini"), settings).unwrap();
        std::fs::write(self.dir.path().join("users"), "\"app\" \"\"\n").unwrap();
        let pooler = Process(self.program(PGBOUNCER).args(["--quiet", "pooler.ini"]).spawn().unwrap());
        let socket = self.dir.path().join(format!(".s.PGSQL.{POOLER_PORT}"));
        until("the pooler listens", || UnixStream::connect(&socket).is_ok());
        Some(pooler)
    }

    fn port(&self) -> &str {
        self.options.iter().find_map(|option| option.strip_prefix("--port=")).unwrap_or("5432")
    }

    fn program(&self, name: &str) -> Command {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c", LAUNCH, "sh"]).arg(self.programs.join(name));
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        command
    }

    /// Starts the server, and waits until it answers.
    pub fn run(&mut self) {
        let log = self.dir.path().join("log");
        let mut command = self.program("postgres");
        command
            .args("-D data --listen-addresses= --fsync=off --shared-buffers=32MB -k".split(' '))
            .arg(self.dir.path());
        let server =
            command.args(&self.options).stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap();
        self.server = Some(server);
        let begun = Instant::now();
        while !self.psql("admin", "postgres", "select").output().unwrap().status.success() {
            assert!(begun.elapsed() < TIME_LIMIT, "{}", std::fs::read_to_string(&log).unwrap());
            pause(begun);
        }
    }

    /// Ends the server at once. Its next start recovers from its log.
    pub fn crash(&mut self) {
        if let Some(mut server) = self.server.take() {
            let _ = Command::new("kill").args(["-QUIT", &server.id().to_string()]).status();
            let _ = server.wait();
        }
    }

    /// The small disk, as this process reaches it. To the server, it is `small` in its directory.
    pub fn small_disk(&self) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.server.as_ref().unwrap().id()));
        root.join(self.dir.path().strip_prefix("/").unwrap()).join("small")
    }

    pub fn psql(&self, user: &str, database: &str, sql: &str) -> Command {
        let mut command = Command::new(self.programs.join("psql"));
        command
            .args(["-XAtq", "-v", "ON_ERROR_STOP=1", "-U", user, "-d", database, "-c", sql, "-h"])
            .arg(self.dir.path())
            .args(["-p", self.port()]);
        command.env_clear().env("PGOPTIONS", "-c search_path=quorate,public -c client_min_messages=error");
        command
    }

    pub fn sql(&self, user: &str, database: &str, sql: &str) -> String {
        let output = self.psql(user, database, sql).output().unwrap();
        assert!(output.status.success(), "{sql}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Makes the database `name` with these `options`, and returns its URL.
    pub fn create(&self, name: &str, options: &str) -> String {
        self.sql("admin", "postgres", &format!("create database {name} owner app {options}"));
        url(self.dir.path(), "app", name)
    }
}

/// The URL of a database whose server has its socket in `dir`.
pub fn url(dir: &Path, user: &str, database: &str) -> String {
    format!("postgres://{user}@/{database}?host={}", dir.display())
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.crash();
    }
}
