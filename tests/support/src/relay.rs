//! A TCP relay on loopback that can lose its connections as a firewall does: without a word.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;

/// What the relay does with a new connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Forward,
    /// Accepts it, and never answers.
    Swallow,
    Close,
}

pub struct Relay {
    pub address: SocketAddr,
    mode: watch::Sender<Mode>,
    accepted: Arc<AtomicUsize>,
    _runtime: Runtime,
}

impl Relay {
    pub fn start(listen: &str, to: &str) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind(listen)).unwrap();
        let (address, to) = (listener.local_addr().unwrap(), to.parse().unwrap());
        let (mode, accepted) = (watch::Sender::new(Mode::Forward), Arc::<AtomicUsize>::default());
        let (modes, count) = (mode.clone(), accepted.clone());
        runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let mut changes = modes.subscribe();
                let mode = *changes.borrow_and_update();
                tokio::spawn(carry(client, to, mode, changes));
                count.fetch_add(1, Ordering::SeqCst);
            }
        });
        Self { address, mode, accepted, _runtime: runtime }
    }

    /// Silences all open connections for good, and treats new ones as `mode` says.
    pub fn cut(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }

    pub fn accepted(&self) -> usize {
        self.accepted.load(Ordering::SeqCst)
    }
}

async fn carry(mut client: TcpStream, to: SocketAddr, mode: Mode, mut changes: watch::Receiver<Mode>) {
    match mode {
        Mode::Close => return,
        Mode::Swallow => {}
        Mode::Forward => {
            let Ok(mut server) = TcpStream::connect(to).await else { return };
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                _ = tokio::io::copy_bidirectional(&mut client, &mut server) => return,
            }
        }
    }
    std::future::pending().await
}
