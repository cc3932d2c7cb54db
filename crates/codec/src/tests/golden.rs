//! Compares the encoding of messages and records with `golden.txt`. A difference means that
//! replicas could not read the messages and logs of the previous version. After a deliberate
//! change, run the test with QUORATE_REWRITE=1 to regenerate the file.

use super::*;
use quorate_types::{
    CommitCertificate, Fetch, Hello, HelloReply, Reservation, SlotStatus, StateLeaves, StatePart, StateParts,
    StateSlice, Status, Suspicion,
};
use sha2::{Digest as _, Sha256};
use std::fmt::Write;

fn vote() -> SignedStatement {
    signed(Statement::Commit { view: View::new(1), seq: Seq::new(2), digest: Digest([3; 32]) })
}

fn small_batch() -> Arc<Batch> {
    let transaction = SignedTransaction {
        transaction: Transaction {
            ledger: LedgerId([1; 32]),
            sender: PublicKey([2; 32]),
            session: SessionId::new(3),
            number: Number::new(4),
            valid_until: LedgerTime(5),
            app: "kv".to_owned(),
            payload: vec![6, 7],
        },
        signature: Signature([8; 64]),
    };
    Arc::new(Batch { time: LedgerTime(9), transactions: vec![transaction] })
}

fn prepared() -> PreparedCertificate {
    PreparedCertificate {
        epoch: Epoch::ZERO,
        view: View::new(1),
        seq: Seq::new(2),
        digest: Digest([3; 32]),
        proposal: Signature([4; 64]),
        prepares: pairs(2),
    }
}

fn committed() -> CommitCertificate {
    CommitCertificate {
        epoch: Epoch::ZERO,
        view: View::new(1),
        seq: Seq::new(2),
        digest: Digest([3; 32]),
        commits: pairs(3),
    }
}

fn view_change() -> Arc<ViewChange> {
    let (stable_checkpoint, digest) = (Seq::ZERO, Digest([5; 32]));
    Arc::new(ViewChange {
        statement: signed(Statement::ViewChange {
            view: View::new(2),
            stable_checkpoint,
            checkpoint_proof: digest,
            prepared: digest,
        }),
        checkpoint_proof: CheckpointProof::Genesis,
        prepared: vec![prepared()],
    })
}

fn new_view() -> Arc<NewView> {
    let digest = Digest([5; 32]);
    Arc::new(NewView {
        statement: signed(Statement::NewView {
            view: View::new(2),
            chosen: vec![(ReplicaId::new(1), digest)],
            min: Seq::ZERO,
            proposals: vec![digest],
        }),
        proposals: vec![Signature([6; 64])],
        view_changes: vec![view_change()],
    })
}

fn block(batch: Option<Arc<Batch>>, links: usize) -> Arc<CertifiedBlock> {
    let certificate = block_certificate(3);
    Arc::new(CertifiedBlock {
        block: Block { header: header(), batch },
        links: vec![header(); links],
        certificate,
    })
}

fn status() -> Status {
    Status {
        epoch: Epoch::ZERO,
        view: View::new(1),
        active: true,
        suspicion: Some(Suspicion::Silence),
        stable_checkpoint: Seq::new(2),
        local_checkpoint: Seq::new(3),
        executed: Seq::new(4),
        certified: Seq::new(5),
        view_changes: 6,
        slots: vec![SlotStatus {
            seq: Seq::new(7),
            proposal: true,
            committed: false,
            wants_batch: Some(Digest([8; 32])),
            prepares: 9,
            commits: 10,
        }],
        checkpoints: 11,
        attests: 12,
    }
}

fn state_parts() -> StateParts {
    let one = StatePart::One { key_hash: Digest([4; 32]), value_hash: Digest([5; 32]) };
    let parts = vec![StatePart::Empty, one, StatePart::Many(Digest([6; 32])), StatePart::Empty];
    StateParts { header: header(), certificate: block_certificate(3), parts }
}

fn state_leaves() -> StateLeaves {
    StateLeaves { height: Seq::new(1), index: 2, leaves: vec![(b"key".to_vec(), b"value".to_vec())] }
}

fn state_slice() -> StateSlice {
    let StateLeaves { height, index, leaves } = state_leaves();
    StateSlice { height, index, from: Digest([1; 32]), siblings: vec![Digest([2; 32])], leaves }
}

#[test]
fn the_largest_answers_of_a_transfer_fill_a_frame() {
    let caps = Caps::new(&members(4), &Parameters::default());
    let leaves = |bytes: usize| vec![(Vec::new(), vec![0; bytes - 16])];
    let part = StateLeaves { leaves: leaves(caps.part_bytes()), ..state_leaves() };
    let siblings = vec![Digest::ZERO; StateSlice::MAX_DEPTH];
    let slice = StateSlice { siblings, leaves: leaves(caps.slice_bytes()), ..state_slice() };
    for message in [Message::StateLeaves(Box::new(part)), Message::StateSlice(Box::new(slice))] {
        assert_eq!(encode_message(&message).len(), caps.frame);
    }
}

fn messages() -> Vec<(&'static str, Message)> {
    let digest = Digest([1; 32]);
    let proposal = Proposal { pre_prepare: vote(), batch: small_batch() };
    let notices = [
        ("status", Notice::Status(status())),
        ("ping", Notice::Ping { number: 1 }),
        ("pong", Notice::Pong { number: 1 }),
        ("fetch-batch", Notice::Fetch(Fetch::Batch { seq: Seq::new(1), digest })),
        ("fetch-view-change", Notice::Fetch(Fetch::ViewChange { sender: ReplicaId::new(1), digest })),
        ("fetch-blocks", Notice::Fetch(Fetch::Blocks { from: Seq::new(1) })),
        ("fetch-state-parts", Notice::Fetch(Fetch::StateParts { above: Seq::new(1) })),
        ("fetch-state-leaves", Notice::Fetch(Fetch::StateLeaves { height: Seq::new(1), index: 2 })),
        (
            "fetch-state-slice",
            Notice::Fetch(Fetch::StateSlice { height: Seq::new(1), index: 2, from: digest }),
        ),
        ("pruned", Notice::Pruned { first: Seq::new(1) }),
        ("hello", Notice::Hello(Hello { nonce: [1; 32] })),
        (
            "hello-reply",
            Notice::HelloReply(Box::new(HelloReply {
                nonce: [1; 32],
                view: None,
                vote: Some(vote()),
                commits: vec![vote()],
            })),
        ),
    ];
    let mut messages = vec![
        ("proposal", Message::Proposal(proposal)),
        ("vote", Message::Vote(vote())),
        ("view-change", Message::ViewChange(view_change())),
        ("new-view", Message::NewView(new_view())),
        ("commit-certificate", Message::CommitCertificate(committed())),
        ("block-certificate", Message::BlockCertificate(block_certificate(3))),
        ("batch", Message::Batch(small_batch())),
        ("block", Message::Block(block(Some(small_batch()), 0))),
        ("null-block-with-a-link", Message::Block(block(None, 1))),
        ("forward", Message::Forward(small_batch().transactions.clone())),
        ("evidence", Message::Evidence(Box::new((vote(), vote())))),
        ("state-parts", Message::StateParts(Box::new(state_parts()))),
        ("state-leaves", Message::StateLeaves(Box::new(state_leaves()))),
        ("state-slice", Message::StateSlice(Box::new(state_slice()))),
    ];
    messages.extend(notices.map(|(name, notice)| (name, Message::Notice(notice))));
    messages
}

fn records() -> Vec<(&'static str, Record)> {
    let checkpoint = CheckpointProof::Checkpoint(block_certificate(3));
    let anchor = Record::Anchor {
        epoch: Epoch::ZERO,
        view: View::new(1),
        active: true,
        stable_checkpoint: checkpoint,
        local_checkpoint: CheckpointProof::Genesis,
    };
    vec![
        ("record-anchor", anchor),
        ("record-proposal", Record::Proposal(Proposal { pre_prepare: vote(), batch: small_batch() })),
        ("record-batch", Record::Batch(small_batch())),
        ("record-vote", Record::Vote(vote())),
        ("record-prepared", Record::Prepared(prepared())),
        ("record-committed", Record::Committed(committed())),
        ("record-block", Record::Block(block(Some(small_batch()), 0))),
        ("record-view-change", Record::ViewChange(view_change())),
        ("record-new-view", Record::NewView(new_view())),
        ("record-stable-checkpoint", Record::StableCheckpoint(block_certificate(3))),
        ("record-local-checkpoint", Record::LocalCheckpoint(block_certificate(3))),
        (
            "record-reserved",
            Record::Reserved(Reservation { epoch: Epoch::ZERO, view: View::new(3), up_to: Seq::new(256) }),
        ),
    ]
}

/// The line of `golden.txt` for one value: its name, its length in bytes, and its bytes. For values
/// longer than 1,024 bytes, a hash replaces the bytes.
fn line(name: &str, bytes: &[u8]) -> String {
    let shown = match bytes.len() {
        0..=1024 => hex::encode(bytes),
        _ => format!("sha256:{}", hex::encode(Sha256::digest(bytes))),
    };
    format!("{name} {} {shown}\n", bytes.len())
}

#[test]
fn encodings_are_those_in_golden_txt() {
    let mut text = String::new();
    let caps = Caps::new(&members(4), &Parameters::default());
    for (name, message) in messages() {
        let bytes = encode_message(&message);
        assert_eq!(decode_message(&bytes, &caps).as_ref(), Ok(&message), "{name}");
        text += &line(name, &bytes);
    }
    for (name, record) in records() {
        let bytes = encode_record(&record);
        assert_eq!(decode_record(&bytes).as_ref(), Ok(&record), "{name}");
        text += &line(name, &bytes);
    }
    for n in [4, 7, 31, 100] {
        for (name, message) in largest_messages(&members(n), &Parameters::default()) {
            write!(text, "largest-n{n}-{}", line(name, &encode_message(&message))).unwrap();
        }
    }
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/golden.txt");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let kept = std::fs::read_to_string(&path).unwrap();
    for (was, is) in kept.lines().zip(text.lines()) {
        assert!(was == is, "the format of {} changed", is.split(' ').next().unwrap());
    }
    assert_eq!(kept.lines().count(), text.lines().count());
}
