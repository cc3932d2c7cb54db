//! Several organisations seal, plan and sign. Each step refuses what it must, and changes no source.

use super::{Image, Nodes, damage, entries, json, lose_disks, printed, refused, until_it_commits};
use crate::tools::commands::check;
use serde_json::Value;
use support::harness::{Net, Place, all_equal, copy, same_in_all, until, words};

const SOURCES: &str = "node0 node1 backup";
const NAMES: [&str; 4] = ["ann", "ben", "cy", "di"];
const BOSS: &str = "--operator boss=boss.pub";

/// Writes a copy of plan.toml in which `change` has edited the table `section`.
fn forge(net: &Net<'_>, section: &str, key: &str, value: toml::Value) {
    let mut plan: toml::Table =
        std::fs::read_to_string(net.dir().join("plan.toml")).unwrap().parse().unwrap();
    match &mut plan[section] {
        toml::Value::Array(tables) => tables[0][key] = value,
        table => table[key] = value,
    }
    std::fs::write(net.dir().join("forged.toml"), plan.to_string()).unwrap();
}

fn refuses_bad_sources(net: &Net<'_>, plan: &str) {
    let path = |name: &str| net.dir().join(name);
    net.succeed(&words("testnet new ../other -n 1 --allow-crash-only --base-port 0"));
    json(net, "backup create foreign --dir ../other/node0");
    for (from, name, file) in [
        ("backup", "torn", "blocks/0000000000000001.blk"),
        ("node1", "scratched", "data/blocks/0000000000000001.blk"),
    ] {
        copy(&path(from), &path(name));
        damage(&path(name).join(file));
    }
    std::fs::create_dir(path("empty")).unwrap();
    let image = || Image::of(net, "../other foreign torn scratched empty");
    let before = image();
    for (sources, code, says) in [
        ("node0 ../other/node0", "Q0803", "belongs to another ledger"),
        ("node0 node1 foreign", "Q0803", "belongs to another ledger"),
        ("node0 node1 --genesis ../other/genesis.toml", "Q0803", "belongs to another ledger"),
        ("torn --accept-loss", "Q0603", "torn is damaged"),
        ("node0 scratched", "Q0603", "is damaged"),
        ("node0 scratched --accept-damage", "Q0106", "node1's store is damaged"),
        ("node0 node2", "Q0801", "holds no ledger"),
        ("empty", "Q0106", "neither a backup nor"),
        ("genesis.toml", "Q0106", "is not a directory"),
        ("nowhere", "Q0204", "does not exist"),
        ("node0 backup", "Q0106", "may be lost"),
        ("node0 node1 --end-at 9999 --accept-loss", "Q0106", "reach only block"),
        ("node0 node1 --above 4398046511104", "Q0106", "would lie above"),
        ("node0 node1 --standby", "Q0106", "a pair cannot have 4 members"),
    ] {
        refused(net, &format!("{plan} {sources}"), code, says);
        refused(net, &format!("reopen all --yes --out new {sources}"), code, says);
    }
    refused(net, &format!("{plan} {SOURCES} --out backup/plan.toml"), "Q0106", "lies inside the source");
    refused(net, "reopen all node0 node1 --yes --out node0/data/new", "Q0106", "lies inside the source");
    refused(net, "reopen all node0 node1 --yes --out .", "Q0802", "is not empty");
    refused(
        net,
        "reopen all node0 node1 --yes --out new --member ..@127.0.0.9:1",
        "Q0106",
        "name of a directory",
    );
    refused(net, "reopen seal --dir backup", "Q0801", "needs no seal");
    before.assert_changed(&image(), "");
    assert!(!path("plan.toml").exists() && !path("new").exists());
}

/// Begins and ends with stopped nodes.
fn refuses_sealed_copies_of_running_nodes(net: &Net<'_>, plan: &str) {
    std::fs::create_dir(net.dir().join("copies")).unwrap();
    for node in ["node0", "node1"] {
        copy(&net.dir().join(node).join("data"), &net.dir().join("copies").join(node));
        let (exit, text) = printed(net, &format!("reopen seal --dir copies/{node}"));
        assert!(exit == Some(0) && text.contains("until the original has its seal too"), "{text}");
    }
    let copies = "copies/node0 copies/node1 --genesis genesis.toml";
    json(net, &format!("{plan} {copies} --out early.toml"));
    net.up();
    refused(net, &format!("{plan} {copies}"), "Q0804", "still votes");
    refused(net, &format!("reopen sign early.toml {copies} --dir ann"), "Q0804", "still votes");
    json(net, &format!("{plan} {copies} --clone trial --out clone.toml"));
    until("all replicas have the same blocks", || all_equal(net));
    net.succeed(&words("testnet down"));
}

fn refuses_bad_plans(net: &Net<'_>, plan: &str, planned: &Value) {
    let sign = |file: &str| format!("reopen sign {file} {SOURCES} --dir ann");
    let old_key = json(net, "key show node3/vote.pem")["public"].as_str().unwrap().to_owned();
    let height = planned["opening_height"].as_i64().unwrap();
    for (section, key, value, code, says) in [
        ("opening", "state-root", "ab".repeat(32).into(), "Q0603", "another state root"),
        ("opening", "height", (height - 8).into(), "Q0603", "another height"),
        ("opening", "ledger", planned["old_ledger"].as_str().unwrap().into(), "Q0603", "another ledger id"),
        ("opening", "time", "2999-01-01T00:00:00Z".into(), "Q0206", "in the future"),
        ("end", "header", "ab".repeat(32).into(), "Q0603", "another block"),
        ("end", "ledger", "ab".repeat(32).into(), "Q0303", "another ledger"),
    ] {
        forge(net, section, key, value);
        refused(net, &format!("{} {BOSS}", sign("forged.toml")), code, says);
    }
    forge(net, "member", "vote", old_key.into());
    refused(net, &format!("reopen sign forged.toml {SOURCES} {BOSS}"), "Q0301", "needs new keys");
    // The planner has used only the backup, which is older than the disks.
    json(net, &format!("{plan} backup --accept-loss --out short.toml"));
    refused(net, &format!("{} --accept-loss", sign("short.toml")), "Q0603", "the plan drops blocks");
    refused(net, &sign("plan.toml"), "Q0106", "the plan's options are --operator boss=qpk1");
    refused(net, &sign("genesis.toml"), "Q0106", "it is a genesis");
    refused(
        net,
        &format!("reopen sign plan.toml {SOURCES} {BOSS} --dir node3"),
        "Q0302",
        "no member of the plan",
    );
    assert!(!net.dir().join("ann/data").exists());
}

#[test]
fn organisations_sign_only_what_their_sources_prove() {
    let place = Place::new();
    let net = place.testnet(&["--checkpoint-every", "8"]);
    let path = |name: &str| net.dir().join(name);
    for number in 0..7 {
        json(&net, &format!("topic append log {number}"));
    }
    until("all replicas have stored a checkpoint", || same_in_all(&net, "stable") >= Some(8));
    json(&net, "backup create backup --dir node2");
    json(&net, "topic append log 7");
    refused(&net, "reopen seal --dir node0", "Q0804", "in use");
    until("all replicas have the same blocks", || all_equal(&net));
    net.succeed(&words("testnet down"));

    let mut plan = "reopen plan".to_owned();
    for (index, name) in NAMES.iter().enumerate() {
        json(&net, &format!("key new --role replica --out {name}"));
        plan += &format!(" --member {name}/member.toml@{}", net.api(index));
    }
    std::fs::write(path("boss.pub"), json(&net, "key new --out boss.pem")["public"].as_str().unwrap())
        .unwrap();
    refuses_sealed_copies_of_running_nodes(&net, &plan);
    lose_disks(&net, "node2 node3");
    let image = || Image::of(&net, SOURCES);
    let unsealed = image();
    refused(&net, &format!("{plan} {SOURCES}"), "Q0106", "node0's store is not sealed");
    check(&place, &json(&net, "reopen seal --dir node0"));
    unsealed.assert_changed(&image(), "node0/data/META.toml node0/data/SEALED");
    json(&net, "reopen seal --dir node1/data");
    let sealed = image();
    for original in ["node1", "node1/data"] {
        let (exit, text) = printed(&net, &format!("reopen seal --dir {original}"));
        assert!(exit == Some(0) && !text.contains("warning"), "{text}");
    }

    refuses_bad_sources(&net, &plan);
    let planned = json(&net, &format!("{plan} {SOURCES} {BOSS}"));
    check(&place, &planned);
    assert_eq!(
        (&planned["lossless"], &planned["counted"]),
        (&true.into(), &["node0", "node1"].into()),
        "{planned}"
    );
    refused(&net, &format!("{plan} {SOURCES}"), "Q0802", "never overwritten");
    refuses_bad_plans(&net, &plan, &planned);

    let sign = |rest: &str| format!("reopen sign plan.toml {SOURCES} {BOSS} {rest}");
    let unsigned = Image::of(&net, "plan.toml");
    check(&place, &json(&net, &sign("")));
    unsigned.assert_changed(&Image::of(&net, "plan.toml"), "");
    for name in ["ann", "ben"] {
        assert_eq!(json(&net, &sign(&format!("--dir {name}")))["finished"], false);
        assert!(!path(name).join("genesis.toml").exists());
    }
    refused(&net, "node run --dir ann", "Q0801", "unfinished");
    json(&net, &format!("{plan} {SOURCES} --out second.toml"));
    refused(
        &net,
        &format!("reopen sign second.toml {SOURCES} --dir ann"),
        "Q0301",
        "have signed another plan",
    );
    forge(&net, "signature", "checkpoint", "ab".repeat(64).into());
    refused(
        &net,
        &sign("--dir cy").replace("plan.toml", "forged.toml"),
        "Q0603",
        "signature of ann in the plan is not valid",
    );
    sealed.assert_changed(&image(), "");
    for name in ["cy", "ann", "ben"] {
        let signed = json(&net, &sign(&format!("--dir {name}")));
        assert_eq!((&signed["finished"], &signed["signed_by"]), (&true.into(), &NAMES[..3].into()));
    }
    sealed.assert_changed(
        &image(),
        "node0/data/REOPENINGS node0/data/SEALED node1/data/REOPENINGS node1/data/SEALED",
    );
    let third = format!("{plan} {SOURCES} --out third.toml");
    refused(&net, &format!("{third} --accept-loss"), "Q0106", "was reopened before");
    let (exit, text) = printed(&net, &format!("{third} --again"));
    assert!(exit == Some(0) && text.contains("--dir DIR --again\n"), "{text}");

    // The fourth member has no sources, and fetches the state.
    std::fs::copy(path("ann/genesis.toml"), path("di/genesis.toml")).unwrap();
    let config = std::fs::read_to_string(path("ann/quorate.toml")).unwrap();
    std::fs::write(path("di/quorate.toml"), config.replace(&net.api(0), &net.api(3))).unwrap();
    json(&net, "node init --dir di");
    let (nodes, client) = (Nodes::start(&net, "ben cy di"), super::client_of("ann"));
    until_it_commits(&net, &client);
    assert_eq!(entries(&net, &client, "log"), words("0 1 2 3 4 5 6 7"));
    assert_eq!(json(&net, &sign("--dir ben"))["finished"], true, "new nodes have the old addresses");
    let read = format!("{client} -e {} topic read log --consistency local", net.api(3));
    until("the fourth member fetches the old entries", || path("di/data/reopened.redb").exists());
    assert_eq!(json(&net, &read)["entries"].as_array().unwrap().len(), 8);
    let operators = json(&net, &format!("{client} operator list")).to_string();
    assert!(operators.contains("\"boss\"") && !operators.contains("\"name\":\"operator\""), "{operators}");
    drop(nodes);

    let config = std::fs::read_to_string(path("di/quorate.toml")).unwrap();
    let with_tls = config.replace("[api]\n", "[api]\ntls-cert = \"tls.pem\"\ntls-key = \"tls-key.pem\"\n");
    std::fs::write(path("di/quorate.toml"), with_tls).unwrap();
    refused(&net, "node run --dir di", "Q0102", "quorate tls add");

    lose_disks(&net, "ben");
    refused(&net, &sign("--dir ben"), "Q0802", "quorate node recover");
    refused(&net, "node init --dir ben", "Q0802", "quorate node recover");
}
