//! Checks that `quorate-client` exports every type in its API, so that a program needs no other
//! Quorate crate.

use quorate_client::lease::{Renewed, Taken};
use quorate_client::{
    Approval, BlockCertificate, BoxStream, ChangeProposal, Client, ClientError, ClientRights, Digest,
    EndpointError, Error, Expiry, FailReason, Genesis, GenesisFileError, Handover, Header, HeldLease,
    KeyError, KeyValue, LeaseGuard, LedgerId, LedgerTime, Members, Number, Operation, Operations, Outcome,
    PendingWrite, ProvenState, PublicKey, RaiseTarget, Receipt, ReplicaId, Seq, Session, SessionId,
    SignedTransaction, Signer, StateKey, StateLeaves, StateParts, StoredValue, TopicEntry, Transaction,
    TransactionId, TransactionResult, TrustFileError, TrustRoot, VerifiedBlock, VerifiedReceipt, WriteError,
    Writer, Written, roles, transaction_id, v1,
};
use std::time::Duration;

/// Checks that a program can store the API's parameter and result types in its own struct.
#[allow(dead_code)]
struct Stored {
    ledger: LedgerId,
    genesis: Genesis,
    members: Members,
    handover: Handover,
    target: (RaiseTarget, Approval),
    parts: (StateParts, StateLeaves),
    lease: (HeldLease, LeaseGuard),
    state: ProvenState,
    keys: Vec<KeyValue>,
    entries: Vec<TopicEntry>,
    blocks: BoxStream<'static, Result<VerifiedBlock, ClientError>>,
    writes: (Writer, PendingWrite, Result<Written, WriteError>),
    status: v1::Status,
    causes: (EndpointError, KeyError, GenesisFileError),
}

#[allow(dead_code)]
async fn sign_and_submit(client: Client, sender: PublicKey) -> Result<Option<FailReason>, Error> {
    let operations = Operations(vec![Operation::Put { key: b"k".to_vec(), value: b"v".to_vec() }]);
    let signed: SignedTransaction = client.sign(&operations)?;
    let id: TransactionId = transaction_id(&signed.transaction);
    let Transaction { session, number, valid_until, .. } = signed.transaction.clone();
    let (session, number, _): (SessionId, Number, LedgerTime) = (session, number, valid_until);
    let expiry: Result<Expiry, ClientError> = client.expiry(&signed).await;
    if expiry.is_err() {
        client.cancel(session, number).await?.committed()?;
    }
    let outcome: Outcome = client.outcome(id, Duration::from_secs(1)).await?;
    let read = client.read_current(&[StateKey::Kv(b"k"), StateKey::Session(sender, session)]).await?;
    let _: Option<StoredValue> = read.kv(0);
    let (_, _): (&Header, &BlockCertificate) = (&read.state.header, &read.state.certificate);
    let proven = outcome.committed()?;
    let VerifiedReceipt { id: _, height, index: _, time: _, result, signers } = proven.verified;
    let (_, _): (Seq, Vec<ReplicaId>) = (height, signers);
    Ok(match result {
        TransactionResult::Failed { reason, .. } => Some(reason),
        _ => None,
    })
}

/// Example code that makes one attempt to take a lease. It is never run; it only has to compile.
#[allow(dead_code)]
async fn try_once(client: Client) -> Result<bool, Error> {
    let candidate = client.candidate("mine", Duration::from_secs(15), "a program")?;
    let Taken::Held(held) = candidate.take().await? else { return Ok(false) };
    Ok(matches!(candidate.renew(&held).await?, Renewed::Held(_)))
}

/// Checks that a write and a flush can move to another task, and outlive their writer.
#[allow(dead_code)]
async fn write_from_tasks(writer: Writer) -> Result<Seq, Box<dyn std::error::Error>> {
    let (write, flush) = (tokio::spawn(writer.put("k", "v")), tokio::spawn(writer.flush()));
    drop(writer);
    flush.await??;
    Ok(write.await??.height())
}

/// Checks that the reads of roles can move to another task.
#[allow(dead_code)]
async fn roles_from_a_task(client: Client, key: PublicKey) -> Result<(), Box<dyn std::error::Error>> {
    let read = tokio::spawn(async move {
        let access = client.access();
        tokio::try_join!(access.client_rights(key), access.roles(), access.proposals())
    });
    let _: (ClientRights, Vec<roles::Role>, Vec<ChangeProposal>) = read.await??;
    Ok(())
}

#[test]
fn a_genesis_file_gives_the_trust_root() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("genesis.toml");
    let missing: TrustFileError = TrustRoot::read_file(&path).unwrap_err();
    assert!(missing.to_string().starts_with(&path.display().to_string()), "{missing}");
    std::fs::write(&path, "members = 4")?;
    assert!(matches!(TrustRoot::read_file(&path), Err(TrustFileError::Malformed(..))));
    Ok(())
}

#[test]
fn a_signer_and_a_session_can_be_made_by_hand() {
    let key = quorate_client::Ed25519Signer::from_seed(&[7; 32]);
    let (_, number) = Session::random().take().expect("a session in memory has no file");
    assert_eq!(number, Number::ZERO);
    assert_ne!(key.public_key(), PublicKey([0; 32]));
    assert_ne!(Digest::ZERO, Digest([1; 32]));
    assert!(Receipt::from_json("").is_err());
}
