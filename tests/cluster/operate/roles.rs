//! Tests the commands for applications, roles and budgets, and runs docs/operate/roles.md.

use crate::tools::commands::check;
use serde_json::{Value, json};
use support::console::{Console, steps};
use support::harness::{Net, Place, until, words};

const SECOND: &str = "--key keys/operator2.pem";

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

fn stderr(net: &Net<'_>, line: &str) -> String {
    String::from_utf8(net.run(&words(line)).stderr).unwrap()
}

/// Checks that a command fails with `exit`, and that its error has all `parts`.
fn refused(net: &Net<'_>, line: &str, exit: i32, parts: &[&str]) {
    let error = net.fail(&words(line), exit).to_string().replace("\\\"", "\"");
    assert!(parts.iter().all(|part| error.contains(part)), "{line}: {error}");
}

/// Stops the page's testnet if a step fails.
struct Cleanup<'p>(&'p Place);

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        self.0.run(&["testnet", "down", "trade"]);
    }
}

#[test]
fn the_page_on_roles_prints_what_it_shows() {
    let place = Place::new();
    let _cleanup = Cleanup(&place);
    let mut console = Console::new(&place).installed();
    steps(include_str!("../../../docs/operate/roles.md")).iter().for_each(|step| console.run(step));
}

/// Neither operator may read blocks once the first proposal is carried out.
#[test]
fn a_second_operator_reads_what_a_change_of_roles_does() {
    let place = Place::new();
    let net = place.testnet(&["--operators", "2", "--private"]);
    let agree = |line: &str| {
        let id = net.json(&words(line))["proposal"].take();
        let shown = net.json(&words(&format!("proposal show {} {SECOND}", text(&id))));
        let approved = net.json(&words(&format!("proposal approve {} --wait {SECOND}", text(&id))));
        assert_eq!(shown["changes"], approved["changes"]);
        [&shown, &approved].into_iter().for_each(|document| check(&place, document));
        (id, shown["changes"].clone())
    };
    const NO_BUDGET: &str = "the role default has an unlimited budget";
    until("status warns", || stderr(&net, "status").contains(NO_BUDGET));
    let (id, _) = agree("role revoke default all");
    let ended = net.json(&words(&format!("proposal show {} {SECOND}", text(&id))));
    assert_eq!((&ended["state"], &ended["in_force"]), (&json!("ended"), &json!(true)), "{ended}");

    let (_, changes) = agree("role budget default 1GiB");
    assert_eq!((&changes[0]["before"], &changes[0]["after"]), (&Value::Null, &json!(1 << 30)), "{changes}");
    assert!(!stderr(&net, "status").contains(NO_BUDGET));
    let (_, changes) = agree("role allow shop read a..c");
    assert_eq!(changes.as_array().unwrap().len(), 1, "{changes}");
    assert_eq!(changes[0]["text"], "role shop may read a..c in kv");
    let (_, changes) = agree("role give shpo operator2");
    assert!(text(&changes[0]["warnings"][0]).contains("no grants and no budget"), "{changes}");

    // The role changes while two proposals wait.
    let revoke = net.json(&words("role revoke shop read a..c"))["proposal"].take();
    refused(&net, "role revoke shop read a..c", 4, &["proposed already"]);
    assert_eq!(net.json(&words("proposal list"))["proposals"][0]["id"], revoke);
    assert_eq!(net.json(&words("operator list"))["proposals"][0]["id"], revoke);
    agree("role allow shop read *");
    let show = format!("proposal show {}", text(&revoke));
    assert_eq!(
        net.json(&words(&show))["changes"][0]["warnings"],
        json!(["role shop may still read * in kv"])
    );
    agree("role revoke shop all");
    assert_eq!(net.json(&words(&show))["obstacles"], json!(["role shop has no grant to read a..c in kv"]));
    refused(
        &net,
        &format!("proposal approve {} {SECOND}", text(&revoke)),
        4,
        &["does not have this grant", "withdraw"],
    );
}

#[test]
fn commands_work_for_a_narrow_reader_or_name_the_missing_right() {
    let place = Place::new();
    let net = place.testnet(&["--private"]);
    let own = net.json(&words("client list"))["clients"][0]["name"].take();
    let give = format!("role give shop {}", text(&own));
    for line in ["role allow shop write a/*", "role allow shop lock a/*", &give, "role revoke default all"] {
        net.succeed(&words(line));
    }
    let put = net.json(&words("kv put a/1 one"));
    let status = format!("tx status {}", text(&put["txid"]));
    let works = "kv get a/1; kv get a/1 --consistency local; kv get a/1 -o json; kv list a/; lock a/job -- true; \
                 kv watch a/1 --from 1 --once; history a/1; lease list a/; tx cancel 77 0; status; health --deep; why; proposal list; role list; member list";
    works
        .split("; ")
        .chain([&*status])
        .for_each(|line| net.succeed(&words(&format!("--timeout 60s {line}"))));
    for line in ["block show 1", "block list", "block watch", "kv watch a/1 --consistency proven"] {
        refused(&net, line, 8, &["Q0304", "role allow ROLE read --all-apps"]);
    }
    for line in
        ["kv get b", "kv get b --consistency local", "kv list", "topic read b", "kv watch b", "history b"]
    {
        refused(&net, line, 8, &["this key may not read", "role allow ROLE read RANGE"]);
    }
    refused(
        &net,
        "kv get b --consistency ordered",
        5,
        &["may not read the key \"b\"", "role allow ROLE read b --app kv"],
    );
    refused(&net, "topic append a/log x", 5, &["role allow ROLE append a/log --app kv"]);
    refused(&net, "lock b -- true", 125, &["role allow ROLE lock b --app kv"]);

    std::fs::write(net.dir().join("keys.csv"), "key,value\na/2,two\nb,three\na/4,four\n").unwrap();
    let told = stderr(&net, "kv import keys.csv");
    assert!(told.contains("stopped at line 3: this key may not write the key \"b\""), "{told}");
    net.succeed(&words("role allow shop write b"));
    let go_on = told.split_once("go on: ").unwrap().1;
    net.succeed(&words(go_on)[1..]);
    assert_eq!(net.json(&words("kv list a/"))["entries"].as_array().unwrap().len(), 3);

    // The supervisor's own transaction must not depend on the client's budget.
    net.succeed(&words("role budget default 0"));
    refused(&net, "kv put a/1 two", 5, &["may not write", "budget is zero", "role budget ROLE SIZE"]);
    refused(&net, "lock a/1 -- true", 125, &["budget is zero"]);
    refused(&net, "health --deep", 5, &["the health is unknown"]);
    std::fs::write(net.dir().join("tx.json"), r#"{"operations":[{"delete":{"key":"a/1"}}]}"#).unwrap();
    let signed = net.json(&words("tx submit --dry-run --file tx.json")).to_string();
    let posted = crate::ledger::http::ask(&net.api(0), "POST /v1/tx", &signed);
    assert!(posted.status == 422 && !posted.head.contains("retry-after"), "{}", posted.body);
    net.succeed(&words("testnet down"));
    net.up();
    assert_eq!(net.json(&words("kv get a/1"))["value"], "one");
}

#[test]
fn a_change_that_would_mislead_is_refused_or_gets_a_warning() {
    let place = Place::new();
    let net = place.testnet(&[]);
    let roles = || net.json(&words("role list"))["roles"].take();
    let warnings = |line: &str| net.json(&words(line))["warnings"].to_string();
    assert!(warnings("role allow shop read a*").contains("the ledger is not private"));
    net.succeed(&words("role allow shop write a*"));
    net.succeed(&words("role allow shop write ab"));
    net.succeed(&words("role give shop operator"));
    let (before, long) = (roles(), "x".repeat(70_000));
    for (line, exit, part) in [
        ("role allow shop write", 1, "write needs a range"),
        ("role allow shop call", 1, "call --app NAME"),
        ("role allow shop lock --all-apps", 1, "lock needs a range"),
        ("role allow shop append a --app tokens", 1, "applies only to kv"),
        (&format!("role allow shop write {long}"), 1, "the range is too long"),
        (&format!("role allow {long} write a"), 1, "1 to 64 bytes"),
        ("role allow shop call --app tokens", 4, "no application tokens, only kv"),
        ("role revoke shop all a*", 1, "all takes no range"),
        ("role revoke shop write ab", 4, "--keep-wider"),
        ("role revoke shop read a*", 4, "it may also write a* in kv"),
        ("role revoke shop write ac --keep-wider", 4, "role revoke shop write 'a*' --app kv"),
        ("role revoke default write a", 4, "role revoke default write --all-apps"),
        ("role revoke shop lock a", 4, "has no grant to lock a"),
        ("role revoke shpo all", 4, "has no grants"),
        ("role give shop nobody", 1, "no client is called nobody"),
        ("role give default operator", 4, "every key has the role"),
        ("role take shpo operator", 4, "does not have the role shpo"),
        ("role show shpo", 3, "mistyped"),
        ("role budget shop 1MiB --key keys/client.pem", 4, "not an operator's key"),
        ("app add kv", 4, "already has the application kv"),
        ("app add tokens", 4, "the ledger's rules list only kv"),
    ] {
        refused(&net, line, exit, &[part]);
    }
    assert_eq!(roles(), before);
    assert!(warnings("role revoke shop write ab --keep-wider").contains("may still write a* in kv"));
    assert_eq!(net.json(&words("client show operator"))["roles"][1]["name"], "shop");
    assert!(warnings("role take shop operator").contains("the role default still lets operator"));
    net.succeed(&words("operator set --open"));
    assert!(warnings("role budget default 1MiB").contains("the ledger is open"));
}

#[test]
fn a_new_client_gets_its_roles_at_once_or_hears_that_it_has_no_rights() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only", "--private"]);
    let key = |name: &str| text(&net.json(&words(&format!("key new --out {name}.pem")))["public"]).to_owned();
    net.succeed(&words("role allow shop write shop/*"));

    // Not even a quiet command reports a loss of rights that `default` makes up for.
    net.succeed(&words("role give shop client"));
    for line in ["role take shop client", "role revoke shop all"] {
        let said = String::from_utf8(net.run(&words(&format!("-q {line}"))).stdout).unwrap();
        assert!(said.contains("but the role default still lets every key read and write all"), "{said}");
    }
    for line in
        ["role revoke default all", "role allow shop write shop/*", "role allow audit read --all-apps"]
    {
        net.succeed(&words(line));
    }

    let idle = net.json(&words(&format!("client add idle {}", key("idle"))));
    check(&place, &idle);
    assert!(text(&idle["warnings"][0]).contains("no rights"), "{idle}");
    refused(&net, "client add idle idle.pem --role shop", 4, &["without the role shop", "role give shop"]);
    let mistyped = stderr(&net, &format!("client add typo {} --role shpo", key("typo")));
    assert!(mistyped.contains("no rights") && mistyped.contains("mistyped"), "{mistyped}");

    let rows: String = (0..5).map(|at| format!("till{at},{}\n", key(&format!("till{at}")))).collect();
    std::fs::write(net.dir().join("tills.csv"), rows).unwrap();
    let add = words("client add --file tills.csv --role shop --role audit");
    let added = net.json(&add);
    assert!(added["clients"] == 5 && added["warnings"].is_null(), "{added}");
    assert_eq!(net.json(&add)["skipped"], 5);
    net.succeed(&words("kv put shop/a 1 --key till4.pem"));
    net.succeed(&words("block list --key till4.pem"));
    refused(&net, "kv put other 1 --key till4.pem", 5, &["Q0417"]);
}
