//! Builds the messages that a scenario sends on behalf of a Byzantine replica (command `lie`).

use super::{Runner, after, members, number, option};
use quorate_crypto::{HashedBatch, checkpoint_proof_digest, prepared_set_digest, transaction_id};
use quorate_types::{
    Batch, CheckpointProof, Digest, LedgerTime, Message, Notice, Operation, Operations, PreparedCertificate,
    Proposal, ReplicaId, Seq, SignedTransaction, Statement, Status, Suspicion, View, ViewChange,
};
use std::sync::Arc;
use std::time::Duration;

impl Runner {
    /// Sends the message that `words` describes, signed with the key of `from`. The checkers then
    /// treat `from` as faulty.
    pub(super) fn lie(&mut self, from: ReplicaId, words: &[&str]) -> Result<(), String> {
        let view = View::new(option(words, "view").map_or(Ok(0), number)?);
        let seq = Seq::new(option(words, "seq").map_or(Ok(0), number)?);
        let to = members(after(words, "to").ok_or("the command must name the receivers, as in `to 1,2`")?)?;
        let digest = option(words, "digest").map_or(Ok(Digest([9; 32])), |name| self.digest_named(name))?;
        let message = match words.first() {
            Some(&"pre-prepare") => self.proposal(from, (view, seq), words)?,
            Some(&"prepare") => {
                Message::Vote(self.cluster.signed_by(from, Statement::Prepare { view, seq, digest }))
            }
            Some(&"commit") => {
                Message::Vote(self.cluster.signed_by(from, Statement::Commit { view, seq, digest }))
            }
            Some(&"checkpoint") => {
                Message::Vote(self.cluster.signed_by(from, Statement::Checkpoint { seq, header: digest }))
            }
            Some(&"view-change") => self.view_change(from, view, words)?,
            Some(&"suspicion") => self.suspicion(view),
            _ => {
                return Err("the lie must be `pre-prepare`, `prepare`, `commit`, `checkpoint`, \
                            `view-change` or `suspicion`"
                    .to_owned());
            }
        };
        self.cluster.checkers.faulty.insert(from);
        for receiver in to {
            self.cluster.forge(from, receiver, message.clone());
            self.cluster.settle();
        }
        Ok(())
    }

    fn digest_named(&self, name: &str) -> Result<Digest, String> {
        let found = self.names.iter().find(|(_, known)| *known == name).map(|(digest, _)| *digest);
        found.ok_or_else(|| format!("no digest is called {name}"))
    }

    fn proposal(
        &mut self,
        from: ReplicaId,
        (view, seq): (View, Seq),
        words: &[&str],
    ) -> Result<Message, String> {
        let name = option(words, "of")
            .ok_or("the command must name a transaction, as in `of=c0/0`, or say `of=nothing`")?;
        let transactions = match (name, self.signed.get(name)) {
            ("nothing", _) => Vec::new(),
            (_, Some(signed)) => vec![signed.clone()],
            (_, None) => vec![self.make(name)?],
        };
        let late: u64 = option(words, "early").map_or(Ok(0), number)?;
        let time = LedgerTime(1_000_000_000_000 + self.cluster.now() / 1_000 + late);
        let batch = Batch { time, transactions };
        let digest = HashedBatch::new(Arc::new(batch.clone())).digest();
        self.name(digest);
        let pre_prepare = self.cluster.signed_by(from, Statement::PrePrepare { view, seq, digest });
        Ok(Message::Proposal(Proposal { pre_prepare, batch: Arc::new(batch) }))
    }

    /// Creates and signs the client transaction called `name`, such as `c0/1`, without sending it
    /// to any gateway.
    fn make(&mut self, name: &str) -> Result<SignedTransaction, String> {
        let (client, rest) = name
            .strip_prefix('c')
            .and_then(|rest| rest.split_once('/'))
            .ok_or("a transaction must have a name like `c0/1`")?;
        let transaction_number = number(rest.trim_end_matches(|letter: char| letter.is_ascii_alphabetic()))?;
        let operation = Operation::Put { key: b"k".to_vec(), value: name.as_bytes().to_vec() };
        let operations = Operations(vec![operation]);
        let signed = self.cluster.transaction(number(client)?, (1, transaction_number), 600_000, &operations);
        self.cluster.checkers.submitted(&signed, Duration::from_micros(self.cluster.now()));
        self.transactions.insert(transaction_id(&signed.transaction), name.to_owned());
        self.signed.insert(name.to_owned(), signed.clone());
        Ok(signed)
    }

    /// Makes a VIEW-CHANGE without prepared slots. With `prepared=SEQ:DIGEST`, the message claims
    /// one prepared slot instead. The members listed in `by=` sign the PREPAREs for that slot.
    fn view_change(&mut self, from: ReplicaId, view: View, words: &[&str]) -> Result<Message, String> {
        let mut prepared = Vec::new();
        if let Some(claim) = option(words, "prepared") {
            let (seq, name) =
                claim.split_once(':').ok_or("the prepared slot must have the form `prepared=1:d1`")?;
            let digest = self.digest_named(name)?;
            let by =
                members(option(words, "by").ok_or("the command must name the signers, as in `by=2,3`")?)?;
            let entry_view = View::new(option(words, "in").map_or(Ok(0), number)?);
            prepared.push(self.certificate(entry_view, Seq::new(number(seq)?), digest, &by));
        }
        let checkpoint_proof = CheckpointProof::Genesis;
        let statement = Statement::ViewChange {
            view,
            stable_checkpoint: Seq::ZERO,
            checkpoint_proof: checkpoint_proof_digest(&checkpoint_proof),
            prepared: prepared_set_digest(&prepared),
        };
        let statement = self.cluster.signed_by(from, statement);
        Ok(Message::ViewChange(Arc::new(ViewChange { statement, checkpoint_proof, prepared })))
    }

    /// Builds the STATUS of a replica that suspects the primary and has executed nothing.
    fn suspicion(&self, view: View) -> Message {
        Message::Notice(Notice::Status(Status {
            epoch: self.cluster.members().epoch(),
            view,
            active: true,
            suspicion: Some(Suspicion::Silence),
            stable_checkpoint: Seq::ZERO,
            local_checkpoint: Seq::ZERO,
            executed: Seq::ZERO,
            certified: Seq::ZERO,
            view_changes: 0,
            slots: Vec::new(),
            checkpoints: 0,
            attests: 0,
        }))
    }

    /// Makes a valid prepared certificate with the keys of colluding members.
    fn certificate(&self, view: View, seq: Seq, digest: Digest, by: &[ReplicaId]) -> PreparedCertificate {
        let primary = self.cluster.members().primary(view);
        let sign = |signer, statement| self.cluster.signed_by(signer, statement).signature;
        PreparedCertificate {
            epoch: self.cluster.members().epoch(),
            view,
            seq,
            digest,
            proposal: sign(primary, Statement::PrePrepare { view, seq, digest }),
            prepares: by
                .iter()
                .map(|id| (*id, sign(*id, Statement::Prepare { view, seq, digest })))
                .collect(),
        }
    }
}
