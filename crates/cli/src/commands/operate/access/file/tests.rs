use super::*;
use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};

fn key(seed: u8) -> (PublicKey, String) {
    let key = Ed25519Signer::from_seed(&[seed; 32]).public_key();
    (key, public_key_to_text(&key))
}

/// Reads `text` with `options`. Fails with the whole message.
fn parsed(text: &str, options: &str) -> Result<List, String> {
    let ignore = options.split_once("--ignore ").into_iter().flat_map(|(_, names)| names.split(','));
    let ignore = ignore.map(|name| Column::parse(name).unwrap()).collect();
    let text = if mentions_key(text) { text.to_owned() } else { with_keys(text) };
    let source = Source::new("f".to_owned(), Some(0), Box::new(std::io::Cursor::new(text)));
    parse(source, &Form { heading: options == "--heading", ignore })
        .map_err(|failure| format!("{}\n{}", failure.sentence(), failure.texts().2.join("\n")))
}

fn names(text: &str) -> Vec<String> {
    let list = parsed(text, "").unwrap_or_else(|why| panic!("{text:?}: {why}"));
    list.clients.into_iter().map(|named| named.name).collect()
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
fn a_file_may_have_any_encoding_that_editors_write() {
    let (key, text) = key(1);
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!("\u{feff}name;key\r\nMüller;{text}\r\n");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.into_bytes(), utf16] {
        std::fs::write(file.path(), bytes).unwrap();
        assert_eq!(
            read(file.path(), &Form::default()).unwrap().clients,
            [NamedKey { name: "Müller".to_owned(), key }]
        );
    }
    std::fs::write(file.path(), b"M\xfcller;qpk1").unwrap();
    let plain = read(file.path(), &Form::default()).unwrap_err().text(false);
    assert!(plain.contains("CSV UTF-8") && !plain.contains(".xlsx"), "{plain}");
    std::fs::write(file.path(), b"PK\x03\x04\x14\0\x06\0[Content_Types].xml").unwrap();
    let workbook = read(file.path(), &Form::default()).unwrap_err().text(false);
    assert!(workbook.contains(".xlsx") && workbook.contains("CSV"), "{workbook}");
}

/// Replaces `K1`, `K2` and `K3` with keys.
fn with_keys(text: &str) -> String {
    (1..=3).fold(text.to_owned(), |text, seed| text.replace(&format!("K{seed}"), &key(seed).1))
}

/// Checks that `text` adds exactly "shop" with the first key and "till" with the second, whatever
/// its line ends are. Returns the notes.
fn adds_shop_and_till(text: &str, options: &str) -> String {
    let expected =
        [("shop", 1), ("till", 2)].map(|(name, seed)| NamedKey { name: name.to_owned(), key: key(seed).0 });
    let notes = ["\n", "\r\n", "\r"].map(|end| {
        let list = parsed(&text.replace('\n', end), options).unwrap_or_else(|why| panic!("{text:?}: {why}"));
        assert_eq!(list.clients, expected, "{text:?}");
        list.notes().join("; ")
    });
    assert!(notes.iter().all(|other| *other == notes[0]), "{notes:?}");
    notes[0].clone()
}

#[test]
fn a_line_that_is_commented_out_adds_nobody() {
    for line in [
        "# former,K3",
        "#former,K3",
        " \t\u{a0}\u{200b}# former,K3",
        "\u{feff}# former,K3",
        "ï»¿# former,K3",
        "// former,K3",
        "＃former,K3",
        "\"# former\",\"K3\"",
        "\"# former,K3\",,",
        "\"\"\"# former\"\"\",K3",
        "'# former,K3",
        ",,# former,K3",
        "#,former,K3",
        "#K3,former",
        "K3,# former",
        "# former;K3;5\" disks",
        "# former,K3,\"never closed",
        "# former,K3,\"two\nlines\"",
        "\"# former\"\tK3\tactive",
    ] {
        let notes = adds_shop_and_till(&format!("shop,K1\n{line}\ntill,K2\n"), "");
        assert_eq!(notes, "skipped a key that is commented out: line 2", "{line}");
        assert!(parsed(line, "").unwrap_err().contains("commented out"), "{line}");
    }
    let numbered = adds_shop_and_till("no,name,key\n1,shop,K1\n2,# former,K3\n3,till,K2", "--ignore no");
    assert!(numbered.contains("commented out: line 3"), "{numbered}");
    assert_eq!(names("\"shop #2\",K1\nC# team,K2"), ["shop #2", "C# team"]);
}

#[test]
fn titles_and_a_known_heading_are_passed_over() {
    for text in [
        "Client name,Client key\nshop,K1\ntill,K2",
        "Our clients,,\n,,\n\"Checked\nby Ann\",,\nName,Key (qpk1...),Remark\nshop,K1,\n,,\ntill,K2,\n\u{1a}",
        "Clients, as of March\nname;key\nshop;K1\nname;key\ntill;K2",
        "\"sep=|\"\nshop|K1\ntill|K2",
        "sep=,,\nshop,K1\ntill,K2",
        "Client,Public key,Status\nshop,K1,Active\ntill,K2,",
        ";;\n;name;key\n;shop;K1\n;till;K2",
        "shop\u{a0},\u{200b}K1\u{a0}\n\"till\", K2",
    ] {
        adds_shop_and_till(text, "");
    }
    assert_eq!(
        adds_shop_and_till("Clients\nname,key\n# ours\nshop,K1\ntill,K2", ""),
        "skipped a title or headings: lines 1, 2; skipped a comment: line 3"
    );
}

#[test]
fn any_other_list_names_the_option_that_settles_it() {
    for (text, option) in [
        ("Asiakas,Tunnus\nshop,K1\ntill,K2", "--heading"),
        ("Our clients\nshop,K1\ntill,K2", "--heading"),
        ("sep=;\nBemerkung;Öffentlicher Schlüssel;Name\nalt, gut;K1;shop\n;K2;till", "--ignore Bemerkung"),
        ("name,key,role,note\nshop,K1,reader,x\ntill,K2", "--ignore role,note"),
        ("name,key,revoked\nshop,K1,\ntill,K2,no", "--ignore revoked"),
        ("name,key,status\nshop,K1,gesperrt\ntill,K2,active", "--ignore status"),
        ("name,key,before\nshop,K1,K3\ntill,K2,", "--ignore before"),
        ("shop,K1,frozen foods\ntill,K2,\"first line\n# second line\"", "--ignore 3"),
        ("shop;K1;before,K3\ntill;K2", "--ignore 3"),
        ("1,shop,K1\n2,till,K2", "--ignore 1"),
    ] {
        let refusal = parsed(text, "").unwrap_err();
        assert!(refusal.contains(&format!("pass {option}")), "{text:?}: {refusal}");
        adds_shop_and_till(text, option);
    }
    adds_shop_and_till("备注\t公钥\t名称\nx\tK1\tshop\n\tK2\ttill", "--ignore 备注");
    adds_shop_and_till("1,K1,shop\n2,K2,till", "--ignore 1");
}

#[test]
fn the_output_of_client_list_adds_only_its_active_clients() {
    for state in [
        "frozen since block 7",
        "removed in block 7",
        "replaced in block 7 or earlier, ends 2026-01-01T00:00:00Z",
    ] {
        for (text, options) in [
            (format!("NAME\tKEY\tSTATE\nshop\tK1\tactive\nformer\tK3\t{state}\ntill\tK2\tactive\n"), ""),
            (format!("NAME,KEY,STATE\nshop,K1,active\nformer,K3,\"{state}\"\ntill,K2,active\n"), ""),
            ("\nshop,K1,ours\nformer,K3,Revoked\ntill,K2".to_owned(), "--ignore 3"),
            ("\nshop,K1\nformer,K3,# removed in May\ntill,K2".to_owned(), ""),
        ] {
            let notes = adds_shop_and_till(&text, options);
            assert!(notes.ends_with("frozen, removed or replaced: line 3"), "{text:?}: {notes}");
        }
    }
}

#[test]
fn a_row_in_doubt_is_refused() {
    let (long, wrong) =
        (format!("{},K1", "x".repeat(65)), format!("shop,{}", key(1).1.replace("qpk1", "qpk1q")));
    for (text, start, why) in [
        ("", "f names no client", "no line with a key"),
        ("name,key\n", "f names no client", "no line with a key"),
        ("shop,K1\n\nshop2,K1", "line 3 ", "line 1 has the same key"),
        (&wrong[..], "line 1 ", "qpk1q"),
        ("K1", "line 1 ", "name of the client is missing"),
        (&long[..], "line 1 ", "more than 64 bytes"),
        ("a\u{202e}b,K1", "line 1 ", "hide or reorder"),
        ("shop,K1\n; former,K3", "line 2 ", "comment"),
        ("shop;K1\n;former;K3", "line 2 ", "no public key in column 2"),
        ("-- former,K3", "line 1 ", "comment"),
        ("?# former,K3", "line 1 ", "comment"),
        ("REM former,K3", "line 1 ", "comment"),
        ("> former,K3", "line 1 ", "comment"),
        ("/*\nformer,K3\n*/", "line 3 ", "no public key"),
        ("# old,K1,\"a\nformer,K3\n\"", "line 1 ", "enclose a later line"),
        ("shop,#K1", "line 1 ", "no column of its own"),
        ("shop,K1\nformer,K3 # revoked", "line 2 ", "no public key"),
        ("shop,K1\nFormer clients\nformer,K3", "line 2 ", "no public key"),
        ("name,key\nshop,\ntill,K2", "line 2 ", "no public key"),
        ("shop,pending\ntill,K2", "line 1 ", "no public key"),
        ("Signed by,K3\nname,key\nshop,K1", "line 2 ", "no public key"),
        ("Exported by K3\nshop,K1", "line 1 ", "no column of its own"),
        ("{\"name\":\"former\",\"key\":\"K3\",\"state\":\"frozen\"}", "line 1 ", "no column of its own"),
        ("shop,K1,K2", "f has more", "column 3"),
        ("name,key,remark\nshop,,K1", "line 2 ", "no public key in column 2"),
        ("name,key\nAcme, Inc,K1", "line 2 ", "in quotes"),
        ("name,key\n,K1", "line 2 ", "the name is empty"),
        ("key,name\nK1,Bolt, Inc.", "line 2 ", "3 cells, but the table has 2"),
        ("key,port,name,note\nK1,shop,ours", "line 2 ", "3 cells"),
        ("K1, \"shop\"", "line 1 ", "may not belong to the name"),
        ("shop,K1\ntill,K2,\"open\n\"kiosk\",K3", "line 2 ", "quote is not closed"),
    ] {
        let refusal = parsed(text, "").unwrap_err();
        assert!(refusal.starts_with(start) && refusal.contains(why), "{text:?}: {refusal}");
    }
}
