//! A ledger that began with `tokens` reaches the newest rules, and gains `kv`.

use quorate_client::{Client, Denial, Outcome, WriteKind};
use quorate_types::rules::NEWEST;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

const LONG: Duration = Duration::from_secs(60);

/// A testnet, which stops when this value is dropped.
struct Net(tempfile::TempDir);

impl Net {
    fn run(&self, line: &str) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-examples"));
        command.args(["--timeout", "60s"]).args(line.split(' '));
        command.current_dir(&self.0).env("HOME", self.0.path()).output().unwrap()
    }

    fn succeed(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    async fn client(&self) -> Client {
        let builder = Client::builder().genesis_file(self.0.path().join("genesis.toml")).unwrap();
        builder
            .key_file(self.0.path().join("keys/client.pem"))
            .unwrap()
            .timeout(LONG)
            .connect()
            .await
            .unwrap()
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        self.run("testnet down");
    }
}

async fn issue(client: &Client) -> Outcome {
    client.execute_payload("tokens", b"issue 100").await.unwrap()
}

#[tokio::test]
async fn a10_a_ledger_of_tokens_gains_kv() {
    let net = Net(tempfile::tempdir().unwrap());
    net.succeed("testnet new . --chain-name net --base-port 0 --app tokens");
    // With `--only`, a testnet does not raise its rules by itself.
    net.succeed("testnet up --detach --only 0,1,2,3");
    let begun = Instant::now();
    while !net.run("status").status.success() {
        assert!(begun.elapsed() < LONG, "some replica does not vote");
        std::thread::sleep(Duration::from_millis(100));
    }
    let client = net.client().await;
    let (access, kv) = (client.access(), client.kv());
    assert_eq!(issue(&client).await.committed().unwrap().output(), b"100");
    assert_eq!(access.rules_version("").await.unwrap(), 1);
    assert!(!net.run("app add kv --key keys/operator.pem").status.success(), "the rules are too old");

    net.succeed("rules raise --key keys/operator.pem");
    assert_eq!(access.rules_version("").await.unwrap(), NEWEST);
    assert_eq!(access.applications().await.unwrap(), ["tokens"]);
    assert!(matches!(kv.put("early", "1").await.unwrap(), Outcome::Failed(_)));

    net.succeed("app add kv --key keys/operator.pem");
    assert_eq!(access.applications().await.unwrap(), ["tokens", "kv"]);
    assert_eq!(issue(&client).await.committed().unwrap().output(), b"200");
    // Each application has its own keys.
    assert_eq!(kv.value("issuer").await.unwrap(), None);
    net.succeed("kv put issuer nobody");
    assert_eq!(kv.value("issuer").await.unwrap().unwrap(), b"nobody");
    assert_eq!(issue(&client).await.committed().unwrap().output(), b"300");
    client.topic("log").append("entry").await.unwrap().committed().unwrap();
    assert_eq!(client.topic("log").history().next().await.unwrap().unwrap().value.unwrap(), b"entry");

    // Nobody sends a transaction while the key expires, so `kv` must ask for the block itself.
    kv.put_for("brief", "1", Duration::from_millis(500)).await.unwrap().committed().unwrap();
    let (mut changes, mut seen) = (kv.watch("", 1), Vec::new());
    for _ in 0..3 {
        let (_, change) = tokio::time::timeout(LONG, changes.next()).await.unwrap().unwrap();
        seen.push((change.is_expiry(), change.key));
    }
    assert_eq!(seen, [(false, b"issuer".to_vec()), (false, b"brief".to_vec()), (true, b"brief".to_vec())]);
    assert_eq!(kv.history("brief").next().await.unwrap().unwrap().kind, WriteKind::Expiry);

    net.succeed("role revoke default all --key keys/operator.pem");
    assert_eq!(issue(&client).await.denial(), Some(Denial::MayNotCall { app: "tokens".into() }));
    net.succeed("role allow bank call --app tokens --key keys/operator.pem");
    net.succeed("role give bank client --key keys/operator.pem");
    assert_eq!(issue(&client).await.committed().unwrap().output(), b"400");
    assert!(matches!(kv.put("late", "1").await.unwrap().denial(), Some(Denial::MissingRight { .. })));
    net.succeed("verify node0 --replay");
}
