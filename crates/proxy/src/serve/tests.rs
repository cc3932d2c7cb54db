use super::*;
use axum::routing::get;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

async fn serve(address: &str, is_shared: bool) -> Address {
    let listener = Listener::bind(&address.parse().unwrap()).await.unwrap();
    let address = listener.address().clone();
    tokio::spawn(listener.serve(Router::new(), crate::testing::store().await, is_shared));
    address
}

async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin, call: &str, headers: &str) -> String {
    let request = format!("{call} HTTP/1.1\r\nConnection: close\r\n{headers}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn web_pages_are_turned_away() {
    let addresses = [serve("127.0.0.1:0", false).await, serve("localhost:0", true).await];
    for (headers, statuses) in [
        ("Host: localhost:2379", ["200", "200"]),
        ("Host: [::1]:2379", ["200", "200"]),
        ("Host: 127.0.0.1.example", ["403", "200"]),
        ("Host: etcd-endpoints\r\nContent-Type: application/grpc", ["403", "200"]),
        ("Host: localhost\r\nOrigin: null", ["403", "403"]),
        ("Host: localhost\r\nOrigin: null\r\nContent-Type: application/grpc", ["403", "403"]),
    ] {
        for (address, status) in addresses.iter().zip(statuses) {
            let stream = tokio::net::TcpStream::connect(address.to_string()).await.unwrap();
            assert_eq!(&ask(stream, "GET /metrics", headers).await[9..12], status, "{headers}");
        }
    }
    let grpc = "Host: etcd-endpoints\r\nContent-Type: application/grpc";
    for (origin, status) in [("", "404"), ("\r\nOrigin: null", "403")] {
        let stream = tokio::net::TcpStream::connect(addresses[0].to_string()).await.unwrap();
        assert_eq!(&ask(stream, "POST /a.B/C", &format!("{grpc}{origin}")).await[9..12], status);
    }
}

#[tokio::test]
async fn only_an_abandoned_socket_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let (socket, file) = (dir.path().join("socket"), dir.path().join("file"));
    std::fs::write(&file, "kept").unwrap();
    assert!(Listener::bind(&Address::Unix(file.clone())).await.is_err());
    assert_eq!(std::fs::read_to_string(file).unwrap(), "kept");

    drop(UnixListener::bind(&socket).unwrap());
    let address = serve(&format!("unix://{}", socket.display()), false).await;
    assert!(Listener::bind(&address).await.is_err());
    let answer = ask(UnixStream::connect(socket).await.unwrap(), "GET /health", "Host: any").await;
    assert!(answer.contains(r#""health":"true""#), "{answer}");
}

#[tokio::test]
async fn the_client_with_the_most_unread_answers_is_cut_off() {
    const MIB: usize = 1 << 20;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let zeros = get(|axum::extract::Path(mib): axum::extract::Path<usize>| async move { vec![0; mib * MIB] });
    tokio::spawn(accept(
        Listener::bind(&Address::Unix(path.clone())).await.unwrap(),
        Router::new().route("/{mib}", zeros),
        20 * MIB,
    ));
    // The first byte shows that the proxy has made the answer.
    let begin = async |mib: usize| {
        let mut stream = UnixStream::connect(&path).await.unwrap();
        stream
            .write_all(format!("GET /{mib} HTTP/1.1\r\nConnection: close\r\n\r\n").as_bytes())
            .await
            .unwrap();
        stream.read_u8().await.unwrap();
        stream
    };
    let rest = async |mut stream: UnixStream| stream.read_to_end(&mut Vec::new()).await.unwrap() / MIB;

    let [small, large, medium] = [begin(4).await, begin(12).await, begin(8).await];
    assert!(rest(large).await < 12);
    assert_eq!([rest(small).await, rest(medium).await], [4, 8]);
    // What was read or cut off no longer counts.
    assert_eq!(rest(begin(20).await).await, 20);
}

#[test]
fn only_loopback_and_unix_sockets_are_local() {
    let is_local = |text: &str| text.parse::<Address>().map(|address| address.is_local()).ok();
    assert_eq!(["http://127.0.0.1:1/", "[::1]:1", "unix:a"].map(is_local), [Some(true); 3]);
    assert_eq!(["0.0.0.0:1", "[::]:1"].map(is_local), [Some(false); 2]);
    assert_eq!(["2379", "unix:", "https://127.0.0.1:1"].map(is_local), [None; 3]);
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Begins `GET /livez` in HTTP/2. The authority enters HPACK's table.
fn begin_call(stream: u32, authority: &[u8]) -> Vec<u8> {
    frame(1, 4, stream, &[b"\x82\x86\x04\x06/livez", authority].concat())
}

/// Sends `frames` before the server runs, and returns the body that `stream` gets.
async fn answer_after(frames: Vec<u8>, stream: u32) -> String {
    let (mut client, server) = tokio::io::duplex(4 << 20);
    client
        .write_all(&[&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, &[]), &frames].concat())
        .await
        .unwrap();
    let connection =
        Connection { client: None, local: Address::Unix("s".into()), has_tls: false, login: Arc::default() };
    let conversation =
        converse(Box::new(server), connection, Health::default().routes(), Unsent::new(MAX_UNSENT));
    // Otherwise tokio would make the server pause in its reading.
    tokio::spawn(tokio::task::coop::unconstrained(conversation));
    loop {
        let mut head = [0; 9];
        client.read_exact(&mut head).await.unwrap();
        let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
        client.read_exact(&mut payload).await.unwrap();
        // DATA, RST_STREAM or GOAWAY.
        if matches!(head[3], 0 | 3) && head[5..] == stream.to_be_bytes() || head[3] == 7 {
            return String::from_utf8_lossy(&payload).into_owned();
        }
    }
}

#[tokio::test]
async fn what_piles_up_while_the_proxy_is_slow_does_not_close_the_connection() {
    let begin = |stream| begin_call(stream, b"\x01\x09localhost");
    let cancelled =
        (0..2_000).flat_map(|i| [begin(2 * i + 1), frame(3, 0, 2 * i + 1, &[0, 0, 0, 8])].concat());
    assert_eq!(answer_after(cancelled.chain(begin(9_999)).collect(), 9_999).await, "ok\n");
    // As many as fit the window that a client has at first.
    let renewals = frame(0, 0, 1, &[0; 15]).repeat(4_000);
    assert_eq!(answer_after([begin(1), renewals, begin(3)].concat(), 3).await, "ok\n");
}

#[tokio::test]
async fn any_authority_is_served_also_from_the_table() {
    let calls = [begin_call(1, b"\x41\x0e#initially=[a]"), begin_call(3, b"\xbe")].concat();
    for stream in [1, 3] {
        assert_eq!(answer_after(calls.clone(), stream).await, "ok\n");
    }
}

#[test]
fn a_client_is_told_an_address_that_it_can_dial() {
    let url = |local: &str, has_tls, host: &str| {
        Connection { client: None, local: local.parse().unwrap(), has_tls, login: Arc::default() }
            .url(host.parse().ok().as_ref())
    };
    assert_eq!(url("10.0.0.1:1", true, "etcd.example:2379"), "https://etcd.example:2379");
    assert_eq!(url("[::ffff:10.0.0.1]:1", false, "____"), "http://10.0.0.1:1");
    assert_eq!(url("unix:/run/s.sock", false, "s.sock"), "unix:///run/s.sock");
}

#[tokio::test(start_paused = true)]
async fn an_outage_fails_readiness_but_only_a_stop_fails_liveness() {
    use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
    use tower_service::Service;

    let (ledger, health) = (crate::testing::Memory::new(), Health::default());
    let statuses = async || {
        let mut statuses = Vec::new();
        for path in ["/livez", "/health?exclude=NOSPACE&serializable=true", "/readyz", "/health"] {
            let request = Request::get(path).body(axum::body::Body::empty()).unwrap();
            statuses.push(health.clone().routes().call(request).await.unwrap().status().as_u16());
        }
        statuses
    };
    let mut grpc = HealthClient::new(health.clone().routes());
    let mut changes = grpc.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    let mut next = async || changes.message().await.unwrap().unwrap().status().as_str_name();
    assert_eq!((next().await, statuses().await), ("NOT_SERVING", vec![200, 200, 503, 503]));

    let store = ledger.store().await;
    health.report_on(store.clone());
    assert_eq!((next().await, statuses().await), ("SERVING", vec![200; 4]));
    ledger.switch(|switches| switches.no_quorum = true);
    assert_eq!((next().await, statuses().await), ("NOT_SERVING", vec![200, 200, 503, 503]));

    ledger.switch(|switches| switches.no_quorum = false);
    ledger.commit_unknown_payload();
    store.stopped().await;
    assert_eq!(statuses().await, [503; 4]);
}
