//! The results, prices and limits of the imports of version 7. The ledger's tests have their messages.

use crate::{Keys, PLENTY, call};
use quorate_sandbox::{Contract, Ending, Fault, check};

const END: i64 = 16 * 65_536;

/// How a call of the import `name` ends, and its price. The memory begins with `data`. The output has the
/// import's result in one byte, if it has one, and the 32 bytes at 1000.
fn import(name: &str, arguments: &[i64], data: &[u8]) -> (Ending, u64) {
    let has_result = matches!(name, "client_of" | "key_has_role" | "ed25519");
    let (parameters, result) = ("i32 ".repeat(arguments.len()), if has_result { "i32" } else { "" });
    let given = String::from_iter(arguments.iter().map(|one| format!("(i32.const {one})")));
    let data = String::from_iter(data.iter().map(|byte| format!("\\{byte:02x}")));
    let run = |work: &str| {
        let text = format!(
            r#"(module (import "quorate" "{name}" (func (param {parameters}) (result {result})))
               (import "quorate" "finish" (func (param i32 i32 i32))) (memory (export "memory") 16) (data (i32.const 0) "{data}")
               (func (export "call") (i32.store8 (i32.const 999) {work} {})
                 (call 1 (i32.const 1) (i32.const 999) (i32.const 33))))"#,
            if has_result && work.contains("call") { "" } else { "(i32.const 0)" }
        );
        let metered = check(&wat::parse_str(text).unwrap()).unwrap();
        assert!(metered.has_later_imports() && !metered.takes_messages());
        call(&Contract::new(&metered).unwrap(), PLENTY, &mut Keys::default())
    };
    let (with, without) = (run(&format!("(call 0 {given})")), run(""));
    let own = 16 + 2 * arguments.len() as u64 - if has_result { 2 } else { 0 };
    (with.ending, with.fuel.saturating_sub(without.fuel + own))
}

fn output(name: &str, arguments: &[i64], data: &[u8]) -> Vec<u8> {
    let (Ending::Committed(output), _) = import(name, arguments, data) else { panic!("{name} fails") };
    output
}

fn bytes(hex: &str) -> Vec<u8> {
    Vec::from_iter((0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()))
}

/// The examples of FIPS 180-2, appendix B, and the empty text.
#[test]
fn sha256_gives_the_published_hashes() {
    for (text, hash) in [
        ("", "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"),
        ("abc", "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
        (
            "abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq",
            "248d6a61d20638b8e5c026930c3e6039a33ce45964ff2167f6ecedd419db06c1",
        ),
    ] {
        assert_eq!(
            output("sha256", &[0, text.len().try_into().unwrap(), 1_000], text.as_bytes())[1..],
            bytes(hash)
        );
    }
}

fn is_signed(key: &[u8], signature: &[u8], data: &[u8]) -> bool {
    output("ed25519", &[0, 32, 96, data.len().try_into().unwrap()], &[key, signature, data].concat())[0] == 1
}

/// Tests 1 and 2 of RFC 8032, section 7.1.
#[test]
fn ed25519_accepts_the_published_signatures_and_no_changed_one() {
    for (key, signature, data) in [
        (
            "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a",
            "e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e065224901555fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b",
            "",
        ),
        (
            "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c",
            "92a009a9f0d4cab8720e820b5f642540a2b27b5416503f8fb3762223ebdb69da085ac1e43e15996e458f3613d0f11d8c387b2eaeb4302aeeb00d291612bb0c00",
            "72",
        ),
    ] {
        let [key, mut signature, data] = [key, signature, data].map(bytes);
        assert!(is_signed(&key, &signature, &data) && !is_signed(&key, &signature, b"other"));
        signature[40] ^= 1;
        assert!(!is_signed(&key, &signature, &data));
    }
}

/// With the neutral point as the key, this signature fits every text, unless the rule is strict.
#[test]
fn ed25519_refuses_a_key_of_small_order() {
    let neutral = [&[1][..], &[0; 31]].concat();
    assert!(!is_signed(&neutral, &[&neutral[..], &[0; 32]].concat(), b"anything"));
}

#[test]
fn the_later_imports_have_fixed_prices() {
    for (name, arguments, price) in [
        ("send", &[0, 8, 0, 80][..], 20_000 + 1 + 10),
        ("client_of", &[0, 0], 5_000),
        ("key_has_role", &[0, 0, 16], 5_000 + 2),
        ("sha256", &[0, 100, 0], 1_000 + 400),
        ("ed25519", &[0, 0, 0, 100], 50_000 + 400),
        ("ledger_id", &[0], 500),
    ] {
        assert_eq!(import(name, arguments, &[]).1, price, "{name}");
    }
}

#[test]
fn each_length_and_address_of_a_later_import_has_a_limit() {
    // The argument that is −1 takes the limit, and then one more.
    for (name, arguments, limit, fault) in [
        ("send", &[0, -1, 0, 0][..], 1_024, Fault::LongKey),
        ("send", &[0, 1, 0, -1], 16_384, Fault::LongMessage),
        ("send", &[-1, 1, 0, 0], END - 1, Fault::Address),
        ("send", &[0, 1, -1, 1], END - 1, Fault::Address),
        ("client_of", &[-1, 0], END - 32, Fault::Address),
        ("client_of", &[0, -1], END - 32, Fault::Address),
        ("key_has_role", &[-1, 0, 0], END - 32, Fault::Address),
        ("key_has_role", &[0, 0, -1], 1_024, Fault::LongKey),
        ("sha256", &[0, -1, 0], END, Fault::Address),
        ("sha256", &[0, 0, -1], END - 32, Fault::Address),
        ("ed25519", &[-1, 0, 0, 0], END - 32, Fault::Address),
        ("ed25519", &[0, -1, 0, 0], END - 64, Fault::Address),
        ("ed25519", &[0, 0, -1, 1], END - 1, Fault::Address),
        ("ledger_id", &[-1], END - 32, Fault::Address),
    ] {
        let with = |value| {
            import(
                name,
                &Vec::from_iter(arguments.iter().map(|one| if *one < 0 { value } else { *one })),
                &[],
            )
            .0
        };
        assert!(matches!(with(limit), Ending::Committed(_)), "{name} {arguments:?}");
        assert_eq!(with(limit + 1), Ending::Failed(fault), "{name} {arguments:?}");
        assert_eq!(with(0xffff_ffff), Ending::Failed(Fault::Address), "{name} {arguments:?}");
    }
}
