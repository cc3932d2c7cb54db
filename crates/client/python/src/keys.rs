//! Signing keys: in memory, behind an agent, or written in Python.

use crate::connection::{OfProcess, duration};
use crate::convert::{Any, ToPy, argument};
use crate::failure::Failure;
use crate::lock;
use pyo3::prelude::*;
use quorate_client::{ClientError, Ed25519Signer, ExternalSigner, Reference, SigningKey};
use quorate_types::{PublicKey, Signature};
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, mpsc};

exports!(key_to_text, key_from_text, agent_in; Signer, Requests, Request);

#[pyclass(frozen, module = "quorate_client._native")]
pub(crate) struct Signer(pub(crate) SigningKey);

#[pymethods]
impl Signer {
    #[staticmethod]
    fn from_seed(seed: &Any<'_>) -> PyResult<Self> {
        Ok(Self(Ed25519Signer::from_seed(&argument(seed, "the seed")?).into()))
    }

    #[staticmethod]
    fn from_pem(py: Python<'_>, text: &str, name: &str, passphrase: Option<&str>) -> PyResult<Self> {
        let key = py.detach(|| Ed25519Signer::from_pem(text, name, passphrase));
        Ok(Self(key.map_err(Failure::from)?.into()))
    }

    #[staticmethod]
    fn of_agent(agent: PathBuf, public: &Any<'_>, max_bytes: usize, timeout: f64) -> PyResult<Self> {
        let reference = Reference::new(agent, max_bytes, argument(public, "the public key")?);
        Ok(Self(SigningKey::from(reference.map_err(Failure::key)?).with_timeout(duration(timeout))))
    }

    /// A signer whose requests Python's threads answer.
    #[staticmethod]
    fn in_python(public: &Any<'_>, max_bytes: Option<usize>, name: String) -> PyResult<(Self, Requests)> {
        let (requests, waiting) = mpsc::channel();
        let signer = InPython { public: argument(public, "the public key")?, max_bytes, name, requests };
        Ok((Self(SigningKey::external(signer)), Requests(OfProcess::new(Mutex::new(waiting)))))
    }

    fn public<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        self.0.public_key().to_py(py)
    }

    fn to_pem(&self) -> Option<String> {
        self.0.secret().map(|secret| secret.to_pem().to_string())
    }

    fn sign<'py>(&self, py: Python<'py>, message: Vec<u8>) -> PyResult<Any<'py>> {
        let signature = py.detach(|| self.0.sign(&message));
        signature.map_err(|error| Failure::from(ClientError::from(error)))?.to_py(py)
    }
}

struct InPython {
    public: PublicKey,
    max_bytes: Option<usize>,
    name: String,
    requests: mpsc::Sender<Request>,
}

impl ExternalSigner for InPython {
    fn public_key(&self) -> PublicKey {
        self.public
    }

    fn sign(&self, message: &[u8]) -> io::Result<Signature> {
        let (reply, answer) = mpsc::channel();
        self.requests.send(Request { message: message.to_vec(), reply }).map_err(io::Error::other)?;
        answer.recv().map_err(io::Error::other)?
    }

    fn max_bytes(&self) -> Option<usize> {
        self.max_bytes
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

#[pyclass(frozen, module = "quorate_client._native")]
struct Requests(OfProcess<Mutex<mpsc::Receiver<Request>>>);

#[pymethods]
impl Requests {
    /// Waits for a request. `None` once nothing has the signer any more.
    fn next(&self, py: Python<'_>) -> Option<Request> {
        py.detach(|| lock(&self.0).recv().ok())
    }
}

#[pyclass(frozen, module = "quorate_client._native")]
struct Request {
    #[pyo3(get)]
    message: Vec<u8>,
    reply: mpsc::Sender<io::Result<Signature>>,
}

#[pymethods]
impl Request {
    /// The client verifies the signature, so anything else can stand for one that is invalid.
    fn answer(&self, signature: &Any<'_>) {
        let _ = self.reply.send(Ok(argument(signature, "").unwrap_or(Signature([0; Signature::LEN]))));
    }

    fn fail(&self, why: String) {
        let _ = self.reply.send(Err(io::Error::other(why)));
    }
}

#[pyfunction]
fn key_to_text(key: &Any<'_>) -> PyResult<String> {
    Ok(quorate_crypto::public_key_to_text(&argument(key, "a public key")?))
}

#[pyfunction]
fn key_from_text<'py>(text: &Bound<'py, pyo3::types::PyString>) -> PyResult<Any<'py>> {
    quorate_crypto::public_key_from_text(&text.to_string_lossy()).map_err(Failure::from)?.to_py(text.py())
}

/// The agent, the public key and the longest message, if the text of the key file `name` refers to an agent.
#[pyfunction]
fn agent_in<'py>(py: Python<'py>, text: &str, name: &str) -> PyResult<Option<(PathBuf, Any<'py>, usize)>> {
    let reference = Reference::parse(text).map_err(|why| Failure::key(format!("{name}: {why}")))?;
    reference.map(|found| Ok((found.agent, found.key.to_py(py)?, found.max_bytes))).transpose()
}
