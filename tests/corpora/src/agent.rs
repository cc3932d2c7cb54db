//! The fuzz target for an SSH agent's answers, and for key files that refer to an agent.

use crate::memory::bounded;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_custody::{Reference, agent};
use quorate_types::layout::Writer;

/// A signature has one encoding, a list takes memory in proportion to its bytes, and a reference reads back.
pub fn agent(bytes: &[u8]) {
    if let Ok(signature) = bounded(bytes, agent::signature_in) {
        assert_eq!(signature_answer(&signature.0), bytes);
    }
    if let Ok(keys) = bounded(bytes, agent::keys_in) {
        assert!(keys.iter().all(|offered| bytes.windows(32).any(|part| part == offered.key.0)));
    }
    if let Ok(Some(reference)) = Reference::parse(&String::from_utf8_lossy(bytes)) {
        assert_eq!(Reference::parse(&reference.to_string()), Ok(Some(reference)));
    }
}

fn blob(bytes: &[u8]) -> Vec<u8> {
    Writer::untagged().long(b"ssh-ed25519").long(bytes).finish()
}

fn signature_answer(signature: &[u8]) -> Vec<u8> {
    Writer::untagged().u8(14).long(&blob(signature)).finish()
}

pub(crate) fn samples() -> [(&'static str, Vec<u8>); 3] {
    let key = Ed25519Signer::from_seed(&[1; 32]).public_key();
    let reference = Reference::new("/run/hsm.sock".into(), 2019, key).expect("the values are valid");
    [
        ("signature", signature_answer(&[7; 64])),
        ("keys", Writer::untagged().u8(12).u32(1).long(&blob(&key.0)).long(b"ann").finish()),
        ("reference", reference.to_string().into_bytes()),
    ]
}
