//! Seeds for the targets `files` and `import`, whose code is in the crate of the command line.

use quorate_crypto::{Ed25519Signer, Signer, public_key_to_text};
use quorate_types::{Approval, LedgerTime, Raise, RaiseTarget, Signature};

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// One file of each kind. Their signatures are false.
pub(crate) fn exchanged() -> Vec<(&'static str, Vec<u8>)> {
    let keys = [1, 2].map(|seed| Ed25519Signer::from_seed(&[seed; 32]).public_key());
    let [one, two] = keys.each_ref().map(public_key_to_text);
    let [store, hash, signature] = [16, 32, 64].map(|bytes| "11".repeat(bytes));
    let member =
        format!("name = 'eve'\nvote = '{one}'\ntransport = '{two}'\npeer = 'e:1'\napi = 'http://e:1'");
    let request = format!(
        "format = 1\nledger = '{hash}'\n{member}\nstore = '{store}'\nvote-proof = '{signature}'\n\
         transport-proof = '{signature}'\nsignature = '{signature}'\n"
    );
    let point = format!(
        "ledger = '{hash}'\nheight = 7\ntime = '2026-01-02T03:04:05.678Z'\nstate-root = '{hash}'\nheader = '{hash}'"
    );
    let plan = format!(
        "format = 1\n[end]\n{point}\n[opening]\n{point}\n[options]\nfaults = 0\nend-at = 7\n\
         [[options.operator]]\nname = 'ann'\nkey = '{one}'\n[[member]]\n{member}\n\
         [[signature]]\nmember = 'eve'\ncheckpoint = '{signature}'\n"
    );
    let raise = Raise {
        target: RaiseTarget { application: String::new(), version: 4, until: LedgerTime(5) },
        approvals: vec![Approval { key: keys[0], signature: Signature([3; 64]) }],
        declarations: Vec::new(),
    };
    vec![
        ("clients", format!("# shops\nann,{one}\nbob,{two},frozen since block 3\n").into()),
        (
            "clients-csv",
            format!("name;key;status\r\n\"Größe, \"\"A\"\"\";{one};\r\nbob;{two};removed\r\n").into(),
        ),
        ("clients-json", format!(r#"{{"clients":[{{"name":"ann","key":"{one}"}}]}}"#).into()),
        ("clients-utf16", utf16(&format!("ann\t{one}\r\n"))),
        ("request-quoted", request.replace('\n', "\n> ").into()),
        ("request", request.into()),
        ("plan", plan.into()),
        ("approval", format!("> {}=\n", hex::encode(raise.to_payload())).into()),
        ("transaction", r#"{"operations":[{"put":{"key":"a","value":{"hex":"ff"}}}]}"#.into()),
        ("budget", "100 MiB".into()),
        ("revision", "17.3".into()),
    ]
}

/// One input of each format. The first byte selects the options; zero selects none.
pub(crate) fn imported() -> Vec<(&'static str, Vec<u8>)> {
    vec![
        ("csv", "\0key,value\r\na,\"1,\"\"2\"\"\n3\"\r\ngröße,\r\n".into()),
        ("spreadsheet", "\0\u{feff}sep=;\nTitle\n\n;;Key;Value\n1;x;a;b\n;;;\n".into()),
        ("utf16", [vec![0], utf16("key\tvalue\r\n😀\t1\r\n")].concat()),
        ("numbers", "Nid,port,kg\n1,Oslo,.5\n1,Kiel,\"-1,234.5e3\"\n2,Kiel,NA\n".into()),
        (
            "json",
            concat!("\0", r#"{"entries":[{"key":"a\u00e4","value":{"hex":"ff"},"expires_ms":5}]}"#).into(),
        ),
        ("json-array", concat!("\0", r#"[{"key":"a","value":"1"}, {"key":"b","value":2}]"#).into()),
        ("json-lines", "\0{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"\"}\n".into()),
    ]
}
