//! The modules and the requests of simulated trades: see `token.wat` and `escrow.wat`.

use quorate_crypto::sha256;
use quorate_types::Digest;
use quorate_types::contracts::Module;
use std::sync::LazyLock;

pub(crate) const TOKENS: [&str; 2] = ["cash", "bonds"];
pub(crate) const ESCROW: &str = "escrow";

/// A module of one part.
pub(crate) struct Code {
    pub(crate) wasm: Vec<u8>,
    pub(crate) module: Module,
}

/// Versions 1 and 2 of the token, and the escrow.
pub(crate) static CODES: LazyLock<[Code; 3]> = LazyLock::new(|| {
    let token = include_str!("token.wat");
    [token, &token.replace("version 1", "version 2"), include_str!("escrow.wat")].map(|text| {
        let wasm = wat::parse_str(text).expect("the text is well-formed");
        let (hash, bytes) = (sha256(&wasm), wasm.len().try_into().expect("the module is small"));
        Code { wasm, module: Module { hash, bytes, parts: vec![hash] } }
    })
});

/// The place of the module with this `hash` in [`CODES`].
pub(crate) fn code_of(hash: Digest) -> Option<usize> {
    CODES.iter().position(|code| code.module.hash == hash)
}

/// A client's first key, or a contract's padded name.
pub(crate) type Account = [u8; 32];

pub(crate) fn account(contract: &str) -> Account {
    std::array::from_fn(|at| contract.as_bytes().get(at).copied().unwrap_or(0))
}

pub(crate) fn name_in(account: &[u8]) -> String {
    String::from_utf8_lossy(account).trim_end_matches('\0').to_owned()
}

/// A request for a token.
pub(crate) fn order(order: u8, amount: u8, to: Account, note: &[u8]) -> Vec<u8> {
    [&[order, amount][..], &to, note].concat()
}

/// An amount of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) amount: u8,
    pub(crate) token: String,
}

impl Terms {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        [&[self.amount][..], &account(&self.token)].concat()
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        Self { amount: bytes[0], token: name_in(&bytes[1..33]) }
    }
}
