use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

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
    tokio::spawn(accept(UnixListener::bind(&path).unwrap(), Router::new().route("/{mib}", zeros), 20 * MIB));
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
