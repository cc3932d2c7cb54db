//! Behaviour 57: the replica sends a certificate for a wrong block. The certificate has enough
//! signatures for a quorum, but all of them are the replica's own.

use super::{Behaviour, Held, Liar, at_once, flipped};
use quorate_types::{BlockCertificate, CertificateKind, Message, ReplicaId, Statement};

#[derive(Debug)]
pub(crate) struct OneSigner;

impl Behaviour for OneSigner {
    fn instead(&mut self, liar: &mut Liar, _to: ReplicaId, message: Message) -> Vec<Held> {
        let Message::Vote(vote) = &message else { return at_once(message) };
        let Statement::Attest { seq, header } = vote.statement else { return at_once(message) };
        let header = flipped(header);
        let own = liar.sign(Statement::Attest { seq, header });
        let certificate = BlockCertificate {
            epoch: own.epoch,
            height: seq,
            header,
            kind: CertificateKind::Attest,
            signatures: vec![(liar.me, own.signature); liar.members.quorums().strong()],
        };
        vec![(0, message), (0, Message::BlockCertificate(certificate))]
    }
}
