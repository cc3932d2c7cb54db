use super::*;
use axum::routing::get;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Sends a request, and returns everything that the server sends until it closes the connection.
async fn ask(address: std::net::SocketAddr, path: &str) -> String {
    let mut tcp = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
    tcp.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    tcp.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn a_full_node_answers_health_probes_and_refuses_others() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let app =
        Router::new().route("/livez", get(|| async { "ok" })).route("/v1/status", get(|| async { "{}" }));
    // Allow zero client connections, so that the server is full from the start.
    let server = tokio::spawn(serve(Limited::new(listener, 0), app, pending()));
    let live = ask(address, "/livez").await;
    assert!(live.starts_with("HTTP/1.1 200") && live.ends_with("ok"), "{live}");
    let refused = ask(address, "/v1/status").await;
    assert!(refused.starts_with("HTTP/1.1 503") && refused.contains("ask another node"), "{refused}");
    server.abort();
}

#[tokio::test]
async fn connections_close_when_the_server_ends() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let app = Router::new().route("/livez", get(|| async { "ok" }));
    let server = tokio::spawn(serve(Limited::new(listener, 1), app, pending()));
    let mut tcp = TcpStream::connect(address).await.unwrap();
    tcp.write_all(b"GET /livez HTTP/1.1\r\nHost: node\r\n\r\n").await.unwrap();
    let mut first = [0; 12];
    tcp.read_exact(&mut first).await.unwrap();
    assert_eq!(&first, b"HTTP/1.1 200");
    server.abort();
    // The client keeps its side open, so `read_to_end` returns only if the server closes the
    // connection.
    tcp.read_to_end(&mut Vec::new()).await.unwrap();
}
