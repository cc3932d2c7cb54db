//! What a call can do to a replica.

use super::{ONE_MEMBER, deploy_counter};
use crate::operate::proposals::{has, json, refusal};
use support::harness::{Place, until};

/// W6: a replica that cannot run a call stops, and records no result. With one member, any result that the replica recorded would be the ledger's.
#[test]
fn a_failed_engine_fails_a_query_and_stops_the_node_at_a_call() {
    let place = Place::new().with_huge_pages();
    let net = place.new_testnet(&ONE_MEMBER);
    let config = net.dir().join("node0/quorate.toml");
    let healthy = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, format!("{healthy}fail-contracts = true\n")).unwrap();
    net.up();
    deploy_counter(&net);
    let query = net.run(&["contract", "query", "count", "a"]);
    has(&String::from_utf8_lossy(&query.stderr), &["the engine for contracts has failed"]);
    net.json(&["kv", "put", "still", "running"]);

    let signed = json(&net, 1, "contract call count a --dry-run --valid-for 5m");
    let submit = ["tx", "submit", "--hex", signed["hex"].as_str().unwrap()];
    until("the node stops", || {
        assert!(!net.run(&[&submit[..], &["--timeout", "1s"]].concat()).status.success());
        std::fs::read_to_string(net.dir().join("node0/node.log"))
            .unwrap()
            .contains("a block cannot be executed")
    });
    net.succeed(&["testnet", "down"]);
    std::fs::write(&config, healthy).unwrap();
    net.up();
    assert_eq!(net.json(&submit)["output"], "1");
}

/// W8: each step has 16 MiB of memory and the deepest stack, and sends itself a message.
#[test]
fn seventeen_steps_need_the_memory_of_one() {
    let place = Place::new().with_huge_pages();
    let net = place.testnet(&ONE_MEMBER);
    let module = format!(
        r#"(module (import "quorate" "input" (func $input (param i32 i32) (result i32)))
           (import "quorate" "message" (func (param i32 i32) (result i32)))
           (import "quorate" "send" (func $send (param i32 i32 i32 i32)))
           (memory (export "memory") 256) (data (i32.const 0) "echo")
           (func $deep (param i32) (local {}) (if (local.get 0) (then (call $deep (i32.sub (local.get 0) (i32.const 1))))))
           (func $work (local $at i32) (call $deep (i32.const 250))
             (loop (i32.store offset=8 (local.get $at) (i32.const 1))
               (br_if 0 (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 4096))) (i32.const 0x1000000)))))
           (func $again (call $send (i32.const 0) (i32.const 4) (i32.const 0) (i32.const 16384)))
           (func (export "call") (call $work) (if (i32.gt_u (call $input (i32.const 0) (i32.const 0)) (i32.const 149)) (then (call $again))))
           (func (export "receive") (call $work) (call $again)))"#,
        "i64 ".repeat(999)
    );
    std::fs::write(net.dir().join("echo.wasm"), wat::parse_str(module).unwrap()).unwrap();
    json(&net, 1, "contract deploy echo --wasm echo.wasm");
    let pid = net.json(&["testnet", "status"])["nodes"][0]["pid"].clone();
    let peak_mib = || support::process::peak_kib(&pid) >> 10;
    json(&net, 1, "contract call echo 1");
    let after_one = peak_mib();
    has(&refusal(&net, 1, "contract call echo 17", 5), &["too many messages"]);
    // The allocator may keep a freed memory or two.
    assert!(peak_mib() < after_one + 4 * 16, "{} MiB after {after_one}", peak_mib());
}
