use super::*;
use std::time::{Duration, Instant};

/// A reused file still contains its old bytes, including values chosen by clients. In this test,
/// the old bytes look like the headers of many long frames. Recovery must still be fast.
#[test]
fn old_content_of_a_reused_file_does_not_slow_a_start() {
    let binding = FrameBinding::new(LedgerId([7; 32]), 9);
    let least = Position { file: 8, offset: 0 };
    let mut bytes = Vec::new();
    binding.write(0, least, b"written", &mut bytes);
    let end = bytes.len();
    let head = [&0x0008_0000_u32.to_be_bytes()[..], &[0; 8]].concat();
    bytes.extend(head.iter().cycle().take(2 << 20));
    let start = Instant::now();
    assert_eq!(binding.highest_mark_after(&bytes, end, least), None);
    // The scan must skip the fake frames in the old content. Hashing them all would take minutes.
    assert!(start.elapsed() < Duration::from_secs(10), "{:?}", start.elapsed());
    let mark = Position { file: 9, offset: end };
    binding.write(bytes.len(), mark, b"and synced", &mut bytes);
    assert_eq!(binding.highest_mark_after(&bytes, end, least), Some(mark));
}
