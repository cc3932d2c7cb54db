//! Verifies proofs against the genesis, and reads and writes their files.

use crate::convert::{Any, FromPy, ToPy, argument, class, from_py, new, unknown};
use crate::failure::Failure;
use pyo3::prelude::*;
use quorate_client::sealed::Disclosure;
use quorate_client::{
    Expiry, KeyProof, ProvenState, Receipt, StateProof, Stated, StatedRow, Statement, TrustRoot, genesis_file,
};
use quorate_proof::{ProofFile, ReadMark, Subject};
use quorate_types::{BlockCertificate, Epoch, ErrorCode, Handover, LedgerId, MemberSet};
use std::sync::Arc;

exports!(proof_from_json, proof_to_json; Root);

/// The genesis, and the members of the epochs that handovers have proven.
#[pyclass(frozen, module = "quorate_client._native")]
pub(crate) struct Root(pub(crate) Arc<TrustRoot>);

impl Root {
    fn following(&self, handovers: &[Handover]) -> Result<Self, Failure> {
        let mut root = (*self.0).clone();
        handovers.iter().try_for_each(|handover| root.follow(handover).map(drop)).map_err(Failure::lie)?;
        Ok(Self(Arc::new(root)))
    }
}

#[pymethods]
impl Root {
    #[new]
    fn new(text: &str, handovers: &Any<'_>) -> PyResult<Self> {
        let unusable = |why: String| Failure::new("GenesisError", ErrorCode::BadGenesis, why);
        let genesis = genesis_file::parse(text).map_err(|why| unusable(why.to_string()))?;
        let root = TrustRoot::from_genesis(genesis).map_err(|why| unusable(why.to_string()))?;
        Self(Arc::new(root)).follow(handovers)
    }

    /// For `pickle` and `copy`.
    fn __getnewargs__<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        (genesis_file::print(self.0.genesis()), self.handovers(py)?).to_py(py)
    }

    /// The root that knows only the genesis.
    fn first(&self) -> PyResult<Self> {
        if self.epoch() == 0 {
            return Ok(Self(self.0.clone()));
        }
        Ok(Self(Arc::new(TrustRoot::from_genesis(self.0.genesis().clone()).map_err(Failure::lie)?)))
    }

    fn epoch(&self) -> u64 {
        self.0.members().epoch().get()
    }

    fn handovers<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        self.0.handovers_to(self.0.members().epoch()).to_py(py)
    }

    /// The fields of Python's `Genesis`.
    fn genesis<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let (genesis, fields) = (self.0.genesis(), pyo3::types::PyDict::new(py));
        let (parameters, mut seats) = (&genesis.parameters, MemberSet::of_genesis(genesis).seats);
        for (seat, member) in seats.iter_mut().zip(&genesis.members) {
            (seat.peer, seat.api) = (member.peer.clone(), member.api.clone());
        }
        let values: [(_, &dyn ToPy); 16] = [
            ("name", &genesis.name),
            ("ledger", &self.0.ledger()),
            ("members", &seats),
            ("faults", &genesis.faults),
            ("checkpoint_every", &parameters.checkpoint_every),
            ("window", &parameters.window),
            ("max_transaction_bytes", &parameters.max_transaction_bytes),
            ("session_window", &parameters.session_window),
            ("max_validity_ms", &parameters.max_validity_ms),
            ("evict_after_ms", &parameters.evict_after_ms),
            ("max_clock_skew_ms", &parameters.max_clock_skew_ms),
            ("registry", &genesis.registry),
            ("app", &genesis.app),
            ("standby", &genesis.standby),
            ("format", &genesis.format.number(genesis.standby)),
            ("rules", &genesis.rules),
        ];
        values.into_iter().try_for_each(|(name, value)| fields.set_item(name, value.to_py(py)?))?;
        Ok(fields.into_any())
    }

    fn makes_block_1(&self) -> bool {
        self.0.genesis().makes_block_1()
    }

    fn remembers(&self, valid_until: &Any<'_>, time: &Any<'_>) -> PyResult<bool> {
        Ok(self.0.genesis().parameters.remembers(from_py(valid_until)?, from_py(time)?))
    }

    fn excludes(&self, valid_until: &Any<'_>, used_at: &Any<'_>) -> PyResult<bool> {
        Ok(self.0.genesis().parameters.excludes(from_py(valid_until)?, from_py(used_at)?))
    }

    fn follow(&self, handovers: &Any<'_>) -> PyResult<Self> {
        Ok(self.following(&argument::<Vec<Handover>>(handovers, "the handovers")?)?)
    }

    fn names_members(&self, header: &Any<'_>) -> PyResult<bool> {
        Ok(self.0.names_members(&argument(header, "the header")?))
    }

    fn signers<'py>(&self, certificate: &Any<'py>) -> PyResult<Any<'py>> {
        let signers =
            self.0.check_certificate(&argument::<BlockCertificate>(certificate, "the certificate")?);
        signers.map_err(Failure::lie)?.to_py(certificate.py())
    }

    fn holds_mark(&self, mark: &Any<'_>, nonce: &Any<'_>) -> PyResult<bool> {
        let (member, epoch, executed, signature): (_, Epoch, _, _) = from_py(mark)?;
        Ok(ReadMark { epoch, member, executed, signature }.verify(&self.0, &from_py(nonce)?))
    }

    fn check_state(&self, state: &Any<'_>, keys: Vec<Vec<u8>>) -> PyResult<()> {
        Ok(from_py::<ProvenState>(state)?.verify(&self.0, &keys).map_err(Failure::lie)?)
    }

    /// Verifies a proof of any kind, and returns what it proves.
    fn verify<'py>(&self, proof: &Any<'py>, sealed_on: &Any<'py>) -> PyResult<Any<'py>> {
        let (py, root, sealed_on) = (proof.py(), &*self.0, from_py::<Vec<LedgerId>>(sealed_on)?);
        match from_py(proof).map_err(|malformed| Failure::invalid(malformed.value(py)))? {
            ProofFile::Receipt(receipt) => {
                py.detach(|| receipt.verify(root)).map_err(Failure::invalid)?.to_py(py)
            }
            ProofFile::Expiry(expiry) => expiry.verify(root).map_err(Failure::invalid)?.to_py(py),
            ProofFile::Key(proof) => proof.verify(root).map_err(Failure::invalid)?.0.to_py(py),
            ProofFile::State(proof) => {
                let (signers, header) = (proof.verify(root).map_err(Failure::invalid)?, &proof.state.header);
                let (app, key, value, lease) = match proof.subject(&root.genesis().app) {
                    Subject::Key { app, key, value } => (app, key, value, None),
                    Subject::Lease(name, lease) => (quorate_types::operation::APP, name, None, Some(lease)),
                    _ => ("", &proof.key[..], proof.value().map(<[u8]>::to_vec), None),
                };
                let lease = lease.map(quorate_types::OperationOutput::Lease);
                new!(
                    py,
                    "VerifiedState",
                    app,
                    key.to_vec(),
                    value,
                    lease,
                    header.height,
                    header.time,
                    signers
                )
            }
            ProofFile::Disclosure(disclosure) => {
                let shown = py.detach(|| disclosure.verify(root, &sealed_on)).map_err(Failure::invalid)?;
                let (kind, name, height) =
                    (shown.name.kind(), shown.name.bytes().to_vec(), shown.receipt.height);
                let (author, sender, value) = (shown.author, shown.sender, disclosure.value);
                new!(
                    py,
                    "Disclosed",
                    kind,
                    name,
                    value,
                    author,
                    sender,
                    height,
                    shown.is_read,
                    shown.sealed_on
                )
            }
            ProofFile::Statement(statement) => {
                let verified = py.detach(|| statement.verify(root)).map_err(Failure::invalid)?;
                let Stated { kind, app, name, height, time, from, rest, first, until, rows, .. } =
                    verified.stated;
                let rows = Vec::from_iter(rows.into_iter().map(Row));
                new!(
                    py,
                    "Stated",
                    kind,
                    app,
                    name,
                    height,
                    time,
                    from,
                    rest,
                    first,
                    until,
                    rows,
                    verified.signed_by
                )
            }
            other => Err(unknown(&other)),
        }
    }
}

struct Row(StatedRow);

impl ToPy for Row {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        let row = &self.0;
        new!(
            py,
            "StatedRow",
            row.name,
            row.value,
            row.event,
            row.height,
            row.index,
            row.time,
            row.id,
            row.sender,
            row.expires
        )
    }
}

impl FromPy for ProofFile {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        let py = value.py();
        Ok(if value.is_instance(class!(py, "Receipt"))? {
            Self::Receipt(from_py(value)?)
        } else if value.is_instance(class!(py, "Expiry"))? {
            Self::Expiry(from_py(value)?)
        } else if value.is_instance(class!(py, "StateProof"))? {
            Self::State(from_py(value)?)
        } else if value.is_instance(class!(py, "RightsProof"))? {
            Self::Key(from_py(value)?)
        } else if value.is_instance(class!(py, "Statement"))? {
            Self::Statement(
                Statement::from_json(&value.getattr("text")?.extract::<String>()?)
                    .map_err(Failure::invalid)?,
            )
        } else {
            Self::Disclosure(from_py(value)?)
        })
    }
}

#[pyfunction]
fn proof_from_json<'py>(py: Python<'py>, text: &str) -> PyResult<Any<'py>> {
    match ProofFile::from_json(text)
        .map_err(|why| Failure::new("ProofError", ErrorCode::ProofUnreadable, why))?
    {
        ProofFile::Receipt(proof) => proof.to_py(py),
        ProofFile::Expiry(proof) => proof.to_py(py),
        ProofFile::State(proof) => proof.to_py(py),
        ProofFile::Key(proof) => proof.to_py(py),
        ProofFile::Disclosure(proof) => proof.to_py(py),
        ProofFile::Statement(_) => new!(py, "Statement", text),
        other => Err(unknown(&other)),
    }
}

#[pyfunction]
fn proof_to_json(proof: &Any<'_>, from_epoch: &Any<'_>) -> PyResult<String> {
    let epoch = argument(from_epoch, "from_epoch")?;
    Ok(match from_py(proof)? {
        ProofFile::Receipt(proof) => Receipt::to_json_from(&proof, epoch),
        ProofFile::Expiry(proof) => Expiry::to_json_from(&proof, epoch),
        ProofFile::State(proof) => StateProof::to_json_from(&proof, epoch),
        ProofFile::Key(proof) => KeyProof::to_json_from(&proof, epoch),
        ProofFile::Disclosure(proof) => Disclosure::to_json(&proof),
        other => return Err(unknown(&other)),
    })
}
