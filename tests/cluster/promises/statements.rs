//! The frozen statements in `tests/statements` verify, but not with a part less (X10).

use quorate_proof::statement::Statement;
use quorate_types::layout::Writer;
use std::path::Path;
use support::harness::Place;
use support::ledgers::trust;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/statements");

/// Each file with the values of its rows.
const SAMPLES: [(&str, &[&str]); 6] = [
    ("list-epoch-0.json", &["granted", "asked"]),
    ("list.json", &["repaid", "asked"]),
    ("history.json", &["asked", "granted", "repaid"]),
    ("topic.json", &["first", "second"]),
    ("value.json", &["granted"]),
    ("absent.json", &[]),
];

fn read(name: &str) -> Statement {
    Statement::from_json(&std::fs::read_to_string(Path::new(FOLDER).join(name)).unwrap()).unwrap()
}

#[test]
fn frozen_statements_verify_after_two_epochs() {
    let (place, trust) = (Place::new(), trust(Path::new(FOLDER)));
    let genesis = format!("{FOLDER}/genesis.toml");
    for (name, values) in SAMPLES {
        let rows = read(name).verify(&trust).unwrap().stated.rows;
        let found = Vec::from_iter(rows.into_iter().filter_map(|row| String::from_utf8(row.value?).ok()));
        assert_eq!(found, values, "{name}");
        let said = place.succeed(&["--genesis", &genesis, "receipt", "verify", &format!("{FOLDER}/{name}")]);
        assert!(said.contains("stated   by") && said.contains("no Merkle proof"), "{said}");
    }
    assert_eq!(read("list.json").handovers.len(), 2);
    assert_eq!(read("history.json").answers[0].pages.len(), 2);
}

#[test]
fn a_statement_fails_with_a_row_a_page_a_signer_or_a_handover_less() {
    let trust = trust(Path::new(FOLDER));
    for (name, _) in SAMPLES {
        let whole = read(name);
        let fails = |what: &str, cut: &dyn Fn(&mut Statement)| {
            let mut less = whole.clone();
            cut(&mut less);
            assert!(
                less.to_json() == whole.to_json() || less.verify(&trust).is_err(),
                "{name} without {what}"
            );
        };
        fails("a handover", &|less| drop(less.handovers.pop()));
        for (a, answer) in whole.answers.iter().enumerate() {
            for (p, signed) in answer.pages.iter().enumerate() {
                fails("a page", &|less| drop(less.answers[a].pages.remove(p)));
                fails("a signer", &|less| _ = less.answers[a].pages[p].votes.pop());
                let mut rows = Writer::untagged();
                for (key, leaf) in signed.page.leaves().flatten().skip(1) {
                    rows.long(key).long(leaf);
                }
                let rows = rows.finish();
                fails("a row", &|less| less.answers[a].pages[p].page.rows.clone_from(&rows));
            }
        }
    }
}
