//! What `--users` protects, and what it does not.

use super::{ONE_REPLICA, Proxy, start_and_read};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use quorate_proxy::{Health, Options, Store, Users, UsersFile, consul, etcd, http, kubernetes, receipts};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::{read, write};
use support::harness::{Place, words};
use tower_service::Service;

/// The paths of `router`, which axum shows only in this form.
fn paths_of(router: &Router) -> BTreeSet<String> {
    let text = format!("{router:?}");
    let (_, rest) = text.split_once("paths: {").unwrap();
    let (listed, _) = rest.split_once("fallback_router").unwrap();
    listed.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Whether any method of `path` gets past the guards without a password.
async fn is_open(router: &Router, path: &str) -> bool {
    let parts = path.split('/').map(|part| if part.starts_with('{') { "2" } else { part });
    let uri = Vec::from_iter(parts).join("/");
    for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
        let request = Request::builder().method(method).uri(&uri).body(Body::empty()).unwrap();
        let response = router.clone().call(request).await.unwrap();
        let status = response.status().as_u16();
        let is_refused = match status {
            401 | 405 => true,
            400 => {
                let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
                String::from_utf8_lossy(&body).contains("user name is empty")
            }
            _ => false,
        };
        if !is_refused {
            return true;
        }
    }
    false
}

/// The paths that the manual calls open on `port`. Some end with `*`.
fn documented(port: &str) -> Vec<&'static str> {
    let page = include_str!("../../../../docs/reference/proxy.md");
    let (_, table) = page.split_once("| port | answers without a password |").unwrap();
    let rows = table.split_once("\n\n").unwrap().0.lines();
    let own = rows.filter(|row| row.starts_with("| all |") || row.starts_with(&format!("| `--{port}` |")));
    own.flat_map(|row| row.split('`').filter(|code| code.starts_with('/'))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_routes_in_the_manual_answer_without_a_password() {
    let place = Place::new();
    let net = place.testnet(&ONE_REPLICA);
    let client = net.client().await;
    let store = Store::start(client.clone(), Options::default()).await.unwrap();
    let users = Some(Users::new(UsersFile::generate()));
    let mut settings = etcd::Settings::default();
    settings.users.clone_from(&users);
    let more = receipts(store.clone(), client.clone(), users.clone());
    let ports = [
        ("etcd", etcd::router_with(store.clone(), settings, more.clone()), etcd::method_paths()),
        ("consul", consul::router(store.clone()).merge(more.clone()), Vec::new()),
        ("kubernetes", kubernetes::router(store.clone()).merge(more), Vec::new()),
        ("http", http::Service::beside(&store, client, Vec::new()).router(users), Vec::new()),
        ("metrics", Router::new(), Vec::new()),
    ];
    let covers =
        |entry: &str, path: &str| entry.strip_suffix('*').map_or(entry == path, |to| path.starts_with(to));
    for (port, routes, methods) in ports {
        let router = routes.merge(Health::default().routes());
        let (mut paths, manual) = (paths_of(&router), documented(port));
        paths.extend(methods);
        for path in &paths {
            let open = is_open(&router, path).await;
            println!("{port:10} {:8} {path}", if open { "open" } else { "password" });
            assert_eq!(
                open,
                manual.iter().any(|entry| covers(entry, path)),
                "whether {path} of --{port} is open"
            );
        }
        for entry in manual {
            assert!(paths.iter().any(|path| covers(entry, path)), "--{port} has no route {entry}");
        }
    }
}

#[test]
fn a_copy_honours_revocation_lists_and_publishes_nothing_that_was_guarded() {
    let (place, other) = (Place::new(), Place::new());
    let (net, empty) =
        (place.testnet(&[&ONE_REPLICA[..], &["--private"]].concat()), other.testnet(&ONE_REPLICA));
    let file = |name: &str| net.dir().join(name);
    let trusting =
        |name: &str| write(file(name), ["ca.pem", "crl.pem"].map(|one| read(file(one)).unwrap()).concat());
    write(file("password"), "a long secret").unwrap();
    for line in [
        "password set root --users users.toml --from password",
        "tls new --host 127.0.0.1 --out proxy",
        "tls add --host left --out left",
        "tls revoke left/tls.pem",
    ] {
        net.succeed(&words(line));
    }
    trusting("clients.pem").unwrap();

    let mut command = net.command(&words("-o json proxy --etcd 127.0.0.1:0 --users users.toml"));
    command.args(words("--tls-cert proxy/tls.pem --tls-key proxy/tls-key.pem --tls-clients clients.pem"));
    let (_source, ports) = start_and_read(&mut command);
    let (ports, target) = (serde_json::from_str::<Value>(&ports).unwrap(), Proxy::start(&empty, ""));
    let (from, to) = (ports["etcd"].as_str().unwrap(), &target.etcd);
    let copy = |own: &str, options: &str, exit, expected: &str| {
        let done = net.run(&words(&format!(
            "--timeout 60s etcd copy {from} {to} --from-user root --from-password-file password \
             --from-cacert clients.pem --from-cert {own}/tls.pem --from-key {own}/tls-key.pem {options}"
        )));
        let said = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.code() == Some(exit) && said.contains(expected), "{own} {options}: {said}");
    };
    copy("left", "--check", 8, "client certificate");
    copy("proxy", "--replace", 4, "operator set --private");
    copy("proxy", "--check --public", 0, "users and roles are not copied");
    empty.succeed(&words("operator set --private"));
    copy("proxy", "--check", 0, "users and roles are not copied");
    net.succeed(&words("tls revoke proxy/tls.pem"));
    trusting("clients.pem").unwrap();
    copy("proxy", "--check", 8, "Revoked");
}
