//! The modules that simulated operators deploy: versions of `counter.wat` with different steps.

use quorate_crypto::sha256;
use quorate_types::Digest;
use quorate_types::contracts::Module;
use std::sync::LazyLock;

/// The versions differ only in their first part, so a short run can upload them all.
const FIRST_PART_BYTES: usize = 400;

pub(crate) struct Version {
    /// What a call adds. `None` if the module is invalid.
    pub(crate) step: Option<u64>,
    pub(crate) parts: [Vec<u8>; 2],
    pub(crate) module: Module,
}

pub(crate) static VERSIONS: LazyLock<[Version; 3]> = LazyLock::new(|| [Some(1), Some(7), None].map(version));

fn version(step: Option<u64>) -> Version {
    let value = step.map_or_else(|| "(i32.const 1)".to_owned(), |step| format!("(i64.const {step})"));
    let text = include_str!("counter.wat").replace("(i64.const 1)", &value);
    let wasm = wat::parse_str(text).expect("the text is well-formed");
    let parts = [&wasm[..FIRST_PART_BYTES], &wasm[FIRST_PART_BYTES..]].map(<[u8]>::to_vec);
    let bytes = wasm.len().try_into().expect("the module is small");
    let module =
        Module { hash: sha256(&wasm), bytes, parts: parts.iter().map(|part| sha256(part)).collect() };
    Version { step, parts, module }
}

/// The step of the valid version with this `hash`.
pub(crate) fn step_of(hash: Digest) -> Option<u64> {
    VERSIONS.iter().find(|version| version.module.hash == hash)?.step
}
