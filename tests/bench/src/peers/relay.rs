//! Gives the TCP connections between the nodes of etcd and CometBFT a delay and a rate. Unlike the
//! testnet's links, a relay has neither loss nor slow start, which favours those systems.

use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// The relay stops reading while it has more queued than it sends in this time.
const QUEUE: Duration = Duration::from_millis(100);
const CHUNK_BYTES: usize = 16 * 1024;

/// One direction of every link between two nodes. The default is plain loopback.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Path {
    pub(super) delay: Duration,
    /// Bytes per second, or 0 for no limit.
    pub(super) rate: u64,
}

impl Path {
    /// The address at which others reach `target`. A relay lives as long as the current runtime.
    pub(super) fn to(self, target: SocketAddr) -> Result<SocketAddr, String> {
        if self == Self::default() {
            return Ok(target);
        }
        // Another address than the nodes', whose ports are chosen but not yet bound.
        let bound = std::net::TcpListener::bind("127.0.0.2:0").and_then(|listener| {
            listener.set_nonblocking(true)?;
            Ok((listener.local_addr()?, TcpListener::from_std(listener)?))
        });
        let (address, listener) = bound.map_err(|why| format!("a relay: {why}"))?;
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let Ok(far) = TcpStream::connect(target).await else { continue };
                let _ = (near.set_nodelay(true), far.set_nodelay(true));
                let (near, far) = (near.into_split(), far.into_split());
                tokio::spawn(self.carry(near.0, far.1));
                tokio::spawn(self.carry(far.0, near.1));
            }
        });
        Ok(address)
    }

    async fn carry(self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
        let (chunks, mut under_way) = mpsc::channel::<(Instant, Vec<u8>)>(4_096);
        tokio::spawn(async move {
            while let Some((due, chunk)) = under_way.recv().await {
                sleep_until(due).await;
                to.write_all(&chunk).await.ok()?;
            }
            Some(())
        });
        let (mut buffer, mut sent) = (vec![0; CHUNK_BYTES], Instant::now());
        while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
            let seconds = if self.rate == 0 { 0.0 } else { bytes as f64 / self.rate as f64 };
            sent = sent.max(Instant::now()) + Duration::from_secs_f64(seconds);
            if chunks.send((sent + self.delay, buffer[..bytes].to_vec())).await.is_err() {
                return;
            }
            sleep_until(sent - QUEUE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bytes_arrive_whole_after_the_delay_and_their_time_on_the_link() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let path = Path { delay: Duration::from_millis(100), rate: 250_000 };
        let mut near = TcpStream::connect(path.to(listener.local_addr().unwrap()).unwrap()).await.unwrap();
        let (start, bytes) = (Instant::now(), Vec::from_iter((0..=250).cycle().take(50_000)));
        near.write_all(&bytes).await.unwrap();
        drop(near);
        let mut arrived = Vec::new();
        listener.accept().await.unwrap().0.read_to_end(&mut arrived).await.unwrap();
        assert!(arrived == bytes && start.elapsed() >= Duration::from_millis(299));
    }
}
