//! Property S18: a signature is valid for only one kind of statement, one ledger and one epoch
//! (M1).

use super::{Violation, signed};
use quorate_types::{Epoch, LedgerId, Members, Message, SignedStatement, Statement};

/// Returns `statement` and all statements that differ from it only in their kind. For a PREPARE,
/// for example, these are the PRE-PREPARE and COMMIT with the same view, slot and digest. Returns
/// an empty list for a VIEW-CHANGE or NEW-VIEW.
fn other_kinds(statement: &Statement) -> Vec<Statement> {
    match statement.clone() {
        Statement::PrePrepare { view, seq, digest }
        | Statement::Prepare { view, seq, digest }
        | Statement::Commit { view, seq, digest } => vec![
            Statement::PrePrepare { view, seq, digest },
            Statement::Prepare { view, seq, digest },
            Statement::Commit { view, seq, digest },
        ],
        Statement::Attest { seq, header } | Statement::Checkpoint { seq, header } => {
            vec![Statement::Attest { seq, header }, Statement::Checkpoint { seq, header }]
        }
        Statement::ViewChange { .. } | Statement::NewView { .. } => Vec::new(),
    }
}

/// Checks that the signed bytes of `message` depend on the ledger, the epoch and the kind of
/// statement.
pub(crate) fn separate(members: &Members, message: &Message) -> Result<(), Violation> {
    signed(message).map_or(Ok(()), |signed| statement(members, signed))
}

fn statement(members: &Members, signed: &SignedStatement) -> Result<(), Violation> {
    let SignedStatement { epoch, statement, .. } = signed;
    let bytes = statement.signed_bytes(members.ledger(), *epoch);
    let mut elsewhere = vec![
        ("another ledger", statement.signed_bytes(&LedgerId([9; 32]), *epoch)),
        ("another epoch", statement.signed_bytes(members.ledger(), Epoch::new(epoch.get() + 1))),
    ];
    let kinds = other_kinds(statement).into_iter().filter(|other| other.kind() != statement.kind());
    elsewhere.extend(kinds.map(|other| ("another kind", other.signed_bytes(members.ledger(), *epoch))));
    match elsewhere.into_iter().find(|(_, other)| *other == bytes) {
        None => Ok(()),
        Some((place, _)) => Err(Violation {
            property: "S18 one domain",
            what: format!("the signature of {statement:?} is also valid for {place}"),
        }),
    }
}
