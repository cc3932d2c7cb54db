//! The hosts to which a client API without TLS answers. A web page can point a name of its own at a node
//! (DNS rebinding), and the browser then lets it read the node's answers. Its requests carry that name.

use crate::api::http::is_grpc;
use crate::api::http::json::problem::Problem;
use crate::api::serving::PROBES;
use crate::pipeline::shared::Shared;
use axum::extract::{Request, State};
use axum::http::{Uri, Version, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use quorate_api::server::Host;
use std::sync::Arc;

/// Refuses a request for any host but an IP address, `localhost`, or one of this member's addresses.
pub(crate) async fn check(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    if is_allowed(&request, || own_addresses(&shared)) {
        return next.run(request).await;
    }
    let why = "this node has no TLS and does not answer to that host name: use the IP address of this replica, \
               localhost, or the name that the ledger has for it";
    Problem::forbidden(why).into_response()
}

/// This member's addresses in the present list of members, and in the genesis, which clients may still use.
fn own_addresses(shared: &Shared) -> Vec<String> {
    let name = shared.member_name(shared.me);
    let seat = shared.seats().seats.into_iter().find(|seat| seat.member.name == name);
    let founder = shared.trust.genesis().members.iter().find(|member| member.name == name);
    let first = founder.map(|member| [member.api.clone(), member.peer.clone()]);
    seat.map(|seat| [seat.api, seat.peer]).into_iter().chain(first).flatten().collect()
}

fn is_allowed(request: &Request, own: impl Fn() -> Vec<String>) -> bool {
    let is_own = |host: &str| {
        name_in(host).is_some_and(|name| own().iter().any(|own| name_in(own).as_ref() == Some(&name)))
    };
    // HTTP/2 has the host in the URI.
    let headers = request.headers().get_all(header::HOST).iter().map(|host| host.to_str().ok());
    let mut hosts = headers.chain(request.uri().authority().map(|authority| Some(authority.as_str())));
    takes_any_host(request)
        || hosts.all(|host| {
            host.is_some_and(|host| host.is_empty() || Host::of(host) != Host::Name || is_own(host))
        })
}

/// Metrics and probes hold no data of the ledger, and no browser speaks HTTP/2 without TLS. So these and gRPC
/// may come through any alias, service or load balancer.
fn takes_any_host(request: &Request) -> bool {
    let path = request.uri().path();
    let is_method = path.starts_with("/quorate.") || path.starts_with("/grpc.");
    PROBES.contains(&path.trim_end_matches('/'))
        || (is_method && request.version() == Version::HTTP_2 && is_grpc(request.headers()))
}

/// The host in `address`, a URL or `HOST[:PORT]`, without what DNS ignores.
fn name_in(address: &str) -> Option<String> {
    let uri: Uri = address.parse().ok()?;
    Some(uri.host()?.trim_end_matches('.').to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;

    fn allows(request: axum::http::request::Builder) -> bool {
        let own = || ["http://Api.example:80/", "peer.example:7238", ""].map(str::to_owned).to_vec();
        is_allowed(&request.body(Body::empty()).unwrap(), own)
    }

    #[test]
    fn only_addresses_and_own_names_reach_the_data() {
        let own = ["10.0.0.1:7238", "[::1]", "localhost", "api.example", "API.example.:1", "peer.example:9"];
        let foreign = ["evil.example", "api.example.evil.example", "x.api.example", "api", "."];
        for (hosts, is_allowed) in [(&own[..], true), (&foreign, false)] {
            for host in hosts {
                let first = Request::builder().uri("/v1/kv").header("host", *host);
                let second = Request::builder().uri(format!("http://{host}/v1/kv")).version(Version::HTTP_2);
                assert_eq!([allows(first), allows(second)], [is_allowed; 2], "{host}");
            }
        }
    }

    #[test]
    fn probes_and_grpc_take_any_name() {
        let call = |path: &str, version| {
            let request = Request::builder().uri(format!("http://alias{path}")).version(version);
            allows(request.header("content-type", "application/grpc"))
        };
        assert!(call("/metrics", Version::HTTP_11) && call("/quorate.v1.Ledger/Read", Version::HTTP_2));
        assert!(!call("/quorate.v1.Ledger/Read", Version::HTTP_11) && !call("/v1/kv", Version::HTTP_2));
    }
}
