use super::*;
use proptest::prelude::*;

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    [&u32::try_from(payload.len()).unwrap().to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
}

fn plain(text: &[u8]) -> Vec<u8> {
    [&plain_length(text.len()).unwrap(), text].concat()
}

fn passed(bytes: &[u8], piece: usize) -> Vec<u8> {
    let mut frames = Frames::default();
    bytes.chunks(piece).for_each(|chunk| frames.feed(chunk));
    frames.ready.to_vec()
}

#[test]
fn huffman_codes_are_read_as_in_the_rfc() {
    for (coded, text) in [
        ("f1e3c2e5f23a6ba0ab90f4ff", "www.example.com"),
        ("d07abe941054d444a8200595040b8166e082a62d1bff", "Mon, 21 Oct 2013 20:13:21 GMT"),
        // A backslash, an é and a line feed between two letters.
        ("1ffff0fffe3fffeefffffff91f", "a\0\0\0\0b"),
    ] {
        assert_eq!(
            Literal { is_coded: true, bytes: &hex::decode(coded).unwrap() }.text().unwrap(),
            text.as_bytes()
        );
    }
}

#[test]
fn only_an_odd_authority_changes_however_it_is_written() {
    let long = [b'/'; 300];
    let names = [vec![0x41], vec![0x01], [vec![0x40], plain(b":authority")].concat()];
    for (value, after) in [
        (plain(b"localhost:2379"), plain(b"localhost:2379")),
        (plain(b"#initially=[a]"), plain(&[FILLER; 14])),
        (plain(b"tmp%2Fsocket"), plain(&[FILLER; 12])),
        (plain(&long), plain(&[FILLER; 300])),
        // "/a" in the Huffman code.
        (vec![0x82, 0x60, 0x7f], plain(b"__")),
    ] {
        for name in &names {
            let connection = |value: &[u8]| {
                // A new size of the table, a reference, and a path.
                let block =
                    [&[0x3f, 0xe1, 0x1f, 0x83, 0x44][..], &plain(b"/a/b"), name, value, &[0x86]].concat();
                let padded = [&[2, 0, 0, 0, 0, 9][..], &block, &[0, 0]].concat();
                let data = frame(0, 0, &frame(HEADERS, 4, &[&[0x41][..], &plain(b"/data")].concat()));
                let frames =
                    [frame(4, 0, &[]), frame(HEADERS, 4, &block), data, frame(HEADERS, 0x2c, &padded)];
                [PREFACE, &frames.concat()].concat()
            };
            for piece in [1, 5, 10_000] {
                assert_eq!(passed(&connection(&value), piece), connection(&after), "{value:?} {name:?}");
            }
        }
    }
}

#[test]
fn a_short_request_of_http_1_is_not_held_back() {
    assert_eq!(passed(b"PUT / HTTP/1.0\n\n", 1), b"PUT / HTTP/1.0\n\n");
}

proptest! {
    #[test]
    fn any_headers_stay_one_frame(flags: u8, payload: Vec<u8>, begins_well: bool, piece in 1..40_usize) {
        let payload = [&[0x41][..usize::from(begins_well)], &payload].concat();
        let last = frame(6, 0, b"12345678");
        let out = passed(&[PREFACE, &frame(HEADERS, flags, &payload), &last].concat(), piece);
        let frames = &out[PREFACE.len()..];
        prop_assert_eq!(&frames[HEAD + length(frames)..], last);
    }
}
