//! The result and the price of every instruction.

use crate::{bits, run};
use quorate_sandbox::{Ending, Fault};

/// Each line has an instruction, the type of its operands, its result for 7 and 2, and its price. Comparisons
/// and `eqz` give an `i32`. `i` stands for both `i32` and `i64`, and `f` for both floats.
const NUMERIC: &str = "
    i.eqz 1 0 2; i.eq 2 0 2; i.ne 2 1 2; i.lt_s 2 0 2; i.lt_u 2 0 2; i.gt_s 2 1 2; i.gt_u 2 1 2
    i.le_s 2 0 2; i.le_u 2 0 2; i.ge_s 2 1 2; i.ge_u 2 1 2
    f.eq 2 0 2; f.ne 2 1 2; f.lt 2 0 2; f.gt 2 1 2; f.le 2 0 2; f.ge 2 1 2
    i32.clz 1 29 16; i64.clz 1 61 16; i.ctz 1 0 16; i.popcnt 1 3 16; i.add 2 9 2; i.sub 2 5 2; i.mul 2 14 2
    i.div_s 2 3 16; i.div_u 2 3 16; i.rem_s 2 1 16; i.rem_u 2 1 16
    i.and 2 2 2; i.or 2 7 2; i.xor 2 5 2; i.shl 2 28 2; i.shr_s 2 1 2; i.shr_u 2 1 2; i.rotl 2 28 2
    i32.rotr 2 0xc0000001 2; i64.rotr 2 0xc000000000000001 2
    i.extend8_s 1 7 2; i.extend16_s 1 7 2; i64.extend32_s 1 7 2
    f.abs 1 7 16; f.neg 1 -7 16; f.ceil 1 7 16; f.floor 1 7 16; f.trunc 1 7 16; f.nearest 1 7 16
    f.sqrt 1 2.6457513110645907 16; f.add 2 9 16; f.sub 2 5 16; f.mul 2 14 16; f.div 2 3.5 16
    f.min 2 2 16; f.max 2 7 16; f.copysign 2 7 16";
const COMPARISONS: [&str; 7] = ["eq", "eqz", "ne", "lt", "gt", "le", "ge"];

/// Operands in globals, which the engine cannot fold, and the same as constants.
fn operands(of_type: &str, values: &[&str]) -> (String, [String; 2]) {
    let each = |make: &dyn Fn(usize, &str) -> String| {
        values.iter().enumerate().map(|(at, one)| make(at, one)).collect()
    };
    let fields = each(&|_, value| format!("(global (mut {of_type}) ({of_type}.const {value}))"));
    (
        fields,
        [each(&|at, _| format!("(global.get {at})")), each(&|_, value| format!("({of_type}.const {value})"))],
    )
}

fn assert_computes(name: &str, from: &str, values: &[&str], to: &str, result: &str, price: u64) {
    let (fields, forms) = operands(from, values);
    for operands in forms {
        let expression = format!("({name} {operands})");
        assert_eq!(
            bits(&fields, to, &expression),
            bits("", to, &format!("({to}.const {result})")),
            "{expression}"
        );
        let others = 16 + 2 * values.len() as u64 + 2;
        assert_eq!(run(&fields, &format!("(drop {expression})")).1, others + price, "{expression}");
    }
}

#[test]
fn numeric_instructions_have_fixed_results_and_prices() {
    let mut seen = 0;
    for line in NUMERIC.split([';', '\n']).filter(|line| !line.trim().is_empty()) {
        let [name, count, result, price] = line.split_whitespace().collect::<Vec<_>>()[..] else { panic!() };
        let (prefix, operation) = name.split_once('.').unwrap();
        for from in ["i32", "i64", "f32", "f64"].into_iter().filter(|one| one.starts_with(prefix)) {
            let to = if COMPARISONS.contains(&operation.split('_').next().unwrap()) { "i32" } else { from };
            let values = &["7", "2"][..count.parse().unwrap()];
            assert_computes(&format!("{from}.{operation}"), from, values, to, result, price.parse().unwrap());
            seen += 1;
        }
    }
    assert_eq!(
        seen,
        (0xa6 - 0x45 + 1) + 5,
        "the opcodes from i32.eqz to f64.copysign, and the sign extensions"
    );
}

#[test]
fn conversions_have_fixed_results_and_prices() {
    assert_computes("i32.wrap_i64", "i64", &["0x100000007"], "i32", "7", 2);
    assert_computes("i64.extend_i32_s", "i32", &["-1"], "i64", "-1", 2);
    assert_computes("i64.extend_i32_u", "i32", &["-1"], "i64", "0xffffffff", 2);
    assert_computes("f32.demote_f64", "f64", &["0.1"], "f32", "0.1", 16);
    assert_computes("f64.promote_f32", "f32", &["0.5"], "f64", "0.5", 16);
    for (int, float, one) in [("i32", "f32", "0x3f800000"), ("i64", "f64", "0x3ff0000000000000")] {
        assert_computes(&format!("{int}.reinterpret_{float}"), float, &["1"], int, one, 2);
        assert_computes(&format!("{float}.reinterpret_{int}"), int, &[one], float, "1", 2);
        for (float, sign) in [("f32", "s"), ("f32", "u"), ("f64", "s"), ("f64", "u")] {
            assert_computes(&format!("{int}.trunc_{float}_{sign}"), float, &["7.9"], int, "7", 16);
            assert_computes(&format!("{int}.trunc_sat_{float}_{sign}"), float, &["nan"], int, "0", 16);
            assert_computes(&format!("{float}.convert_{int}_{sign}"), int, &["7"], float, "7", 16);
        }
    }
}

#[test]
fn arithmetic_makes_only_one_nan() {
    for float in ["f32", "f64"] {
        let computes = |name: &str, values: &[&str], result| {
            assert_computes(&format!("{float}.{name}"), float, values, float, result, 16);
        };
        for name in ["add", "sub", "mul", "div", "min", "max"] {
            computes(name, &["-nan:0x123", "1"], "nan");
            computes(name, &["1", "nan:0x400123"], "nan");
        }
        for name in ["sqrt", "ceil", "floor", "trunc", "nearest"] {
            computes(name, &["-nan:0x123"], "nan");
        }
        for (name, values) in [("div", ["0", "0"]), ("sub", ["inf", "inf"]), ("mul", ["0", "inf"])] {
            computes(name, &values, "nan");
        }
        computes("sqrt", &["-1"], "nan");
        // These change only the sign bit.
        computes("abs", &["-nan:0x123"], "nan:0x123");
        computes("neg", &["nan:0x123"], "-nan:0x123");
        computes("copysign", &["nan:0x123", "-1"], "-nan:0x123");
    }
    assert_computes("f32.demote_f64", "f64", &["-nan:0x123"], "f32", "nan", 16);
    assert_computes("f64.promote_f32", "f32", &["-nan:0x123"], "f64", "nan", 16);
}

#[test]
fn loads_and_stores_reach_the_last_byte_and_no_further() {
    let widths = "i32::4 i64::8 f32::4 f64::8 i32:8:1 i32:16:2 i64:8:1 i64:16:2 i64:32:4";
    for case in widths.split(' ') {
        let [of_type, narrow, bytes] = case.split(':').collect::<Vec<_>>()[..] else { panic!() };
        let last = 2 * 65_536 - bytes.parse::<u32>().unwrap();
        for (at, ending) in
            [(last, Ending::Committed(Vec::new())), (last + 1, Ending::Failed(Fault::Address))]
        {
            let store = format!("({of_type}.store{narrow} (i32.const {at}) ({of_type}.const 7))");
            assert_eq!(run("", &store), (ending.clone(), 36), "{store}");
            for sign in if narrow.is_empty() { &[""][..] } else { &["_s", "_u"] } {
                let load = format!("({of_type}.load{narrow}{sign} (i32.const {at}))");
                assert_eq!(run("", &format!("(drop {load})")), (ending.clone(), 36), "{load}");
                if at == last {
                    let stored = bits("", of_type, &format!("{store} {load}"));
                    assert_eq!(stored, bits("", of_type, &format!("({of_type}.const 7)")), "{load}");
                }
            }
        }
    }
}

#[test]
fn control_and_memory_have_fixed_prices() {
    let fields = "(global (mut i32) (i32.const 0)) (table 1 funcref) (elem (i32.const 0) $f) (func $f (local i64 i64))";
    for (body, price) in [
        ("", 0),
        ("nop (block (loop nop))", 0),
        ("return", 18),
        ("(local i32 f64)", 18),
        ("(local i32) (local.set 0 (local.tee 0 (local.get 0)))", 23),
        ("(global.set 0 (global.get 0))", 20),
        ("(drop (select (i32.const 1) (i32.const 2) (i32.const 0)))", 26),
        ("(drop (block (result i32) (i32.const 1)))", 20 + 18),
        ("(if (i32.const 1) (then (drop (i32.const 0))) (else (call $f)))", 20 + 20),
        ("(if (i32.const 0) (then (drop (i32.const 0))) (else (call $f)))", 20 + 32 + 18),
        ("(block (br_if 0 (i32.const 1)) (call $f))", 20),
        // A run is paid whole, although a branch leaves it.
        ("(block (br 0) (call $f))", 34),
        ("(block (block (br_table 0 1 (i32.const 1))) (call $f))", 20),
        (
            "(local i32) (loop (br_if 0 (i32.ne (local.tee 0 (i32.add (local.get 0) (i32.const 1))) (i32.const 10))))",
            17 + 300,
        ),
        ("(call_indirect (i32.const 0))", 34 + 18),
        ("(drop (memory.size))", 20),
        ("(drop (memory.grow (i32.const 2)))", 36 + 16_384),
        ("(drop (memory.grow (i32.const 255)))", 36),
        ("(memory.fill (i32.const 0) (i32.const 0) (i32.const 807))", 38 + 100),
        ("(memory.copy (i32.const 0) (i32.const 1) (i32.const 808))", 38 + 101),
    ] {
        assert_eq!(run(fields, body), (Ending::Committed(Vec::new()), price), "{body}");
    }
}

#[test]
fn memory_grows_to_its_limit_and_is_copied_and_filled() {
    let grow = |pages: i32| format!("(memory.grow (i32.const {pages}))");
    assert_eq!(bits("", "i32", &grow(254)), 2);
    assert_eq!(bits("", "i32", &format!("(drop {}) (memory.size)", grow(254))), 256);
    for pages in [255, -1, -2] {
        assert_eq!(bits("", "i32", &grow(pages)), 0xffff_ffff);
    }
    let changes = "(memory.fill (i32.const 0) (i32.const 7) (i32.const 2))
        (memory.copy (i32.const 3) (i32.const 1) (i32.const 2))";
    assert_eq!(bits("", "i64", &format!("{changes} (i64.load (i32.const 0))")), 0x0700_0707);
}
