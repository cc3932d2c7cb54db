//! Builds contracts in Rust. `.ci/contracts with` provides the WebAssembly target.

#[allow(dead_code, unreachable_pub, unused_imports, unused_macros, reason = "only the keys are tested here")]
#[path = "../../../../crates/cli/contract/quorate.rs"]
mod sdk;
mod trades;

use super::ONE_MEMBER;
use crate::operate::proposals::{has, json, refusal};
use crate::tools::commands::check;
use serde_json::Value;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use support::console::{Console, steps};
use support::harness::{Place, copy as copy_folder, end, until};
use support::needs;
use support::pages::blocks_in;

fn cargo_home() -> PathBuf {
    std::env::var_os("CARGO_HOME").map_or_else(|| std::env::home_dir().unwrap().join(".cargo"), PathBuf::from)
}

/// A place whose commands find the toolchain in `QUORATE_WASM_RUST` first, and reach cargo's registry.
/// Skips the test if there is none.
fn with_rust() -> Option<Place> {
    let Ok(rust) = std::env::var("QUORATE_WASM_RUST") else {
        needs::skip("it needs Rust's WebAssembly target: run it through `.ci/contracts with`");
        return None;
    };
    let mut place = Place::new();
    let path = format!("{rust}:{}", std::env::var("PATH").unwrap());
    let is_passed = |name: &str| {
        ["CARGO_HTTP_", "CARGO_REGISTR", "SSL_"].iter().any(|start| name.starts_with(start))
            || name.to_lowercase().ends_with("_proxy")
    };
    let passed = std::env::vars()
        .filter(|(name, _)| is_passed(name))
        .map(|(name, value)| (&*name.leak(), value.into()));
    place.environment = passed.chain([("PATH", path.into()), ("CARGO_HOME", cargo_home())]).collect();
    // Nobody debugs the native tests of these contracts.
    place.environment.push(("CARGO_PROFILE_DEV_DEBUG", "false".into()));
    Some(place)
}

fn document(place: &Place, line: &str) -> Value {
    let document =
        serde_json::from_str(&place.succeed(&Vec::from_iter(format!("-o json {line}").split(' ')))).unwrap();
    check(place, &document);
    document
}

/// Runs the commands of `page` beside `quorate dev`, which goes on until the result is dropped.
fn follow(place: &mut Place, page: &str) -> Stopped {
    let dev = Stopped(Some(place.command(&["dev", "--port", "0"]).stdout(Stdio::null()).spawn().unwrap()));
    until("dev is ready", || place.run(&["app", "list"]).stdout.ends_with(b"coord\tadded\n"));
    // The pages leave out cargo's messages.
    place.environment.push(("CARGO_TERM_QUIET", "true".into()));
    let mut console = Console::new(place).installed();
    steps(page).iter().for_each(|step| console.run(step));
    dev
}

#[test]
fn the_sdk_writes_and_reads_keys_as_the_ledger_does() {
    for seed in 0..=u8::MAX {
        let bytes = quorate_crypto::sha256(&[seed]).0;
        let text = quorate_crypto::public_key_to_text(&quorate_types::PublicKey(bytes));
        assert_eq!((sdk::Key(bytes).to_string(), text.parse()), (text.clone(), Ok(sdk::Key(bytes))));
        let mut mistyped = text.into_bytes();
        mistyped[usize::from(seed) % 62] ^= 1 << (seed / 62);
        assert!(String::from_utf8(mistyped).unwrap().parse::<sdk::Key>().is_err());
    }
}

#[test]
fn a_missing_target_names_the_command_that_adds_it() {
    let mut place = Place::new();
    document(&place, "contract new tokens");
    has(&place.fail(&["contract", "new", "tokens"], 1).to_string(), &["tokens exists already"]);
    // Like rustc without the target, `echo` names a folder that does not exist.
    for (compiler, why) in [("echo", "is not installed"), ("no-such-compiler", "cannot be started")] {
        place.environment = vec![("RUSTC", compiler.into())];
        for command in ["build", "test", "deploy"] {
            has(
                &place.fail(&["contract", command, "tokens"], 1).to_string(),
                &[why, "rustup target add wasm32-unknown-unknown"],
            );
        }
    }
}

#[test]
fn a_build_points_out_a_changed_sdk_and_hidden_settings() {
    let mut place = Place::new();
    place.environment = vec![("RUSTC", "echo".into())];
    place.succeed(&["contract", "new", "tokens"]);
    let said = || String::from_utf8(place.run(&["contract", "build", "tokens"]).stderr).unwrap();
    assert!(!said().contains("warning"));
    std::fs::write(place.path("tokens/src/quorate.rs"), "// other").unwrap();
    std::fs::create_dir(place.path("tokens/.cargo")).unwrap();
    has(&said(), &["is not this program's SDK", "the folder .cargo"]);
}

#[test]
fn the_tutorial_works_and_another_machine_builds_the_same_hash() {
    let Some(mut place) = with_rust() else { return };
    let dev = follow(&mut place, include_str!("../../../../docs/develop/contracts.md"));
    assert_eq!(document(&place, "contract test tokens")["calls"].as_array().unwrap().len(), 29);
    has(&place.fail(&["contract", "query", "tokens", "request.json"], 5).to_string(), &["--file FILE"]);
    let too_many = format!(r#"{{"issue":{{"amount":{}}}}}"#, u64::MAX);
    has(
        &place.fail(&["contract", "query", "tokens", &too_many], 5).to_string(),
        &["too large (at src/lib.rs:"],
    );
    let deployed = document(&place, "contract show tokens");
    drop(dev);

    let (copy, home) = (place.path("some/where else"), place.path("other-cargo"));
    copy_folder(&place.path("tokens/src"), &copy.join("src"));
    for file in ["Cargo.toml", "Cargo.lock"] {
        std::fs::copy(place.path("tokens").join(file), copy.join(file)).unwrap();
    }
    // The other home shares the downloads, but unpacks the sources for itself.
    std::fs::create_dir_all(home.join("registry")).unwrap();
    for shared in ["config.toml", "config", "registry/index", "registry/cache"] {
        symlink(cargo_home().join(shared), home.join(shared)).unwrap();
    }
    two_organisations_approve_a_change(&place, "tokens");
    place.environment.push(("CARGO_HOME", home.clone()));
    let built = place.succeed(&["contract", "build", "some/where else"]);
    assert!(
        built.starts_with(deployed["hash"].as_str().unwrap()) && home.join("registry/src").exists(),
        "{built}"
    );
}

/// Puts the template `approvals` into the project in `folder`, whose dependencies are built already.
fn two_organisations_approve_a_change(place: &Place, folder: &str) {
    let net = place.testnet(&ONE_MEMBER);
    document(place, "contract new fees --template approvals");
    let source = std::fs::read(place.path("fees/src/lib.rs")).unwrap();
    std::fs::write(place.path(folder).join("src/lib.rs"), source).unwrap();
    let tested = document(place, &format!("contract test {folder}"));
    assert!(
        tested["calls"].as_array().unwrap().iter().all(|call| call["fuel"].as_u64() < Some(500_000)),
        "{tested}"
    );
    let file = document(place, &format!("contract build {folder}"))["file"].as_str().unwrap().to_owned();
    json(
        &net,
        1,
        &format!("contract deploy fees --wasm ../{file} --give approver=client --give approver=operator"),
    );
    let fee = || json(&net, 1, r#"contract query fees {"get":{"setting":"fee"}}"#)["output"].clone();
    net.json(&["contract", "call", "fees", r#"{"propose":{"setting":"fee","value":2.5}}"#]);
    assert_eq!(fee(), "null");
    json(&net, 1, r#"contract call fees {"approve":{"id":1,"setting":"fee","value":2.5}}"#);
    assert_eq!(fee(), "2.5");

    // The workspace's lints see only the SDK's native half.
    let mut clippy = Command::new("cargo");
    clippy.args(["clippy", "--quiet", "--target", "wasm32-unknown-unknown", "--", "-D", "warnings"]);
    clippy.env_clear().envs(place.environment.clone()).current_dir(place.path(folder));
    assert!(clippy.status().unwrap().success());
}

/// Writes a contract without dependencies from a registry, which takes the length of its request from 2.
/// The crate beside it does the sum.
fn write_subtraction(place: &Place, folder: &str, manifest_end: &str) {
    let package = |name| format!("[package]\nname = '{name}'\nversion = '0.1.0'\nedition = '2024'\n");
    let pay = package("pay") + "[lib]\ncrate-type = ['cdylib']\n[dependencies]\nterms.path = '../terms'\n";
    let terms =
        "pub fn rest(n: u64) -> String { format!(\"{:?}\", std::collections::BTreeSet::from([2 - n])) }";
    let contract = r#"
        #[link(wasm_import_module = "quorate")]
        unsafe extern "C" {
            safe fn input(buffer: usize, capacity: usize) -> u32;
            safe fn finish(ok: u32, output: *const u8, length: usize);
        }
        #[unsafe(no_mangle)]
        pub extern "C" fn call() {
            let text = terms::rest(u64::from(input(0, 0) - 148));
            finish(1, text.as_ptr(), text.len());
        }"#;
    for (name, manifest, source) in
        [("pay", pay + manifest_end, contract), ("terms", package("terms"), terms)]
    {
        let folder = place.path(folder).join(name);
        std::fs::create_dir_all(folder.join("src")).unwrap();
        std::fs::write(folder.join("Cargo.toml"), manifest).unwrap();
        std::fs::write(folder.join("src/lib.rs"), source).unwrap();
    }
}

#[test]
fn the_surroundings_of_a_project_change_neither_its_hash_nor_its_checks() {
    let Some(mut place) = with_rust() else { return };
    let net = place.testnet(&ONE_MEMBER);
    write_subtraction(&place, "team", "");
    let workspace = "workspace = { resolver = '3', members = ['pay'] }\n[profile.release.package.terms]\n";
    std::fs::write(place.path("team/Cargo.toml"), format!("{workspace}overflow-checks = false")).unwrap();
    json(&net, 1, "contract deploy pay --source ../team/pay");
    assert_eq!(json(&net, 1, "contract call pay x")["output"], "{1}");
    has(&refusal(&net, 1, "contract call pay xxx", 5), &["trap: unreachable"]);
    drop(net);

    let hashes = [("alice", "3"), ("bob", "0"), ("carol", "s")].map(|(folder, level)| {
        write_subtraction(&place, folder, "[workspace]");
        place.environment.push(("CARGO_PROFILE_RELEASE_OPT_LEVEL", level.into()));
        document(&place, &format!("contract build {folder}/pay"))["hash"].clone()
    });
    assert_eq!([&hashes[1], &hashes[2]], [&hashes[0]; 2]);
}

#[test]
fn the_contract_in_assemblyscript_of_the_reference_works() {
    if needs::lacks(&["npm"]) {
        return;
    }
    let (place, page) = (Place::new(), include_str!("../../../../docs/reference/contracts.md"));
    let net = place.testnet(&ONE_MEMBER);
    std::fs::write(net.dir().join("visits.ts"), blocks_in(page, "ts")[0]).unwrap();
    let mut build = Command::new("sh");
    build.args(["-ec", blocks_in(page, "sh")[0]]).env("npm_config_update_notifier", "false");
    assert!(build.current_dir(net.dir()).status().unwrap().success());
    json(&net, 1, "contract deploy visits --wasm visits.wasm");
    let outputs = ["Ann", "Zoë", "Ann"]
        .map(|name| json(&net, 1, &format!("contract call visits {name}"))["output"].clone());
    assert_eq!(outputs, ["Hello, Ann: visit 1", "Hello, Zoë: visit 1", "Hello, Ann: visit 2"]);
    has(&refusal(&net, 1, &format!("contract call visits {}", "a".repeat(65)), 5), &["the name is too long"]);
}

/// Lets `dev` stop its replicas, even if the test fails.
struct Stopped(Option<Child>);

impl Drop for Stopped {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(end);
    }
}
