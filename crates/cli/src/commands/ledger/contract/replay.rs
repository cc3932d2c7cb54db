//! `contract test`: runs the tests natively, and repeats the calls that they record in the sandbox.

use super::documents::{CONTRACT_TEST, Tested, TestedCall};
use super::project::{Project, run};
use super::stand_in::{LookedUp, StandIn};
use crate::escape::shown;
use crate::failure::{Failure, Result};
use crate::output::Output;
use quorate_api::json::Bytes;
use quorate_sandbox::{Contract, Ending, EngineFailure, State, run_call};
use quorate_types::contracts::{CallContext, RULES, SMALL_RESERVES};
use quorate_types::{ErrorCode, rules};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How much of a request the table shows.
const SHOWN_CHARS: usize = 48;

/// One line of a recording. Projects keep their copy of the SDK, so this format must stay readable.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Event {
    /// A recording without any is about the project's own contract.
    Deploy { name: String, file: PathBuf, module: String },
    Put {
        #[serde(default)]
        contract: String,
        key: String,
        value: String,
    },
    Call {
        test: String,
        input: Vec<u8>,
        roles: Vec<String>,
        #[serde(default)]
        looked_up: Vec<LookedUp>,
        ok: bool,
        output: Vec<u8>,
    },
}

#[derive(Debug)]
struct Repeated {
    test: String,
    payload: Vec<u8>,
    ok: bool,
    fuel: u64,
    output_bytes: usize,
}

/// The modules of the project under test, and of the projects whose contracts its tests deploy.
struct Modules {
    output: Output,
    folder: PathBuf,
    built: BTreeMap<PathBuf, Arc<Contract>>,
}

impl Modules {
    fn of(&mut self, folder: &Path) -> Result<Arc<Contract>> {
        if !self.built.contains_key(folder) {
            let module = Project::at(self.output, folder)?.build()?.wasm.metered;
            self.built.insert(folder.to_owned(), Contract::new(&module).map_err(engine_failed)?.into());
        }
        Ok(self.built[folder].clone())
    }

    /// The module of the project that has the source `file`. The compiler names it from the workspace's root.
    fn with_file(&mut self, file: &Path) -> Result<Arc<Contract>> {
        let file =
            self.folder.ancestors().find_map(|root| root.join(file).canonicalize().ok()).unwrap_or_default();
        let folder = file.ancestors().find(|folder| folder.join("Cargo.toml").is_file());
        self.of(&folder.map_or_else(|| self.folder.clone(), Path::to_owned))
    }
}

pub(super) fn test(output: Output, folder: &Path, arguments: &[OsString]) -> Result {
    let project = Project::at(output, folder)?;
    let whole = folder.canonicalize().map_err(|error| Failure::io(folder, &error))?;
    let mut modules = Modules { output, folder: whole.clone(), built: BTreeMap::new() };
    modules.of(&whole)?;
    let unusable = |error| Failure::io(&std::env::temp_dir(), &error);
    let recordings = tempfile::tempdir().map_err(unusable)?;
    let mut cargo = project.cargo("test");
    cargo.args(arguments).env("QUORATE_CONTRACT_RECORDINGS", recordings.path()).stdout(std::io::stderr());
    run(&mut cargo, "the contract's tests fail")?;

    let mut calls = Vec::new();
    for entry in recordings.path().read_dir().map_err(unusable)? {
        calls.extend(repeat(
            &mut modules,
            entry.and_then(|entry| File::open(entry.path())).map_err(unusable)?,
        )?);
    }
    calls.sort_by(|one, other| one.test.cmp(&other.test));
    report(output, &calls);
    Ok(())
}

/// Repeats the calls of one test ledger. Fails at the first whose result differs.
fn repeat(modules: &mut Modules, recording: impl Read) -> Result<Vec<Repeated>> {
    let unreadable = |why: String| {
        Failure::input("the tests' recording cannot be read", why)
            .fix("replace src/quorate.rs with that of a new project: quorate contract new NAME")
    };
    let (mut ledger, mut calls, mut is_named) = (StandIn::default(), Vec::new(), false);
    for event in serde_json::Deserializer::from_reader(BufReader::new(recording)).into_iter() {
        match event.map_err(|error| unreadable(error.to_string()))? {
            Event::Deploy { name, module, .. } if module.split("::").skip(1).any(|part| part == "tests") => {
                let name = shown(name.as_bytes());
                modules.output.note(format!("the contract {name} exists only in a test, so the sandbox repeats no later call of that test"));
                break;
            }
            Event::Deploy { name, file, .. } => {
                ledger.modules.insert(name, modules.with_file(&file)?);
                is_named = true;
            }
            Event::Put { contract, key, value } => {
                ledger.entered = contract;
                ledger.put(key.as_bytes(), value.as_bytes());
            }
            Event::Call { test, input, roles, looked_up, ok, output } => {
                let (context, payload) =
                    CallContext::read(&input).map_err(|why| unreadable(why.to_string()))?;
                if !is_named {
                    ledger.adopt(context.contract, modules.built[&modules.folder].clone());
                }
                (ledger.roles, ledger.looked_up) = (roles, looked_up);
                let (mut after, limits) =
                    (ledger.clone(), (RULES.max_fuel, rules::newest().max_output_bytes));
                let outcome = run_call((&context, payload), limits, &mut after).map_err(engine_failed)?;
                let call = Repeated {
                    test,
                    payload: payload.to_vec(),
                    ok,
                    fuel: outcome.fuel,
                    output_bytes: output.len(),
                };
                compare(&call, &output, outcome.ending)?;
                calls.push(call);
                if ok {
                    ledger = after;
                }
            }
        }
    }
    Ok(calls)
}

fn compare(call: &Repeated, expected: &[u8], ending: Ending) -> Result {
    let (ok, output) = match ending {
        Ending::Committed(output) => (true, output),
        Ending::Refused(output) => (false, output),
        Ending::Failed(fault) => (false, fault.to_string().into_bytes()),
        _ => unreachable!("every ending of the sandbox has an output"),
    };
    // Only the module adds the place of a panic, whose file may have another name in a test.
    let is_same = |rest: &[u8]| {
        let has_panicked = expected.windows(7).any(|word| word == b"panic: ");
        rest.is_empty() || (!ok && has_panicked && rest.starts_with(b" (at "))
    };
    if ok == call.ok && output.strip_prefix(expected).is_some_and(is_same) {
        return Ok(());
    }
    let told = |ok, output| format!("{} with {}", word(ok), shown(output));
    Err(Failure::input(
        format!("in {}, the sandbox gives another result for {}", call.test, shown(&call.payload)),
        format!("the test's call {}, but there it {}", told(call.ok, expected), told(ok, &output)),
    )
    .fix(format!("a call has {} units of fuel, a stack of 64 KiB, a usize of 32 bits, and neither clock nor randomness", RULES.max_fuel)))
}

fn report(output: Output, calls: &[Repeated]) {
    let entry = |call: &Repeated| TestedCall {
        test: call.test.clone(),
        payload: Bytes::of(&call.payload),
        outcome: word(call.ok),
        fuel: call.fuel,
    };
    let row = |call: &Repeated| {
        vec![call.test.clone(), request(call), word(call.ok).to_owned(), call.fuel.to_string()]
    };
    let document = CONTRACT_TEST.of(&Tested { calls: calls.iter().map(entry).collect() });
    output.table(
        &document,
        "calls",
        &["TEST", "REQUEST", "OUTCOME", "FUEL"],
        &Vec::from_iter(calls.iter().map(row)),
    );
    if !output.is_json() && calls.iter().any(|call| request(call) != shown(&call.payload)) {
        output.note("the table cuts long requests; -o json shows them in full");
    }
    let room = rules::newest().min_output_bytes;
    if calls.iter().any(|call| call.output_bytes > room) {
        output.note(format!(
            "warning: an output is longer than the guaranteed {room} bytes, so its call can fail under load"
        ));
    }
    let (guaranteed, modest) = (RULES.guaranteed_fuel.into(), SMALL_RESERVES.fuel.into());
    output.note(match calls.iter().map(|call| call.fuel).max() {
        None => "warning: no test has called the contract through a TestLedger".to_owned(),
        Some(most) if most > modest => {
            format!("warning: a call needs more than the guaranteed {guaranteed} units of fuel, so it can fail as busy under load")
        }
        Some(most) if most > guaranteed => format!(
            "the sandbox gives the same results; a call needs more than the guaranteed {guaranteed} units of fuel, but \
             stays within the {modest} of the small reserves"
        ),
        Some(_) => format!("the sandbox gives the same results, within the guaranteed {guaranteed} units of fuel"),
    });
}

fn request(call: &Repeated) -> String {
    let text = shown(&call.payload);
    text.char_indices().nth(SHOWN_CHARS).map_or_else(|| text.clone(), |(end, _)| format!("{}…", &text[..end]))
}

const fn word(ok: bool) -> &'static str {
    if ok { "committed" } else { "failed" }
}

fn engine_failed(failure: EngineFailure) -> Failure {
    Failure::new(ErrorCode::Internal).why(failure.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::colour::Color;
    use crate::output::Format;
    use serde_json::json;

    #[test]
    fn a_call_that_ends_otherwise_in_the_sandbox_is_named() {
        let endless = wat::parse_str(
            r#"(module (memory (export "memory") 1) (func (export "call") (loop (memory.fill
            (i32.const 0) (i32.const 0) (i32.const 65536)) (br 0))))"#,
        );
        let contract = Contract::new(&quorate_sandbox::check(&endless.unwrap()).unwrap()).unwrap();
        let (folder, output) =
            (PathBuf::new(), Output { format: Format::Json, quiet: true, color: Color::Never });
        let mut modules = Modules { output, built: [(folder.clone(), contract.into())].into(), folder };
        let mut recorded = |ok, output: &[u8]| {
            let call = json!({ "call": { "test": "sums", "input": vec![b'1'; 150], "roles": [], "ok": ok, "output": output } });
            repeat(&mut modules, call.to_string().as_bytes())
        };
        assert_eq!(recorded(false, b"out of fuel").unwrap()[0].fuel, 50_000_000);
        let failure = recorded(true, b"7").unwrap_err();
        assert_eq!(failure.headline(), "in sums, the sandbox gives another result for 11");
        assert_eq!(
            failure.texts().1,
            "the test's call committed with 7, but there it failed with out of fuel"
        );
    }
}
