//! Which modules are contracts, and what their instances cost.

use crate::{Keys, PLENTY, call, module};
use quorate_sandbox::{Contract, Ending, check};

const CALL: &str = r#"(func (export "call"))"#;
const MEMORY: &str = r#"(memory (export "memory") 1)"#;

fn bare(fields: &str) -> Vec<u8> {
    wat::parse_str(format!("(module {fields})")).unwrap_or_else(|error| panic!("{error}"))
}

fn with(fields: &str) -> Vec<u8> {
    bare(&format!("{fields} {MEMORY} {CALL}"))
}

fn refusal(wasm: &[u8]) -> String {
    check(wasm).expect_err("the module must be refused").to_string()
}

fn assert_runs(wasm: &[u8]) {
    let contract = Contract::new(&check(wasm).unwrap()).unwrap();
    assert_eq!(call(&contract, PLENTY, &mut Keys::default()).ending, Ending::Committed(Vec::new()));
}

/// Pads a module to `length` with a custom section.
fn padded(mut wasm: Vec<u8>, length: usize) -> Vec<u8> {
    let size = length - wasm.len() - 4;
    let [low, middle, high] = [0, 7, 14].map(|shift| u8::try_from(size >> shift & 0x7f).unwrap());
    wasm.extend([0, low | 0x80, middle | 0x80, high]);
    wasm.resize(length, 0);
    wasm
}

#[test]
fn a_module_runs_at_each_limit_and_is_refused_beyond() {
    type Make = fn(usize) -> Vec<u8>;
    let cases: [(&str, usize, Make); 13] = [
        ("bytes", 1 << 20, |n| padded(with(""), n)),
        ("bytes in one function", 512 << 10, |n| with(&format!("(func {})", "nop ".repeat(n - 2)))),
        ("types", 10_000, |n| with(&"(type (func))".repeat(n))),
        ("functions", 10_000, |n| module(&"(func)".repeat(n - 8), "")),
        ("globals", 10_000, |n| with(&"(global i32 (i32.const 0))".repeat(n))),
        ("segments", 10_000, |n| {
            with(&format!("(table 0 funcref) (elem (i32.const 0)) {}", "(data (i32.const 0))".repeat(n - 1)))
        }),
        ("tables", 1, |n| with(&"(table 0 funcref)".repeat(n))),
        ("table entries", 10_000, |n| with(&format!("(table {n} funcref)"))),
        ("parameters in one function", 32, |n| with(&format!("(func (param {}))", "i32 ".repeat(n)))),
        ("locals in one function", 1_000, |n| {
            with(&format!("(func (param i32) (local {}))", "f64 ".repeat(n - 1)))
        }),
        ("operands on the stack of one function", 1_000, |n| {
            module("", &("(memory.size)".repeat(n) + "return"))
        }),
        ("targets in one branch", 128 << 10, |n| {
            module("", &format!("(br_table {} (i32.const 0))", "0 ".repeat(n + 1)))
        }),
        ("pages of initial memory", 256, |n| bare(&format!(r#"(memory (export "memory") {n}) {CALL}"#))),
    ];
    for (what, most, make) in cases {
        assert_runs(&make(most));
        assert_eq!(
            refusal(&make(most + 1)),
            format!("the module has {} {what}, and the limit is {most}", most + 1)
        );
    }
}

#[test]
fn a_name_has_at_most_100_000_bytes() {
    for field in [r#"(func (export "NAME"))"#, r#"(@custom "NAME" "")"#] {
        let named = |length| with(&field.replace("NAME", &"n".repeat(length)));
        assert_runs(&named(100_000));
        assert!(check(&named(100_001)).is_err(), "{field}");
    }
}

#[test]
fn the_engine_takes_the_functions_that_metering_lengthens_most() {
    let globals = "(global i32 (i32.const 0))".repeat(9_999) + &"(func)".repeat(9_000);
    for (piece, bytes) in
        [("br_if 0 ", 2), ("memory.grow ", 2), ("if (result i32) unreachable else unreachable end ", 6)]
    {
        assert_runs(&module(&globals, &format!("return {} drop", piece.repeat((512 << 10) / bytes - 4))));
    }
}

#[test]
fn a_refusal_names_its_cause() {
    for (fields, cause) in [
        ("(func (drop (i32x4.splat (i32.const 0))))", "uses SIMD"),
        ("(func (local v128))", "SIMD"),
        ("(func (return_call 0))", "uses tail calls"),
        ("(func (try_table))", "uses exceptions"),
        ("(func (atomic.fence))", "uses threads"),
        ("(func (drop (ref.null func)))", "uses reference types"),
        ("(func (local externref))", "uses reference types"),
        ("(func (param funcref))", "uses reference types"),
        ("(global funcref (ref.null func))", "uses reference types"),
        ("(table 1 externref)", "uses reference types"),
        ("(func (block (result funcref) unreachable) drop)", "uses a block with"),
        ("(func (i32.const 0) (block (param i32) drop))", "uses a block with"),
        ("(func (result i32 i32) unreachable)", "multi-value"),
        ("(table 1 funcref) (func (drop (table.size)))", "uses an instruction for tables"),
        ("(func) (start 0)", "uses a start function"),
        (r#"(data "a")"#, "uses a passive segment"),
        ("(func) (elem func 0)", "not a list of functions"),
        ("(table 1 funcref) (elem (i32.const 0) funcref (ref.null func))", "not a list of functions"),
        ("(memory 1)", "multiple memories"),
        ("(global i32 (i32.add (i32.const 1) (i32.const 1)))", "non-constant"),
        (r#"(data (i32.const 65536) "a")"#, "outside the module's initial memory"),
        (r#"(data (i32.const -1) "")"#, "outside the module's initial memory"),
        ("(func) (table 1 funcref) (elem (i32.const 1) 0)", "outside the module's initial table"),
        (
            r#"(import "wasi_snapshot_preview1" "fd_write" (func))"#,
            "imports wasi_snapshot_preview1.fd_write,",
        ),
        (r#"(import "quorate" "get" (func))"#, "imports quorate.get,"),
        (r#"(import "quorate" "input" (global i32))"#, "imports quorate.input,"),
        (r#"(import "\1b[2J" "x" (func))"#, r"imports \u{1b}[2J.x,"),
        (r#"(func (export "_initialize") (param i32))"#, "`_initialize`"),
        ("(func (result i32))", "type mismatch"),
    ] {
        let said = refusal(&with(fields));
        assert!(said.contains(cause), "{fields}: {said}");
    }
    assert!(refusal(&bare(MEMORY)).contains("`call`"));
    assert!(refusal(&bare(&format!(r#"{MEMORY} (func (export "call") (param i32))"#))).contains("`call`"));
    assert!(refusal(&bare(&format!("(memory 1) {CALL}"))).contains("`memory`"));
    assert!(check(b"(module)").unwrap_err().fix().contains("binary module"));
}

#[test]
fn each_fix_fits_its_cause() {
    for (fields, fix) in [
        ("(func) (start 0)", "--exportStart _initialize"),
        (r#"(import "env" "abort" (func))"#, "--use abort="),
        (r#"(import "wasi_snapshot_preview1" "fd_write" (func))"#, "compile without WASI"),
        (r#"(import "env" "seed" (func))"#, "import only from the module"),
        ("(func (atomic.fence))", "compile for WebAssembly 1.0"),
    ] {
        assert!(check(&with(fields)).unwrap_err().fix().contains(fix), "{fields}");
    }
    let skips = |fields| check(&with(fields)).unwrap().skips_start();
    let exports = ["", r#"(func (export "_start"))"#, r#"(func (export "_start") (export "_initialize"))"#];
    assert_eq!(exports.map(skips), [false, true, false]);
}

#[test]
fn the_long_encoding_of_call_indirect_is_allowed() {
    let mut wasm = module(
        "(table 1 funcref) (elem (i32.const 0) $f) (func $f)",
        "(call_indirect (i32.const 0)) nop nop",
    );
    let at = wasm.windows(3).rposition(|bytes| bytes == [0, 1, 1]).unwrap();
    assert_eq!(wasm[at - 2], 0x11);
    wasm[at..at + 3].copy_from_slice(&[0x80, 0x80, 0]);
    assert_runs(&wasm);
}

#[test]
fn an_instance_has_a_fixed_price() {
    let price = |fields| check(&with(fields)).unwrap().instance_fuel();
    assert_eq!(price(""), 8_192 + 100);
    for (fields, more) in [
        (r#"(import "quorate" "delete" (func (param i32 i32))) (func)"#, 200),
        ("(global i32 (i32.const 0))", 100),
        ("(table 5 funcref) (elem (i32.const 0) 0 0)", 500 + 100 + 200),
        (r#"(data (i32.const 0) "sixteen bytes in")"#, 100 + 2),
    ] {
        assert_eq!(price(fields), 8_292 + more, "{fields}");
    }
}

#[test]
fn the_engine_runs_whatever_the_check_accepts_of_a_damaged_module() {
    let wasm = module(
        r#"(global (mut i32) (i32.const 3)) (table 2 funcref) (elem (i32.const 0) $f $put) (data (i32.const 8) "data")
           (func $f (param i32) (result i32) (local f64) (memory.grow (i32.load8_u (local.get 0))))"#,
        "(loop (if (call_indirect (param i32) (result i32) (global.get 0) (i32.const 0))
            (then (memory.copy (i32.const 0) (i32.const 8) (call $input (i32.const 1) (i32.const 2))))
            (else (block (br_table 0 2 (call $next (i32.const 0) (i32.const 1) (i32.const 2) (i32.const 3)))))))",
    );
    let mut accepted = 0;
    for at in 0..wasm.len() {
        for byte in 0..=255 {
            let mut damaged = wasm.clone();
            damaged[at] = byte;
            let Ok(metered) = check(&damaged) else { continue };
            call(&Contract::new(&metered).unwrap(), 50_000, &mut Keys::default());
            accepted += 1;
        }
    }
    assert!(accepted > 1_000, "{accepted}");
}
