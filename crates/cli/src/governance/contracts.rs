//! Checks a module before an operator signs for it, and describes the changes of contracts (W2).

use super::documents::ChangeDocument;
use crate::failure::{Failure, Result};
use crate::names::word;
use quorate_client::Access;
use quorate_crypto::sha256;
use quorate_sandbox::limits::MODULE_BYTES;
use quorate_sandbox::{Contract, Metered, Rejection};
use quorate_types::contracts::ContractChange::{self, Deploy, Pause, Resume};
use quorate_types::contracts::{self, ContractRecord, ContractRefusal, RULES};
use quorate_types::roles::LedgerChange;
use quorate_types::{Digest, ErrorCode, Refusal};
use std::io::Read;
use std::path::Path;

/// A module that the sandbox accepts, and that this program's engine has loaded.
pub(crate) struct Wasm {
    pub(crate) bytes: Vec<u8>,
    pub(crate) metered: Metered,
}

impl Wasm {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let (mut bytes, what) = (Vec::new(), path.display().to_string());
        let read = std::fs::File::open(path).and_then(|file| {
            (&file).take(MODULE_BYTES as u64 + 1).read_to_end(&mut bytes)?;
            file.metadata()
        });
        match read.map_err(|error| Failure::io(path, &error))?.len() {
            found if found > MODULE_BYTES as u64 => {
                Err(rejected(&what, &Rejection::TooMany { what: "bytes", found, most: MODULE_BYTES }))
            }
            _ => Self::checked(&what, bytes),
        }
    }

    fn checked(what: &str, bytes: Vec<u8>) -> Result<Self> {
        let metered = quorate_sandbox::check(&bytes).map_err(|rejection| rejected(what, &rejection))?;
        // The ledger would accept such a module, and its first call would stop every replica.
        Contract::new(&metered).map_err(|failure| {
            Failure::new(ErrorCode::Internal)
                .what(format!("{what} cannot be loaded"))
                .why(failure.to_string())
        })?;
        Ok(Self { bytes, metered })
    }

    pub(crate) fn hash(&self) -> Digest {
        sha256(&self.bytes)
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> + use<> {
        let (start, guaranteed) = (self.metered.instance_fuel(), RULES.guaranteed_fuel);
        let heavy = (start >= guaranteed.into()).then(|| {
            format!(
                "warning: starting this module takes {start} units of fuel, and only {guaranteed} are guaranteed, so \
                 any call can fail as busy; give it less initial memory, or fewer functions"
            )
        });
        let skipped = "warning: the module exports _start, which never runs; if it sets the module up, export it as \
                       _initialize (for AssemblyScript: --exportStart _initialize)";
        heavy.into_iter().chain(self.metered.skips_start().then(|| skipped.to_owned()))
    }
}

fn rejected(what: &str, rejection: &Rejection) -> Failure {
    Failure::input(format!("{what} cannot be a contract"), rejection.to_string()).fix(rejection.fix())
}

/// Fetches and checks the module that `changes` would deploy, if any.
pub(crate) async fn check_proposed(access: Access<'_>, changes: &[LedgerChange]) -> Result {
    for change in changes {
        if let LedgerChange::Contract(Deploy { module, .. }) = change {
            Wasm::checked("the proposed module", access.module(module).await?.map_err(refused)?)?;
        }
    }
    Ok(())
}

pub(crate) fn check_name(name: &str) -> Result {
    contracts::check_name(name).map_err(|why| {
        Failure::input(format!("no contract can be called {}", word(name)), why.to_string())
            .fix("use a name such as tokens or price-list")
    })
}

pub(crate) async fn existing(access: Access<'_>, name: &str) -> Result<ContractRecord> {
    check_name(name)?;
    access.contract(name).await?.ok_or_else(|| missing(name))
}

pub(crate) fn missing(name: &str) -> Failure {
    Failure::new(ErrorCode::NotFound)
        .what(format!("the ledger has no contract {name}"))
        .why("nobody has deployed it, or its proposal still lacks approvals")
        .fix("list the contracts: quorate contract list")
        .fix("list the proposals: quorate proposal list")
}

pub(crate) fn refused(refusal: ContractRefusal) -> Failure {
    super::refused(Refusal::Contract(refusal))
}

pub(super) fn advice(refusal: ContractRefusal) -> &'static [&'static str] {
    use ContractRefusal as Why;
    match refusal {
        Why::BadName | Why::ReservedName => &["choose another name"],
        Why::TooMuchCode => &["pause a contract that is not needed: quorate contract pause NAME"],
        Why::TooManyChecks => &["run the command again"],
        Why::MissingPart => {
            &["upload the module again, which also mends a waiting proposal: quorate contract deploy NAME"]
        }
        Why::WrongParts | Why::BadModule => &["propose the module again: quorate contract deploy NAME"],
        _ => &["see the contracts and their modules: quorate contract list"],
    }
}

/// Says what `change` does. Hashes are whole, because approvers compare them with their own builds.
pub(super) fn words(change: &ContractChange) -> String {
    let name = word(change.name());
    match change {
        Deploy { module, replaces: None, .. } => {
            format!("the new contract {name} runs the module {} ({} bytes)", module.hash, module.bytes)
        }
        Deploy { module, replaces: Some(old), .. } if *old == module.hash => {
            format!("contract {name} keeps the module {old}")
        }
        Deploy { module, replaces: Some(old), .. } => {
            format!(
                "contract {name} gets the module {} ({} bytes) in place of {old}",
                module.hash, module.bytes
            )
        }
        Pause { .. } => format!("contract {name} pauses"),
        Resume { hash, .. } => format!("contract {name} resumes with the module {hash}"),
        _ => unreachable!("every kind of change that this program decodes is described here"),
    }
}

pub(super) fn document(change: &ContractChange) -> ChangeDocument {
    let of =
        |action| ChangeDocument { contract: Some(change.name().to_owned()), ..ChangeDocument::new(action) };
    match change {
        Deploy { module, replaces, .. } => ChangeDocument {
            hash: Some(module.hash.to_string()),
            bytes: Some(module.bytes),
            replaces: Some(replaces.map(|hash| hash.to_string())),
            ..of("deploy-contract")
        },
        Resume { hash, .. } => ChangeDocument { hash: Some(hash.to_string()), ..of("resume-contract") },
        _ => of("pause-contract"),
    }
}

/// Whether the contract with `record` is as `change` would leave it.
pub(super) fn holds(change: &ContractChange, record: &ContractRecord) -> bool {
    match change {
        Deploy { module, .. } => record.module.hash == module.hash,
        _ => record.paused == matches!(change, Pause { .. }),
    }
}
