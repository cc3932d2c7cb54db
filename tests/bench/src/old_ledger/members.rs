//! The members of a testnet while its ledger is written: their keys, their data directories, and all that
//! they sign.

use super::Fallible;
use quorate_client::governance::joiner;
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_ledger::{SealedBlock, Versions};
use quorate_proof::TrustRoot;
use quorate_storage::{DataDirectory, Identity};
use quorate_types::{
    Approval, BlockCertificate, CertificateKind, Change, Declaration, Epoch, Governance, LedgerId,
    LedgerTime, Raise, RaiseTarget, Ready, ReplicaId, Seq, Signature, raise,
};
use std::path::{Path, PathBuf};

const VOTE_FILE: &str = "vote.pem";
const TRANSPORT_FILE: &str = "transport.pem";

pub(super) struct Keys {
    vote: Ed25519Signer,
    transport: Ed25519Signer,
}

impl Keys {
    pub(super) fn generate() -> Self {
        Self { vote: Ed25519Signer::generate(), transport: Ed25519Signer::generate() }
    }

    fn identity(&self, ledger: LedgerId) -> Identity {
        Identity { ledger, vote: self.vote.public_key(), transport: self.transport.public_key() }
    }
}

struct Member {
    folder: PathBuf,
    keys: Keys,
    data: DataDirectory,
}

pub(super) struct Members<'t> {
    /// Knows only the genesis.
    trust: &'t TrustRoot,
    all: Vec<Member>,
    /// The member that gets new keys next.
    turn: usize,
}

impl<'t> Members<'t> {
    /// Locks the data directories.
    ///
    /// # Errors
    /// If a member has run, because it would lose its keys.
    pub(super) fn open(testnet: &Path, trust: &'t TrustRoot) -> Fallible<Self> {
        let mut all = Vec::new();
        for member in 0..trust.genesis().members.len() {
            let folder = testnet.join(format!("node{member}"));
            let read = |name: &str| Ed25519Signer::read_file(&folder.join(name), None);
            let keys = Keys { vote: read(VOTE_FILE)?, transport: read(TRANSPORT_FILE)? };
            let data = DataDirectory::open(&folder.join("data"), &[keys.identity(trust.ledger())])?;
            if data.path().join("state").exists() || data.log().read_dir()?.next().is_some() {
                let fix = "create another testnet with `quorate testnet new`, and do not start it";
                return Err(format!("node{member} has a ledger already: {fix}").into());
            }
            all.push(Member { folder, keys, data });
        }
        Ok(Self { trust, all, turn: 0 })
    }

    /// The signatures of a quorum on `block`.
    pub(super) fn certify(&self, block: &SealedBlock, is_checkpoint: bool) -> BlockCertificate {
        let mut certificate = BlockCertificate {
            epoch: block.header.epoch,
            height: block.header.height,
            header: block.header_hash,
            kind: if is_checkpoint { CertificateKind::Checkpoint } else { CertificateKind::Attest },
            signatures: Vec::new(),
        };
        let bytes = certificate.statement().signed_bytes(&self.trust.ledger(), certificate.epoch);
        let members = self.trust.members();
        let signers = ReplicaId::all(members.count()).take(members.quorums().strong());
        certificate.signatures =
            signers.map(|id| (id, self.all[id.index()].keys.vote.sign(&bytes))).collect();
        certificate
    }

    /// A request of the first epoch, which raises the ledger's rules to `version`.
    pub(super) fn raise(&self, version: u32, until: LedgerTime, operator: &Ed25519Signer) -> Raise {
        let ledger = self.trust.ledger();
        let target = RaiseTarget { application: raise::LEDGER.to_owned(), version, until };
        let declare = |Member { keys, data, .. }: &Member| {
            let (vote, store) = (keys.vote.public_key(), data.store_id());
            let signature = keys.vote.sign(&target.declared_bytes(&ledger, Epoch::ZERO, (&vote, &store)));
            Declaration { vote, store, signature }
        };
        let declarations = self.all.iter().map(declare).collect();
        let signature = operator.sign(&target.approved_bytes(&ledger));
        Raise { approvals: vec![Approval { key: operator.public_key(), signature }], declarations, target }
    }

    /// The proposal that gives the next member `keys`. That member has reached block `height`.
    pub(super) fn rotation(&self, keys: &Keys, height: Seq) -> Governance {
        let (ledger, genesis) = (self.trust.ledger(), self.trust.genesis());
        let (member, store) = (&genesis.members[self.turn], self.all[self.turn].data.store_id());
        let addresses = (member.peer.clone(), member.api.clone());
        let new = joiner(&ledger, (member.name.clone(), store), (&keys.vote, &keys.transport), addresses);
        let mut ready = Ready { vote: new.vote, store, height, signature: Signature([0; 64]) };
        ready.signature = keys.vote.sign(&ready.signed_bytes(&ledger));
        let change = Change { remove: Some(member.name.clone()), add: Some(new), faults: genesis.faults };
        Governance::Propose { change, ready: Some(ready) }
    }

    /// Begins the epoch that [`Members::rotation`] has asked for.
    pub(super) fn rotate(&mut self, keys: Keys) {
        self.all[self.turn].keys = keys;
        self.turn = (self.turn + 1) % self.all.len();
    }

    /// Writes the present keys, and marks the data directories as nodes would have done by `time`.
    pub(super) fn store(self, time: LedgerTime, versions: Versions) -> Fallible<()> {
        for Member { folder, keys, mut data } in self.all {
            for (name, key) in [(VOTE_FILE, &keys.vote), (TRANSPORT_FILE, &keys.transport)] {
                std::fs::remove_file(folder.join(name))?;
                key.write_file(&folder.join(name), None)?;
            }
            data.rebind(&keys.identity(self.trust.ledger()))?;
            data.mark_as_of(time, &[(raise::LEDGER, versions.ledger)])?;
        }
        Ok(())
    }
}
