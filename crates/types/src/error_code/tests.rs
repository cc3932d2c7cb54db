use super::*;
use std::collections::BTreeSet;

#[test]
fn every_code_is_distinct_in_its_range_and_has_texts() {
    let mut seen = BTreeSet::new();
    for code in ErrorCode::ALL {
        let text = code.text();
        assert!(seen.insert(text.code), "{} is listed twice", text.code);
        assert_eq!(text.code.len(), 5, "{}", text.code);
        assert!(text.code[1..].bytes().all(|byte| byte.is_ascii_digit()), "{}", text.code);
        assert!(SECTIONS.iter().any(|(prefix, _)| text.code.starts_with(prefix)), "{}", text.code);
        for (name, part) in [("what", text.what), ("why", text.why), ("fix", text.fix)] {
            assert!(part.len() > 5, "{} has no {name}", text.code);
            assert!(!part.ends_with('.'), "{}: {name} ends in a full stop", text.code);
        }
        assert_eq!(text.code.parse(), Ok(*code));
    }
}

/// The error code prefix and the heading of each section in `docs/reference/errors.md`.
const SECTIONS: [(&str, &str); 8] = [
    ("Q01", "Usage and configuration"),
    ("Q02", "Operating system"),
    ("Q03", "Network and identity"),
    ("Q04", "Refused transactions"),
    ("Q05", "Availability"),
    ("Q06", "Verification"),
    ("Q07", "Members and rules"),
    ("Q08", "Data directories"),
];

/// The text of `docs/reference/errors.md`.
fn documentation() -> String {
    let mut text = "# Errors\n\n\
                    This page lists every error code. The command line, the HTTP API and the SDKs use the same\n\
                    codes. Each entry says what went wrong, with the command line's exit code in brackets, then\n\
                    why, and in italics what to do. `quorate explain CODE` prints the same.\n\n\
                    <!-- A test writes this page from crates/types/src/error_code.rs. To update it: \
                    QUORATE_REWRITE=1 cargo test --workspace --lib errors_md -->\n"
        .to_owned();
    for (prefix, heading) in SECTIONS {
        text += &format!("\n## {heading}\n");
        for t in ErrorCode::ALL.iter().map(|code| code.text()).filter(|t| t.code.starts_with(prefix)) {
            text += &format!("\n**{}: {}** ({})\\\n{}\\\n*{}*\n", t.code, t.what, t.exit, t.why, t.fix);
        }
    }
    text
}

#[test]
fn docs_errors_md_fits_the_table() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/errors.md");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(path, documentation()).unwrap();
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), documentation(), "run with QUORATE_REWRITE=1");
}
