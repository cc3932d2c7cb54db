//! Behaviour 42: a peer sends one byte at a time, opens streams endlessly, or never reads.

use crate::link::Dialler;
use crate::report::Report;
use quinn::VarInt;
use quorate_simulator::Random;
use quorate_types::ReplicaId;
use std::sync::Arc;
use std::time::Duration;

/// The duration of the attack on one connection.
const ATTACK_TIME: Duration = Duration::from_millis(1_500);
/// The pause between two bytes.
const BYTE_INTERVAL: Duration = Duration::from_millis(20);
/// The pause between two attack connections. During the pause, the Byzantine member's node can
/// connect to the peer as usual.
const PAUSE: Duration = Duration::from_secs(1);

/// Connects to `peer` repeatedly, and runs one attack on each connection.
pub(crate) async fn dial(dialler: Arc<Dialler>, peer: ReplicaId, mut random: Random, report: Arc<Report>) {
    loop {
        let abuse = async {
            match random.below(4) {
                0 => drip_preface(&dialler, peer, &report).await,
                1 => drip_frame(&dialler, peer, &report).await,
                2 => flood(&dialler, peer, &report).await,
                _ => never_read(&dialler, peer, &report).await,
            }
        };
        let _ = tokio::time::timeout(ATTACK_TIME, abuse).await;
        tokio::time::sleep(PAUSE).await;
    }
}

async fn drip_preface(dialler: &Dialler, peer: ReplicaId, report: &Report) -> Option<()> {
    let connection = dialler.connect(peer).await?;
    let (mut send, _receive) = connection.open_bi().await.ok()?;
    report.lied(42);
    for byte in dialler.preface() {
        send.write_all(&[*byte]).await.ok()?;
        tokio::time::sleep(BYTE_INTERVAL).await;
    }
    Some(())
}

/// Sends a frame of 64 KiB byte by byte.
async fn drip_frame(dialler: &Dialler, peer: ReplicaId, report: &Report) -> Option<()> {
    let (connection, _send, _receive) = dialler.exchange_prefaces(peer).await?;
    let mut stream = connection.open_uni().await.ok()?;
    report.lied(42);
    for byte in [0, 0, 1, 0, 0].into_iter().chain(std::iter::repeat(7)) {
        stream.write_all(&[byte]).await.ok()?;
        tokio::time::sleep(BYTE_INTERVAL).await;
    }
    Some(())
}

/// Opens and resets streams of all kinds, as fast as the peer allows.
async fn flood(dialler: &Dialler, peer: ReplicaId, report: &Report) -> Option<()> {
    let (connection, _send, _receive) = dialler.exchange_prefaces(peer).await?;
    report.lied(42);
    let one_way = async {
        while let Ok(mut stream) = connection.open_uni().await {
            let _ = stream.write_all(&[9]).await;
            let _ = stream.reset(VarInt::from_u32(1));
        }
    };
    let both_ways = async {
        while let Ok((mut stream, _receive)) = connection.open_bi().await {
            let _ = stream.write_all(&[9]).await;
            let _ = stream.reset(VarInt::from_u32(1));
        }
    };
    tokio::join!(one_way, both_ways);
    Some(())
}

/// Opens the three streams that an honest member would open, but never reads. The peer's outgoing
/// messages then pile up in its send buffers.
async fn never_read(dialler: &Dialler, peer: ReplicaId, report: &Report) -> Option<()> {
    let (connection, _send, _receive) = dialler.exchange_prefaces(peer).await?;
    let mut streams = Vec::new();
    for kind in 0..3 {
        let mut stream = connection.open_uni().await.ok()?;
        stream.write_all(&[kind]).await.ok()?;
        streams.push(stream);
    }
    report.lied(42);
    connection.closed().await;
    drop(streams);
    Some(())
}
