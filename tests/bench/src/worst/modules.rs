//! Hostile modules. Each tries to get the most time out of a unit of fuel.

use quorate_types::contracts::MODULE_BYTES;

const IMPORTS: &str = r#"
    (import "quorate" "input" (func $input (param i32 i32) (result i32)))
    (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
    (import "quorate" "next" (func $next (param i32 i32 i32 i32) (result i32)))
    (import "quorate" "put" (func $put (param i32 i32 i32 i32)))
    (import "quorate" "delete" (func $delete (param i32 i32)))
    (import "quorate" "has_role" (func $has_role (param i32 i32) (result i32)))"#;
/// The next of a sequence of random numbers, which `$x` holds.
const RANDOM: &str =
    "(local.tee $x (i32.add (i32.mul (local.get $x) (i32.const 1664525)) (i32.const 1013904223)))";

fn module(pages: u32, fields: &str, body: &str) -> Vec<u8> {
    let call = format!(r#"(func (export "call") (local $x i32) (local $f f64) {body})"#);
    wat::parse_str(format!(r#"(module {IMPORTS} {fields} (memory (export "memory") {pages}) {call})"#))
        .expect("the text is well-formed")
}

pub(crate) fn endless(pages: u32, fields: &str, round: &str) -> Vec<u8> {
    module(pages, fields, &format!("(loop $again {round} (br $again))"))
}

/// The modules that keep no state, with their names.
pub(super) fn computing() -> [(&'static str, Vec<u8>); 11] {
    let recursion = |locals| {
        let again = "(if (local.get 0) (then (call $deep (i32.sub (local.get 0) (i32.const 1)))))";
        endless(
            0,
            &format!("(func $deep (param i32) (local {}) {again})", "i64 ".repeat(locals)),
            "(call $deep (i32.const 250))",
        )
    };
    // Each address depends on the last load, so the processor cannot fetch ahead.
    let load =
        format!("(local.set $x (i32.add (i32.load8_u (i32.shr_u {RANDOM} (i32.const 11))) (local.get $x)))");
    let tiny = "(local.set $f (f64.mul (local.get $f) (f64.const 1.0000001)))".repeat(50);
    let plain = format!("(local.get $x) {} (local.set $x)", "(i32.extend8_s) (i32.extend16_s)".repeat(200));
    let imports = r#"(import "quorate" "delete" (func (param i32 i32)))"#.repeat(4_900);
    [
        ("loop", endless(0, "", "")),
        ("plain", endless(0, "", &plain)),
        ("recurse", recursion(0)),
        ("frames", recursion(999)),
        ("grow", endless(0, "", "(drop (memory.grow (i32.const 1)))")),
        ("fill", endless(16, "", "(memory.fill (i32.const 0) (i32.const 1) (i32.const 1048576))")),
        ("loads", endless(32, "", &load.repeat(20))),
        ("floats", endless(0, "", &format!("(local.set $f (f64.const 1e-310)) {tiny}"))),
        ("jumps", jumps()),
        ("roles", endless(1, "", "(drop (call $has_role (i32.const 0) (i32.const 64)))")),
        ("pointer", module(0, &imports, "(call $delete (i32.const -1) (i32.const 2))")),
    ]
}

/// The modules that use the imports of version 7, with their names.
pub(super) fn importing() -> [(&'static str, Vec<u8>); 8] {
    // Test 1 of RFC 8032. Its key and signature are well-formed, so each check does all the work.
    const SIGNED: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511ae5564300c360ac729086e2cc806e828a\
                          84877f1eb8e5d974d873e065224901555fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b";
    let signed =
        String::from_iter((0..SIGNED.len()).step_by(2).map(|at| format!("\\{}", &SIGNED[at..at + 2])));
    let repeating = |name: &str, has_result: bool, arguments: &[u32]| {
        let (result, drop) = if has_result { ("i32", "drop") } else { ("", "") };
        let parameters = "i32 ".repeat(arguments.len());
        let fields = format!(
            r#"(import "quorate" "{name}" (func $it (param {parameters}) (result {result})))
               (data (i32.const 200) "{signed}")"#
        );
        let given = String::from_iter(arguments.iter().map(|one| format!("i32.const {one} ")));
        module(
            1,
            &fields,
            &format!(
                "(drop (call $input (i32.const 0) (i32.const 148))) loop {given} call $it {drop} br 0 end"
            ),
        )
    };
    [
        ("short-hashes", repeating("sha256", false, &[0, 56, 0])),
        ("long-hashes", repeating("sha256", false, &[0, 32_768, 0])),
        ("signatures", repeating("ed25519", true, &[200, 232, 0, 0])),
        ("clients", repeating("client_of", true, &[32, 300])),
        ("key-roles", repeating("key_has_role", true, &[32, 0, 64])),
        ("ids", repeating("ledger_id", false, &[0])),
        ("echo", echo("echo", 1, "")),
        ("deep-echo", echo("deep-echo", 256, "(call $deep (i32.const 250))")),
    ]
}

/// Does `work`, and sends itself the longest message, in each step.
fn echo(name: &str, pages: u32, work: &str) -> Vec<u8> {
    let fields = format!(
        r#"(import "quorate" "message" (func $message (param i32 i32) (result i32)))
           (import "quorate" "send" (func $send (param i32 i32 i32 i32)))
           (func $deep (param i32) (local {}) (if (local.get 0) (then (call $deep (i32.sub (local.get 0) (i32.const 1))))))
           (func $step {work} (call $send (i32.const 0) (i32.const {}) (i32.const 0) (i32.const 16384)))
           (func (export "receive") (drop (call $message (i32.const 0) (i32.const 32))) (call $step))"#,
        "i64 ".repeat(999),
        name.len(),
    );
    module(pages, &fields, "(drop (call $input (i32.const 0) (i32.const 32))) (call $step)")
}

/// Jumps at random among more code than the processor's caches hold. Each call takes another way.
fn jumps() -> Vec<u8> {
    const TARGETS: u32 = 1 << 15;
    let seed = "(drop (call $input (i32.const 0) (i32.const 148))) (local.set $x (i32.load (i32.const 116)))";
    let labels: String = (0..TARGETS).map(|label| format!("{label} ")).collect();
    let ends: String = (0..TARGETS).rev().map(|depth| format!("end br {depth} ")).collect();
    let blocks = "block ".repeat(TARGETS as usize);
    module(
        1,
        "",
        &format!("{seed} loop {blocks} (i32.shr_u {RANDOM} (i32.const 17)) br_table {labels} {ends} end"),
    )
}

/// A module of nearly the greatest size, divided by `shrink`, with as many charges as fit.
pub(super) fn largest(number: usize, shrink: usize) -> Vec<u8> {
    let function = format!("(func (param i32) {})", "local.get 0 br_if 0 ".repeat(250));
    module(0, &function.repeat(MODULE_BYTES / 1_100 / shrink), &format!("(drop (i32.const {number}))"))
}

/// Works on the state. The payload has six numbers: the operation, how often to do it, where to begin, the
/// number of keys, their length, and the length of values. The keys come in an order that jumps around.
pub(super) fn state() -> Vec<u8> {
    let [operation, count, at, keys, key_bytes, value_bytes] =
        [148, 152, 156, 160, 164, 168].map(|place| format!("(i32.load (i32.const {place}))"));
    let key = format!("(i32.const 200) {key_bytes}");
    let body = format!(
        "(drop (call $input (i32.const 0) (i32.const 172)))
        (i32.store8 (i32.const 200) {key_bytes})
        (loop $again
          (i64.store32 offset=196 {key_bytes} (i64.rem_u
            (i64.mul (i64.extend_i32_u (i32.add {at} (local.get $x))) (i64.const 15485863)) (i64.extend_i32_u {keys})))
          (block $done (block (block (block (block (br_table $done 0 1 2 3 {operation}))
            (call $put {key} (i32.const 0) {value_bytes}) (br $done))
            (drop (call $get {key} (i32.const 0) (i32.const 0))) (br $done))
            (call $delete {key}) (br $done))
            (drop (call $next {key} (i32.const 0) (i32.const 0))))
          (br_if $again (i32.lt_u (local.tee $x (i32.add (local.get $x) (i32.const 1))) {count})))"
    );
    module(1, "", &body)
}
