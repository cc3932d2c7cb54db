//! Fixes what the sandbox accepts, returns and charges. The numbers are written out, because a change of
//! one is a change of the rules.

mod hostile;
mod imports;
mod instructions;
mod later_imports;
mod modules;

use quorate_sandbox::{Call, Contract, Ending, Outcome, State, check};
use std::collections::BTreeMap;
use std::sync::Arc;

const IMPORTS: &str = r#"
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
    (import "quorate" "next" (func $next (param i32 i32 i32 i32) (result i32)))
    (import "quorate" "put" (func $put (param i32 i32 i32 i32)))
    (import "quorate" "delete" (func $delete (param i32 i32)))
    (import "quorate" "has_role" (func $has_role (param i32 i32) (result i32)))
    (import "quorate" "finish" (func $finish (param i32 i32 i32)))"#;
const INPUT: &[u8] = b"sixteen bytes in";
const PLENTY: u32 = 50_000_000;

#[derive(Debug, Default, PartialEq)]
struct Keys(BTreeMap<Vec<u8>, Arc<[u8]>>);

impl State for Keys {
    fn get(&self, key: &[u8]) -> Option<Arc<[u8]>> {
        assert_ne!(key, b"damaged", "the disk has failed");
        self.0.get(key).cloned()
    }

    fn next(&self, from: &[u8]) -> Option<Vec<u8>> {
        self.0.range(from.to_vec()..).next().map(|(key, _)| key.clone())
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.0.insert(key.to_vec(), value.into());
    }

    fn delete(&mut self, key: &[u8]) {
        self.0.remove(key);
    }

    fn has_role(&self, name: &str) -> bool {
        name == "issuer"
    }
}

/// A contract with all imports, two pages of memory, further `fields`, and `body` as its `call`.
fn module(fields: &str, body: &str) -> Vec<u8> {
    let text =
        format!(r#"(module {IMPORTS} (memory (export "memory") 2) {fields} (func (export "call") {body}))"#);
    wat::parse_str(&text).unwrap_or_else(|error| panic!("{error}"))
}

fn call(contract: &Contract, fuel: u32, keys: &mut Keys) -> Outcome {
    contract.call(&Call { input: INPUT, fuel, max_output: 100 }, keys).unwrap()
}

/// Returns how a call ends, and its fuel beyond the instance. Also checks that exactly this fuel suffices,
/// and that the contract keeps nothing from one call to the next.
fn run_on(keys: &mut Keys, fields: &str, body: &str) -> (Ending, u64) {
    let metered = check(&module(fields, body)).unwrap_or_else(|why| panic!("{body}: {why}"));
    let (contract, before) = (Contract::new(&metered).unwrap(), keys.0.clone());
    let outcome = call(&contract, PLENTY, keys);
    let again = |fuel: u64| call(&contract, fuel.try_into().unwrap(), &mut Keys(before.clone()));
    assert_eq!(again(outcome.fuel), outcome, "{body}");
    let short = Outcome { ending: Ending::Failed(quorate_sandbox::Fault::OutOfFuel), fuel: outcome.fuel - 1 };
    assert_eq!(again(outcome.fuel - 1), short, "{body}");
    (outcome.ending, outcome.fuel - metered.instance_fuel())
}

fn run(fields: &str, body: &str) -> (Ending, u64) {
    run_on(&mut Keys::default(), fields, body)
}

/// The bits of the value of `expression`, whose type is `of_type`.
fn bits(fields: &str, of_type: &str, expression: &str) -> u64 {
    let output = "(call $finish (i32.const 1) (i32.const 1000) (i32.const 8))";
    match run(fields, &format!("({of_type}.store (i32.const 1000) {expression}) {output}")).0 {
        Ending::Committed(bytes) => u64::from_le_bytes(bytes.try_into().unwrap()),
        other => panic!("{expression}: {other:?}"),
    }
}
