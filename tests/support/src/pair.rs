//! Looks at a testnet whose members are a primary and a standby.

use crate::harness::{Net, until};
use serde_json::Value;

/// Runs `status` or `why`. Returns the exit code and the document.
pub fn ask(net: &Net<'_>, tool: &str) -> (Option<i32>, Value) {
    let output = net.run(&["-o", "json", tool]);
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap_or_default())
}

/// Waits until `tool` finds the pair in `state`, and exits with `exit`. Returns the document.
pub fn until_says(net: &Net<'_>, tool: &str, state: &str, exit: i32) -> Value {
    let mut said = (None, Value::Null);
    until(&format!("{tool} says {state} and exits with {exit}"), || {
        let now = ask(net, tool);
        if now.1["verdict"] != said.1["verdict"] {
            println!("{tool}: {:?} {} {}", now.0, now.1["verdict"], now.1["findings"]);
        }
        said = now;
        said.0 == Some(exit) && said.1["pair"]["state"] == state
    });
    said.1
}

/// Waits until the pair is in step. Returns the name of the primary.
pub fn in_step(net: &Net<'_>) -> String {
    until_says(net, "status", "in-step", 0)["pair"]["primary"].as_str().unwrap().to_owned()
}

/// Checks that a write gets no receipt, and that a linearizable read gets no answer.
pub fn assert_stopped(net: &Net<'_>) {
    assert_eq!(net.fail(&["--timeout", "2s", "kv", "put", "never", "1"], 75)["code"], "Q0504");
    assert!(!net.run(&["--timeout", "1s", "kv", "get", "a"]).status.success());
}
