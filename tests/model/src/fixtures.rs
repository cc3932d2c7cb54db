//! The members, parameters, transactions and signatures that all runs of the model checker share.

use quorate_crypto::{Signer, sha256};
use quorate_test_signer::TestSigner;
use quorate_types::{
    Epoch, LedgerId, LedgerTime, Member, Members, Number, Parameters, PublicKey, ReplicaId, SessionId,
    SignedStatement, SignedTransaction, Statement, Transaction,
};

/// The number of replicas, unless they are a pair: n = 4, f = 1.
pub(crate) const N: u16 = 4;

const LEDGER: LedgerId = LedgerId([7; 32]);

/// The key with which a member signs its votes.
pub(crate) fn key(member: ReplicaId) -> TestSigner {
    TestSigner(PublicKey(sha256(&[b"vote", &member.get().to_be_bytes()[..]].concat()).0))
}

/// The four members, or the two of a pair.
pub(crate) fn members(is_pair: bool) -> Members {
    let member = |id: ReplicaId| Member {
        name: id.get().to_string(),
        vote: key(id).0,
        transport: PublicKey(sha256(&[b"transport", &id.get().to_be_bytes()[..]].concat()).0),
        store: None,
    };
    let (n, f) = if is_pair { (2, 0) } else { (N, 1) };
    let members = Members::new(LEDGER, Epoch::ZERO, f, ReplicaId::all(n).map(member).collect());
    members.expect("the members must tolerate that many faults").with_standby(is_pair)
}

/// The ledger's parameters. A batch holds only one transaction, so that a new primary proposes each
/// request in its own slot.
pub(crate) fn parameters(checkpoint_every: u64) -> Parameters {
    Parameters {
        checkpoint_every,
        window: 2 * checkpoint_every,
        depth: 2,
        block_max_transactions: 1,
        ..Parameters::default()
    }
}

/// The client transaction that primaries propose in slot `number`.
pub(crate) fn transaction(number: u64) -> SignedTransaction {
    let sender = PublicKey([9; 32]);
    let transaction = Transaction {
        ledger: LEDGER,
        sender,
        session: SessionId::new(1),
        number: Number::new(number),
        valid_until: LedgerTime(u64::MAX),
        app: "kv".into(),
        payload: Vec::new(),
    };
    let signature = TestSigner(sender).sign(&transaction.signed_bytes());
    SignedTransaction { transaction, signature }
}

pub(crate) fn sign(signer: ReplicaId, statement: Statement) -> SignedStatement {
    let signature = key(signer).sign(&statement.signed_bytes(&LEDGER, Epoch::ZERO));
    SignedStatement { epoch: Epoch::ZERO, signer, statement, signature }
}
