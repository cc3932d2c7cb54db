//! Behaviour 41: a member sends wrong lengths. A list's declared length may exceed its frame,
//! exceed the available memory, or be negative when read as a signed integer. The declared length
//! of a frame or a connection preface may exceed the size limit, or exceed the number of bytes that
//! follow.

use crate::link::Dialler;
use crate::outgoing::FrameLie;
use crate::report::Report;
use quorate_codec::encode_message;
use quorate_simulator::Random;
use quorate_types::{Message, ReplicaId};
use std::sync::Arc;
use std::time::Duration;

/// Element counts that are too large for any list in a valid message.
const LENGTHS: [u64; 6] = [u64::MAX, 1 << 63, (1 << 63) - 1, 1 << 32, 1 << 29, 100_000];
/// Invalid lengths for a frame or preface: −1, `i32::MIN`, `i32::MAX` and 16 MiB.
const ANNOUNCED: [u32; 4] = [u32::MAX, 1 << 31, (1 << 31) - 1, 1 << 24];
/// Before each real message, the member may send extra frames that contain wrong lengths. This is
/// the probability that it does, in permille.
const CHANCE_PERMILLE: u64 = 100;
/// The pause between two connections.
const PAUSE: Duration = Duration::from_millis(300);

pub(crate) struct LyingLengths;

impl FrameLie for LyingLengths {
    fn way(&self) -> u16 {
        41
    }

    fn beside(&mut self, random: &mut Random, _message: &Message, honest: &[u8]) -> Vec<Vec<u8>> {
        if !random.permille(CHANCE_PERMILLE) {
            return Vec::new();
        }
        let length = random.pick(&LENGTHS).to_be_bytes();
        let mut requests = encode_message(&Message::Forward(Vec::new()));
        let place = requests.len() - length.len();
        requests[place..].copy_from_slice(&length);
        let mut frames = vec![requests];
        if honest.len() > length.len() {
            let mut anywhere = honest.to_vec();
            let place = random.index(honest.len() - length.len());
            anywhere[place..place + length.len()].copy_from_slice(&length);
            frames.push(anywhere);
        }
        frames
    }
}

/// Opens connections whose preface or frames announce a wrong length.
pub(crate) async fn dial(dialler: Arc<Dialler>, peer: ReplicaId, mut random: Random, report: Arc<Report>) {
    loop {
        let announced = random.pick(&ANNOUNCED).to_be_bytes();
        let lied = if random.permille(300) {
            in_preface(&dialler, peer, announced).await
        } else {
            in_frame(&dialler, peer, random.below(3), announced).await
        };
        if lied.is_some() {
            report.lied(41);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn in_preface(dialler: &Dialler, peer: ReplicaId, announced: [u8; 4]) -> Option<()> {
    let connection = dialler.connect(peer).await?;
    let (mut send, _receive) = connection.open_bi().await.ok()?;
    send.write_all(&[&announced[..], &dialler.preface()[4..]].concat()).await.ok()?;
    // Give the peer time to reject the invalid preface and close the connection.
    let _ = tokio::time::timeout(PAUSE, connection.closed()).await;
    Some(())
}

async fn in_frame(dialler: &Dialler, peer: ReplicaId, way: u64, announced: [u8; 4]) -> Option<()> {
    let (connection, _send, _receive) = dialler.exchange_prefaces(peer).await?;
    let mut stream = connection.open_uni().await.ok()?;
    let [kind, ..] = way.to_le_bytes();
    let body: &[u8] = match way {
        // Send less than announced, then close the stream.
        0 => &[kind, 0, 0, 1, 0, 7, 7, 7],
        _ => &[&[kind][..], &announced].concat(),
    };
    stream.write_all(body).await.ok()?;
    stream.finish().ok()?;
    let _ = tokio::time::timeout(PAUSE, connection.closed()).await;
    Some(())
}
