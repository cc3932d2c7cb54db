//! A real Prometheus, with the configuration and the alerts of `deploy/prometheus`.

use crate::harness::until;
use crate::machines::Machine;
use crate::needs;
use crate::process::Process;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

const CONFIGURATION: &str = include_str!("../../../deploy/prometheus/prometheus.yml");
const ALERTS: &str = include_str!("../../../deploy/prometheus/alerts.yml");

/// Continues the group of the alerts, and so tells which scrapes they have seen.
const SEEN: &str = "      - {record: seen, expr: timestamp(up)}\n";

/// Returns true if Prometheus is missing, and then calls `needs::skip`. The test must return.
#[must_use]
pub fn lacks_prometheus() -> bool {
    needs::lacks(&["prometheus", "curl"])
}

pub struct Prometheus<'m> {
    _process: Process,
    machine: Option<&'m Machine>,
    address: String,
    targets: usize,
}

impl<'m> Prometheus<'m> {
    /// Scrapes the four members of docs/operate/production.md, over TLS.
    pub fn on(machine: &'m Machine) -> Self {
        let with_tls = ["scheme:", "tls_config:", "  ca_file:"]
            .into_iter()
            .fold(CONFIGURATION.to_owned(), |text, key| text.replace(&format!("# {key}"), key));
        // Prometheus has the machine's network, but not its names.
        let names = ["alice", "bob", "carol", "dave"].into_iter().zip(1..);
        let with_tls = names.fold(with_tls, |text, (name, number)| {
            text.replace(&format!("{name}.example.com"), &format!("10.0.0.{number}"))
        });
        Self::start(Some(machine), &machine.home, "127.0.0.1", &with_tls, 4)
    }

    /// Scrapes replicas on loopback, and listens at their IP address.
    pub fn beside(dir: &Path, targets: &[String]) -> Self {
        let listed = CONFIGURATION.lines().find_map(|line| line.trim().strip_prefix("- targets: ")).unwrap();
        let (host, _) = targets[0].split_once(':').unwrap();
        Self::start(None, dir, host, &CONFIGURATION.replace(listed, &format!("{targets:?}")), targets.len())
    }

    fn start(
        machine: Option<&'m Machine>,
        dir: &Path,
        host: &str,
        configuration: &str,
        targets: usize,
    ) -> Self {
        let faster = configuration
            .replace("evaluation_interval: 5s", "evaluation_interval: 500ms")
            .replace("scrape_interval: 5s", "scrape_interval: 2s");
        std::fs::write(dir.join("prometheus.yml"), faster).unwrap();
        std::fs::write(dir.join("alerts.yml"), format!("{ALERTS}{SEEN}")).unwrap();
        let address = format!("{host}:19090");
        let process = command(machine, "prometheus")
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=samples", "--log.level=error"])
            .args(["--web.listen-address", &address])
            .current_dir(dir)
            .spawn()
            .unwrap();
        Self { _process: Process(process), machine, address, targets }
    }

    /// Waits until the alerts have seen a scrape of each target that began after this call.
    pub fn catch_up(&self) {
        let path = format!("query?query=seen%3E{}", UNIX_EPOCH.elapsed().unwrap().as_secs_f64());
        until("Prometheus has scraped all targets", || {
            std::thread::sleep(std::time::Duration::from_millis(200));
            self.ask(&path)["result"].as_array().is_some_and(|seen| seen.len() == self.targets)
        });
    }

    /// The alerts whose conditions hold, even if not yet for long enough to fire. `tests/deploy`
    /// checks those delays.
    pub fn alerts(&self) -> BTreeSet<String> {
        let answer = self.ask("rules?type=alert");
        let rules = answer["groups"][0]["rules"].as_array().expect("Prometheus must answer");
        for rule in rules {
            assert_eq!(rule["health"], "ok", "{rule}");
        }
        let active = rules.iter().filter(|rule| rule["state"] != "inactive");
        active.map(|rule| rule["name"].as_str().unwrap().to_owned()).collect()
    }

    /// The one value of `query`, if it has one.
    pub fn value(&self, query: &str) -> Option<f64> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        self.ask(&format!("query?query={encoded}"))["result"][0]["value"][1].as_str()?.parse().ok()
    }

    /// Returns null while Prometheus starts.
    fn ask(&self, path: &str) -> Value {
        let url = format!("http://{}/api/v1/{path}", self.address);
        let output =
            command(self.machine, "curl").args(["-sm", "60", "--noproxy", "*", &url]).output().unwrap();
        serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default()["data"].take()
    }
}

fn command(machine: Option<&Machine>, program: &str) -> Command {
    machine.map_or_else(|| Command::new(program), |machine| machine.in_network(program))
}
