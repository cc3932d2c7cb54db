//! Uses the supervisor and the logs of a local testnet to find out why replicas are down.

use crate::context::Context;
use quorate_testnet::Testnet;
use quorate_testnet::control::{self, NodeState, Request};
use std::collections::BTreeMap;
use std::path::Path;

/// Why each stopped replica is down and how to fix it, keyed by replica name.
pub(crate) type Stopped = BTreeMap<String, (String, String)>;

/// Empty if the command does not talk to a local testnet.
pub(super) fn in_testnet(context: &Context) -> Stopped {
    let dir = context.whole_network();
    let asked = dir.and_then(|dir| Some((control::ask(&dir, &Request::Status).ok()?, dir)));
    asked.map(|(reply, dir)| stopped_among(&dir, &reply.nodes)).unwrap_or_default()
}

/// `nodes` are the replicas of the testnet in `dir`, as its supervisor reports them.
pub(crate) fn stopped_among(dir: &Path, nodes: &[NodeState]) -> Stopped {
    let stopped = nodes.iter().enumerate().filter_map(|(index, node)| {
        let cause_and_action = match node.state.as_str() {
            "paused" => (format!("{} is paused", node.name), format!("quorate testnet resume {index}")),
            "down" => down(dir, index, node),
            _ => return None,
        };
        Some((node.name.clone(), cause_and_action))
    });
    stopped.collect()
}

fn down(dir: &Path, index: usize, node: &NodeState) -> (String, String) {
    let start = format!("quorate testnet start {index}");
    let (error, action) = match last_error(&Testnet::node_dir(dir, index).join("node.log")) {
        None => (String::new(), start),
        Some((error, None)) => {
            (format!("; its log: {error}"), format!("correct this error, then run: {start}"))
        }
        Some((error, Some(fix))) => (format!("; its log: {error}"), format!("{fix}; then run: {start}")),
    };
    (format!("{} does not run: {}{error}", node.name, node.ended), action)
}

/// Finds the last error in the last 20 lines of `log`. Returns the error as one line, together with
/// its `fix:` text, if any.
fn last_error(log: &Path) -> Option<(String, Option<String>)> {
    const LINE_LIMIT: usize = 20;
    let text = std::fs::read_to_string(log).ok()?;
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let last = &lines[lines.len().saturating_sub(LINE_LIMIT)..];
    let begin = last.iter().rposition(|line| line.contains("error[") || line.contains("ERROR"))?;
    let is_advice = |line: &&&str| line.starts_with("why:") || line.starts_with("fix:");
    let error: Vec<&str> = last[begin..].iter().take_while(|line| !is_advice(line)).copied().collect();
    let fix = last[begin..].iter().find_map(|line| line.strip_prefix("fix:"));
    let error = error.join(" ").split_whitespace().collect::<Vec<_>>().join(" ");
    Some((error, fix.map(|fix| fix.trim().to_owned())))
}
