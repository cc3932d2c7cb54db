//! Runs Byzantine clients.

use crate::error::ByzError;
use crate::flood::Flood;
use crate::governance::GovernanceCaller;
use crate::report::Report;
use crate::{b35_recover_storm, b36_bad_members, b46_connection_storm, b47_deaf_client, stop_signal};
use quorate_crypto::{Ed25519Signer, Signer};
use quorate_proof::{TrustRoot, genesis_file};
use quorate_simulator::Random;
use quorate_types::{
    LedgerId, LedgerTime, Number, Operation, Operations, PublicKey, SessionId, SignedTransaction,
    Transaction, operation,
};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// For each kind of misbehaviour, this many clients attack each gateway in parallel.
const ATTACKERS_PER_GATEWAY: u64 = 4;
/// The numbers of the Byzantine behaviours that a client can show. The flooding behaviours are
/// listed separately, in [`Flood`].
const BEHAVIOURS: [u16; 4] = [35, 36, 46, 47];
/// How long a transaction remains valid, in milliseconds.
const VALID_MS: u64 = 60_000;

/// The ledger to attack: its gateways, its genesis and the client's key.
#[derive(Clone)]
pub(crate) struct Place {
    pub(crate) endpoints: Vec<String>,
    trust: Arc<TrustRoot>,
    key: Ed25519Signer,
}

impl Place {
    pub(crate) fn read(endpoints: Vec<String>, genesis: &Path, key: &Path) -> Result<Self, ByzError> {
        let refused = |why: &dyn std::fmt::Display| ByzError::Genesis(why.to_string());
        let text = std::fs::read_to_string(genesis)?;
        let genesis = genesis_file::parse(&text).map_err(|error| refused(&error))?;
        let trust = Arc::new(TrustRoot::from_genesis(genesis).map_err(|error| refused(&error))?);
        Ok(Self { endpoints, trust, key: Ed25519Signer::read_file(key, None)? })
    }

    pub(crate) fn ledger(&self) -> LedgerId {
        self.trust.ledger()
    }

    pub(crate) fn key(&self) -> &Ed25519Signer {
        &self.key
    }

    /// The vote key of the first member in the genesis.
    pub(crate) fn member_key(&self) -> PublicKey {
        self.trust.genesis().members[0].vote
    }

    /// A valid transaction that writes `size` bytes.
    pub(crate) fn transaction(&self, session: u64, number: u64, size: usize) -> SignedTransaction {
        let put = Operation::Put { key: b"bothered".to_vec(), value: vec![7; size] };
        self.sign(session, number, operation::APP, Operations(vec![put]).to_payload())
    }

    /// Signs a transaction that sends `payload` to the application `app`.
    pub(crate) fn sign(&self, session: u64, number: u64, app: &str, payload: Vec<u8>) -> SignedTransaction {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let transaction = Transaction {
            ledger: self.trust.ledger(),
            sender: self.key.public_key(),
            session: SessionId::new(session),
            number: Number::new(number),
            valid_until: LedgerTime(now.saturating_add(VALID_MS)),
            app: app.to_owned(),
            payload,
        };
        let signature = self.key.sign(&transaction.signed_bytes());
        SignedTransaction { transaction, signature }
    }
}

/// Attacks every gateway until this process receives SIGTERM or SIGINT. `ways` lists the numbers of
/// the Byzantine behaviours to use.
pub(crate) async fn run(place: Place, ways: &[u16], seed: u64, report: &Arc<Report>) -> Result<(), ByzError> {
    if let Some(unknown) = ways.iter().find(|way| !BEHAVIOURS.contains(way) && Flood::of(**way).is_none()) {
        return Err(ByzError::UnknownBehaviour(*unknown, "client"));
    }
    let stop = stop_signal()?;
    let mut random = Random::new(seed);
    for endpoint in &place.endpoints {
        for way in ways {
            for _ in 0..ATTACKERS_PER_GATEWAY {
                let (mut random, report) = (Random::new(random.any()), report.clone());
                if let Some(flood) = Flood::of(*way) {
                    tokio::spawn(flood.submit(*way, place.clone(), endpoint.clone(), random, report));
                    continue;
                }
                let session = random.any();
                let caller = || GovernanceCaller::new(place.clone(), endpoint.clone(), session);
                match way {
                    35 => tokio::spawn(b35_recover_storm::storm(caller(), random, report)),
                    36 => tokio::spawn(b36_bad_members::propose(caller(), report)),
                    46 => tokio::spawn(b46_connection_storm::storm(endpoint.clone(), random, report)),
                    _ => {
                        tokio::spawn(b47_deaf_client::submit(place.clone(), endpoint.clone(), random, report))
                    }
                };
            }
        }
    }
    tokio::pin!(stop);
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    loop {
        tokio::select! {
            () = &mut stop => return Ok(()),
            _ = ticks.tick() => report.write()?,
        }
    }
}
