//! `contract test`: runs the tests natively, and repeats the calls that they record in the sandbox.

use super::project::{Project, run};
use crate::escape::shown;
use crate::failure::{Failure, Result};
use crate::output::{Output, bytes};
use quorate_sandbox::{Call, Contract, Ending, EngineFailure, MapState, State};
use quorate_types::contracts::{CallContext, RULES};
use quorate_types::{ErrorCode, rules};
use serde::Deserialize;
use serde_json::json;
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

/// How much of a request the table shows.
const SHOWN_CHARS: usize = 48;

/// One line of a recording. Projects keep their copy of the SDK, so this format must stay readable.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Event {
    Put { key: String, value: String },
    Call { test: String, input: Vec<u8>, roles: Vec<String>, ok: bool, output: Vec<u8> },
}

#[derive(Debug)]
struct Repeated {
    test: String,
    payload: Vec<u8>,
    ok: bool,
    fuel: u64,
}

pub(super) fn test(output: Output, folder: &Path, arguments: &[OsString]) -> Result {
    let project = Project::at(output, folder)?;
    let contract = Contract::new(&project.build()?.wasm.metered).map_err(engine_failed)?;
    let unusable = |error| Failure::io(&std::env::temp_dir(), &error);
    let recordings = tempfile::tempdir().map_err(unusable)?;
    let mut cargo = project.cargo("test");
    cargo.args(arguments).env("QUORATE_CONTRACT_RECORDINGS", recordings.path()).stdout(std::io::stderr());
    run(&mut cargo, "the contract's tests fail")?;

    let mut calls = Vec::new();
    for entry in recordings.path().read_dir().map_err(unusable)? {
        calls.extend(repeat(&contract, entry.and_then(|entry| File::open(entry.path())).map_err(unusable)?)?);
    }
    calls.sort_by(|one, other| one.test.cmp(&other.test));
    report(output, &calls);
    Ok(())
}

/// Repeats the calls of one test ledger. Fails at the first whose result differs.
fn repeat(contract: &Contract, recording: impl Read) -> Result<Vec<Repeated>> {
    let (mut state, mut calls) = (MapState::default(), Vec::new());
    for event in serde_json::Deserializer::from_reader(BufReader::new(recording)).into_iter() {
        let event = event.map_err(|error| {
            Failure::input("the tests' recording cannot be read", error.to_string())
                .fix("replace src/quorate.rs with that of a new project: quorate contract new NAME")
        })?;
        match event {
            Event::Put { key, value } => state.put(key.as_bytes(), value.as_bytes()),
            Event::Call { test, input, roles, ok, output } => {
                let mut after = MapState { roles, keys: state.keys.clone() };
                let call = Call {
                    input: &input,
                    fuel: RULES.max_fuel,
                    max_output: rules::newest().max_output_bytes,
                };
                let outcome = contract.call(&call, &mut after).map_err(engine_failed)?;
                let payload = input.get(CallContext::BYTES..).unwrap_or_default().to_vec();
                let call = Repeated { test, payload, ok, fuel: outcome.fuel };
                compare(&call, &output, outcome.ending)?;
                calls.push(call);
                if ok {
                    state = after;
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
        rest.is_empty() || (!ok && expected.starts_with(b"panic: ") && rest.starts_with(b" (at "))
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
    let entry = |call: &Repeated| json!({ "test": call.test, "payload": bytes(&call.payload), "outcome": word(call.ok), "fuel": call.fuel });
    let row = |call: &Repeated| {
        vec![call.test.clone(), request(call), word(call.ok).to_owned(), call.fuel.to_string()]
    };
    let document =
        json!({ "schema": "quorate.contract.test.v1", "calls": Vec::from_iter(calls.iter().map(entry)) });
    output.table(&document, &["TEST", "REQUEST", "OUTCOME", "FUEL"], &Vec::from_iter(calls.iter().map(row)));
    if !output.is_json() && calls.iter().any(|call| request(call) != shown(&call.payload)) {
        output.note("the table cuts long requests; -o json shows them in full");
    }
    let guaranteed = RULES.guaranteed_fuel.into();
    output.note(match calls.iter().map(|call| call.fuel).max() {
        None => "warning: no test has called the contract through a TestLedger".to_owned(),
        Some(most) if most > guaranteed => {
            format!("warning: a call needs more than the guaranteed {guaranteed} units of fuel, so it can fail as busy under load")
        }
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

    #[test]
    fn a_call_that_ends_otherwise_in_the_sandbox_is_named() {
        let endless = wat::parse_str(
            r#"(module (memory (export "memory") 1) (func (export "call") (loop (memory.fill
            (i32.const 0) (i32.const 0) (i32.const 65536)) (br 0))))"#,
        );
        let contract = Contract::new(&quorate_sandbox::check(&endless.unwrap()).unwrap()).unwrap();
        let recorded = |ok, output: &[u8]| {
            let call = json!({ "call": { "test": "sums", "input": vec![b'1'; 150], "roles": [], "ok": ok, "output": output } });
            repeat(&contract, call.to_string().as_bytes())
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
