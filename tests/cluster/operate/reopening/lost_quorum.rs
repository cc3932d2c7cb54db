//! Four nodes lose power under load, and two of them their disks.

use super::{Image, Nodes, client_of, entries, json, lose_disks, old_ledger_stays_still, printed, refused};
use super::{token, until_it_commits};
use crate::tools::commands::check;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorate_api::transaction_to;
use quorate_api::v1::{self, ledger_client::LedgerClient};
use quorate_client::{Client, Operations, Outcome, Session};
use quorate_crypto::Ed25519Signer;
use quorate_types::{Operation, SignedTransaction};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use support::disk_shim::DiskShim;
use support::harness::{Net, Place, copy, is_alive, until, words};

/// Each transaction that was sent, with its key and whether it was acknowledged.
type Sent = Vec<(SignedTransaction, String, bool)>;

/// Lets several clients write a key and a topic entry in each transaction, and kills all nodes meanwhile.
fn kill_under_load(net: &Net<'_>) -> Sent {
    let nodes = json(net, "testnet status")["nodes"].as_array().unwrap().clone();
    let (runtime, sent) = (tokio::runtime::Runtime::new().unwrap(), Arc::new(Mutex::new(Sent::new())));
    let key = Ed25519Signer::read_file(&net.dir().join("keys/client.pem"), None).unwrap();
    let builder = Client::builder().genesis_file(net.dir().join("genesis.toml")).unwrap();
    let client = runtime.block_on(builder.connect()).unwrap();
    for writer in 0..4 {
        let (client, sent) = (client.signing_as(key.clone(), Session::random()), sent.clone());
        runtime.spawn(async move {
            for number in 0.. {
                let name = format!("load/{writer}/{number}");
                let put = Operation::Put { key: name.clone().into(), value: b"v".to_vec() };
                let append = Operation::Append { topic: b"log".to_vec(), entry: name.clone().into() };
                let signed = client.sign(&Operations(vec![put, append])).unwrap();
                let at = {
                    let mut sent = sent.lock().unwrap();
                    sent.push((signed.clone(), name, false));
                    sent.len() - 1
                };
                let is_committed = matches!(client.submit(signed).await, Ok(Outcome::Committed(_)));
                sent.lock().unwrap()[at].2 = is_committed;
            }
        });
    }
    until("the clients write", || sent.lock().unwrap().iter().filter(|(.., done)| *done).count() >= 40);
    let pids: Vec<u64> = nodes.iter().map(|node| node["pid"].as_u64().unwrap()).collect();
    pids.iter().for_each(|pid| kill(Pid::from_raw((*pid).try_into().unwrap()), Signal::SIGKILL).unwrap());
    until("the nodes are dead", || !pids.iter().copied().any(is_alive));
    drop(runtime);
    sent.lock().unwrap().clone()
}

/// The error code with which the gateway at `api` refuses each transaction.
fn resend(api: &str, sent: &Sent) -> BTreeSet<String> {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut gateway = LedgerClient::connect(format!("http://{api}")).await.unwrap();
        let mut codes = BTreeSet::new();
        for (signed, ..) in sent {
            let request = v1::SubmitAndWaitRequest { tx: Some(transaction_to(signed)), wait_ms: 10_000 };
            match gateway.submit_and_wait(request).await.unwrap().into_inner().result {
                Some(v1::outcome::Result::Refused(refused)) => codes.insert(refused.code),
                other => panic!("{other:?}"),
            };
        }
        codes
    })
}

/// Waits until `why` prints a command at the JSON `pointer`, and returns its arguments.
fn advised(net: &Net<'_>, pointer: &str) -> String {
    let mut command = None;
    until("`why` advises a reopening", || {
        let why: Value = serde_json::from_slice(&net.run(&words("-o json why")).stdout).unwrap_or_default();
        let text = why.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        command = text.split_once("quorate reopen all").map(|(_, rest)| format!("reopen all{rest}"));
        command.as_ref().is_some_and(|command| command.contains("node0 node1 --out"))
    });
    command.unwrap()
}

#[test]
fn what_why_prints_brings_back_every_acknowledged_write() {
    let mut place = Place::new();
    let disks = DiskShim::preload(&mut place);
    let net = place.testnet(&["--checkpoint-every", "8"]);
    let first = json(&net, "kv put first 1");
    let (txid, old_ledger) = (first["txid"].as_str().unwrap(), json(&net, "genesis hash")["ledger"].clone());
    let old_token = token(&net, "");
    json(&net, "backup create early --dir node0");
    refused(&net, "reopen all early --out new --yes --accept-loss", "Q0804", "still votes");
    refused(&net, "reopen all node0 node1 --out new --yes", "Q0804", "in use");

    let sent = kill_under_load(&net);
    disks.cut_power(|| false);
    for (node, intact) in [("node2", "intact2"), ("node3", "intact3")] {
        copy(&net.dir().join(node), &net.dir().join(intact));
    }
    lose_disks(&net, "node2 node3");
    for node in ["0", "1"] {
        net.succeed(&["testnet", "start", node]);
    }
    let last_resort = advised(&net, "/last_resort");
    for node in ["2", "3"] {
        net.succeed(&["node", "recover", "--dir", &format!("node{node}")]);
        net.succeed(&["testnet", "start", node]);
    }
    let command = advised(&net, "/findings/0/action");
    assert_eq!([&*command, &*last_resort], ["reopen all node0 node1 --out new"; 2]);
    net.succeed(&words("testnet down"));

    let image = || Image::of(&net, "node0 node1");
    let before = image();
    let (exit, shown) = printed(&net, &command);
    let promise = "nothing is lost, if node0 and node1 are honest, and these are their latest disks";
    assert!(exit == Some(1) && shown.contains(promise) && shown.contains("--yes"), "{shown}");
    before.assert_changed(&image(), "");
    assert!(!net.dir().join("new").exists());
    std::fs::write(place.path("answer"), "yes\n").unwrap();
    let mut asked = net.command(&words(&format!("-o json {command}")));
    let output = asked.stdin(std::fs::File::open(place.path("answer")).unwrap()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    check(&place, &report);
    assert_eq!((&report["lossless"], &report["old_ledger"]), (&true.into(), &old_ledger), "{report}");
    let sealing = |node| format!("{node}/data/META.toml {node}/data/REOPENINGS {node}/data/SEALED ");
    before.assert_changed(&image(), &(sealing("node0") + &sealing("node1")));

    let (nodes, client) = (Nodes::start(&net, "new/node0 new/node1 new/node2 new/node3"), client_of("new"));
    until_it_commits(&net, &client);
    until("all replicas vote", || printed(&net, &format!("{client} status")).0 == Some(0));
    let entries = entries(&net, &client, "log");
    let appended: BTreeSet<&str> = entries.iter().map(String::as_str).collect();
    let listed = json(&net, &format!("{client} kv list --prefix load/"));
    let keys: BTreeSet<&str> =
        listed["entries"].as_array().unwrap().iter().map(|entry| entry["key"].as_str().unwrap()).collect();
    assert_eq!((appended.len(), &appended), (entries.len(), &keys), "each write is there once, and whole");
    let lost: Vec<_> = sent.iter().filter(|(_, name, done)| *done && !keys.contains(&**name)).collect();
    assert!(lost.is_empty(), "{lost:?}");
    assert!(token(&net, &client) > old_token + (1_000_000_000 << 20));
    assert_eq!(resend(&net.api(0), &sent), BTreeSet::from(["Q0403".to_owned()]));
    refused(&net, "kv put old genesis", "Q0303", "a ledger other than");

    let status = json(&net, &format!("{client} status"));
    check(&place, &status);
    assert_eq!(
        (&status["predecessor"]["ledger"], &status["predecessor"]["end_height"]),
        (&old_ledger, &report["end_height"])
    );
    let way = format!("--genesis {} -e http://127.0.0.1:7239", old_ledger.as_str().unwrap());
    let newest = json(&net, &format!("{client} block list --limit 1000"));
    assert_eq!(newest["blocks"][0]["height"], report["opening_height"]);
    for line in [
        "history first",
        "history --topic log",
        &format!("tx status {txid}"),
        &format!("tx show {txid}"),
        "block show 2",
        "block list --from 2",
        "block list --limit 1000",
        "block watch --from 2 --once",
        "kv watch first --from 2 --once",
        "topic watch log --from 2 --once",
    ] {
        let (_, text) = printed(&net, &format!("{client} {line}"));
        assert!(text.contains(&way), "{line}: {text}");
    }

    // The way leads to the receipt, and a repeated command leaves the running ledger alone.
    let (mut archive, address) = (Nodes::default(), super::free_address(&net).to_string());
    archive.add(&net, net.command(&["node", "run", "--dir", "node0", "--listen", &address]));
    let there = way.replace("127.0.0.1:7239", &address);
    until("the archive answers", || printed(&net, &format!("{there} tx status {txid}")).0 == Some(0));
    assert!(printed(&net, &format!("{there} status")).1.contains("node0\tarchive\tsealed"));
    for command in ["status", "show"] {
        let (_, text) = printed(&net, &format!("{there} tx {command} {}", "ab".repeat(32)));
        let says = ["the ledger was sealed", "the certified blocks 1 to ", "sign the transaction anew"];
        assert!(says.iter().all(|part| text.contains(part)) && !text.contains("--wait"), "{text}");
    }
    drop(archive);
    let (_, text) = printed(&net, &command);
    assert!(text.contains("the new ledger in new exists already") && !text.contains("created the"), "{text}");
    assert_eq!(json(&net, &command)["ledger"], report["ledger"]);
    drop(nodes);

    old_ledger_stays_still(&net, ["intact2", "intact3"], txid, |arguments| net.command(arguments));
}
