use super::*;

fn binding() -> FrameBinding {
    FrameBinding::new(LedgerId([7; 32]), 9)
}

fn append(file: &mut Vec<u8>, payload: &[u8]) {
    binding().write(file.len(), Position::default(), payload, file);
}

#[test]
fn frames_inside_a_torn_frame_are_no_sign_of_damage() {
    // Each imitation is valid at the offset where it comes to lie.
    let mut imitations = vec![0; 12];
    (0..100).for_each(|_| append(&mut imitations, b"four"));
    let mut file = Vec::new();
    append(&mut file, &imitations[12..]);
    assert!(binding().read(&file, 12).is_some());
    for kept in 1..file.len() {
        assert!(!binding().frames_follow(&file[..kept], 0), "{kept} bytes");
    }
}

#[test]
fn a_frame_behind_a_damaged_one_is_found() {
    let mut file = Vec::new();
    append(&mut file, &[5; 100]);
    let size = file.len();
    append(&mut file, &[6; 100]);
    for bit in 0..8 * size {
        let mut damaged = file.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(binding().frames_follow(&damaged, 0), "bit {bit}");
        assert!(!binding().frames_follow(&damaged[..size], 0), "bit {bit}");
    }
    for byte in [0, 0xff] {
        file[..50].fill(byte);
        assert!(binding().frames_follow(&file, 0));
    }
}

/// To hash all these apparent frames would take minutes. Only a search that gives up says `true`.
#[test]
fn a_search_among_heads_of_long_frames_gives_up() {
    let head = [&(1_u32 << 20).to_be_bytes()[..], &[0; 8]].concat();
    let file: Vec<u8> = [0; 12].iter().chain(head.iter().cycle().take(4 << 20)).copied().collect();
    assert!(binding().frames_follow(&file, 0));
}
