//! The results, prices and limits of the imports.

use crate::{Keys, PLENTY, bits, call, module, run, run_on};
use quorate_sandbox::{Contract, Ending, Fault, check};
use std::panic::{AssertUnwindSafe, catch_unwind};

const DATA: &str = r#"(data (i32.const 0) "issuer damaged \ff")"#;

/// A call of the import `name`.
fn of(name: &str, arguments: &[i64]) -> String {
    format!("(call ${name} {})", arguments.iter().map(|one| format!("(i32.const {one})")).collect::<String>())
}

fn committed(output: &str) -> Ending {
    Ending::Committed(output.into())
}

#[test]
fn the_example_of_the_reference_stores_and_returns_its_payload() {
    let page = include_str!("../../../../docs/reference/contracts.md");
    let text = page.split_once("```wat\n").unwrap().1.split_once("```").unwrap().0;
    let contract = crate::Contract::new(&crate::check(&wat::parse_str(text).unwrap()).unwrap()).unwrap();
    let (input, mut keys) = ([&[0; 148][..], b"hello"].concat(), Keys::default());
    let outcome =
        contract.call(&crate::Call { input: &input, fuel: 500_000, max_output: 5 }, &mut keys).unwrap();
    assert_eq!((outcome.ending, &*keys.0[&b"last"[..]]), (Ending::Committed(b"hello".into()), &b"hello"[..]));
}

#[test]
fn a_contract_reads_as_much_as_its_buffer_holds_and_learns_the_length() {
    let stored = of("put", &[0, 3, 0, 14]);
    for (read, length, buffer) in [
        (of("input", &[100, 4]), 16, "sixt\0\0"),
        (of("get", &[0, 3, 100, 5]), 14, "issue\0"),
        (of("get", &[0, 2, 100, 5]), 0xffff_ffff, "\0\0\0\0\0\0"),
        (of("next", &[0, 2, 100, 6]), 3, "iss\0\0\0"),
        (of("next", &[0, 4, 100, 6]), 0xffff_ffff, "\0\0\0\0\0\0"),
    ] {
        assert_eq!(bits(DATA, "i32", &format!("{stored} {read}")), length, "{read}");
        assert_eq!(
            run(DATA, &format!("{stored} (drop {read}) {}", of("finish", &[1, 100, 6]))).0,
            committed(buffer)
        );
    }
}

#[test]
fn a_contract_writes_deletes_and_asks_for_roles() {
    let mut keys = Keys::default();
    run_on(
        &mut keys,
        DATA,
        &[of("put", &[0, 1, 1, 2]), of("put", &[1, 1, 0, 0]), of("delete", &[2, 1])].concat(),
    );
    assert_eq!(keys, Keys([(b"i".into(), b"ss"[..].into())].into()));
    for (name, has) in [([0, 6], 1), ([0, 5], 0), ([15, 1], 0)] {
        assert_eq!(bits(DATA, "i32", &of("has_role", &name)), has);
    }
}

#[test]
fn finish_ends_the_call_even_during_initialize() {
    assert_eq!(run(DATA, &format!("{} unreachable", of("finish", &[7, 0, 3]))).0, committed("iss"));
    assert_eq!(run(DATA, &of("finish", &[0, 0, 3])).0, Ending::Refused(b"iss".into()));
    let initialize = |body: &str| format!(r#"{DATA} (func (export "_initialize") {body})"#);
    assert_eq!(run(&initialize(&of("finish", &[1, 0, 1])), "unreachable").0, committed("i"));
    let changes = initialize("(i32.store8 (i32.const 0) (i32.const 0x54))");
    assert_eq!(run(&changes, &of("finish", &[1, 0, 3])).0, committed("Tss"));
}

#[test]
fn imports_have_fixed_prices() {
    for (name, arguments, price) in [
        ("input", &[0, 8][..], 500 + 1),
        ("input", &[0, 800], 500 + 2),
        ("has_role", &[0, 16], 500 + 2),
        ("finish", &[1, 0, 24], 500 + 3),
        ("get", &[0, 16, 0, 800], 5_000 + 2),
        ("get", &[0, 8, 0, 16], 5_000 + 1 + 10 + 2),
        ("next", &[0, 0, 0, 800], 5_000 + 1),
        ("put", &[0, 8, 0, 80], 5_000 + 1 + 10 + 88 * 50),
        ("delete", &[0, 8], 5_000 + 1 + 8 * 50),
    ] {
        let mut keys = Keys([(vec![0; 8], [1; 80][..].into())].into());
        let others = 16 + 2 * arguments.len() as u64 + 16 + 2;
        let used = run_on(&mut keys, "", &format!("{} return", of(name, arguments))).1;
        assert_eq!(used, others + price, "{name} {arguments:?}");
    }
}

#[test]
fn each_length_and_address_has_a_limit() {
    const END: i64 = 2 * 65_536;
    // The argument that is −1 takes the limit, and then one more.
    for (name, arguments, limit, fault) in [
        ("get", &[0, -1, 0, 0][..], 1_024, Fault::LongKey),
        ("next", &[0, -1, 0, 0], 1_025, Fault::LongKey),
        ("put", &[0, -1, 0, 0], 1_024, Fault::LongKey),
        ("delete", &[0, -1], 1_024, Fault::LongKey),
        ("has_role", &[0, -1], 1_024, Fault::LongKey),
        ("put", &[0, 1, 0, -1], 65_536, Fault::LongValue),
        ("finish", &[1, 0, -1], 100, Fault::LongOutput),
        ("input", &[-1, 1], END - 1, Fault::Address),
        ("input", &[0, -1], END, Fault::Address),
        ("get", &[-1, 1, 0, 0], END - 1, Fault::Address),
        ("get", &[0, 1, -1, 0], END, Fault::Address),
        ("next", &[-1, 1, 0, 0], END - 1, Fault::Address),
        ("next", &[0, 1, -1, 1], END - 1, Fault::Address),
        ("put", &[-1, 1, 0, 0], END - 1, Fault::Address),
        ("put", &[0, 1, -1, 1], END - 1, Fault::Address),
        ("delete", &[-1, 1], END - 1, Fault::Address),
        ("has_role", &[-1, 1], END - 1, Fault::Address),
        ("finish", &[1, -1, 1], END - 1, Fault::Address),
    ] {
        let with = |value| {
            let arguments = Vec::from_iter(arguments.iter().map(|one| if *one < 0 { value } else { *one }));
            run("", &format!("{} return", of(name, &arguments))).0
        };
        assert!(matches!(with(limit), Ending::Committed(_)), "{name} {arguments:?}");
        assert_eq!(with(limit + 1), Ending::Failed(fault), "{name} {arguments:?}");
        assert_eq!(with(0xffff_ffff), Ending::Failed(Fault::Address), "{name} {arguments:?}");
    }
}

#[test]
fn a_state_that_unwinds_reaches_the_caller_and_leaves_the_contract_usable() {
    let body = format!("(drop {})", of("get", &[7, 7, 0, 0]));
    let contract = Contract::new(&check(&module(DATA, &body)).unwrap()).unwrap();
    for _ in 0..2 {
        let panic =
            catch_unwind(AssertUnwindSafe(|| call(&contract, PLENTY, &mut Keys::default()))).unwrap_err();
        assert!(panic.downcast_ref::<String>().unwrap().contains("the disk has failed"));
    }
}
