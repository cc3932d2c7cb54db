use super::*;
use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};

fn key(seed: u8) -> (PublicKey, String) {
    let key = Ed25519Signer::from_seed(&[seed; 32]).public_key();
    (key, public_key_to_text(&key))
}

fn names(text: &str) -> Vec<String> {
    parse(text)
        .unwrap_or_else(|why| panic!("{text:?}: {why:?}"))
        .into_iter()
        .map(|named| named.name)
        .collect()
}

#[test]
fn lines_are_read_as_spreadsheets_and_people_write_them() {
    let (one, two) = (key(1).1, key(2).1);
    for (text, expected) in [
        (format!("shop,{one}\n\ntill,{two}"), ["shop", "till"]),
        (format!("Name;Key\nshop;{one}\ntill;{two}\n;\n"), ["shop", "till"]),
        (format!("\"public key\",client\n{one},shop\n{two},till\n"), ["shop", "till"]),
        (format!("\"shop, left\";\"{one}\"\nshop, right;{two}"), ["shop, left", "shop, right"]),
        (format!("\"the \"\"shop\"\"\",{one}\nb;c,{two}"), ["the \"shop\"", "b;c"]),
        (format!(" till 3 \t {one} \nGr\u{fc}\u{df}e\t{two}\t\t"), ["till 3", "Gr\u{fc}\u{df}e"]),
        (format!("shop,{}\nkey,{two}", one.to_uppercase()), ["shop", "key"]),
    ] {
        assert_eq!(names(&text), expected, "{text}");
    }
}

#[test]
fn a_bad_line_is_named_with_its_cause() {
    let one = key(1).1;
    let wrong = one.replace("qpk1", "qpk1q");
    for (text, line, why) in [
        (String::new(), 0, "no line with a key"),
        ("name,key\n".to_owned(), 0, "no line with a key"),
        (format!("shop,{one}\n\nshop2,{one}"), 3, "line 1 has the same key"),
        (format!("shop,{one}\ntill"), 2, "no public key"),
        (format!("shop,{wrong}"), 1, "qpk1q"),
        (one.clone(), 1, "name of the client is missing"),
        (format!(",{one}"), 1, "the name is empty"),
        (format!("shop,a@b.example,{one}"), 1, "3 columns"),
        (format!("{},{one}", "x".repeat(65)), 1, "more than 64 bytes"),
        (format!("a\u{202e}b,{one}"), 1, "hide or reorder"),
    ] {
        let (found, found_why) = parse(&text).unwrap_err();
        assert_eq!(found, line, "{text:?}: {found_why}");
        assert!(found_why.contains(why), "{text:?}: {found_why}");
    }
}

#[test]
fn a_file_may_have_any_encoding_that_editors_write() {
    let (key, text) = key(1);
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!("\u{feff}name;key\r\nMüller;{text}\r\n");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.into_bytes(), utf16] {
        std::fs::write(file.path(), bytes).unwrap();
        assert_eq!(read(file.path()).unwrap(), [NamedKey { name: "Müller".to_owned(), key }]);
    }
    std::fs::write(file.path(), b"M\xfcller;qpk1").unwrap();
    assert!(read(file.path()).unwrap_err().sentence().contains("UTF-8"));
}
