//! The target for the sandbox of contracts.

use quorate_sandbox::{Call, Contract, Ending, Fault, MapState, Outcome, check};

const FUEL: u32 = 200_000;

/// Checks `bytes` as a module, and calls it if it is a contract.
///
/// # Panics
/// If the engine fails, or the call does not need exactly the fuel that it reports.
pub fn contract(bytes: &[u8]) {
    let Ok(metered) = check(bytes) else { return };
    let contract = Contract::new(&metered).expect("the engine must translate what the check accepts");
    let call = |fuel: u64| -> (Outcome, MapState) {
        let call =
            Call { input: b"a payload", fuel: fuel.try_into().expect("it is small"), max_output: 1_000 };
        let mut keys = MapState { roles: vec![String::new()], ..MapState::default() };
        (contract.call(&call, &mut keys).expect("the engine must not fail"), keys)
    };
    let first = call(FUEL.into());
    assert_eq!(call(first.0.fuel), first);
    assert_eq!(call(first.0.fuel - 1).0.ending, Ending::Failed(Fault::OutOfFuel));
}

pub(crate) fn samples() -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    let imports = r#"
        (import "quorate" "input" (func (param i32 i32) (result i32)))
        (import "quorate" "put" (func (param i32 i32 i32 i32)))
        (import "quorate" "next" (func (param i32 i32 i32 i32) (result i32)))
        (import "quorate" "finish" (func (param i32 i32 i32)))
        (data (i32.const 0) "key")
        (func (export "call")
          (call 1 (i32.const 0) (i32.const 3) (i32.const 8) (call 0 (i32.const 8) (i32.const 32)))
          (call 3 (i32.const 1) (i32.const 8) (call 2 (i32.const 0) (i32.const 0) (i32.const 8) (i32.const 9))))"#;
    let control = r#"
        (global (mut i32) (i32.const 9)) (table 2 funcref) (elem (i32.const 0) 0 1)
        (func (param i32) (result i32) (block (block (br_table 0 1 (local.get 0))) (return (i32.const 0))) (i32.const 1))
        (func (export "_initialize") (global.set 0 (i32.const 20)))
        (func (export "call") (loop
          (global.set 0 (i32.sub (global.get 0) (i32.const 1)))
          (br_if 0 (call_indirect (param i32) (result i32) (global.get 0) (i32.const 0)))))"#;
    let numbers = r#"
        (func (export "call") (local f64 i64)
          (memory.fill (i32.const 0) (i32.const 7) (memory.grow (i32.const 1)))
          (memory.copy (i32.const 8) (i32.const 0) (i32.const 16))
          (local.set 1 (i64.trunc_sat_f64_s (f64.div (f64.load (i32.const 8)) (local.get 0))))
          (i64.store (i32.const 0) (if (result i64) (i64.eqz (local.get 1))
            (then (i64.const 1)) (else (i64.rem_s (i64.const 5) (i64.extend8_s (local.get 1)))))))"#;
    [("imports", imports), ("control", control), ("numbers", numbers)].into_iter().map(|(name, fields)| {
        let text = format!(r#"(module {fields} (memory (export "memory") 1))"#);
        let module = wat::parse_str(text).expect("the text is a module");
        check(&module).expect("a sample is a contract");
        (name, module)
    })
}
