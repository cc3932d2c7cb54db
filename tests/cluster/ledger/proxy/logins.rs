//! What `--users` protects, and what it does not.

use super::{ONE_REPLICA, Proxy, start_and_read};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use quorate_proxy::{Health, Options, Store, Users, UsersFile, consul, etcd, http, kubernetes, receipts};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use support::harness::{Place, until, words};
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
fn operators_hear_that_roles_and_revocation_lists_do_not_move() {
    let (place, other) = (Place::new(), Place::new());
    let (net, empty) = (place.testnet(&ONE_REPLICA), other.testnet(&ONE_REPLICA));
    std::fs::write(net.dir().join("password"), "a long secret").unwrap();
    net.succeed(&words("password set root --users users.toml --from password"));
    net.succeed(&words("tls new --host 127.0.0.1 --out proxy"));
    let mut authority = File::options().append(true).open(net.dir().join("ca.pem")).unwrap();
    authority.write_all(b"\n-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n").unwrap();

    let mut command = net.command(&words("-o json proxy --etcd 127.0.0.1:0 --users users.toml"));
    command.args(words("--tls-cert proxy/tls.pem --tls-key proxy/tls-key.pem --tls-clients ca.pem"));
    let (_source, ports) = start_and_read(command.stderr(File::create(place.path("log")).unwrap()));
    until("the proxy warns", || std::fs::read_to_string(place.path("log")).unwrap().contains("X509 CRL"));

    let (ports, target) = (serde_json::from_str::<Value>(&ports).unwrap(), Proxy::start(&empty, ""));
    let (from, to) = (ports["etcd"].as_str().unwrap(), &target.etcd);
    let checked = net.run(&words(&format!(
        "--timeout 60s etcd copy --check {from} {to} --from-user root --from-password-file password \
         --from-cacert ca.pem --from-cert proxy/tls.pem --from-key proxy/tls-key.pem"
    )));
    let said = String::from_utf8_lossy(&checked.stderr);
    assert!(checked.status.success() && said.contains("roles and revocation lists are not copied"), "{said}");
}
