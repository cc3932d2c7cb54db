//! Makes the project of a contract in Rust, and builds it with the user's cargo.

use super::documents::{BuiltModule, CONTRACT_BUILD, CONTRACT_NEW, NewProject};
use super::recipe::{MANIFEST, Packages};
use crate::escape::shell_word;
use crate::failure::{Failure, Result};
use crate::governance::contracts::{Wasm, check_name};
use crate::output::Output;
use crate::schema::Hash;
use clap::ValueEnum;
use quorate_crypto::sha256;
use serde_json::Value;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const TARGET: &str = "wasm32-unknown-unknown";
const SDK: &str = include_str!("../../../../contract/quorate.rs");
const TOKEN: &str = include_str!("../../../../contract/token.rs");
/// The SHA-256 of the lines of the SDK in version 0.2.0, of which projects keep their copy.
const RELEASED_SDK: &str = "7bb3f2cb44fb8a527cd62b1c9910ce0a06072933fae910f6cb87cdc92852dbc9";

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Template {
    /// Balances that an issuer creates and holders transfer
    Token,
    /// Settings that change only if several organisations approve
    Approvals,
    /// Delivery against payment between two tokens
    Escrow,
}

pub(super) fn create(output: Output, name: &str, template: Template) -> Result {
    check_name(name)?;
    // In this crate, the token lies beside the escrow, and both have the same SDK.
    let escrow = &*include_str!("../../../../contract/escrow.rs").replace(
        "#[allow(clippy::duplicate_mod)]\n#[path = \"token.rs\"]",
        "#[path = \"../token/src/lib.rs\"]",
    );
    let (source, give) = match template {
        Template::Token => (TOKEN, " --give issuer=client"),
        Template::Approvals => (
            include_str!("../../../../contract/approvals.rs"),
            " --give approver=client --give approver=operator",
        ),
        Template::Escrow => (escrow, ""),
    };
    let mut files = Vec::from(files_of(name, name, source));
    if matches!(template, Template::Escrow) {
        // The escrow's tests trade this token.
        files.extend(files_of(&format!("{name}/token"), "token", TOKEN));
    }
    let folder = Path::new(name);
    if folder.is_file() || folder.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(Failure::input(format!("{name} exists already"), "a new contract needs an empty folder")
            .fix("choose another name, or run the command in another folder"));
    }
    for (file, text) in &files {
        let file = Path::new(file);
        let written =
            std::fs::create_dir_all(file.with_file_name("")).and_then(|()| std::fs::write(file, text));
        written.map_err(|error| Failure::io(file, &error))?;
    }
    let files = Vec::from_iter(files.into_iter().map(|(file, _)| file));
    output.data(&CONTRACT_NEW.of(&NewProject { name: name.to_owned(), files }), || {
        format!(
            "wrote the contract {name}/src/lib.rs\n  to test it: quorate contract test {name}\n  to deploy it on a \
             testnet: quorate contract deploy {name}{give}"
        )
    });
    Ok(())
}

/// The path and the text of each file of a project.
fn files_of(folder: &str, package: &str, source: &str) -> [(String, String); 4] {
    let manifest = &*MANIFEST.replace("NAME", package);
    [("Cargo.toml", manifest), (".gitignore", "/target\n"), ("src/lib.rs", source), ("src/quorate.rs", SDK)]
        .map(|(file, text)| (format!("{folder}/{file}"), text.to_owned()))
}

pub(super) fn build(output: Output, folder: &Path) -> Result {
    let Built { wasm, file, compiler } = Project::at(output, folder)?.build()?;
    let here = std::env::current_dir().unwrap_or_default();
    let (file, hash, bytes) = (
        file.strip_prefix(here).unwrap_or(&file).to_string_lossy(),
        wasm.hash().to_string(),
        wasm.bytes.len(),
    );
    let document = CONTRACT_BUILD.of(&BuiltModule {
        hash: Hash::of(&hash),
        bytes,
        file: file.to_string(),
        compiler: compiler.clone(),
    });
    output.data(&document, || format!("{hash}  {file}\n  {bytes} bytes, built by {compiler}"));
    Ok(())
}

pub(super) struct Built {
    pub(super) wasm: Wasm,
    file: PathBuf,
    compiler: String,
}

pub(super) struct Project<'p> {
    output: Output,
    folder: &'p Path,
}

impl<'p> Project<'p> {
    pub(super) fn at(output: Output, folder: &'p Path) -> Result<Self> {
        if !folder.join("Cargo.toml").is_file() {
            return Err(Failure::input(
                format!("there is no contract in the folder {}", shell_word(folder.as_os_str().as_bytes())),
                "it has no Cargo.toml",
            )
            .fix("name the contract's folder, or make one: quorate contract new NAME"));
        }
        Ok(Self { output, folder })
    }

    /// The project of the contract `name`: the folder of this name, or the current one if its package has it.
    pub(super) fn named(output: Output, name: &'p str) -> Result<Self> {
        let manifest = crate::text_files::read(Path::new("Cargo.toml"))
            .ok()
            .and_then(|text| text.parse::<toml::Table>().ok());
        let is_here =
            manifest.as_ref().and_then(|all| all.get("package")?.get("name")?.as_str()) == Some(name);
        Self::at(output, Path::new(if is_here { "." } else { name })).map_err(|failure| {
            failure
                .only_fix("name its sources with --source FOLDER, or a finished module with --wasm FILE")
                .fix(format!("or make a contract: quorate contract new {name}"))
        })
    }

    /// Names what shapes the module, but is easy to overlook in a review.
    fn warn(&self) {
        let sdk = crate::text_files::read(&self.folder.join("src/quorate.rs"));
        let hash = |text: &str| sha256(Vec::from_iter(text.lines()).join("\n").as_bytes()).to_string();
        if sdk.is_ok_and(|text| ![&*hash(SDK), RELEASED_SDK].contains(&&*hash(&text))) {
            self.output.note("warning: src/quorate.rs is not this program's SDK, so review it too");
        }
        if self.folder.join(".cargo").exists() {
            self.output.note("warning: the folder .cargo can change the build, so review it too");
        }
    }

    pub(super) fn build(&self) -> Result<Built> {
        self.warn();
        let libraries = self.rustc(&["--print", "target-libdir", "--target", TARGET])?;
        if !Path::new(&libraries).read_dir().is_ok_and(|mut files| files.next().is_some()) {
            return Err(Failure::input(
                "Rust cannot compile for WebAssembly yet",
                format!("the target {TARGET} is not installed"),
            )
            .fix(format!("rustup target add {TARGET}")));
        }
        let version = self.rustc(&["--version", "--verbose"])?;
        let messages = run(&mut self.build_command(&version)?, "the contract does not compile")?;
        let file = messages.lines().rev().find_map(module_in).ok_or_else(|| {
            Failure::input("cargo has built no module", "the package is no dynamic library")
                .fix("add crate-type = [\"cdylib\"] under [lib] in Cargo.toml")
        })?;
        Ok(Built {
            wasm: Wasm::read(&file)?,
            file,
            compiler: version.lines().next().unwrap_or_default().to_owned(),
        })
    }

    /// The command that builds the module with the compiler of this verbose `version`.
    fn build_command(&self, version: &str) -> Result<Command> {
        const UNREADABLE: &str = "cargo cannot read the project";
        let listed = run(
            self.cargo("metadata").args(["--format-version", "1", "--filter-platform", TARGET]),
            UNREADABLE,
        )?;
        let packages: Packages =
            serde_json::from_str(&listed).map_err(|error| Failure::input(UNREADABLE, error.to_string()))?;
        // If the sources of the standard library are installed, the compiler names them by their local path.
        let commit = version.lines().find_map(|line| line.strip_prefix("commit-hash: ")).unwrap_or_default();
        let library = Path::new(&self.rustc(&["--print", "sysroot"])?).join("lib/rustlib/src/rust");
        let manifest = crate::text_files::read(&self.folder.join("Cargo.toml"))?;
        let mut cargo = self.cargo("build");
        cargo.args(["--lib", "--release", "--target", TARGET, "--message-format", "json-render-diagnostics"]);
        packages.pin(&mut cargo, &manifest, (library, format!("/rustc/{commit}")))?;
        Ok(cargo)
    }

    pub(super) fn cargo(&self, command: &str) -> Command {
        let mut cargo = Command::new("cargo");
        cargo
            .current_dir(self.folder)
            .arg(command)
            .args((self.output.quiet || self.output.is_json()).then_some("--quiet"));
        cargo
    }

    fn rustc(&self, arguments: &[&str]) -> Result<String> {
        let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
        run(rustc.current_dir(self.folder).args(arguments), "the Rust compiler does not work")
    }
}

/// The module that one of cargo's messages names.
fn module_in(message: &str) -> Option<PathBuf> {
    let message: Value = serde_json::from_str(message).ok()?;
    message["filenames"]
        .as_array()?
        .iter()
        .filter_map(Value::as_str)
        .find(|file| file.ends_with(".wasm"))
        .map(PathBuf::from)
}

/// Returns what `command` prints. Its errors go to the user, and `what` says what they mean.
pub(super) fn run(command: &mut Command, what: &str) -> Result<String> {
    let program = command.get_program().display().to_string();
    let ended = command.stderr(Stdio::inherit()).output().map_err(|error| {
        Failure::input(format!("{program} cannot be started"), error.to_string())
            .fix(format!("install Rust from https://rustup.rs, and then run: rustup target add {TARGET}"))
    })?;
    if !ended.status.success() {
        return Err(Failure::input(what, format!("{program} has failed")).fix("see its messages above"));
    }
    Ok(String::from_utf8_lossy(&ended.stdout).trim_end().to_owned())
}
