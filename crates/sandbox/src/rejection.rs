//! Why a module is no contract.

use wasmparser::BinaryReaderError;

/// Why a module is no contract. Only the fact is part of the rules: the texts may change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// The bytes are no valid module.
    #[error("the module is not valid WebAssembly: {0}")]
    Invalid(String),
    /// The module exceeds one of the [`crate::limits`].
    #[error("the module has {found} {what}, and the limit is {most}")]
    TooMany {
        /// What is counted.
        what: &'static str,
        /// The module's count.
        found: u64,
        /// The limit.
        most: usize,
    },
    /// The module uses a feature that contracts lack.
    #[error("the module uses {0}, which contracts may not")]
    Forbidden(String),
    /// The module imports something that the ledger does not offer.
    #[error("the module imports {0}, which the ledger does not offer with this type")]
    Import(String),
    /// An export is missing, or has the wrong type.
    #[error("the module does not export {0}")]
    Export(&'static str),
    /// A segment does not fit.
    #[error("a segment lies outside the module's initial {0}")]
    Segment(&'static str),
    /// The module has a start function.
    #[error("the module uses a start function, which contracts may not")]
    Start,
}

impl Rejection {
    /// What the author can do about it.
    pub const fn fix(&self) -> &'static str {
        match self {
            Self::Invalid(_) => "pass a binary module, as a compiler for wasm32 writes it",
            Self::TooMany { .. } => "optimise for size, strip debug information, and reserve a smaller stack",
            Self::Start => {
                "export it as `_initialize` instead; for AssemblyScript, pass --exportStart _initialize"
            }
            Self::Forbidden(_) => {
                "compile for WebAssembly 1.0; sign extension, saturating conversions, memory.copy and \
                 memory.fill are allowed too"
            }
            Self::Import(name) => match name.as_bytes() {
                [b'w', b'a', b's', b'i', ..] => {
                    "compile without WASI, for example for wasm32-unknown-unknown"
                }
                b"env.abort" => "give AssemblyScript a function of your own: --use abort=FILE/FUNCTION",
                _ => {
                    "import only from the module \"quorate\"; docs/reference/contracts.md lists its functions"
                }
            },
            Self::Export(_) => {
                "export the memory, and a function `call` without parameters or result; with the import `message`, \
                 also such a function `receive`"
            }
            Self::Segment(_) => "give the module a larger initial memory or table",
        }
    }

    pub(crate) fn forbidden(what: &str) -> Self {
        Self::Forbidden(what.to_owned())
    }
}

impl From<BinaryReaderError> for Rejection {
    fn from(error: BinaryReaderError) -> Self {
        // The message may quote a name from the module.
        let why = format!("{} (at byte {})", shown(error.message()), error.offset());
        // The validator tells a disabled feature from a mistake only by its words.
        let is_feature =
            ["enabled", "proposal", "feature", "multiple memories"].iter().any(|word| why.contains(word));
        if is_feature {
            Self::Forbidden(format!("a newer feature ({})", shown(error.message())))
        } else {
            Self::Invalid(why)
        }
    }
}

/// The first line of `text`, short and without control characters.
pub(crate) fn shown(text: &str) -> String {
    text.lines().next().unwrap_or_default().chars().take(120).flat_map(char::escape_debug).collect()
}

pub(crate) fn at_most(what: &'static str, found: u64, most: usize) -> Result<(), Rejection> {
    if found <= most as u64 { Ok(()) } else { Err(Rejection::TooMany { what, found, most }) }
}
