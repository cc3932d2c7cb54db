//! Measures what a link has carried and lost lately.

use crate::congestion::times;
use crate::network::lock;
use quinn::Connection;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Mutex;
use std::time::{Duration, Instant};

const SECONDS: usize = 5;
const MILLION: u64 = 1_000_000;

/// What this node has sent to a peer in the last five seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Without the lost packets.
    pub bytes_per_second: u64,
    /// Lost packets in a million.
    pub loss_ppm: u32,
    /// The share of the time in which data waited for the link, in millionths.
    pub full_ppm: u32,
    /// The shortest of a packet, which waits in no queue of either node.
    pub round_trip: Option<Duration>,
}

/// Keeps `traffic` up to date.
pub(crate) async fn measure(connection: &Connection, traffic: &Mutex<Traffic>) -> Infallible {
    let ppm = |part: u64, all: u64| u32::try_from(part.min(all) * MILLION / all.max(1)).unwrap_or(0);
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let (start, mut samples) = (Instant::now(), VecDeque::new());
    loop {
        let quinn::ConnectionStats { udp_tx, path, .. } = connection.stats();
        let (full, round_trip) = times(connection);
        let (time, full) = (millis(start.elapsed()), millis(full));
        let now = [time, full, udp_tx.bytes, path.lost_bytes, path.sent_packets, path.lost_packets];
        samples.truncate(SECONDS);
        let before = *samples.back().unwrap_or(&now);
        samples.push_front(now);
        let [time, full, bytes, lost_bytes, packets, lost] =
            std::array::from_fn(|index| now[index].saturating_sub(before[index]));
        *lock(traffic) = Traffic {
            bytes_per_second: bytes.saturating_sub(lost_bytes) * 1_000 / time.max(1),
            loss_ppm: ppm(lost, packets),
            full_ppm: ppm(full, time),
            round_trip,
        };
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
