//! Adds clients and operators whose names or keys the ledger knows already, and lists them in an outage.

use crate::tools::commands::check;
use serde_json::{Value, json};
use support::harness::{Place, all_equal, until, words};

#[test]
fn names_stay_unique_and_a_list_can_be_imported_again() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only", "--private"]);
    let key =
        |name: &str| place.succeed(&["key", "new", "--out", &format!("net/{name}.pem")]).trim().to_owned();
    let [shop, till, kiosk, former, other, _, _] =
        ["shop", "till", "kiosk", "former", "other", "till2", "kiosk2"].map(key);
    let signed = ["--key", "keys/operator.pem"];
    let run = |words: &[&str]| net.json(&[words, &signed].concat());
    let refused = |words: &[&str], exit| net.fail(&[words, &signed].concat(), exit).to_string();
    let write = |text: String| std::fs::write(net.dir().join("clients.csv"), text).unwrap();
    let import = ["client", "add", "--file", "clients.csv"];
    let names =
        |list: &Value| -> Value { list.as_array().unwrap().iter().map(|one| one["name"].clone()).collect() };

    write(format!("shop,{shop}\nShop,{till}\n"));
    let twice = refused(&import, 1);
    assert!(twice.contains("Shop (line 2)") && twice.contains("shop (line 1)"), "{twice}");
    let rows = format!("name,key\nshop,{shop}\nTill,{till}\nkiosk,{kiosk}\n# former,{former}\n");
    write(rows.clone());
    let added = run(&import);
    check(&place, &added);
    assert_eq!((&added["clients"], &added["skipped_lines"][1]["line"]), (&json!(3), &json!(5)));
    assert_eq!(names(&run(&["client", "list"])["clients"]), json!(["client", "kiosk", "shop", "Till"]));
    for name in ["shop", "SHOP\u{a0}"] {
        let taken = refused(&["client", "add", name, &other], 4);
        assert!(taken.contains("client rotate") && taken.contains("--allow-same-name"), "{taken}");
    }

    // One client is frozen, one has a newer key, and one has both.
    for name in ["till", "kiosk"] {
        let (old, new) = (format!("{name}.pem"), format!("{name}2.pem"));
        net.succeed(&["client", "rotate", "--to", &new, "--key", &old, "--at-once"]);
    }
    for name in ["shop", "kiosk"] {
        run(&["client", "freeze", name]);
    }
    assert!(refused(&["client", "add", "shop", &shop], 4).contains("client unfreeze"));
    for (key, cause) in [("shop.pem", "frozen"), ("till.pem", "replaced"), ("former.pem", "not registered")] {
        let read = net.run(&["kv", "get", "a", "--consistency", "local", "--key", key]);
        assert!(String::from_utf8_lossy(&read.stderr).contains(cause), "{read:?}");
    }
    // A long list is looked up in another way than a short one.
    let mut long = rows.clone();
    (0..6).for_each(|number| long += &format!("z{number},{}\n", key(&format!("z{number}"))));
    for (text, new) in [(rows, 0), (long, 6)] {
        write(text);
        let again = run(&import);
        check(&place, &again);
        assert_eq!(again["clients"], new);
        assert_eq!((&again["frozen"], &again["replaced"]), (&json!(["shop", "kiosk"]), &json!(["Till"])));
    }
    run(&["client", "remove", "kiosk"]);
    assert!(refused(&import, 4).contains("kiosk was removed"));
    run(&["client", "add", "kiosk", &key("kiosk3")]);
    run(&["client", "add", "shop", &other, "--allow-same-name"]);
    write(format!("shop,{shop}\nshop,{other}\n"));
    assert_eq!(run(&import)["skipped"], 2, "a ledger may have a name twice");

    // Ann stays Ann after she has lost her first key.
    let [ann, spare, third, eve] = ["ann", "spare", "third", "eve"].map(key);
    run(&["operator", "add", "ann", &ann, "--approvals", "1"]);
    assert!(refused(&["operator", "add", "Ann", &spare], 4).contains("--spare-of"));
    run(&["operator", "add", "spare", &spare, "--spare-of", "ann"]);
    run(&["operator", "remove", "ann"]);
    assert!(refused(&["operator", "add", "ann", &third], 4).contains(&format!("--spare-of {spare}")));
    run(&["operator", "add", "ann", &third, "--spare-of", "spare"]);
    assert_eq!(names(&run(&["operator", "list"])["operators"]), json!(["ann", "operator", "spare"]));
    let shared = net.run(&[&["client", "add", "ann", &key("ann-client")], &signed[..]].concat());
    assert!(
        shared.status.success() && String::from_utf8_lossy(&shared.stderr).contains("same name"),
        "{shared:?}"
    );

    run(&["operator", "approvals", "2"]);
    for (kind, key) in [("client", &former), ("operator", &eve)] {
        let proposal = run(&[kind, "add", "eve", key])["proposal"].as_str().unwrap().to_owned();
        assert!(refused(&[kind, "add", "eve", key], 4).contains("proposed already"));
        let other = place.succeed(&["key", "new", "--out", &format!("{kind}.pem")]);
        assert!(refused(&[kind, "add", "EVE", other.trim()], 4).contains(&proposal));
    }
}

#[test]
fn x8_the_ledgers_own_lists_need_a_quorum_unless_they_are_local() {
    let place = Place::new();
    let net = place.testnet(&["--operators", "2"]);
    let id = net.json(&words("operator approvals 1"))["proposal"].take();
    let show = format!("proposal show {}", id.as_str().unwrap());
    let lists = ["client list", "operator list", "proposal list", "role list", "role show default"];
    let signed = lists.map(|list| net.json(&words(list)));
    assert!(signed.iter().all(|list| list.get("unproven").is_none()), "{signed:?}");
    until("all have the proposal", || all_equal(&net));

    // The other members can still sign, or prove single entries.
    for (killed, unproven) in [("3 2", Value::Null), ("1", json!(["completeness"]))] {
        words(killed).into_iter().for_each(|node| net.succeed(&["testnet", "kill", node]));
        for line in ["member list --consistency local", &show] {
            assert_eq!(net.json(&words(line))["unproven"], unproven, "{line}");
        }
        assert!(
            net.fail(&words("--timeout 1s member list"), 75)["fix"]
                .to_string()
                .contains("--consistency local")
        );
    }
    for (list, mut signed) in lists.into_iter().zip(signed) {
        let refused = net.run(&words(&format!("--timeout 1s {list}")));
        let said = String::from_utf8_lossy(&refused.stderr);
        assert!(refused.stdout.is_empty() && said.contains("--consistency local"), "{list}: {said}");
        let local = net.json(&words(&format!("{list} --consistency local")));
        (signed["unproven"], signed["height"]) = (json!(["*"]), local["height"].clone());
        assert_eq!(local, signed, "{list}");
    }
}
