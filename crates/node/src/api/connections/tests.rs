use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

async fn listener() -> (TcpListener, std::net::SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// The node closes the connection of a client that sends nothing or only a single byte.
#[tokio::test]
async fn a_silent_connection_is_closed_and_makes_room() {
    for first_bytes in [&b""[..], b"P"] {
        let (listener, address) = listener().await;
        let mut limited = Limited { silence_limit: Duration::from_millis(300), ..Limited::new(listener, 1) };
        let mut silent = TcpStream::connect(address).await.unwrap();
        silent.write_all(first_bytes).await.unwrap();
        let mut first = limited.accept().await;
        assert!(!first.only_probes);
        let error = first.read_to_end(&mut Vec::new()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        drop(first);
        let _other = TcpStream::connect(address).await.unwrap();
        assert!(!limited.accept().await.only_probes);
    }
}

/// An orchestrator kills a node that does not answer health probes. The node must therefore answer
/// probes even when clients have reached the connection limit.
#[tokio::test]
async fn probes_get_places_when_all_others_are_taken() {
    let (listener, address) = listener().await;
    let mut limited = Limited::new(listener, 1);
    let _clients = [TcpStream::connect(address).await.unwrap(), TcpStream::connect(address).await.unwrap()];
    let first = limited.accept().await;
    let second = limited.accept().await;
    assert_eq!((first.only_probes, second.only_probes), (false, true));
    drop(first);
    let _third = TcpStream::connect(address).await.unwrap();
    assert!(!limited.accept().await.only_probes, "the first client has gone");
}

#[tokio::test]
async fn the_system_notices_clients_that_vanish() {
    let (listener, address) = listener().await;
    let _client = TcpStream::connect(address).await.unwrap();
    let (tcp, _) = listener.accept().await.unwrap();
    set_options(&tcp);
    let socket = SockRef::from(&tcp);
    assert!(socket.keepalive().unwrap() && tcp.nodelay().unwrap());
    assert_eq!(socket.tcp_keepalive_time().unwrap(), KEEP_ALIVE_IDLE);
}
