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

fn long_frame(binding: FrameBinding, kind: Checksum) -> Vec<u8> {
    let (payload, mut frame) = (Vec::from_iter((0..=255).cycle().take(LONG_BYTES)), Vec::new());
    binding.writing(kind).write(0, Position::default(), &payload, &mut frame);
    frame
}

#[test]
fn both_checksums_of_a_long_frame_cover_every_bit_and_its_place() {
    for kind in [Checksum::Sha256, Checksum::Quick] {
        let frame = long_frame(binding(), kind);
        assert!(binding().read(&frame, 0).is_some() && binding().read_alone(&frame, 0).is_some());
        assert!(binding().read_first(&frame, 1).is_none());
        assert!(FrameBinding::new(LedgerId([7; 32]), 8).read(&frame, 0).is_none());
        assert!(FrameBinding::new(LedgerId([8; 32]), 9).read(&frame, 0).is_none());
        for bit in 0..8 * frame.len() {
            let mut damaged = frame.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(binding().read(&damaged, 0).is_none(), "{kind:?}: bit {bit}");
        }
    }
}

#[test]
fn only_a_quick_checksum_depends_on_the_salt() {
    let salted = binding().with_salt([1; 16]);
    assert_eq!(long_frame(salted, Checksum::Sha256), long_frame(binding(), Checksum::Sha256));
    let frame = long_frame(salted, Checksum::Quick);
    assert!(salted.read(&frame, 0).is_some() && binding().read(&frame, 0).is_none());
}
