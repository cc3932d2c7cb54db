//! Compares the files of `docs/vectors` with what the code writes.

use serde_json::Value;
use std::path::Path;

/// Compares the file `name` with `vectors`. If `QUORATE_REWRITE` is set, rewrites the file first.
pub(crate) fn compare(name: &str, vectors: &Value) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/vectors").join(name);
    let text = serde_json::to_string_pretty(vectors).unwrap() + "\n";
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let kept = std::fs::read_to_string(&path).unwrap();
    assert!(kept == text, "{name} differs from what the code writes: a format changed");
}
