//! Reopens and clones ledgers of which only a backup is at hand.

use super::until_it_commits;
use super::{
    ALONE, Image, Nodes, client_of, entries, free_address, json, lose_disks, printed, refused, token,
};
use support::disk_shim::DiskShim;
use support::harness::{Net, Place, words};
use support::scrape;

#[test]
fn a_private_ledger_comes_back_from_a_backup_alone_twice() {
    let place = Place::new();
    let net = place.testnet(&[&ALONE[..], &["--private"]].concat());
    json(&net, "key new --out gone.pem");
    for line in ["client add gone gone.pem", "client remove gone", "kv put kept 1", "topic append log one"] {
        json(&net, line);
    }
    let height = json(&net, "backup create first --dir node0")["height"].clone();
    json(&net, "kv put lost 1");
    let lost_token = token(&net, "");
    net.succeed(&words("testnet down"));
    lose_disks(&net, "node0");

    let before = Image::of(&net, "first");
    assert_eq!(place.fail(&words("reopen all net/first --out net/new --yes"), 8)["code"], "Q0105");
    let command = "reopen all first --genesis genesis.toml --out new --yes";
    refused(&net, command, "Q0106", &format!("transactions after block {height} of 2"));
    let (exit, text) = printed(&net, &format!("{command} --accept-loss"));
    assert!(exit == Some(0) && !text.contains("nothing is lost"), "{text}");
    for warning in
        ["may be lost", "may still commit", "receipts of lost", "each removal", "reuse the indexes", "--ttl"]
    {
        assert!(text.contains(warning), "{warning}: {text}");
    }
    before.assert_changed(&Image::of(&net, "first"), "");

    let (nodes, client) = (Nodes::start(&net, "new/node0"), client_of("new"));
    until_it_commits(&net, &client);
    refused(&net, &format!("{client} kv get lost"), "Q0506", "lost");
    let second_token = token(&net, &client);
    assert!(second_token > lost_token);
    json(&net, &format!("{client} topic append log two"));
    json(&net, &format!("{client} backup create second --dir new/node0"));
    drop(nodes);

    json(&net, "reopen all second --genesis new/genesis.toml --out newer --yes --accept-loss");
    let (_nodes, client) = (Nodes::start(&net, "newer/node0"), client_of("newer"));
    until_it_commits(&net, &client);
    assert_eq!(json(&net, &format!("{client} kv get kept"))["value"], "1");
    assert_eq!(entries(&net, &client, "log"), ["one", "two"]);
    assert!(token(&net, &client) > second_token);
    refused(&net, "--genesis newer/genesis.toml --key gone.pem kv list", "Q0304", "");
}

/// The HTTP status with which the gateway at `api` answers a read with the token that `client` makes.
fn read_with_token(net: &Net<'_>, client: &str, api: &str) -> String {
    let token = json(net, &format!("{client} key token"))["header"].as_str().unwrap().to_owned();
    let answer = scrape::get(api, &format!("/v1/kv/shared HTTP/1.1\r\n{token}\r\nX-Ignored:"));
    answer.split(' ').nth(1).unwrap().to_owned()
}

#[test]
fn a_clone_and_its_original_refuse_each_other() {
    let place = Place::new();
    let net = place.testnet(&[&ALONE[..], &["--private"]].concat());
    let wanted = json(&net, "kv put shared 1")["height"].as_u64().unwrap();
    json(&net, "backup create backup --dir node0");
    let (before, address) = (Image::of(&net, "backup"), free_address(&net).to_string());
    let cloned = json(&net, &format!("reopen all backup --clone trial --out trial --member solo@{address}"));
    before.assert_changed(&Image::of(&net, "backup"), "");
    assert_eq!(
        (&cloned["name"], &cloned["opening_height"]),
        (&"trial".into(), &(wanted + 1).next_multiple_of(4).into())
    );

    let (_nodes, clone) = (Nodes::start(&net, "trial/solo"), client_of("trial"));
    until_it_commits(&net, &clone);
    assert_eq!(json(&net, &format!("{clone} kv get shared"))["value"], "1");
    let (code, text) = printed(&net, &format!("{clone} history shared"));
    assert_eq!(code, Some(3), "{text}");
    let later = text.rsplit_once("ask only for these: ").unwrap().1.lines().next().unwrap();
    json(&net, &format!("{clone} history shared {later}"));
    let complete = format!("complete from the opening on, which is block {}", cloned["opening_height"]);
    assert!(
        text.contains(&complete) && text.contains("in the original") && !text.contains("archive"),
        "{text}"
    );
    std::fs::write(net.dir().join("put.json"), r#"{"operations": [{"put": {"key": "a", "value": "1"}}]}"#)
        .unwrap();
    for ((own, own_api), (other, other_api)) in
        [(("", net.api(0)), (&*clone, address.clone())), ((&*clone, address), ("", net.api(0)))]
    {
        json(&net, &format!("{own} kv put shared 2 --receipt receipt.json"));
        json(&net, &format!("{own} receipt verify receipt.json"));
        assert_eq!(printed(&net, &format!("{other} receipt verify receipt.json")).0, Some(6));
        let signed = json(&net, &format!("{own} tx submit --file put.json --dry-run"));
        refused(&net, &format!("{other} tx submit --hex {}", signed["hex"].as_str().unwrap()), "Q0403", "");
        json(&net, &format!("{own} tx submit --hex {}", signed["hex"].as_str().unwrap()));
        assert_eq!(read_with_token(&net, own, &own_api), "200");
        assert_eq!(read_with_token(&net, own, &other_api), "401");
    }
}

#[test]
fn a_state_far_larger_than_the_cache_is_reopened_before_a_harmful_block() {
    const VALUES: usize = 48;
    let place = Place::new();
    let net = place.new_testnet(&["-n", "1", "--allow-crash-only", "--checkpoint-every", "8"]);
    let config = net.dir().join("node0/quorate.toml");
    std::fs::write(&config, std::fs::read_to_string(&config).unwrap() + "[storage]\ncache-mib = 1\n")
        .unwrap();
    net.up();
    let value = |number: usize| format!("{number:08}").repeat(16_000);
    let rows: String = (0..VALUES).map(|number| format!("key{number},{}\n", value(number))).collect();
    std::fs::write(net.dir().join("keys.csv"), format!("key,value\n{rows}")).unwrap();
    json(&net, "kv import keys.csv");
    json(&net, "backup create backup --dir node0");
    let harmful = json(&net, "kv delete key7")["height"].as_u64().unwrap();
    net.succeed(&words("testnet down"));

    let command =
        format!("reopen all node0 backup --out new --yes --end-at {} --above 9000000000", harmful - 1);
    refused(&net, &command, "Q0106", "--end-at drops");
    let report = json(&net, &format!("{command} --accept-loss"));
    assert_eq!(report["opening_height"], 9_000_000_008_u64);
    assert!(report["warnings"].to_string().contains("JavaScript number"), "{report}");
    let (_nodes, client) = (Nodes::start(&net, "new/node0"), client_of("new"));
    until_it_commits(&net, &client);
    let listed = json(&net, &format!("{client} kv list --prefix key"));
    let has = |number| {
        listed["entries"]
            .as_array()
            .unwrap()
            .iter()
            .any(|entry| entry["key"] == format!("key{number}") && entry["value"] == value(number))
    };
    assert!((0..VALUES).all(has));
    assert!(
        std::fs::read_to_string(net.dir().join("new/node0/quorate.toml")).unwrap().contains("cache-mib = 1")
    );
}

#[test]
fn a_slow_reopening_says_what_it_does() {
    let mut place = Place::new();
    place.new_testnet(&ALONE);
    DiskShim::preload_slow(&mut place, 500);
    let (exit, text) = printed(&Net { place: &place }, "reopen all node0 --out new --yes --accept-loss");
    assert!(exit == Some(0) && text.contains("\n  writing the directory of node0"), "{text}");
}
