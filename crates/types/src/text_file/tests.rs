use super::*;

const TEXT: &str = "name = \"Jürgen 🦀\"\nport = 1\n";

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn a_text_reads_the_same_however_it_was_saved() {
    let windows = TEXT.replace('\n', "\r\n");
    let marked = format!("\u{feff}{TEXT}");
    for bytes in [
        TEXT.as_bytes().to_vec(),
        windows.as_bytes().to_vec(),
        marked.as_bytes().to_vec(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        utf16(&format!("\u{feff}{windows}"), u16::to_le_bytes),
    ] {
        assert_eq!(from_bytes(bytes.clone()).expect("text"), TEXT, "{bytes:?}");
    }
    assert_eq!(from_bytes(Vec::new()).expect("an empty file is text"), "");
    assert_eq!(from_bytes(b"a\rb\r".to_vec()).expect("text"), "a\rb\r", "only line ends change");
}

#[test]
fn a_file_that_is_no_text_is_refused_for_its_cause() {
    let why = |bytes: &[u8]| from_bytes(bytes.to_vec()).expect_err("refused").to_string();
    let windows_1252 = why(b"format = 1\r\nname = \"J\xfcrgen\"\r\n");
    assert!(windows_1252.contains("line 2") && windows_1252.contains("0xfc"), "{windows_1252}");
    assert!(why(&[0; 64]).contains("not a text file"));
    assert!(why(b"\x7fELF\x02\x01\x01\0\0").contains("not a text file"));
    assert!(why(b"\xff\xfea").contains("UTF-16"));
    assert!(why(b"a=1\0").contains("byte-order mark"));
    assert!(why(&utf16(TEXT, u16::to_le_bytes)).contains("byte-order mark"));
    for (most, told) in [(2 << 20, "2 MiB"), (64 << 10, "64 KiB"), (1_000, "1000 bytes")] {
        let large = read_from(io::repeat(b'a'), most).expect_err("endless").to_string();
        assert!(large.contains(&format!("more than {told},")), "{large}");
    }
}

#[test]
fn characters_that_rewrite_a_terminal_are_control_characters() {
    for character in ['\u{1b}', '\n', '\u{7f}', '\u{9b}', '\u{202e}', '\u{2066}', '\u{200f}', '\u{2028}'] {
        assert!(is_control(character), "{character:?}");
    }
    assert!(!"Zoë's Bank 🏦 銀行".chars().any(is_control));
}
