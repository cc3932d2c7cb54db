//! How operators deploy, and what keeps a bad module out.

use super::{ONE_MEMBER, connect, counter, counter_with};
use crate::operate::proposals::{approve, has, json, propose, refusal, show, text};
use quorate_client::contracts::ContractRefusal;
use quorate_crypto::sha256;
use support::harness::{Place, same_in_all, until};
use support::load::Load;

#[test]
fn two_of_three_operators_deploy_under_load_and_every_copy_reaches_the_same_root() {
    let place = Place::new();
    let net = place.testnet(&["--operators", "3", "--checkpoint-every", "16"]);
    let load = Load::start(&net, 2);
    let constants =
        |at: u64| format!("(func {})", format!("i64.const {} drop ", u64::MAX / 3 + at).repeat(770));
    let large = counter_with(1, &String::from_iter((0..100).map(constants)));
    assert!(large.len() > 900 << 10);
    std::fs::write(net.dir().join("large.wasm"), &large).unwrap();
    std::fs::write(net.dir().join("next.wasm"), counter(10)).unwrap();
    let call = || json(&net, 1, "contract call count a")["output"].clone();

    let id = propose(&net, 1, "contract deploy count --wasm large.wasm --give issuer=client");
    refusal(&net, 1, "contract call count a", 3);
    has(
        &text(&net, 2, &format!("operator approve {id}")),
        &[&sha256(&large).to_string(), "gets the role count.issuer"],
    );
    assert_eq!(call(), "1");
    let stale = propose(&net, 1, "contract deploy count --wasm large.wasm");
    approve(&net, 3, &propose(&net, 2, "contract deploy count --wasm next.wasm"));
    has(
        &refusal(&net, 3, &format!("proposal approve {stale}"), 4),
        &["has another module", "proposal withdraw"],
    );
    assert_eq!(call(), "11");
    approve(&net, 1, &propose(&net, 3, "app pause count"));
    has(&refusal(&net, 1, "contract call count a", 5), &["the contract is paused"]);
    net.succeed(&["backup", "create", "copy", "--dir", "node0"]);
    approve(&net, 1, &propose(&net, 2, "contract resume count"));
    approve(&net, 2, &propose(&net, 3, "contract deploy count --wasm large.wasm"));
    assert_eq!(call(), "12");
    load.progress(20);
    load.stop();

    for (node, first) in [("2", &["backup", "restore", "copy"][..]), ("3", &["node", "recover"])] {
        let dir = format!("node{node}");
        net.succeed(&["testnet", "kill", node]);
        std::fs::remove_dir_all(net.dir().join(&dir).join("data")).unwrap();
        net.succeed(&[first, &["--dir", &dir]].concat());
        net.succeed(&["testnet", "start", node]);
        until("the replica is admitted", || net.run(&["node", "recover", "--dir", &dir]).status.success());
        until("the replica votes", || same_in_all(&net, "executed").is_some());
    }
    // Without node1, a receipt needs both of them to sign the root that node0 has.
    net.succeed(&["testnet", "kill", "1"]);
    let last = json(&net, 1, "contract call count a");
    assert_eq!((&last["output"], &last["signers"]), (&"13".into(), &vec![0, 2, 3].into()));
    net.succeed(&["testnet", "down"]);
    assert!(net.verify("node0") || net.verify("node1"), "a replica replays from block 1");
}

#[test]
fn a_bad_module_is_refused_before_any_ledger_is_asked() {
    let place = Place::new();
    let module = |fields: &str| wat::parse_str(format!("(module {fields})")).unwrap();
    for (wasm, why, fix) in [
        (b"(module)".to_vec(), "not valid WebAssembly", "pass a binary module"),
        (counter(1)[..200].to_vec(), "not valid WebAssembly", "pass a binary module"),
        (vec![0; 3 << 20], "has 3145728 bytes, and the limit is 1048576", "optimise for size"),
        (counter_with(1, "(func (drop (v128.const i64x2 0 0)))"), "uses SIMD", "compile for WebAssembly 1.0"),
        (counter_with(1, "(func (param v128))"), "SIMD", "compile for WebAssembly 1.0"),
        (counter_with(1, "(func (result i32 i32) unreachable)"), "multi", "compile for WebAssembly 1.0"),
        (module("(memory 1 1 shared)"), "threads", "compile for WebAssembly 1.0"),
        (module(r#"(import "wasi" "fd_write" (func))"#), "imports wasi.fd_write", "compile without WASI"),
        (module(r#"(memory (export "memory") 1)"#), "does not export `call`", "export the memory"),
    ] {
        std::fs::write(place.path("bad.wasm"), wasm).unwrap();
        let error = place.fail(&["contract", "deploy", "count", "--wasm", "bad.wasm"], 1);
        has(&error["why"].to_string(), &[why]);
        has(&error["fix"].to_string(), &[fix]);
    }
    for name in ["kv", "coord"] {
        has(&place.fail(&["contract", "deploy", name, "--wasm", "bad.wasm"], 1).to_string(), &["reserved"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_module_from_another_program_gets_no_approval_or_ends_with_it() {
    let place = Place::new();
    let net = place.testnet(&[&ONE_MEMBER[..], &["--operators", "2"]].concat());
    let (first, second) = (connect(&net, "operator").await, connect(&net, "operator2").await);
    let id = first.contract("count").deploy(&counter(1)[..200], Vec::new()).await.unwrap().id();
    has(
        &refusal(&net, 2, &format!("proposal approve {id}"), 1),
        &["the proposed module cannot be a contract"],
    );
    let approval = second.access().approve(id).await.unwrap().committed().unwrap();
    assert_eq!(approval.refusal(), Some(quorate_client::Refusal::Contract(ContractRefusal::BadModule)));
    assert_eq!(show(&net, &id.to_string())["state"], "refused");
    assert_eq!(first.access().contracts().await.unwrap(), []);
}

#[test]
fn after_a_raise_operators_deploy_the_later_imports_and_remove_uploads() {
    let place = Place::new();
    let net = place.new_testnet(&[&ONE_MEMBER[..], &["--first-rules"]].concat());
    net.succeed(&["testnet", "up", "--detach", "--only", "0"]);
    until("the replica votes", || net.status().0);
    text(&net, 1, "rules raise --to 6");
    let token = wat::parse_str(include_str!("../../../../crates/simulator/src/token.wat")).unwrap();
    for (file, wasm) in [("count.wasm", counter(1)), ("token.wasm", token)] {
        std::fs::write(net.dir().join(file), wasm).unwrap();
    }
    for line in ["contract deploy cash --wasm count.wasm", "contract prune"] {
        has(&refusal(&net, 1, line, 4), &["follows version 6", "quorate rules raise"]);
    }
    text(&net, 1, "rules raise --to 7");
    json(&net, 1, "contract deploy cash --wasm count.wasm");
    json(&net, 1, "contract deploy cash --wasm token.wasm");
    assert_eq!([1, 0].map(|_| json(&net, 1, "contract prune")["parts"].clone()), [1, 0]);
    refusal(&net, 1, "contract call cash x", 5);
    let watched = net.run(&["contract", "watch", "cash", "--from", "1", "--once", "--failed"]);
    has(&String::from_utf8_lossy(&watched.stderr), &["cash also takes messages"]);
}
