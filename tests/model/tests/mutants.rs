//! Tests that the model checker finds deliberate bugs (mutants). For each mutant, the checker must report that a
//! specific property is violated. Without the mutant, a search with the same bounds finds no violation.

use quorate_model::{check, row};
use std::collections::BTreeSet;

/// Each case has a mutant of `tests/mutants/table.toml`, a row of the model, and the property.
const CASES: &[(&str, &str, &str)] = &[
    ("m1", "1 view, liar 0, no decisions", "S8 one prepared digest"),
    ("m6", "1 view, liar 0, no decisions", "S8 one prepared digest"),
    ("m16", "1 view, crash 1", "D durable before sent"),
    ("m14", "2 views, liar 3, no decisions, to depth 7", "S7 left view"),
    ("m28", "2 views, liar 1 opens the second, no decisions, to depth 7", "S9 committed slots stay"),
    ("m54", "1 view, crash 1", "D durable before sent"),
    ("m55", "2 views, crash 0, no decisions, to depth 4", "D durable before sent"),
    ("m91", "pair, 2 slots, a crash of each", "P4 on two disks"),
];

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn the_unmodified_code_passes_the_rows() {
    for name in BTreeSet::from_iter(CASES.iter().map(|(_, name, _)| *name)) {
        let outcome = check(&row(name), "", crate::TIME_LIMIT);
        assert!(outcome.took < crate::TIME_LIMIT && outcome.discoveries.is_empty(), "{name}: {outcome:?}");
    }
}

mod caught {
    use super::{CASES, check, row};

    #[test]
    #[ignore = "needs the mutants: `.ci/full mutants` runs it"]
    fn rows_detect_their_mutants() {
        for &(mutant, name, property) in CASES {
            let outcome = check(&row(name), mutant, crate::TIME_LIMIT);
            assert!(
                outcome.discoveries.iter().any(|(found, _)| *found == property),
                "{mutant} in {name}: {outcome:?}"
            );
        }
    }
}
