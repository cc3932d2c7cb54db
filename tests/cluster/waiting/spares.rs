//! Takes a member's vote away in each way, and checks that all tools agree on how many more members may fail.

use crate::tools::agent;
use serde_json::Value;
use std::fs::rename;
use std::process::Command;
use std::time::Instant;
use support::harness::{Net, Place, TIME_LIMIT, until, words};
use support::prometheus::{Prometheus, lacks_prometheus};

const QUORUM: i64 = 3;

struct Tools<'n> {
    net: &'n Net<'n>,
    prometheus: Prometheus<'n>,
    /// The query of the dashboard's panel on further failures.
    panel: String,
}

impl<'n> Tools<'n> {
    fn new(net: &'n Net<'n>) -> Self {
        let dashboard: Value =
            serde_json::from_str(include_str!("../../../deploy/grafana/quorate.json")).unwrap();
        let panels = dashboard["panels"].as_array().unwrap();
        let panel = panels.iter().find(|panel| panel["title"] == "Further failures tolerated").unwrap();
        let panel =
            panel["targets"][0]["expr"].as_str().unwrap().replace("$id", net.text("genesis hash").trim());
        let prometheus = Prometheus::beside(net.place.dir.path(), &[0, 1, 2, 3].map(|node| net.api(node)));
        Self { net, prometheus, panel }
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_slice(&self.net.run(&words(&format!("-o json {line}"))).stdout).unwrap_or_default()
    }

    /// Waits until node3 is in `state`, and all tools say that `spare` more members may fail.
    fn agree(&self, state: &str, spare: i64) {
        let begun = Instant::now();
        loop {
            self.prometheus.catch_up();
            let (status, alerts) = (self.json("status"), self.prometheus.alerts());
            // This gateway must learn the states of the others from them.
            let one = self.json(&format!("status --endpoint {}", self.net.api(0)));
            let counts = [&status, &one, &self.json("why")]
                .map(|said| said["present"].as_i64().map(|all| all - QUORUM));
            let probe = format!("http://{}/readyz", self.net.api(0));
            let is_ready = Command::new("curl")
                .args(["-sf", "--noproxy", "*", &probe])
                .output()
                .unwrap()
                .status
                .success();
            let fired = ["NoQuorum", "NoFaultTolerated"].map(|name| alerts.contains(name));
            let panel = self.prometheus.value(&self.panel).map(|value| value.to_string());
            let said = (status["nodes"][3]["state"].as_str(), counts, panel, fired, is_ready);
            if said
                == (
                    Some(state),
                    [Some(spare); 3],
                    Some(spare.to_string()),
                    [spare < 0, spare == 0],
                    spare >= 0,
                )
            {
                return;
            }
            assert!(begun.elapsed() < TIME_LIMIT, "{state} with {spare} to spare: {said:?}");
        }
    }

    /// Checks that node3 is no spare in `state`, and no part of a quorum once another member is down.
    fn count_out(&self, state: &str) {
        self.agree(state, 0);
        self.net.succeed(&words("testnet kill 2"));
        self.agree(state, -1);
        self.net.succeed(&words("testnet start 2"));
    }
}

/// A testnet whose links can be disturbed, and in which an agent has the vote key of node3.
fn testnet(place: &Place) -> Net<'_> {
    let net = place.new_testnet(&["--checkpoint-every", "8"]);
    let key = net.dir().join("node3/vote.pem");
    std::fs::write(&key, agent::serve(&key, &place.path("agent.sock"))).unwrap();
    net.up_with(&["--links"]);
    net
}

#[test]
fn all_tools_count_out_a_member_that_is_down_or_has_no_signer_or_is_a_learner() {
    if lacks_prometheus() {
        return;
    }
    let place = Place::new();
    let net = testnet(&place);
    let tools = Tools::new(&net);
    tools.agree("normal", 1);

    rename(place.path("agent.sock"), place.path("away.sock")).unwrap();
    tools.count_out("no-signer");
    rename(place.path("away.sock"), place.path("agent.sock")).unwrap();
    tools.agree("normal", 1);

    net.succeed(&words("testnet kill 3"));
    tools.count_out("unreachable");

    std::fs::remove_dir_all(net.dir().join("node3/data")).unwrap();
    net.succeed(&words("node recover --dir node3"));
    net.succeed(&words("testnet start 3"));
    tools.count_out("learner");
}

#[test]
fn all_tools_count_out_a_member_that_is_cut_off_or_catches_up() {
    if lacks_prometheus() {
        return;
    }
    let place = Place::new();
    let net = testnet(&place);
    let tools = Tools::new(&net);
    net.succeed(&["testnet", "partition", "0,1,2|3"]);
    tools.count_out("normal");

    // Node3 misses far more than its thin links can bring while the test lasts.
    net.succeed(&words("testnet kill 3"));
    net.succeed(&words("testnet heal"));
    std::fs::write(net.dir().join("value"), vec![b'x'; 200_000]).unwrap();
    for key in 0..40 {
        until("the write commits", || {
            net.run(&words(&format!("kv put {key} --file value"))).status.success()
        });
    }
    for node in 0..3 {
        net.succeed(&words(&format!("testnet net {node} --to 3 --rate 160kbit")));
    }
    net.succeed(&words("testnet start 3"));
    tools.count_out("catching-up");
}
