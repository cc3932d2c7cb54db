//! Behaviour 46: a client opens many connections and drops them. On each connection it sends
//! nothing, garbage, half an HTTP/2 preface, or a whole preface. It never reads the answer.

use crate::http2;
use crate::report::Report;
use quorate_simulator::Random;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The client leaves some connections open. When this many are open, it closes them all at once.
const KEPT: usize = 64;
/// The pause between two connections. Without a pause, the client would run out of ports.
const PAUSE: Duration = Duration::from_millis(2);

/// Opens connections until the process ends.
pub(crate) async fn storm(endpoint: String, mut random: Random, report: Arc<Report>) {
    let mut kept = Vec::new();
    loop {
        if let Ok(mut stream) = TcpStream::connect(&endpoint).await {
            report.lied(46);
            let preface = http2::connection_preface();
            let sent: &[u8] = match random.below(5) {
                0 | 1 => &[],
                2 => &preface[..preface.len() / 2],
                3 => &[0xff; 64],
                _ => &preface,
            };
            let _ = stream.write_all(sent).await;
            if random.permille(300) {
                kept.push(stream);
            } else {
                // Close with a TCP reset, so that the local port skips TIME_WAIT and is free at
                // once.
                let _ = stream.set_zero_linger();
            }
        }
        if kept.len() >= KEPT {
            for stream in kept.drain(..) {
                let _ = stream.set_zero_linger();
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
