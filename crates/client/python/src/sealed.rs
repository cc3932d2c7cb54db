//! Reader keys, and the calls that seal, open and disclose values.

use crate::call::Call;
use crate::connection::Connection;
use crate::convert::{Any, FromPy, ToPy, argument, class, field, from_py, new};
use crate::failure::Failure;
use pyo3::prelude::*;
use quorate_client::sealed::{self, Name, Opener, Reader, Recipient, Written};
use quorate_client::{Error, Receipt};
use quorate_types::{LedgerId, PublicKey};

exports!(is_sealed, check_reader, reader_from_pem, reader_to_pem, publish_reader, reader, seal, open, unseal,
    unseal_unchecked, disclose; ReaderKey);

#[pyclass(frozen, module = "quorate_client._native")]
struct ReaderKey(sealed::ReaderKey);

#[pymethods]
impl ReaderKey {
    #[new]
    fn new(secret: [u8; 32]) -> Self {
        Self(sealed::ReaderKey::from_secret(&secret))
    }

    #[staticmethod]
    fn from_pem(py: Python<'_>, text: &str, name: &str, passphrase: Option<&str>) -> PyResult<Self> {
        let key = py.detach(|| sealed::ReaderKey::from_encrypted_pem(text, name, passphrase));
        Ok(Self(key.map_err(Failure::key)?))
    }

    fn public(&self) -> Vec<u8> {
        self.0.public().to_bytes()
    }

    fn to_pem(&self) -> String {
        self.0.to_pem().to_string()
    }
}

impl ToPy for Reader {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        new!(py, "Reader", self.to_bytes())
    }
}

fn reader_in(bytes: &[u8]) -> Result<Reader, Failure> {
    Reader::from_bytes(bytes).map_err(Failure::key)
}

impl FromPy for Recipient {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        match value.is_instance(class!(value.py(), "Reader"))? {
            true => Ok(Self::Reader(reader_in(&field::<Vec<u8>>(value, "key")?)?)),
            false => from_py(value).map(Self::Client),
        }
    }
}

/// Whether the place is a topic, and its name.
impl FromPy for Name {
    fn from_py(value: &Any<'_>) -> PyResult<Self> {
        from_py(value).map(|(is_topic, name)| if is_topic { Self::Topic(name) } else { Self::Key(name) })
    }
}

/// The reader keys, the box, the other ledgers on which a value may have been sealed, and the client's own.
#[derive(FromPyObject)]
struct Opening<'py>(Vec<Bound<'py, ReaderKey>>, Option<Vec<u8>>, Vec<[u8; 32]>, [u8; 32]);

impl Opening<'_> {
    fn opener(self) -> Opener {
        let keys = Vec::from_iter(self.0.iter().map(|key| key.get().0.clone()));
        let (ledgers, opener) = (self.2.into_iter().map(LedgerId), Opener::new(LedgerId(self.3), &keys));
        self.1.into_iter().fold(ledgers.fold(opener, Opener::sealed_on), Opener::with_box)
    }
}

#[pyfunction]
fn is_sealed(value: Vec<u8>) -> bool {
    sealed::is_sealed(&value)
}

#[pyfunction]
fn check_reader(key: &[u8]) -> PyResult<()> {
    Ok(reader_in(key).map(drop)?)
}

#[pyfunction]
fn reader_from_pem(text: &str, name: &str) -> PyResult<Vec<u8>> {
    Ok(Reader::from_pem(text, name).map_err(Failure::key)?.to_bytes())
}

#[pyfunction]
fn reader_to_pem(key: &[u8]) -> PyResult<String> {
    Ok(reader_in(key)?.to_pem())
}

#[pyfunction]
fn publish_reader(connection: &Connection, key: &[u8]) -> PyResult<Call> {
    let reader = reader_in(key)?;
    connection.call(|client| async move { Ok(client.publish_reader(&reader).await.map(drop)?) })
}

#[pyfunction]
fn reader(connection: &Connection, key: [u8; 32]) -> PyResult<Call> {
    connection.call(move |client| async move { Ok(client.reader(PublicKey(key)).await?) })
}

/// Returns what the ledger stores, and the box of a detached value.
#[pyfunction]
fn seal(
    connection: &Connection,
    value: Vec<u8>,
    place: &Any<'_>,
    readers: &Any<'_>,
    is_detached: bool,
) -> PyResult<Call> {
    let (name, readers): (Name, Vec<Recipient>) = (from_py(place)?, argument(readers, "each reader")?);
    connection.call(move |client| async move {
        if is_detached {
            let sealed = client.seal_detached(&value, &name, &readers).await?;
            return Ok((sealed.stored, sealed.boxed.unwrap_or_default()));
        }
        Ok((client.seal(&value, &name, &readers).await?, Vec::new()))
    })
}

#[pyfunction]
fn open(connection: &Connection, key: Vec<u8>, opening: Opening<'_>) -> PyResult<Call> {
    let opener = opening.opener();
    connection.call(|client| async move { Ok(client.open_with(key, &opener).await?) })
}

#[pyfunction]
fn unseal(
    connection: &Connection,
    stored: Vec<u8>,
    place: &Any<'_>,
    index: Option<u64>,
    opening: Opening<'_>,
) -> PyResult<Call> {
    let (name, opener): (Name, _) = (from_py(place)?, opening.opener());
    let written = index.map_or(Written::Unknown, |index| Written::Entry { index, height: 0 });
    connection
        .call(move |client| async move { Ok(client.authors().open(&opener, &stored, &name, written).await?) })
}

#[pyfunction]
fn unseal_unchecked<'py>(stored: &[u8], place: &Any<'py>, opening: Opening<'py>) -> PyResult<Any<'py>> {
    let (name, opener): (Name, _) = (from_py(place)?, opening.opener());
    let opened = place.py().detach(|| opener.open(stored, &name));
    opened.map_err(|error| Failure::from(Error::from(error)))?.to_py(place.py())
}

#[pyfunction]
fn disclose(
    connection: &Connection,
    receipt: &Any<'_>,
    operation: Option<u32>,
    is_whole: bool,
    opening: Opening<'_>,
) -> PyResult<Call> {
    let receipt: Receipt = argument(receipt, "the receipt")?;
    let ledgers = Vec::from_iter(opening.2.iter().copied().map(LedgerId));
    let opener = if is_whole { opening.opener().whole_transaction() } else { opening.opener() };
    connection.call(move |client| async move {
        let root = client.trust();
        let disclosure = opener.disclose(&root, receipt, operation).map_err(Error::from)?;
        let shown = disclosure.verify(&root, &ledgers).map_err(Error::from)?;
        if !shown.is_sent_by_author() {
            let found = quorate_proof::sealed::stored_in(&disclosure.receipt, Some(disclosure.operation));
            let written = match shown.written_at {
                Some((height, _)) if shown.is_read => Written::Block { height, sender: None },
                _ => Written::Block { height: shown.receipt.height.get(), sender: Some(shown.sender) },
            };
            client.authors().check(&found.map_err(Error::from)?.2, &shown.name, written).await?;
        }
        Ok(disclosure)
    })
}
