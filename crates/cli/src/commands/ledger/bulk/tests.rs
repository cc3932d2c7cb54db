use super::fuzzing::{Drip, keys, lines, read, records};
use super::input::Input;
use super::record::Unit;
use super::report::resuming;
use crate::escape::shown;
use crate::table::{MAX_RECORD_BYTES, Source};
use quorate_api::json::Bytes;
use serde_json::json;
use std::io::{Cursor, Read};

/// A pipe that stays silent. A reader that waits for it would hold back what it has.
struct Silent;

impl Read for Silent {
    fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
        panic!("the reader waits for more input")
    }
}

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

#[test]
fn csv_is_read_as_people_save_it() {
    for (input, options, expected) in [
        ("key,value\na,007\nb,x \n", "", "2:a=007 | 3:b=x "),
        ("a,1\r\n\r\n,\r\nb,\r\n\u{1a}", "--no-heading", "1:a=1 | 4:b="),
        ("\u{feff}Value;Note;KEY\r1,5;;a\r2;x;b", "--ignore note", "2:a=1,5 | 3:b=2"),
        ("sep=|\na|1,2;3\n", "--no-heading", "2:a=1,2;3"),
        ("a\t{\"x\":1,\"y\":2}\n", "--no-heading", r#"1:a={"x":1,"y":2}"#),
        ("a,\"x;\t\"\"\r\ny\"\nb,2\n", "--no-heading", r#"1:a="x;\t\"\r\ny" | 3:b=2"#),
        ("a,\"x\nkey,value\n\"\n", "--no-heading", r#"1:a="x\nkey,value\n""#),
        ("Prices,,\n,,\n,key,value\n,a,1\n", "", "4:a=1"),
        ("{user}:1,x\n[2],y\n", "--no-heading", "1:{user}:1=x | 2:[2]=y"),
        ("sku,name,count\nA,bolt,3\n", "--key-column SKU --value-column count", "2:A=3"),
        ("Stock\ncount,sku\n3,A\n", "--key-column sku", "3:A=3"),
        ("A,bolt,3\n", "--no-heading --key-column 3 --value-column 1", "1:3=A"),
        (",colour\nplum,blue\n", "--heading", "2:plum=blue"),
        ("key,value\n", "--no-heading", "1:key=value"),
        ("a;1,5\n", "--no-heading --separator ;", "1:a=1,5"),
        ("a;1,5\nb;2\n", "--no-heading", "1:a=1,5 | 2:b=2"),
        ("a,x\ty\nb,2\n", "--no-heading", r#"1:a="x\ty" | 2:b=2"#),
        ("value,key\n\"1\n\",a\n\"bad\n3,c\n", "--from-line 5", "5:c=3"),
        ("bad\na,1\n", "--no-heading --from-line 2", "2:a=1"),
        ("a,1\nb,2", "--from-line 3", ""),
        ("\n\n", "", ""),
        ("a=b,1\nc,2,\n", "--no-heading", "1:a=b=1 | 2:c=2"),
        ("k|Bolt, Inc.\n", "--no-heading --separator |", "1:k=Bolt, Inc."),
        ("key,value,note\na,1\nb,2,,\n", "--uneven-rows --ignore 3", "2:a=1 | 3:b=2"),
        ("{\"x\":1}\ta\n", "--no-heading --key-column 2 --value-column 1", r#"1:a={"x":1}"#),
        ("KEY,REVISION,VALUE\na,1.0,0xff\n", "--verbatim", r#"2:a="0xff""#),
        ("land,port,value\nDE,H/M,1\n", "--key-column land --key-column port", "2:DE/H/M=1"),
        (
            "land,port,value\nD/E,HAM,1\n",
            "--key-column land --key-column port --key-separator :",
            "2:D/E:HAM=1",
        ),
    ] {
        assert_eq!(read(input, || keys(options)), expected, "{input:?}");
    }
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let input = utf16("\u{feff}key\tvalue\r\n\u{fc}\t\u{1f30d}\r\n", unit);
        assert_eq!(read(&input, || keys("")), "2:\u{fc}=\u{1f30d}");
        assert!(read(&input[2..], || keys("")).contains("without a byte-order mark"));
    }
}

#[test]
fn what_is_wrong_or_in_doubt_is_named_with_its_place() {
    let damaged = [utf16("\u{feff}a,1\nb,", u16::to_le_bytes), vec![0, 0xdc, b'\n', 0]].concat();
    let data = "--no-heading";
    for (input, options, start, why) in [
        (&b"a,1\nb,2,3\nc,4\n"[..], data, "1:a=1 | line 2 ", "3 cells, but the table has 2"),
        (b"a,1\r\rb\r", data, "1:a=1 | line 3 ", "1 cell,"),
        (b"a,1\nb,\"2\nc,3\n", data, "1:a=1 | line 2 ", "not closed"),
        (b"a,1\nb,\"2\nc,\"3\"\n", data, "1:a=1 | line 2 ", "not closed"),
        (b"a,\"1;2\n", data, "line 1 ", "not closed"),
        (b"a,\"1\"x\n", data, "line 1 ", "text follows"),
        (b"a,1\nb,Gr\xfc\xdfe\n", data, "1:a=1 | line 2 ", "Windows-1252"),
        (&damaged, data, "1:a=1 | line 2 ", "UTF-16"),
        (b"PK\x03\x04....", "", "f ", ".xlsx"),
        (b"a;1,5\n", data, "line 1 ", "could separate its cells"),
        (b"k1|Bolt, Inc.\n", data, "line 1 ", "could separate its cells"),
        (b"a\nb\n", "", "line 1 ", "only one column"),
        (b"a,b,c\n", "", "line 1 ", "none of its 3 columns"),
        (b"key,value,value\n", "", "line 1 ", "more than one heading"),
        (b"SKU;Name;Price\n", "--key-column SKU --value-column Preis", "line 1 ", "\"Preis\", only"),
        (b"Prices, May\nkey,value\n", "", "line 1 ", "line 2 looks like the heading"),
        (b"key,value\na,1\nkey,value\n", "", "2:a=1 | line 3 ", "repeats the heading"),
        (b"fruit,colour\na,1\nfruit,colour\n", "--heading", "2:a=1 | line 3 ", "repeats the heading"),
        (b"May report,\nfruit,colour\na,1\n", "--heading", "line 2 ", "line 1 may be a title"),
        (b"a,1\n", "--from-line 3", "f has no line 3", "after line 1"),
        (
            b"a,b,1\nc,d,e,2\nf,g,3\n",
            "--no-heading --from-line 2 --key-column 1 --value-column 3",
            "line 2 ",
            "next row",
        ),
        (b"KEY\tREVISION\na\t1.0\n", "", "line 1 ", "no values"),
        (b" KEY  REVISION  VALUE \n", "", "line 1 ", "when keys expire"),
        (b"KEY\tREVISION\tVALUE\na\t1.0\tx\n", "--verbatim", "line 1 ", "when keys expire"),
        (b"KEY,REVISION,VALUE\na,1.0,x\n", "--format csv", "line 1 ", "when keys expire"),
        (b"a\t1.0\tx\n", "--format list", "the text of kv list", "when keys expire"),
        (b"a,b,value\nx/y,z,1\n", "--key-column a --key-column b", "line 2 ", "separates the parts"),
        (br#"{"entries":[{"key":"a","value":"1"},{"key":"b","#, "", "1:a=1 | entry 2 ", "ends in the middle"),
        (br#"{"entries":[{"key":"a","value":"1"}]"#, "", "1:a=1 | entry 2 ", "ends in the middle"),
        (b"[\n{\"key\":\n'a'}]", "", "entry 1 of f (near line 3)", "not valid JSON"),
        (br#"[{"key":"a","value":7}]"#, "", "entry 1 ", "neither a string"),
        (br#"{"entries":[{"key":"a"}]}"#, "", "entry 1 ", "no value"),
        (br#"{"key":"a","value":"","expires":"soon"}"#, "", "entry 1 ", "not a time"),
        (br#"{"colour":"blue"}"#, "", "entry 1 ", "no field `key`"),
        (
            b"key,company,value,note\nk,Bolt, Inc.,loaded,\n",
            "--ignore 2,4",
            "line 2 ",
            "5 cells, but the table has 4",
        ),
        (b"key,port,value,weight\nk,loaded,20\n", "--ignore 2,4", "line 2 ", "3 cells, but the table has 4"),
        (br#"{"key":"a","value":{"name":"red","hex":"ff0000"}}"#, "", "entry 1 ", "neither a string"),
        (br#"{"key":"a","value":"","expires_ms":5000}"#, "", "entry 1 ", "not a time"),
        (br#"[{"id":"a","value":"1"}]"#, "--key-column id", "the input is JSON", "no columns"),
        (b"[]", "--from-line 2", "--from-line does not apply", "entries"),
    ] {
        let told = read(input, || keys(options));
        assert!(told.starts_with(start) && told.contains(why), "{}: {told}", shown(input));
    }
}

const RECORDS: &str = "--records --key-column id --prefix s/";

#[test]
fn records_import_alike_however_a_spreadsheet_saves_them() {
    let plain = "Port,ID,Weight\nÅlesund,007,\"1,50\"\n\"a \"\"b\"\"\nc\",8,\n";
    let expected = [
        ("s/007", r#"{"Port":"Ålesund","ID":"007","Weight":"1,50"}"#),
        ("s/8", r#"{"Port":"a \"b\"\nc","ID":"8","Weight":""}"#),
    ];
    let semicolons = "Port;ID;Weight\r\nÅlesund;007;1,50\r\n\"a \"\"b\"\"\nc\";8;\r\n";
    let margins = ",Shipments,,,\n,,,,\n,Port, ID ,Weight,\n,Ålesund,007,\"1,50\",\n,,,,\n,\"a \"\"b\"\"\nc\",8,,\n,,,,";
    for (input, options) in [
        (plain.into(), RECORDS),
        (plain.into(), "--records --key-column 2 --prefix s/"),
        (margins.into(), RECORDS),
        (format!("\u{feff}{semicolons}").into_bytes(), RECORDS),
        (format!("sep=;\r\nShipments in May\r\n\r\n{semicolons}\u{1a}").into_bytes(), RECORDS),
        (semicolons.replace("\r\n", "\r").into_bytes(), RECORDS),
        (utf16(&format!("\u{feff}{}", semicolons.replace(';', "\t")), u16::to_le_bytes), RECORDS),
        (plain.replace("8,\n", "8\n").into_bytes(), "--records --key-column id --prefix s/ --uneven-rows"),
    ] {
        let (found, failure) = records(Drip(Cursor::new(input.clone())), keys(options));
        let found = Vec::from_iter(found.iter().map(|record| (&record.key[..], &record.value[..])));
        assert!(failure.is_none(), "{}: {failure:?}", shown(&input));
        assert_eq!(
            found,
            expected.map(|(key, value)| (key.as_bytes(), value.as_bytes())),
            "{}",
            shown(&input)
        );
    }
}

#[test]
fn a_doubt_stops_the_import_and_names_the_option_that_settles_it() {
    for (input, given, option, last) in [
        ("fruit,colour\nplum,blue\n", "", "--heading", "2:plum=blue"),
        ("plum,blue\n", "", "--no-heading", "1:plum=blue"),
        ("a,\n", "", "--no-heading", "1:a="),
        (
            "May report,\nfruit,colour\nplum,blue\n",
            "",
            "--key-column fruit --value-column colour",
            "3:plum=blue",
        ),
        (
            "Prices\n\nArticle;Price\nnut;0,05\n",
            "--heading",
            "--key-column Article --value-column Price",
            "4:nut=0,05",
        ),
        ("Prices\n2026,2027\n1,2\n", "", "--no-heading --from-line 3", "3:1=2"),
        ("Stock;2027\nkey;value\nbolt;1\n", "--heading", "--from-line 2", "3:bolt=1"),
        (
            "Stock;2027\nsku;count\nbolt;1\n",
            "--key-column sku --value-column count",
            "--from-line 2",
            "3:bolt=1",
        ),
        ("key,value\nbolt, 1\n", "", "--verbatim", "2:bolt= 1"),
        ("key,value\nTotal,3\n", "", "--verbatim", "2:Total=3"),
        ("# fruit, in May\nplum,blue\n", "", "--no-heading --from-line 2", "2:plum=blue"),
        ("key,ttl,value\na,5,1\n", "", "--ignore ttl", "2:a=1"),
        (r#"{"key":"a","value":"1","ttl":5}"#, "", "--ignore ttl", "1:a=1"),
        (
            r#"{"key":"YQ==","value":"MQ==","mod_revision":2,"lease":7}"#,
            "--base64 all",
            "--ignore lease",
            "1:a=1",
        ),
        ("key, value\na, 1\n", "", "--verbatim", "2:a= 1"),
        ("key,value\na ,1\n", "", "--verbatim", "2:a =1"),
        ("key,value\n# a,1\n", "", "--verbatim", "2:# a=1"),
        ("key,value\n4.00638E+12,a\n", "", "--verbatim", "2:4.00638E+12=a"),
        ("key,value\na,'=1+1\n", "", "--verbatim", "2:a='=1+1"),
        ("a,b,value\n,y,1\n", "--key-column a --key-column b", "--verbatim", "2:/y=1"),
        (
            "id,kg\nGrand Total:,x\n",
            RECORDS,
            "--verbatim",
            r#"2:s/Grand Total:={"id":"Grand Total:","kg":"x"}"#,
        ),
        ("id,note\na,\\u{1b}\n", RECORDS, "--verbatim", r#"2:s/a={"id":"a","note":"\\u{1b}"}"#),
    ] {
        let (found, failure) = records(Cursor::new(input), keys(given));
        let fixes = failure.unwrap_or_else(|| panic!("{input:?} is read")).texts().2.join("\n");
        assert!(found.is_empty() && fixes.contains(option), "{input:?}: {fixes}");
        assert_eq!(read(input, || keys(&format!("{given} {option}"))), last);
    }
}

#[test]
fn the_advice_on_numbers_works_as_printed() {
    for (text, advice) in [
        ("id,kg,zip,units,phone\n1,NA,007,2,+4930\n2,.5,8,\"2,2\",1\n", Some("kg")),
        ("id,\"a,b\",2024,net\n1,1,2,3\n", Some("2,3,net")),
        ("id;kg\n1;1.250\n", None),
        ("id,kg\n1,\n", None),
    ] {
        let mut input = Input::begin(file(text), keys(RECORDS)).unwrap();
        while input.next().unwrap().is_some() {}
        let given = input.source.notes.iter().find_map(|note| note.split_once("--numbers "));
        assert_eq!(given.map(|(_, columns)| columns), advice, "{text:?}");
        if let Some(columns) = advice {
            assert!(records(Cursor::new(text), keys(&format!("{RECORDS} --numbers {columns}"))).1.is_none());
        }
    }
}

#[test]
fn json_that_sql_cannot_read_gets_a_warning() {
    for (text, note) in [
        (
            r#"{"id":1,"p":2.5e-12} {"id":2,"p":2.5e-120} {"id":3,"p":1e100}"#,
            "entry 2, whose JSON has an exponent",
        ),
        (r#"{"id":1,"a":{"b":1,"b":2}}"#, "a name twice"),
        (r#"{"id":1,"a":"\u0000"}"#, "an escape for zero"),
    ] {
        let mut input = Input::begin(file(text), keys(RECORDS)).unwrap();
        while input.next().unwrap().is_some() {}
        assert!(matches!(&input.source.notes[..], [only] if only.contains(note)), "{:?}", input.source.notes);
    }
}

#[test]
fn named_columns_become_numbers_or_are_refused() {
    for (input, options, expected) in [
        (
            "id,kg\na, 1.250\nb,\nc,-12345678901234567890\n",
            "",
            r#"2:s/a={"id":"a","kg":1.250} | 3:s/b={"id":"b","kg":null} | 4:s/c={"id":"c","kg":-12345678901234567890}"#,
        ),
        ("id;kg\na;1,50\n", " --decimal ,", r#"{"id":"a","kg":1.50}"#),
        ("id;kg\na;1.250\n", " --decimal .", r#"{"id":"a","kg":1.250}"#),
        ("id;kg\na;1.250\n", "", "a decimal mark or a separator of thousands"),
        ("id;kg\na;1.250\n", " --decimal ,", r#""kg":1250}"#),
        ("id;kg\na;-1.234,5\n", " --decimal ,", r#""kg":-1234.5}"#),
        ("id;kg\na;1.25\n", " --decimal ,", "column \"kg\" is not a number"),
        ("id;kg\na;1,50\n", "", "no number with a decimal point"),
        ("id,kg\na,\"1,250\"\n", "", "a decimal mark or a separator of thousands"),
        ("id,lb\na,1\n", "", "no heading \"kg\""),
    ] {
        let told = read(input, || keys(&format!("{RECORDS} --numbers kg{options}")));
        assert!(told.contains(expected), "{input}: {told}");
    }
}

#[test]
fn each_spelling_with_one_meaning_is_a_number() {
    let stored =
        |cell: &str| read(format!("id,kg\na,\"{cell}\"\n"), || keys(&format!("{RECORDS} --numbers kg")));
    for (cell, json) in [
        (".097", "0.097"),
        ("-.5", "-0.5"),
        ("+5", "5"),
        ("5.", "5"),
        ("007", "7"),
        ("0", "0"),
        ("\u{2212}2.50E+05", "-2.50E+05"),
        ("1,234.5", "1234.5"),
        ("1\u{202f}234\u{202f}567", "1234567"),
        ("NA", "null"),
        ("#N/A", "null"),
    ] {
        assert_eq!(stored(cell), format!(r#"2:s/a={{"id":"a","kg":{json}}}"#));
    }
    for cell in [".", "-", "1e", "e5", "12 kg", "1 23", "1.2.3", "--1", "5%", "0x10", "Inf", "2024-01-01"] {
        assert!(stored(cell).contains("column \"kg\" is not a number"), "{cell}");
    }
}

#[test]
fn an_object_keeps_its_order_and_its_digits() {
    let first =
        r#"{"z": 1.50, "id": 12345678901234567890123, "a": [-1E+400, {"b": "x \" y\\"}], "entries": 0}"#;
    let expected = r#"1:s/12345678901234567890123={"z":1.50,"id":12345678901234567890123,"a":[-1E+400,{"b":"x \" y\\"}],"entries":0} | 2:s/ü={"ID":"\u00fc"}"#;
    let second = r#"{"ID": "\u00fc"}"#;
    for input in [format!("{first}\n{second}\n"), format!("\u{feff}[\r\n  {first},\r\n  {second}\r\n]")] {
        assert_eq!(read(input, || keys(RECORDS)), expected);
    }
    let two_fields = read(r#"{"a":"x","b":1}"#, || keys("--records --key-column b --key-column a"));
    assert_eq!(two_fields, r#"1:1/x={"a":"x","b":1}"#);
    assert_eq!(read("key,value\na,1\n", || keys("--prefix p/")), "2:p/a=1");
}

#[test]
fn a_bad_record_is_refused_with_its_place_and_cause() {
    for (input, place, why) in [
        (&b"id,a,a\n1,2,3\n"[..], "line 1 ", "columns 2 and 3 both have the heading \"a\""),
        (b"id,,b\n1,2,3\n", "line 2 ", "column 2, whose heading is empty"),
        (b"id,a\n1,2\n ,3\n", "line 3 ", "key is empty"),
        (b"id,a\n1,\"\n\"\n2,\n1,3\n", "line 5 ", "also that of line 2"),
        (b"id,a\n1,Bolt, Inc.\n", "line 2 ", "3 cells, but the table has 2"),
        (b"id,a,b\n1,2\n", "line 2 ", "2 cells, but the table has 3"),
        (b"id,a\n1,2\n\xef\xbb\xbfid,a\n", "line 3 ", "repeats the heading"),
        (b"id,a\n1,K\xf6ln\n", "line 2 ", "Windows-1252"),
        (b"no;a\n1;2\n", "line 1 ", "no heading \"id\", only \"no, a\""),
        (b"ID\n1\n", "line 1 ", "only one column"),
        (b"{\"id\":1}\n{\"id\":\"1\"}", "entry 2 of f (near line 2)", "also that of entry 1"),
        (br#"{"id":1,"a":1,"a":2}"#, "entry 1 ", "\"a\" twice"),
        (br#"{"id":null}"#, "entry 1 ", "neither text nor a number"),
        (br#"{"all":[{"id":1}]}"#, "entry 1 ", "no field \"id\""),
        (br#"[{"id":1},2]"#, "entry 2 ", "not an object"),
        (br#"{"id":1,"a":1.x}"#, "entry 1 ", "not valid JSON"),
        (br#"[{"id":1},{"id":2."#, "entry 2 ", "ends in the middle"),
    ] {
        let told = read(input, || keys(RECORDS));
        let failure = told.rsplit(" | ").next().unwrap();
        assert!(failure.starts_with(place) && failure.contains(why), "{}: {told}", shown(input));
    }
}

const CONSUL: &str = r#"[{"key":"a","flags":0,"value":"MQ=="}]"#;

#[test]
fn base64_is_decoded_only_if_the_user_says_so() {
    let etcd = r#"{"header":{},"kvs":[{"key":"YQ==","mod_revision":2,"value":"MQ=="}],"count":1}"#;
    for (input, option) in [(CONSUL, "--base64 values"), (etcd, "--base64 all")] {
        let (found, failure) = records(Cursor::new(input), keys(""));
        assert!(found.is_empty() && failure.unwrap().text(false).contains(option));
        assert_eq!(read(input, || keys(option)), "1:a=1");
    }
    assert_eq!(read(CONSUL, || keys("--base64 none")), "1:a=MQ==");
}

fn file(text: &'static str) -> Source {
    Source::new("f".to_owned(), Some(0), Box::new(Cursor::new(text)))
}

#[test]
fn an_answer_settles_a_guess() {
    let first_value = |text, ask: fn(&str) -> Option<bool>| {
        let mut source = file(text);
        source.ask = ask;
        Input::begin(source, keys("")).ok().map(|mut input| shown(&input.next().unwrap().unwrap().value))
    };
    assert_eq!(first_value(CONSUL, |_| Some(true)).as_deref(), Some("1"));
    assert_eq!(first_value(CONSUL, |_| Some(false)).as_deref(), Some("MQ=="));
}

#[test]
fn a_warning_comes_once() {
    let page =
        r#"{"entries":[{"key":"a","value":"","revision":"1.0","expires_ms":2000000000000}],"next":"/v1"}"#;
    assert_eq!(records(Cursor::new(page), keys("")).0[0].expires_ms, Some(2_000_000_000_000));
    for (text, note) in
        [(page, "next page"), ("key,value\na,1e100\nb,{1e100\nc,[1e100]\n", "no field of line 4")]
    {
        let mut input = Input::begin(file(text), keys("")).unwrap();
        while input.next().unwrap().is_some() {}
        assert!(matches!(&input.source.notes[..], [only] if only.contains(note)), "{:?}", input.source.notes);
    }
}

#[test]
fn every_form_of_a_list_gives_back_its_bytes() {
    let odd: [&[u8]; 12] = [
        b" a ",
        b"\xff\x00",
        b"0xff00",
        b"0xf",
        b"0x",
        b"\"paid\"",
        br#""a\nb""#,
        b"\"0x",
        b"a\tb\r\n\0",
        b"KEY",
        b"\\",
        "\u{202e}\u{feff}\u{1a}".as_bytes(),
    ];
    let pairs: Vec<_> = odd.into_iter().zip(odd.into_iter().skip(1).chain([&b""[..]])).collect();
    let entries: Vec<_> = pairs
        .iter()
        .map(|(key, value)| json!({ "expires": null, "key": Bytes::of(key), "value": Bytes::of(value) }))
        .collect();
    let list = json!({ "current": true, "entries": entries, "height": 1234, "next": { "hex": "ff" } });
    let each_on_a_line = entries.iter().map(|entry| format!("{entry}\n")).collect();
    for form in [format!("{list:#}"), list.to_string(), json!(entries).to_string(), each_on_a_line] {
        let (found, failure) = records(Drip(Cursor::new(form.repeat(2).into_bytes())), keys(""));
        let found: Vec<_> = found.iter().map(|record| (&record.key[..], &record.value[..])).collect();
        assert!(failure.is_none() && found == pairs.repeat(2), "{form}: {failure:?} {found:?}");
    }
    let input = r#"[{"key":1},{"key":"a","value":"","expires":"1970-01-01T00:00:01.500Z"}]"#;
    let found = records(Cursor::new(input), keys("--from-entry 2")).0;
    assert_eq!((found.len(), found[0].span.first, found[0].expires_ms), (1, 2, Some(1_500)));
}

#[test]
fn every_line_is_an_entry() {
    let input = b"\xef\xbb\xbf a \r\n\n\xff\nb\rc\nlast";
    assert_eq!(read(input, || lines(1)), r#"1:t= a  | 2:t= | 3:t=0xff | 4:t="b\rc" | 5:t=last"#);
    assert_eq!(read(input, || lines(5)), "5:t=last");
    assert!(read("a\rb\r", || lines(1)).contains("carriage returns"));
    assert!(read("[\n1\n]\n", || lines(1)).contains("JSON document of several lines"));
}

#[test]
fn a_record_does_not_wait_for_the_next() {
    for (input, content) in [
        ("a,1\n", keys("--no-heading")),
        ("key;value\r\na;1\r\n", keys("")),
        (r#"{"key":"a","value":"1"}"#, keys("")),
        ("1\n", lines(1)),
    ] {
        let source = Source::new("pipe".to_owned(), None, Box::new(Cursor::new(input).chain(Silent)));
        assert_eq!(Input::begin(source, content).unwrap().next().unwrap().unwrap().value, b"1", "{input}");
    }
}

#[test]
fn an_endless_record_is_refused_after_a_few_mebibytes() {
    for (start, byte, content, why) in [
        ("key,value\nb,", b'x', keys(""), "longer than"),
        ("key,value\nb,\"\n", b'x', keys(""), "not closed"),
        (r#"[{"key":""#, b'x', keys(""), "longer than"),
        ("", b'x', lines(1), "longer than"),
    ] {
        let long = std::io::repeat(byte).take(2 * MAX_RECORD_BYTES as u64);
        let failure = records(Cursor::new(start).chain(long).chain(Silent), content).1.unwrap();
        assert!(failure.sentence().contains(why), "{start}: {}", failure.sentence());
    }
    let long = std::io::repeat(b'x').take(2 * MAX_RECORD_BYTES as u64);
    assert_eq!(records(long.chain(Cursor::new("\nnext")), lines(2)).0[0].value, b"next");
}

#[test]
fn the_command_to_go_on_keeps_all_other_arguments() {
    for (given, unit, expected) in [
        ("q kv import it's.csv", Unit::Line, r"q kv import 'it'\''s.csv' --from-line 9"),
        ("q kv import --from-line 3 f -e a:1", Unit::Line, "q kv import --from-line 9 f -e a:1"),
        ("q kv import f --from-entry=3", Unit::Entry, "q kv import f --from-entry 9"),
        ("q kv import -- --from-line", Unit::Entry, "q kv import --from-entry 9 -- --from-line"),
    ] {
        assert_eq!(resuming(&given.split(' ').map(Into::into).collect::<Vec<_>>(), unit, 9, false), expected);
    }
    let given: Vec<_> = "q f --from-line 3 --from-part=5".split(' ').map(Into::into).collect();
    assert_eq!(resuming(&given, Unit::Part, 9, true), "q f --from-line 3 --from-part 9");
    assert_eq!(resuming(&given, Unit::Line, 9, true), "q f --from-line 9");
    assert_eq!(resuming(&given, Unit::Line, 3, false), "q f --from-line 3 '--from-part=5'");
}
