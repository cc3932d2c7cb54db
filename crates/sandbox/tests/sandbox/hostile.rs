//! Contracts that try to stall a replica, or to crash it.

use crate::{Keys, call, module, run};
use quorate_sandbox::{Contract, Ending, Fault, Outcome, check};

fn text_of(fields: &str, body: &str) -> String {
    match run(fields, body).0 {
        Ending::Failed(fault) => fault.to_string(),
        other => format!("{other:?}"),
    }
}

#[test]
fn every_endless_loop_runs_out_of_fuel() {
    for body in [
        "(loop (br 0))",
        "(loop (loop (block (br 2))))",
        "(loop (br_if 0 (i32.const 1)))",
        "(loop (br_table 0 0 (i32.const 5)))",
        "(loop (if (i32.const 0) (then) (else (br 1))))",
        "(loop (drop (memory.grow (i32.const 1))) (br 0))",
        "(loop (memory.fill (i32.const 0) (i32.const 1) (i32.const 131072)) (br 0))",
        "(loop (drop (call $next (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0))) (br 0))",
        "(memory.copy (i32.const 0) (i32.const 0) (i32.const -1))",
    ] {
        let contract = Contract::new(&check(&module("", body)).unwrap()).unwrap();
        let out_of_fuel = Outcome { ending: Ending::Failed(Fault::OutOfFuel), fuel: 500_000 };
        assert_eq!(call(&contract, 500_000, &mut Keys::default()), out_of_fuel, "{body}");
    }
}

#[test]
fn each_trap_has_a_fixed_text() {
    let table = "(table 2 funcref) (elem (i32.const 0) $f) (func $f (param i32))";
    for (body, text) in [
        ("unreachable", "trap: unreachable"),
        ("(drop (i32.load offset=4294967295 (i32.const 1)))", "trap: address outside the memory"),
        ("(memory.fill (i32.const 1) (i32.const 0) (i32.const 131072))", "trap: address outside the memory"),
        ("(call_indirect (i32.const 0))", "trap: bad indirect call"),
        ("(call_indirect (i32.const 1))", "trap: bad indirect call"),
        ("(call_indirect (i32.const 2))", "trap: bad indirect call"),
        ("(drop (i32.rem_u (i32.const 1) (i32.const 0)))", "trap: arithmetic"),
        ("(drop (i32.div_s (i32.const 0x80000000) (i32.const -1)))", "trap: arithmetic"),
        ("(drop (i32.trunc_f32_s (f32.const nan)))", "trap: arithmetic"),
        ("(call 8)", "calls nest too deep"),
    ] {
        assert_eq!(text_of(table, body), text, "{body}");
    }
    let others =
        [Fault::OutOfFuel, Fault::LongKey, Fault::LongValue, Fault::LongOutput].map(|one| one.to_string());
    assert_eq!(others, ["out of fuel", "key too long", "value too long", "output too long"]);
}

#[test]
fn calls_nest_equally_deep_with_the_smallest_and_the_largest_frames() {
    let role = "(drop (call $has_role (i32.const 0) (i32.const 0)))";
    let (fill, grow) =
        ("(memory.fill (i32.const 0) (i32.const 0) (i32.const 0))", "(drop (memory.grow (i32.const 0)))");
    for (locals, operands) in [(0, 0), (999, 997)] {
        for (innermost, most) in [("", 256), (role, 256), (fill, 255), (grow, 255)] {
            let recursion = format!(
                "(func $f (param i32) (local {}) {} (if (local.get 0)
                    (then (call $f (i32.sub (local.get 0) (i32.const 1)))) (else {innermost})) return)",
                "i64 ".repeat(locals),
                "(memory.size)".repeat(operands),
            );
            let nested = |depth: u32| text_of(&recursion, &format!("(call $f (i32.const {}))", depth - 2));
            assert_eq!(
                [nested(most), nested(most + 1)],
                ["Committed([])", "calls nest too deep"],
                "{innermost}"
            );
        }
    }
}

#[test]
fn an_import_in_the_table_suspends_the_call_too() {
    let table = r#"(table 1 funcref) (elem (i32.const 0) $finish) (data (i32.const 0) "no")"#;
    let body = "(call_indirect (param i32 i32 i32) (i32.const 0) (i32.const 0) (i32.const 2) (i32.const 0))";
    assert_eq!(run(table, body).0, Ending::Refused(b"no".into()));
}

#[test]
fn a_contract_cannot_reach_its_fuel() {
    for body in ["(global.set 0 (i64.const 1))", "(drop (call 8 (i32.const 0)))"] {
        assert!(check(&module("", body)).unwrap_err().to_string().contains("out of bounds"), "{body}");
    }
    let own = r#"(global (export "fuel") (mut i64) (i64.const 0))"#;
    assert_eq!(run(own, "(global.set 0 (i64.const 1000000))").1, 20);
}
