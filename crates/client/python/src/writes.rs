//! The calls that sign and submit transactions.

use crate::call::Call;
use crate::connection::{Connection, Undecided, duration};
use crate::convert::{Any, ToPy, argument, new};
use crate::failure::Failure;
use crate::keys::Signer;
use crate::lock;
use pyo3::prelude::*;
use quorate_client::{Client, Outcome};
use quorate_crypto::transaction_id;
use quorate_types::roles::LedgerChange;
use quorate_types::{Number, Operation, Operations, SessionId, SignedTransaction, TransactionId};
use std::sync::Arc;

exports!(sign, sign_payload, submit, execute, put, execute_payload, cancel, outcome, expiry, call_contract, deploy,
    propose, approve, withdraw, rotate; Session);

/// An outcome. If it is unknown, the transaction comes with it.
pub(crate) struct Decided(Outcome, Option<Arc<SignedTransaction>>);

impl Decided {
    pub(crate) fn new(outcome: Outcome, undecided: &Undecided) -> Self {
        let Outcome::Unknown { id, .. } = &outcome else { return Self(outcome, None) };
        let mut undecided = lock(undecided);
        let at = undecided.iter().position(|signed| transaction_id(&signed.transaction) == *id);
        let signed = at.and_then(|at| undecided.remove(at));
        Self(outcome, signed)
    }
}

impl ToPy for Decided {
    fn to_py<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        match &self.0 {
            Outcome::Unknown { id, why } => new!(py, "Unknown", id, why, self.1),
            other => other.to_py(py),
        }
    }
}

impl Connection {
    fn write<E, F>(
        &self,
        timeout: Option<f64>,
        work: impl FnOnce(Client) -> F + Send + 'static,
    ) -> PyResult<Call>
    where
        Failure: From<E>,
        F: Future<Output = Result<Outcome, E>> + Send,
    {
        let shared = self.shared()?;
        self.call(move |client| async move {
            let _turn = shared.turns.acquire().await;
            let client = timeout
                .map(duration)
                .into_iter()
                .fold(client, |client, limit| client.with_timeout(limit).with_signer_timeout(limit));
            Ok(Decided::new(work(client).await?, &shared.undecided))
        })
    }

    fn execute(&self, operations: Operations, timeout: Option<f64>) -> PyResult<Call> {
        self.write(timeout, |client| async move { client.execute(&operations).await })
    }
}

fn operations_in(list: &Any<'_>) -> PyResult<Operations> {
    argument(list, "the operations").map(Operations)
}

#[pyfunction]
fn sign(connection: &Connection, operations: &Any<'_>) -> PyResult<Call> {
    let operations = operations_in(operations)?;
    connection.call(|client| async move { Ok(client.sign_async(&operations).await?) })
}

#[pyfunction]
fn sign_payload(connection: &Connection, app: &Any<'_>, payload: Vec<u8>) -> PyResult<Call> {
    let app: String = argument(app, "the application's name")?;
    connection.call(|client| async move { Ok(client.sign_payload_async(&app, payload).await?) })
}

#[pyfunction]
fn submit(connection: &Connection, signed: &Any<'_>, timeout: Option<f64>) -> PyResult<Call> {
    let signed: SignedTransaction = argument(signed, "the transaction")?;
    connection.write(timeout, |client| async move { client.submit(signed).await })
}

#[pyfunction]
fn execute(connection: &Connection, operations: &Any<'_>, timeout: Option<f64>) -> PyResult<Call> {
    connection.execute(operations_in(operations)?, timeout)
}

#[pyfunction]
fn put(connection: &Connection, key: Vec<u8>, value: Vec<u8>) -> PyResult<Call> {
    connection.execute(Operations(vec![Operation::Put { key, value }]), None)
}

#[pyfunction]
fn execute_payload(
    connection: &Connection,
    app: &Any<'_>,
    payload: Vec<u8>,
    timeout: Option<f64>,
) -> PyResult<Call> {
    let app: String = argument(app, "the application's name")?;
    connection.write(timeout, |client| async move { client.execute_payload(&app, &payload).await })
}

#[pyfunction]
fn cancel(connection: &Connection, session: u64, number: u64) -> PyResult<Call> {
    let (session, number) = (SessionId::new(session), Number::new(number));
    connection.write(None, move |client| async move { client.cancel(session, number).await })
}

#[pyfunction]
fn outcome(connection: &Connection, id: [u8; 32], wait: f64) -> PyResult<Call> {
    let id = TransactionId(id);
    connection.call(move |client| async move {
        match client.outcome(id, duration(wait)).await {
            // Silent gateways do not show that the transaction has no outcome.
            Err(error) if error.code() == quorate_types::ErrorCode::Unreachable => {
                Ok(Outcome::Unknown { id, why: error.to_string() })
            }
            outcome => Ok(outcome?),
        }
    })
}

#[pyfunction]
fn expiry(connection: &Connection, signed: &Any<'_>) -> PyResult<Call> {
    let signed: SignedTransaction = argument(signed, "the transaction")?;
    connection.call(|client| async move { Ok(client.expiry(&signed).await?) })
}

#[pyfunction]
fn call_contract(
    connection: &Connection,
    name: String,
    payload: Vec<u8>,
    timeout: Option<f64>,
) -> PyResult<Call> {
    connection.write(timeout, |client| async move { client.contract(&name).call(payload).await })
}

fn changes_in(list: &Any<'_>) -> PyResult<Vec<LedgerChange>> {
    let changes: Vec<LedgerChange> = argument(list, "the changes")?;
    changes.iter().try_for_each(quorate_client::check_change).map_err(Failure::from)?;
    Ok(changes)
}

#[pyfunction]
fn deploy(connection: &Connection, name: String, wasm: Vec<u8>, changes: &Any<'_>) -> PyResult<Call> {
    let changes = changes_in(changes)?;
    connection.write(None, |client| async move { client.contract(&name).deploy(&wasm, changes).await })
}

#[pyfunction]
fn propose(connection: &Connection, changes: &Any<'_>) -> PyResult<Call> {
    let changes = changes_in(changes)?;
    connection.write(None, |client| async move { client.access().propose(changes).await })
}

#[pyfunction]
fn approve(connection: &Connection, id: [u8; 32]) -> PyResult<Call> {
    connection.write(None, move |client| async move { client.access().approve(TransactionId(id)).await })
}

#[pyfunction]
fn withdraw(connection: &Connection, id: [u8; 32]) -> PyResult<Call> {
    connection.write(None, move |client| async move { client.access().withdraw(TransactionId(id)).await })
}

#[pyfunction]
fn rotate(connection: &Connection, next: &Signer, at_once: bool) -> PyResult<Call> {
    let next = next.0.clone();
    connection.write(None, move |client| async move { client.access().rotate_to(next, at_once).await })
}

/// A client's session, or one by itself. Its calls keep the interpreter's lock, so that no fork inherits a locked file.
#[pyclass(frozen, module = "quorate_client._native")]
struct Session(Result<crate::connection::OfProcess<Client>, quorate_client::Session>);

impl Session {
    fn get(&self) -> &quorate_client::Session {
        self.0.as_ref().map_or_else(|own| own, |client| client.session())
    }
}

#[pymethods]
impl Session {
    #[new]
    fn new(connection: Option<&Connection>) -> PyResult<Self> {
        let client = connection.map(Connection::client).transpose()?;
        Ok(Self(client.map(crate::connection::OfProcess::new).ok_or_else(quorate_client::Session::random)))
    }

    fn take(&self) -> PyResult<(u64, u64)> {
        let (session, number) = self.get().take().map_err(Failure::from)?;
        Ok((session.get(), number.get()))
    }

    fn renew(&self, full: u64) -> PyResult<()> {
        Ok(self.get().renew(SessionId::new(full)).map_err(Failure::from)?)
    }

    fn keep(&self, signed: &Any<'_>) -> PyResult<()> {
        let signed: SignedTransaction = argument(signed, "the transaction")?;
        Ok(self.get().keep(transaction_id(&signed.transaction), &signed).map_err(Failure::from)?)
    }

    fn forget(&self, id: [u8; 32]) {
        self.get().pending().inspect(|pending| pending.forget(&TransactionId(id)));
    }

    fn pending<'py>(&self, py: Python<'py>) -> PyResult<Any<'py>> {
        self.get().pending_transactions().to_py(py)
    }
}
