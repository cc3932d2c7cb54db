//! Answers `GetActivity`. The record holds statements, and only this call encodes their signed bytes.

use crate::api::service::Service;
use crate::diagnostics::activity::events::Event;
use crate::diagnostics::activity::votes::Vote;
use quorate_api::v1;
use quorate_types::{LedgerId, Seq, SignedStatement};

impl Service {
    /// This is a slow read: 256 of the largest NEW-VIEWs have 3 MiB.
    pub(crate) fn activity(&self, asked: v1::GetActivityRequest) -> v1::Activity {
        let excerpt = self.shared.activity.excerpt(asked.after, Seq::new(asked.slot));
        let ledger = self.shared.trust.ledger();
        v1::Activity {
            run: excerpt.run,
            now_us: excerpt.now_us,
            events: excerpt.events.iter().map(|event| event_to(event, &ledger)).collect(),
            votes: excerpt.votes.iter().map(|vote| vote_to(vote, &ledger)).collect(),
        }
    }
}

/// The signed bytes and the signature.
fn bytes_of(signed: &SignedStatement, ledger: &LedgerId) -> (Vec<u8>, Vec<u8>) {
    (signed.statement.signed_bytes(ledger, signed.epoch), signed.signature.0.to_vec())
}

fn vote_to(vote: &Vote, ledger: &LedgerId) -> v1::SeenStatement {
    let (statement, signature) = bytes_of(&vote.signed, ledger);
    v1::SeenStatement { member: vote.signed.signer.get().into(), statement, signature, at_us: vote.at_us }
}

fn event_to(event: &Event, ledger: &LedgerId) -> v1::ViewEvent {
    let (statement, signature) =
        event.signed.as_ref().map(|signed| bytes_of(signed, ledger)).unwrap_or_default();
    v1::ViewEvent {
        index: event.index,
        at_us: event.at_us,
        epoch: event.epoch.get(),
        view: event.view.get(),
        kind: event.kind.to_owned(),
        member: event.member.get().into(),
        reason: event.reason.to_owned(),
        statement,
        signature,
        primary_heard_us: event.primary_heard_us,
    }
}
