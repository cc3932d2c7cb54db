//! Values with which clients imitate a replica's own files and messages. A client knows the ledger's
//! id, the formats, and about how many files a replica has written. So it computes every checksum
//! correctly. It does not know the salt of the log, and it must guess where its value will lie.

use crate::cluster::Cluster;
use quorate_codec::{encode, encode_message, encode_record};
use quorate_crypto::{sha256, sha256_of};
use quorate_storage::blocks::Entry;
use quorate_storage::{Disk, SimulatedDisk, StoredBlock};
use quorate_types::{Epoch, LedgerId, Message, Notice, Record, Reservation, Seq, View};

/// The least size of a value.
const VALUE_BYTES: usize = 2_000;
/// The size of a value that needs a simulated segment of its own. Such a value lies near the
/// beginning of its file, so a client can try every likely offset.
const LARGE_BYTES: usize = 14_000;

/// Draws a value that imitates the log, the block files, the transfer file or a peer's messages.
pub(crate) fn imitation(cluster: &mut Cluster) -> Vec<u8> {
    let ledger = *cluster.members().ledger();
    let victim = cluster.random.index(usize::from(cluster.members().count()));
    let disks = &cluster.nodes[victim].disks;
    let (segment, block_file) = (newest(&disks.log, ".log"), newest(&disks.blocks, ".blk"));
    let process = cluster.nodes[victim].process.as_ref();
    let block: Option<StoredBlock> =
        process.and_then(|process| process.blocks.block(process.blocks.tip()).ok().flatten());
    let random = &mut cluster.random;
    // The log reuses a file a few segments later.
    let reused = segment + random.between(1, 6);
    let anywhere = (random.index(LARGE_BYTES), VALUE_BYTES);
    let marked = |offset: usize| reused << 36 | offset as u64;
    let message = encode_message(&Message::Notice(Notice::Pruned { first: Seq::new(u64::MAX) }));
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    match random.below(8) {
        0 | 1 => frames((ledger, reused), (0, LARGE_BYTES), &[], marked),
        2 => frames((ledger, reused), anywhere, &[], marked),
        3 => {
            let reserved = Reservation { epoch: Epoch::ZERO, view: View::ZERO, up_to: Seq::new(u64::MAX) };
            frames((ledger, reused), anywhere, &encode_record(&Record::Reserved(reserved)), marked)
        }
        4 => {
            // The next block, without transactions.
            let entry = block.map(|mut stored| {
                stored.block.header.height = stored.block.header.height.next();
                (stored.block.batch, stored.results) = (None, Vec::new());
                Entry::Block(stored)
            });
            frames((ledger, block_file), anywhere, &entry.as_ref().map_or(vec![1], encode), |_| 0)
        }
        5 => repeated(&[&4_096_u32.to_be_bytes()[..], &random.pick(&[0, marked(1)]).to_be_bytes()].concat()),
        6 => {
            let rest = [&[0; 8][..], &message].concat();
            repeated(&[&length[..], &sha256(&rest).0[..8], &rest].concat())
        }
        _ => repeated(&[&length[..], &message].concat()),
    }
}

/// The highest number of a file with `suffix` on `disk`.
fn newest(disk: &SimulatedDisk, suffix: &str) -> u64 {
    let names = disk.list().unwrap_or_default();
    names.iter().filter_map(|name| name.strip_suffix(suffix)?.parse().ok()).max().unwrap_or(1)
}

fn repeated(bytes: &[u8]) -> Vec<u8> {
    bytes.repeat(VALUE_BYTES.div_ceil(bytes.len()))
}

/// At least `size` bytes of frames of `file`, with `payload`. Each frame is valid for another guess
/// at the value's offset, from `first` on. `mark` gives the mark of the frame at an offset.
fn frames(
    (ledger, file): (LedgerId, u64),
    (first, size): (usize, usize),
    payload: &[u8],
    mark: impl Fn(usize) -> u64,
) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes();
    let mut value = Vec::new();
    let mut guess = first;
    while value.len() < size {
        let offset = guess + value.len();
        guess += 1;
        let head = [&length[..], &mark(offset).to_be_bytes()].concat();
        let place = [file.to_be_bytes(), (offset as u64).to_be_bytes()].concat();
        let checksum = sha256_of(&[&b"quorate/frame/v1\0"[..], &ledger.0, &place, &head, payload]);
        value.extend([&head[..], payload, &checksum.0[..16]].concat());
    }
    value
}
