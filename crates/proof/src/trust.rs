//! The trust root, which holds a validated genesis and the members of later epochs. A handover
//! proves each change of members.

use quorate_crypto::{
    Claim, Ed25519Verifier, KeyError, Rule, Verifier, check_public_key, genesis_ledger_id, header_hash,
    members_hash, public_key_to_text,
};
use quorate_types::{
    BlockCertificate, CertificateKind, Digest, Epoch, Genesis, Handover, Header, LedgerId, MemberSet,
    Members, NamedKey, PublicKey, ReplicaId, Seq, genesis::GenesisError,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

/// A checked genesis with its ledger id, and the members of each epoch that is known so far.
/// [`TrustRoot::follow`] adds the next epoch.
///
/// Every receipt, certificate and proof is verified against a trust root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustRoot {
    /// The genesis can be large if it lists many clients, so clones of the trust root share one
    /// copy.
    genesis: Arc<Named>,
    ledger: LedgerId,
    /// The members of each known epoch, indexed by epoch number.
    sets: Vec<KnownMembers>,
}

/// A genesis, with an index that finds a client by its key.
#[derive(Debug)]
struct Named {
    genesis: Genesis,
    /// Maps each client's key to the client's position in the genesis. The index is built on first
    /// use.
    places: OnceLock<BTreeMap<PublicKey, usize>>,
}

impl PartialEq for Named {
    fn eq(&self, other: &Self) -> bool {
        self.genesis == other.genesis
    }
}

impl Eq for Named {}

impl Named {
    fn client(&self, key: &PublicKey) -> Option<&NamedKey> {
        let clients = &self.genesis.clients;
        let index = || clients.iter().enumerate().map(|(place, named)| (named.key, place)).collect();
        self.places.get_or_init(index).get(key).map(|place| &clients[*place])
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct KnownMembers {
    members: Members,
    hash: Digest,
    seats: MemberSet,
    /// The handover that introduced this member set; `None` for the genesis members.
    by: Option<Handover>,
}

/// Why a handover does not prove the members of the next epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandoverError {
    /// An earlier handover is missing.
    #[error("it ends epoch {found}, but the members are known only up to epoch {known}")]
    Gap {
        /// The epoch of the handover.
        found: u64,
        /// The last epoch whose members are known.
        known: u64,
    },
    /// The handover is for another ledger.
    #[error("it belongs to another ledger")]
    OtherLedger,
    /// The certificate is not for the epoch's last checkpoint.
    #[error("its certificate is not for the last checkpoint of the epoch")]
    OtherHeader,
    /// The certificate has too few valid signatures.
    #[error("its certificate does not verify: {0}")]
    Certificate(#[from] CertificateError),
    /// The listed members do not match the header.
    #[error("its list of members does not match its header")]
    OtherMembers,
}

/// Why a genesis is refused.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    /// The genesis breaks a rule.
    #[error("{0}")]
    Genesis(#[from] GenesisError),
    /// A key in the genesis is weak or malformed.
    #[error("key of {0}: {1}")]
    Key(String, KeyError),
    /// Several members, clients or operators have the same key.
    #[error("{owners} have the same key: {key}")]
    SameKey {
        /// The names of the key's owners.
        owners: String,
        /// The key as text.
        key: String,
    },
}

/// Why a certificate does not verify.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// The members of the certificate's epoch are not known.
    #[error("it belongs to epoch {0}, whose members are not known")]
    Epoch(u64),
    /// The block does not belong to the certificate's epoch.
    #[error("it belongs to epoch {0}, but the block belongs to another epoch")]
    OutsideEpoch(u64),
    /// Fewer members than a quorum have signed.
    #[error("it has valid signatures of {valid} members, but needs {needed}")]
    TooFew {
        /// How many distinct members have signed.
        valid: usize,
        /// How many signatures make a quorum.
        needed: usize,
    },
}

/// All keys in a genesis.
fn keys(genesis: &Genesis) -> impl Iterator<Item = &PublicKey> {
    let members = genesis.members.iter().flat_map(|member| [&member.vote, &member.transport]);
    members.chain(genesis.clients.iter().chain(&genesis.operators).map(|named| &named.key))
}

/// Describes who owns `key` in `genesis`, for example `client "alice"`.
fn owners(genesis: &Genesis, key: &PublicKey) -> String {
    let mut owners = Vec::new();
    for member in &genesis.members {
        for (which, own) in [("vote", &member.vote), ("transport", &member.transport)] {
            if own == key {
                owners.push(format!("member {:?} ({which})", member.name));
            }
        }
    }
    for (kind, keys) in [("client", &genesis.clients), ("operator", &genesis.operators)] {
        let named = keys.iter().filter(|named| named.key == *key);
        owners.extend(named.map(|named| format!("{kind} {:?}", named.name)));
    }
    owners.join(" and ")
}

impl TrustRoot {
    /// Creates a trust root after validating `genesis` and every key in it (G5).
    ///
    /// # Errors
    /// Returns the error from the first check that fails.
    pub fn from_genesis(genesis: Genesis) -> Result<Self, TrustError> {
        genesis.check().map_err(|error| match error {
            GenesisError::DuplicateKey(twice) => {
                let (owners, key) = (owners(&genesis, &twice), public_key_to_text(&twice));
                TrustError::SameKey { owners, key }
            }
            error => error.into(),
        })?;
        for key in keys(&genesis) {
            check_public_key(key).map_err(|error| TrustError::Key(owners(&genesis, key), error))?;
        }
        let ledger = genesis_ledger_id(&genesis);
        let members = genesis.members_of_epoch_0(ledger).map_err(GenesisError::Quorum)?;
        let seats = MemberSet::of_genesis(&genesis);
        let sets = vec![KnownMembers { hash: members_hash(&members), members, seats, by: None }];
        let genesis = Arc::new(Named { genesis, places: OnceLock::new() });
        Ok(Self { genesis, ledger, sets })
    }

    /// Adds the members of the next epoch if `handover` proves them. Returns `false`, without
    /// checking the handover, if those members are known already.
    ///
    /// # Errors
    /// If an earlier handover is missing, or this handover does not verify.
    pub fn follow(&mut self, handover: &Handover) -> Result<bool, HandoverError> {
        let Handover { header, certificate, next } = handover;
        let known = self.members().epoch();
        if header.epoch < known {
            return Ok(false);
        }
        if header.epoch > known {
            return Err(HandoverError::Gap { found: header.epoch.get(), known: known.get() });
        }
        if header.ledger != self.ledger {
            return Err(HandoverError::OtherLedger);
        }
        let of_header = (certificate.epoch, certificate.height, certificate.header)
            == (header.epoch, header.height, header_hash(header));
        let checkpoint = header.height.is_checkpoint(self.genesis().parameters.checkpoint_every);
        if !of_header || !checkpoint || certificate.kind != CertificateKind::Checkpoint {
            return Err(HandoverError::OtherHeader);
        }
        self.check_certificate(certificate)?;
        let members = next.members(self.ledger, known.next()).map_err(|_| HandoverError::OtherMembers)?;
        let members = members.with_standby(self.genesis().standby).opened_with(certificate.clone());
        let hash = members_hash(&members);
        if hash != header.members_hash || next.after != header.height {
            return Err(HandoverError::OtherMembers);
        }
        self.sets.push(KnownMembers { members, hash, seats: next.clone(), by: Some(handover.clone()) });
        Ok(true)
    }

    /// The genesis.
    pub fn genesis(&self) -> &Genesis {
        &self.genesis.genesis
    }

    /// The ledger id: the hash of the genesis.
    pub fn ledger(&self) -> LedgerId {
        self.ledger
    }

    /// The members of the last known epoch.
    pub fn members(&self) -> &Members {
        &self.sets.last().expect("the members of the genesis must be known").members
    }

    /// The members of the last known epoch, with their network addresses. The addresses come from
    /// the genesis, or from the handover that began the epoch. No signature covers the addresses,
    /// so treat them only as hints.
    pub fn seats(&self) -> &MemberSet {
        &self.sets.last().expect("the members of the genesis must be known").seats
    }

    /// The known handovers that lead from the genesis to `epoch`.
    pub fn handovers_to(&self, epoch: Epoch) -> Vec<Handover> {
        self.handovers_between(Epoch::ZERO, epoch)
    }

    /// The known handovers that lead from the members of `from` to those of `to`.
    pub fn handovers_between(&self, from: Epoch, to: Epoch) -> Vec<Handover> {
        let after = |epoch: Epoch| usize::try_from(epoch.get()).unwrap_or(usize::MAX).saturating_add(1);
        self.sets.iter().take(after(to)).skip(after(from)).filter_map(|known| known.by.clone()).collect()
    }

    /// The members of `epoch`; `None` if they are not known.
    pub fn members_of(&self, epoch: Epoch) -> Option<&Members> {
        self.known(epoch).map(|known| &known.members)
    }

    /// The name of the client, operator or member that has `key`, according to the genesis and the
    /// known handovers.
    pub fn name_of(&self, key: &PublicKey) -> Option<&str> {
        let operators = self.genesis().operators.iter().filter(|named| named.key == *key);
        let registered = self.genesis.client(key).into_iter().chain(operators).map(|named| &named.name);
        let members = self.sets.iter().flat_map(|known| known.members.iter().map(|(_, member)| member));
        let members = members.filter(|member| [member.vote, member.transport].contains(key));
        registered.chain(members.map(|member| &member.name)).next().map(String::as_str)
    }

    fn known(&self, epoch: Epoch) -> Option<&KnownMembers> {
        self.sets.get(usize::try_from(epoch.get()).ok()?)
    }

    /// Whether `height` lies within `epoch`. An epoch counts as open-ended until the handover that
    /// ends it is known.
    fn belongs(&self, height: Seq, epoch: Epoch) -> bool {
        let begun = |members: &Members| height > members.after() || epoch == Epoch::ZERO;
        let ended = self.members_of(epoch.next()).is_some_and(|next| height > next.after());
        self.members_of(epoch).is_some_and(begun) && !ended
    }

    /// Whether `header` contains the hash of the right member set: the one that decides the next
    /// block (M7). In an epoch's final header, that is the next epoch's member set. While the next
    /// epoch is unknown, any checkpoint could be the final block, so this method accepts any member
    /// hash in a checkpoint's header.
    pub fn names_members(&self, header: &Header) -> bool {
        let Some(own) = self.known(header.epoch).filter(|_| self.belongs(header.height, header.epoch)) else {
            return false;
        };
        match self.known(header.epoch.next()) {
            Some(next) if next.members.after() == header.height => header.members_hash == next.hash,
            Some(_) => header.members_hash == own.hash,
            None => {
                let every = self.genesis().parameters.checkpoint_every;
                header.members_hash == own.hash || header.height.is_checkpoint(every)
            }
        }
    }

    /// Checks that a quorum of distinct members signed the header hash in `certificate`, and
    /// returns the signers (M8). Invalid signatures are ignored.
    ///
    /// # Errors
    /// If fewer members than a quorum have signed, or the members of the certificate's epoch are
    /// unknown.
    pub fn check_certificate(
        &self,
        certificate: &BlockCertificate,
    ) -> Result<Vec<ReplicaId>, CertificateError> {
        self.check_certificates(&[certificate]).pop().expect("there must be one result for the certificate")
    }

    /// Checks several certificates. This is faster than calling [`TrustRoot::check_certificate`]
    /// for each of them. The results are in the order of the certificates.
    pub fn check_certificates(
        &self,
        certificates: &[&BlockCertificate],
    ) -> Vec<Result<Vec<ReplicaId>, CertificateError>> {
        let mut claims = Vec::new();
        let claimed: Vec<_> = certificates
            .iter()
            .map(|certificate| {
                let start = claims.len();
                let (signers, needed) = self.claims_of(certificate, &mut claims)?;
                Ok((signers, needed, start))
            })
            .collect();
        let verdicts = Ed25519Verifier.verify(&claims);
        let judge = |(signers, needed, start): (Vec<ReplicaId>, usize, usize)| {
            let verdicts = verdicts.iter().skip(start);
            let valid: Vec<ReplicaId> = signers
                .into_iter()
                .zip(verdicts)
                .filter(|(_, valid)| **valid)
                .map(|(signer, _)| signer)
                .collect();
            if valid.len() < needed {
                return Err(CertificateError::TooFew { valid: valid.len(), needed });
            }
            Ok(valid)
        };
        claimed.into_iter().map(|claimed| claimed.and_then(judge)).collect()
    }

    /// Adds each member's signature in `certificate` to `claims`, the list of signatures to verify.
    /// Returns the signers, and how many valid signatures the certificate needs.
    fn claims_of(
        &self,
        certificate: &BlockCertificate,
        claims: &mut Vec<Claim>,
    ) -> Result<(Vec<ReplicaId>, usize), CertificateError> {
        let epoch = certificate.epoch;
        let members = self.members_of(epoch).ok_or(CertificateError::Epoch(epoch.get()))?;
        // G4: the members of an epoch may certify only the blocks of that epoch.
        if !self.belongs(certificate.height, epoch) {
            return Err(CertificateError::OutsideEpoch(epoch.get()));
        }
        let message = certificate.statement().signed_bytes(&self.ledger, certificate.epoch);
        let mut seen = BTreeSet::new();
        let mut signers = Vec::new();
        for (signer, signature) in certificate.signatures.iter().take(usize::from(members.count())) {
            if let Some(member) = members.get(*signer)
                && members.counts(*signer)
                && seen.insert(*signer)
            {
                signers.push(*signer);
                let (key, signature) = (member.vote, *signature);
                claims.push(Claim::new(key, message.clone(), signature, Rule::Strict));
            }
        }
        Ok((signers, members.quorums().strong()))
    }
}

#[cfg(test)]
mod tests;
