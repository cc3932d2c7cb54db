//! Fuzz target for the small formats that a node reads outside the consensus protocol.

use prost::Message;
use quorate_api::raises::{RaiseBoard, RaiseFacts, RaisePlan, RaiseProposal};
use quorate_api::roles::{role_from, role_to};
use quorate_api::v1;
use quorate_crypto::Ed25519Signer;
use quorate_types::roles::{Budget, Grant, Role};
use quorate_types::{LedgerId, LedgerTime};
use std::sync::LazyLock;

const LEDGER: LedgerId = LedgerId([3; 32]);

/// The only proposal that the ledger's operator has signed.
static SIGNED: LazyLock<RaiseProposal> = LazyLock::new(|| {
    let plan = RaisePlan::new("", 4, 5, LedgerTime(60_000)).expect("the plan must be valid");
    RaiseProposal::new(LEDGER, plan, &Ed25519Signer::from_seed(&[1; 32]))
});

/// Reads `bytes` in each of the formats.
pub fn frames(bytes: &[u8]) {
    quorate_node::fuzz(bytes);
    quorate_storage::directory::fuzz_seal(bytes);
    quorate_storage::reopened::fuzz_row(bytes);
    if let Some(role) = v1::AccessRole::decode(bytes).ok().and_then(role_from) {
        assert_eq!(role_from(role_to(&role)), Some(role));
    }
    if let Ok(wire) = v1::RaiseProposal::decode(bytes) {
        let facts = RaiseFacts::new(LedgerTime(1), [SIGNED.proposer()].into(), [(String::new(), 3)].into());
        let mut board = RaiseBoard::new(LEDGER);
        let added = board.add(&wire, &facts);
        assert!(added.is_ok() || wire != SIGNED.to_wire(), "{added:?}");
        // Anyone can leave an approval out.
        let bare = v1::RaiseProposal { approvals: Vec::new(), ..SIGNED.to_wire() };
        let genuine = [SIGNED.to_wire(), bare];
        assert!(board.proposals().all(|held| genuine.contains(&held.to_wire())), "a proposal is forged");
    }
}

pub(crate) fn samples() -> Vec<(&'static str, Vec<u8>)> {
    let role = Role::new("acme".to_owned(), Budget(7), vec![Grant::EVERYTHING]);
    let id = "11".repeat(16);
    let seal = format!("store = '{id}'\nrecovered = true\narchive = '{id}'\nsuccessors = ['{id}{id}']\n");
    let frame = |tag: &str, bytes| [tag.as_bytes(), &vec![0; bytes]].concat();
    vec![
        ("ask-for-blocks", frame("OLD?", 32)),
        ("piece", frame("OLD!", 40)),
        ("ask-for-mark", frame("MRK?", 32)),
        ("mark", frame("MRK!", 32 + 8 + 64)),
        ("state-key", b"\x02kv\x01acme/".to_vec()),
        ("seal", seal.into()),
        ("role", role_to(&role).encode_to_vec()),
        ("raise", SIGNED.to_wire().encode_to_vec()),
    ]
}
