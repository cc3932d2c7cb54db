//! Runs `quorate proxy` for a testnet.

use crate::net::Net;
use crate::processes::Running;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// A proxy for etcd's protocol. It ends when this value is dropped, or with the thread that started it.
pub(super) struct Proxy {
    process: Running,
    pub(super) url: String,
}

impl Proxy {
    /// Returns once the proxy listens.
    pub(super) fn start(net: &Net<'_>) -> Result<Self, String> {
        let mut command = net.bound_command(&["proxy", "--etcd", "127.0.0.1:0"]);
        let child = command.stdout(Stdio::piped()).spawn();
        let mut process = Running(child.map_err(|why| format!("setpriv (of util-linux): {why}"))?);
        let line = process.0.stdout.as_mut().and_then(|out| BufReader::new(out).lines().next()?.ok());
        let line = line.unwrap_or_default();
        let document: Value = serde_json::from_str(&line).unwrap_or_default();
        let address = document["etcd"].as_str().ok_or_else(|| {
            format!(
                "the proxy did not start: {line}; the testnet: {:?}",
                net.run(&["testnet", "status", "."])
            )
        })?;
        Ok(Self { process, url: format!("http://{address}") })
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.0.id()
    }
}
