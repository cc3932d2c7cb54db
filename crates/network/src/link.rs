//! Serves one connection to a peer. Both ends first exchange prefaces, then each end opens three
//! streams.

use crate::network::{NetworkEvent, Shared, Stream, is_replaced};
use crate::preface::{MAX_BYTES, Preface};
use crate::socket::plain;
use crate::traffic::measure;
use bytes::Bytes;
use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use quorate_types::ReplicaId;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long the TLS handshake may take. The subsequent exchange of prefaces gets its own timeout of
/// the same length.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The close reason that a node sends to its peers when it shuts down.
pub(crate) const STOPPING: &[u8] = b"stopping";
/// Why a node closes the second of two connections that were opened from both sides.
pub(crate) const CONNECTED: &str = "the members are connected already";

/// Serves a connection until it ends, and returns why it ended. The reason is wrapped in `Ok` if
/// the two ends had exchanged prefaces, and in `Err` otherwise.
pub(crate) async fn serve(
    shared: Arc<Shared>,
    peer: ReplicaId,
    connection: Connection,
    dialled: bool,
) -> Result<String, String> {
    let exchanged =
        tokio::time::timeout(HANDSHAKE_TIMEOUT, exchange_prefaces(&shared, &connection, dialled)).await;
    let preface = match exchanged {
        Ok(Ok(preface)) => preface,
        Ok(Err(PrefaceError::Refused(reason))) => {
            connection.close(1u8.into(), reason.as_bytes());
            let address = plain(connection.remote_address());
            let _ = shared.events.send(NetworkEvent::Refused { address, reason: reason.clone() }).await;
            return Err(reason);
        }
        Ok(Err(PrefaceError::Broken(why))) => {
            report_replaced(&shared, peer, &connection).await;
            connection.close(1u8.into(), why.as_bytes());
            return Err(why);
        }
        Err(_) => {
            connection.close(1u8.into(), b"no preface in time");
            return Err("it sent no preface in time".to_owned());
        }
    };
    let competing = shared.replace_connection(peer, &connection)?;
    let up = NetworkEvent::PeerUp { peer, name: preface.name, version: preface.version };
    // Go on even if nobody listens: a link that is never removed would keep the socket open.
    let _ = shared.events.send(up).await;
    if let Some(addresses) = competing {
        let _ = shared.events.send(NetworkEvent::Rivals { peer, addresses: addresses.map(plain) }).await;
    }
    let why = run_streams(&shared, peer, &connection).await;
    report_replaced(&shared, peer, &connection).await;
    let closed = connection.close_reason();
    let stopped = matches!(&closed, Some(ConnectionError::ApplicationClosed(end)) if end.reason == STOPPING);
    // Prefer the connection's close reason, which is more informative than the error of a single
    // stream.
    let why = closed.map_or(why, |reason| reason.to_string());
    connection.close(0u8.into(), if shared.events.is_closed() { STOPPING } else { b"" });
    if shared.remove_connection(peer, &connection) {
        let _ = shared.events.send(NetworkEvent::PeerDown { peer, reason: why.clone(), stopped }).await;
    }
    Ok(why)
}

async fn report_replaced(shared: &Shared, peer: ReplicaId, connection: &Connection) {
    if connection.close_reason().is_some_and(|closed| is_replaced(&closed)) {
        let _ = shared.events.send(NetworkEvent::Replaced { peer }).await;
    }
}

/// Why the exchange of prefaces failed. The preface is the first thing that each side sends on a
/// new connection.
enum PrefaceError {
    /// This node refuses the peer's preface, for example because the preface names another ledger.
    Refused(String),
    /// The connection ended, or the bytes are not a preface.
    Broken(String),
}

/// Exchanges prefaces on a bidirectional stream, which the dialling side opens. The listening side
/// sends its own preface only after it has accepted the dialler's.
async fn exchange_prefaces(
    shared: &Shared,
    connection: &Connection,
    dialled: bool,
) -> Result<Preface, PrefaceError> {
    let own = &shared.preface;
    let text = |error: &dyn std::fmt::Display| PrefaceError::Broken(error.to_string());
    let (mut send, mut receive) = if dialled {
        connection.open_bi().await.map_err(|error| text(&error))?
    } else {
        connection.accept_bi().await.map_err(|error| text(&error))?
    };
    if dialled {
        send.write_all(&own.to_bytes()).await.map_err(|error| text(&error))?;
    }
    let mut length = [0; 4];
    receive.read_exact(&mut length).await.map_err(|error| text(&error))?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_BYTES {
        return Err(PrefaceError::Broken("its preface is too long".to_owned()));
    }
    let mut body = vec![0; length];
    receive.read_exact(&mut body).await.map_err(|error| text(&error))?;
    let preface = Preface::from_bytes(&body).map_err(|error| text(&error))?;
    // The callback may wait for a lock, which must not hold up the other links.
    let (refuses, version) = (shared.refuses.clone(), preface.version.clone());
    let outdated =
        tokio::task::spawn_blocking(move || refuses(&version)).await.map_err(|error| text(&error))?;
    if let Some(refusal) = preface.refusal(own).or(outdated) {
        return Err(PrefaceError::Refused(refusal));
    }
    if !dialled {
        send.write_all(&own.to_bytes()).await.map_err(|error| text(&error))?;
    }
    let _ = send.finish();
    Ok(preface)
}

/// Writes to this node's streams and reads from the peer's streams, until any stream ends. Returns
/// why that stream ended.
async fn run_streams(shared: &Arc<Shared>, peer: ReplicaId, connection: &Connection) -> String {
    let mut tasks = tokio::task::JoinSet::new();
    for stream in Stream::ALL {
        let (shared, connection) = (shared.clone(), connection.clone());
        tasks.spawn(async move {
            match connection.open_uni().await {
                Ok(send) => write(&shared, peer, stream, send).await,
                Err(error) => error.to_string(),
            }
        });
    }
    for _ in Stream::ALL {
        let (shared, connection) = (shared.clone(), connection.clone());
        tasks.spawn(async move {
            match connection.accept_uni().await {
                Ok(receive) => read(&shared, peer, receive).await,
                Err(error) => error.to_string(),
            }
        });
    }
    let mut closing = shared.closing.subscribe();
    let ended = tokio::select! {
        ended = tasks.join_next() => ended,
        never = measure(connection, &shared.peers[peer.index()].traffic) => match never {},
        // The endpoint does not close a connection that has a socket of its own.
        _ = closing.wait_for(|closing| *closing) => {
            connection.close(0u8.into(), STOPPING);
            None
        }
    };
    tasks.abort_all();
    ended.and_then(Result::ok).unwrap_or_else(|| "a stream ended".to_owned())
}

async fn write(shared: &Shared, peer: ReplicaId, stream: Stream, mut send: SendStream) -> String {
    let queue = &shared.peers[peer.index()].queues[stream as usize];
    // This fails only if the stream is closed, which the next write reports.
    let _ = send.set_priority(i32::from(stream == Stream::Votes));
    if let Err(error) = send.write_all(&[stream as u8]).await {
        return error.to_string();
    }
    while let Some(mut parts) = queue.gather().await {
        let bytes: usize = parts.iter().map(Bytes::len).sum();
        shared.peers[peer.index()].bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
        if let Err(error) = send.write_all_chunks(&mut parts).await {
            return error.to_string();
        }
    }
    "this node closed the connection".to_owned()
}

async fn read(shared: &Shared, peer: ReplicaId, mut receive: RecvStream) -> String {
    let mut kind = [0; 1];
    if let Err(error) = receive.read_exact(&mut kind).await {
        return error.to_string();
    }
    let Some(stream) = Stream::ALL.get(usize::from(kind[0])).copied() else {
        return format!("it opened a stream of the unknown kind {}", kind[0]);
    };
    loop {
        shared.peers[peer.index()].wait_for_pause().await;
        let mut length = [0; 4];
        if let Err(error) = receive.read_exact(&mut length).await {
            return error.to_string();
        }
        let length = u32::from_be_bytes(length) as usize;
        // M4: reject an oversized frame before reading it or allocating memory for it.
        if length > shared.caps[stream as usize] {
            return format!("it announced a frame of {length} bytes, which is too long");
        }
        let mut frame = vec![0; length];
        if let Err(error) = receive.read_exact(&mut frame).await {
            return error.to_string();
        }
        let counts = &shared.peers[peer.index()];
        counts.frames_in.fetch_add(1, Ordering::Relaxed);
        counts.bytes_in.fetch_add(length as u64 + 4, Ordering::Relaxed);
        // Stop reading while the node has too many unhandled frames from this peer. The peer's
        // flow-control window then fills, which slows the peer down.
        let Ok(permit) = counts.frame_permits.clone().acquire_owned().await else {
            return "stopping".to_owned();
        };
        let event = NetworkEvent::Frame { peer, stream, bytes: Bytes::from(frame), permit };
        if shared.events.send(event).await.is_err() {
            return "stopping".to_owned();
        }
    }
}
