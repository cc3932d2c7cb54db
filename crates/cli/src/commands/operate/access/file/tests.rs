use super::*;
use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};

fn key(seed: u8) -> (PublicKey, String) {
    let key = Ed25519Signer::from_seed(&[seed; 32]).public_key();
    (key, public_key_to_text(&key))
}

fn names(text: &str) -> Vec<String> {
    parse(text)
        .unwrap_or_else(|why| panic!("{text:?}: {why:?}"))
        .clients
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
        assert_eq!(read(file.path()).unwrap().clients, [NamedKey { name: "Müller".to_owned(), key }]);
    }
    std::fs::write(file.path(), b"M\xfcller;qpk1").unwrap();
    let plain = read(file.path()).unwrap_err().text(false);
    assert!(plain.contains("CSV UTF-8") && plain.contains("iconv") && !plain.contains(".xlsx"), "{plain}");
    std::fs::write(file.path(), b"PK\x03\x04\x14\0\x06\0[Content_Types].xml").unwrap();
    let workbook = read(file.path()).unwrap_err().text(false);
    assert!(workbook.contains(".xlsx") && workbook.contains("CSV"), "{workbook}");
}

/// Replaces `K1`, `K2` and `K3` with keys.
fn with_keys(text: &str) -> String {
    (1..=3).fold(text.to_owned(), |text, seed| text.replace(&format!("K{seed}"), &key(seed).1))
}

/// Checks that `text` adds exactly "shop" with the first key and "till" with the second, whatever
/// its line ends are. Returns the notes.
fn adds_shop_and_till(text: &str) -> String {
    let expected =
        [("shop", 1), ("till", 2)].map(|(name, seed)| NamedKey { name: name.to_owned(), key: key(seed).0 });
    let notes = ["\n", "\r\n", "\r"].map(|end| {
        let list =
            parse(&with_keys(&text.replace('\n', end))).unwrap_or_else(|why| panic!("{text:?}: {why:?}"));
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
        let notes = adds_shop_and_till(&format!("shop,K1\n{line}\ntill,K2\n"));
        assert_eq!(notes, "skipped a key that is commented out: line 2", "{line}");
        assert!(parse(&with_keys(line)).unwrap_err().1.contains("commented out"), "{line}");
    }
    let numbered = adds_shop_and_till("no,name,key\n1,shop,K1\n2,# former,K3\n3,till,K2");
    assert!(numbered.contains("commented out: line 3"), "{numbered}");
    assert_eq!(names(&with_keys("\"shop #2\",K1\nC# team,K2 # ours")), ["shop #2", "C# team"]);
}

#[test]
fn titles_headings_and_remarks_are_passed_over() {
    for text in [
        "Client name,Client key\nshop,K1\ntill,K2",
        "Clients, as of March\nshop,K1,ours\ntill,K2",
        "Our clients,,\n,,\n\"Checked\nby Ann\",,\nName,Key (qpk1...),Remark\nshop,K1,\n,,\ntill,K2,\"a, b\"\n\u{1a}",
        "sep=;\nBemerkung;Öffentlicher Schlüssel;Name\nalt, gut;K1;shop\n;K2;till",
        "\"sep=|\"\nshop|K1\ntill|K2",
        "sep=,,\nshop,K1\ntill,K2",
        "备注\t公钥\t名称\nx\tK1\tshop\n\tK2\ttill",
        "Asiakas,Tunnus\nshop,K1\ntill,K2",
        "Contact name,Customer,Public key,Status\nAnn,shop,K1,Active\nBob,till,K2,",
        "Owner,Service name,Public key (Ed25519),Key expires\nAnn,shop,K1,2027\nBob,till,K2,2028",
        "name,key,active,revoked\nshop,K1,x,\ntill,K2,1,no",
        "shop,K1,frozen foods\ntill,K2,replaced the old one",
        "#,Name,Key\n1,shop,K1\n2,till,K2",
        "# remark,name,key\nx,shop,K1\ny,till,K2",
        ";;\n;name;key\n;shop;K1\n;till;K2",
        "name,ticket,key\nshop,#12,K1\nname,ticket,key\ntill,,K2",
        "shop,K1,\"first line\n# second line\"\ntill,K2,# new",
        "shop\u{a0},\u{200b}K1\u{a0}\n\"till\" , \"K2\"",
    ] {
        let notes = adds_shop_and_till(text);
        assert!(!notes.contains("key"), "{text:?}: {notes}");
    }
    assert_eq!(
        adds_shop_and_till("Clients\nname,key\n# ours\nshop,K1\ntill,K2"),
        "skipped a title or headings: lines 1, 2; skipped a comment: line 3"
    );
    assert!(adds_shop_and_till("name,key,role,note\nshop,K1,reader,x\ntill,K2").ends_with("no effect: role"));
}

#[test]
fn a_key_in_a_remark_is_reported_and_not_added() {
    for (text, line) in [
        ("shop,K1,replaces K3\ntill,K2", 1),
        ("shop;K1;before,K3\ntill;K2", 1),
        ("shop,K1 # before: K3\ntill,K2", 1),
        ("notes,name,key\n\"a\nb\",shop,K1\nK3,till,K2", 4),
        ("shop,K1,\"before:\nformer,K3\n\"\ntill,K2", 1),
    ] {
        let notes = adds_shop_and_till(text);
        assert!(notes.ends_with(&format!("a further key in a remark: line {line}")), "{text:?}: {notes}");
    }
}

#[test]
fn the_output_of_client_list_adds_only_its_active_clients() {
    for state in [
        "frozen since block 7",
        "removed in block 7",
        "replaced in block 7 or earlier, ends 2026-01-01T00:00:00Z",
    ] {
        for text in [
            format!("NAME\tKEY\tSTATE\nshop\tK1\tactive\nformer\tK3\t{state}\ntill\tK2\tactive\n"),
            format!(
                " NAME    KEY   STATE \n shop    K1  active \n \"a, b\"  K3  {state} \n till    K2  active\n"
            ),
            format!("NAME,KEY,STATE\nshop,K1,active\nformer,K3,\"{state}\"\ntill,K2,active\n"),
            "\nshop,K1\nformer,K3,Revoked\ntill,K2".to_owned(),
            "\nshop,K1\nformer,K3 # revoked\ntill,K2".to_owned(),
            "\nshop,K1\nformer,K3,# removed in May\ntill,K2".to_owned(),
        ] {
            let notes = adds_shop_and_till(&text);
            assert!(notes.ends_with("frozen, removed or replaced: line 3"), "{text:?}: {notes}");
        }
    }
    let name = "the \"shop\" \\ 2";
    assert_eq!(names(&with_keys(&format!("{}\tK1\tactive", word(name)))), [name]);
}

#[test]
fn a_row_in_doubt_is_refused() {
    for (text, line, why) in [
        ("shop,K1\n; former,K3", 2, "comment"),
        ("shop;K1\n;former;K3", 2, "comment"),
        ("name;key\n;former;K3", 2, "not in the column"),
        ("-- former,K3", 1, "comment"),
        ("?# former,K3", 1, "comment"),
        ("sep=|\n,# former|K3", 2, "comment"),
        ("REM former,K3", 1, "comment"),
        ("no,remark,name,key\n2,# old,former,K3", 2, "comment"),
        ("/*\nformer,K3\n*/", 1, "comment"),
        ("# old,K1,\"a\nformer,K3\n\"", 1, "enclose a later line"),
        ("shop,#K1", 1, "no column of its own"),
        ("shop,K1\nFormer clients\nformer,K3", 2, "no public key"),
        ("name,key\nshop,\ntill,K2", 2, "no public key"),
        ("shop,0123456789abcdef0123456789abcdef0123456789abcdef\ntill,K2", 1, "no public key"),
        ("Signed by,K3\nname,key\nshop,K1", 2, "no public key"),
        ("Exported by K3\nshop,K1", 1, "no column of its own"),
        ("{\"name\":\"former\",\"key\":\"K3\",\"state\":\"frozen\"}", 1, "no column of its own"),
        ("shop,K1,K2", 1, "several of its columns"),
        ("name,key,new key\nshop,K1,K2", 2, "could each hold the key"),
        ("name,old key,new key\nshop,K1,", 2, "could each hold the key"),
        ("name,key,remark\nshop,,K1", 2, "not in the column"),
        ("name,key,remark\nshop,,was K1", 2, "no column of its own"),
        ("name,key\nAcme, Inc,K1", 2, "in quotes"),
        ("name,key,remark\n,K1,ours", 2, "the name is empty"),
        (",K1,ours", 1, "no heading says"),
        ("1,K1,shop", 1, "no heading says"),
        ("Huomautus,Tunnus,Asiakas\nours,K1,shop", 2, "could each hold the name"),
        ("shop,K1,ours\n,till,K2", 2, "other columns than those of line 1"),
        ("name,key,status\nshop,K1,gesperrt", 2, "says gesperrt"),
        ("name,key,revoked\nshop,K1,\nformer,K3,yes", 3, "revoked says yes"),
        ("name,key,Removed on\nformer,K3,2026-01-01", 2, "empty that cell"),
        ("name,key,access\nshop,K1,yes\nformer,K3,no", 3, "access says no"),
        ("name,key,active\nshop,K1,yes\nformer,K3,", 3, "active is empty"),
        ("key,name\nK1,Bolt, Inc.", 2, "3 cells, but there are 2"),
        ("key,company,name,note\nK1,Bolt, Inc.,shop,", 2, "5 cells"),
        ("key,port,name,note\nK1,shop,ours", 2, "3 cells"),
        ("name,key,note,revoked\nformer,K3,yes", 2, "3 cells"),
        ("> former,K3", 1, "comment"),
        ("shop,K1,\"open\n\"till\",K2", 1, "quote is not closed"),
    ] {
        let (found, found_why) = parse(&with_keys(text)).unwrap_err();
        assert!(found == line && found_why.contains(why), "{text:?}: line {found}: {found_why}");
    }
}
