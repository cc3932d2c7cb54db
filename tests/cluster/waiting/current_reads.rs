//! Tests current reads over HTTP at a gateway that falls behind the others.

use crate::ledger::http::{Answer, send};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Output;
use support::harness::{Net, Place, same_in_all, until, words};

const BEHIND: usize = 3;

struct Reader<'n> {
    net: &'n Net<'n>,
    token: String,
}

impl Reader<'_> {
    fn begin(&self, path: &str) -> TcpStream {
        let api = self.net.api(BEHIND);
        send(&api, &format!("GET {path}"), &format!("Host: {api}\r\n{}\r\n", self.token), "")
    }

    fn get(&self, path: &str) -> Answer {
        Answer::of(self.begin(path))
    }

    /// Like `get`, for a gateway that may close the connection or answer 503 as its epoch ends.
    fn try_get(&self, path: &str) -> Option<Value> {
        let (mut stream, mut text) = (TcpStream::connect(self.net.api(BEHIND)).ok()?, String::new());
        write!(stream, "GET {path} HTTP/1.0\r\n{}\r\n\r\n", self.token).ok()?;
        stream.read_to_string(&mut text).ok()?;
        let (head, body) = text.split_once("\r\n\r\n")?;
        head.contains(" 200 ").then(|| serde_json::from_str(body).unwrap())
    }

    /// Sets the key through the other gateways.
    fn write(&self, value: &str) {
        let others = Vec::from_iter((0..BEHIND).map(|node| self.net.api(node))).join(",");
        self.net.json(&[
            "--genesis",
            "genesis.toml",
            "-k",
            "keys/client.pem",
            "-e",
            &others,
            "kv",
            "put",
            "k",
            value,
        ]);
    }

    /// Checks that the current read `begun` returns `value`. A gateway may fail to answer while it
    /// reconnects, but must never return anything else.
    fn finds(&self, begun: TcpStream, value: &str) {
        let mut answer = Answer::of(begun);
        until("the gateway answers", || {
            if answer.status == 503 {
                answer = self.get(CURRENT);
            }
            answer.status != 503
        });
        assert_eq!(answer.json()["value"], value, "{}", answer.body);
        assert!(answer.head.contains("quorate-consistency: current"), "{}", answer.head);
    }
}

const CURRENT: &str = "/v1/kv/k";

#[test]
fn x7_a_gateway_that_is_behind_returns_no_stale_state() {
    let place = Place::new();
    let net = place.new_testnet(&["--private", "--checkpoint-every", "16"]);
    net.up_with(&["--links"]);
    let token = String::from_utf8(net.run(&["key", "token"]).stdout).unwrap().trim().to_owned();
    let reader = Reader { net: &net, token };
    reader.write("old");
    reader.finds(reader.begin(CURRENT), "old");
    let stranger = Reader { net: &net, token: "Accept: */*".to_owned() };
    for path in [CURRENT, "/v1/members", "/v1/leases", "/v1/leases/a", "/v1/app/k"] {
        assert_eq!(stranger.get(path).status, 401, "{path}");
    }

    let behind =
        format!("--genesis genesis.toml -k keys/client.pem -e {} --follow-members never", net.api(BEHIND));
    let history = |options: &str| net.run(&words(&format!("{behind} history k --limit 1 {options}")));
    let is_old = |output: Output| output.status.success() && output.stdout.ends_with(b"\told\n");
    assert!(is_old(history("--timeout 60s")));

    net.succeed(&["testnet", "partition", "0,1,2|3"]);
    reader.write("cut off");
    assert_eq!(reader.get("/v1/kv/k?read=local").json()["value"], "old", "a local read is stale");
    let client = format!("clients/{}", "7".repeat(64));
    let lists = ["kv", "topics", "leases", "members", "clients", "operators"];
    for path in lists.into_iter().chain(["kv/k", "app/k", "proof/k", "topics/t", "leases/l", &client]) {
        let refused = reader.get(&format!("/v1/{path}?wait_ms=100"));
        assert_eq!((refused.status, &refused.json()["code"]), (503, &"Q0510".into()), "{path}");
        assert!(refused.body.contains("read=local"), "{}", refused.body);
    }
    assert!(reader.get("/v1/operators?read=local&limit=1").head.contains("quorate-consistency: local"));
    until("the gateway names the silent members", || {
        reader.get(&format!("{CURRENT}?wait_ms=100")).body.contains("no answer from node0, node1, node2")
    });
    // On a busy machine, the short timeout can also end an earlier step of the command.
    until("history names the lack of a quorum", || {
        let output = history("--timeout 500ms");
        assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
        let said = String::from_utf8_lossy(&output.stderr);
        said.contains("Q0510") && said.contains("--consistency proven")
    });
    until("a proven history needs none", || is_old(history("--timeout 500ms --consistency proven")));
    let waiting = reader.begin(CURRENT);
    net.succeed(&["testnet", "heal"]);
    reader.finds(waiting, "cut off");

    // The gateway wakes with the request in its socket, and with the old value in its state.
    net.succeed(&["testnet", "pause", "3"]);
    reader.write("paused");
    let waiting = reader.begin(CURRENT);
    net.succeed(&["testnet", "resume", "3"]);
    reader.finds(waiting, "paused");

    net.json(&["member", "rotate", "--dir", "node0", "--key", "keys/operator.pem"]);
    until("the next epoch begins", || {
        let Some(members) = reader.try_get("/v1/members?read=current") else { return false };
        let is_next = |field: &str| members.pointer(field).is_some_and(|epoch| epoch == 1);
        assert!(is_next("/epoch") != is_next("/next_epoch/epoch"), "{members}");
        is_next("/epoch")
    });
    until("all vote in that epoch", || same_in_all(&net, "epoch") == Some(1));
    reader.write("next epoch");
    // Without node1, a quorum needs the mark that node0 signs with its new key.
    net.succeed(&["testnet", "kill", "1"]);
    reader.finds(reader.begin(CURRENT), "next epoch");
}
