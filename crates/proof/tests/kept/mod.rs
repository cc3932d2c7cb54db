//! Detects format changes by comparing the test vectors in `docs/reference/vectors` with the code's current
//! output.

use serde_json::Value;
use std::path::Path;

/// Asserts that the file `docs/reference/vectors/<name>` contains exactly `vectors`. If the environment
/// variable `QUORATE_REWRITE` is set, first writes `vectors` to the file.
pub(crate) fn compare(name: &str, vectors: &Value) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/vectors").join(name);
    let text = serde_json::to_string_pretty(vectors).unwrap() + "\n";
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let kept = std::fs::read_to_string(&path).unwrap();
    assert!(kept == text, "{name} differs from what the code writes: a format changed");
}
