//! Encodes, decodes and explains what needs neither a gateway nor the genesis.

use crate::convert::{Any, ToPy, argument, field, from_py};
use crate::failure::Failure;
use pyo3::prelude::*;
use quorate_client::{Denial, SparsePath, VerifiedBlock};
use quorate_crypto::{header_hash, members_hash};
use quorate_types::text_file;
use quorate_types::{
    Epoch, ErrorCode, FailReason, Header, MemberSet, Operation, OperationOutput, Operations, Refusal,
    Transaction, TransactionResult,
};

exports!(encode_operation, operations, outputs, signed_bytes, transaction_id, transaction, result_leaf, result,
    hash_of_header, member_set, hash_of_members, path_holds, changes_in, entries_in, denial, refusal, meaning, fail_code, text,
    without_secrets;);

#[pyfunction]
fn encode_operation(operation: &Any<'_>) -> PyResult<Vec<u8>> {
    let operations = Operations(vec![argument::<Operation>(operation, "the operation")?]);
    quorate_client::check_operations(&operations, usize::MAX).map_err(Failure::from)?;
    Ok(operations.to_payload().split_off(Operations::default().to_payload().len()))
}

/// Empty if the payload is malformed.
#[pyfunction]
fn operations<'py>(py: Python<'py>, payload: &[u8]) -> PyResult<Any<'py>> {
    Operations::from_payload(payload).unwrap_or_default().0.to_py(py)
}

/// Empty if the output is malformed, as that of a failed transaction may be.
#[pyfunction]
fn outputs<'py>(py: Python<'py>, output: &[u8]) -> PyResult<Any<'py>> {
    OperationOutput::list_from_bytes(output).unwrap_or_default().to_py(py)
}

#[pyfunction]
fn signed_bytes(transaction: &Any<'_>) -> PyResult<Vec<u8>> {
    Ok(from_py::<Transaction>(transaction)?.signed_bytes())
}

#[pyfunction]
fn transaction_id<'py>(transaction: &Any<'py>) -> PyResult<Any<'py>> {
    quorate_crypto::transaction_id(&from_py(transaction)?).to_py(transaction.py())
}

#[pyfunction]
fn transaction<'py>(py: Python<'py>, bytes: Vec<u8>) -> PyResult<Any<'py>> {
    Transaction::from_signed_bytes(&bytes).map_err(Failure::from)?.to_py(py)
}

#[pyfunction]
fn result_leaf(result: &Any<'_>, id: &Any<'_>) -> PyResult<Vec<u8>> {
    Ok(argument::<TransactionResult>(result, "the result")?.leaf_bytes(&argument(id, "the transaction id")?))
}

#[pyfunction]
fn result<'py>(py: Python<'py>, leaf: Vec<u8>) -> PyResult<Any<'py>> {
    TransactionResult::from_leaf_bytes(&leaf).map_err(Failure::from)?.to_py(py)
}

#[pyfunction]
fn hash_of_header<'py>(header: &Any<'py>) -> PyResult<Any<'py>> {
    header_hash(&from_py(header)?).to_py(header.py())
}

#[pyfunction]
fn member_set<'py>(py: Python<'py>, leaf: Vec<u8>) -> PyResult<Any<'py>> {
    MemberSet::from_bytes(&leaf).map_err(Failure::from)?.to_py(py)
}

#[pyfunction]
fn hash_of_members<'py>(set: &Any<'py>, ledger: &Any<'py>, epoch: u64) -> PyResult<Any<'py>> {
    let members = from_py::<MemberSet>(set)?.members(argument(ledger, "the ledger's id")?, Epoch::new(epoch));
    members_hash(&members.map_err(Failure::input)?).to_py(set.py())
}

#[pyfunction]
fn path_holds(path: &Any<'_>, root: &Any<'_>, key: Vec<u8>, value: Option<Vec<u8>>) -> PyResult<bool> {
    Ok(from_py::<SparsePath>(path)?.verify(&argument(root, "the root")?, &key, value.as_deref()))
}

fn block_in(block: &Any<'_>) -> PyResult<VerifiedBlock> {
    let (header, transactions): (Header, _) = (field(block, "header")?, field(block, "transactions")?);
    Ok(VerifiedBlock { hash: header_hash(&header), header, transactions, certificate: None })
}

#[pyfunction]
fn changes_in<'py>(block: &Any<'py>) -> PyResult<Any<'py>> {
    block_in(block)?.changes().to_py(block.py())
}

/// The topic, the index, the bytes and the transaction of each entry.
#[pyfunction]
fn entries_in<'py>(block: &Any<'py>) -> PyResult<Any<'py>> {
    let entries = block_in(block)?.appended().into_iter();
    Vec::from_iter(entries.map(|one| (one.topic, one.place, one.entry, one.id))).to_py(block.py())
}

/// The right that a failed transaction lacks, and whether it is over budget. `None` if a limit may be the cause too.
#[pyfunction]
fn denial(transaction: &Any<'_>, result: &Any<'_>) -> PyResult<(Option<String>, Option<bool>)> {
    let TransactionResult::Failed { reason, operation, output } = from_py(result)? else {
        return Ok((None, Some(false)));
    };
    Ok(match Denial::of(&from_py(transaction)?, reason, operation, &output) {
        Some(Denial::MissingRight { need, .. }) => (Some(need), Some(false)),
        Some(Denial::MayNotCall { app }) => (Some(format!("call the application '{app}'")), Some(false)),
        Some(Denial::OverBudgetOrLimit) => (None, None),
        other => (None, Some(other.is_some())),
    })
}

#[pyfunction]
fn refusal(code: u8) -> String {
    Refusal::from_code(code).map_or_else(|| format!("reason {code}"), |refusal| refusal.to_string())
}

/// What an error code means, and what to do about it.
#[pyfunction]
fn meaning(code: &str) -> Option<(&'static str, &'static str)> {
    code.parse::<ErrorCode>().ok().map(|code| (code.text().what, code.text().fix))
}

#[pyfunction]
fn fail_code(reason: u8) -> &'static str {
    ErrorCode::from(FailReason::from_code(reason).unwrap_or(FailReason::Application)).code()
}

/// Decodes a text file of at `most` bytes. Raises `ValueError`.
#[pyfunction]
fn text(bytes: &[u8], most: u64) -> PyResult<String> {
    let text = text_file::read_from(bytes, most);
    text.map_err(|error| pyo3::exceptions::PyValueError::new_err(error.to_string()))
}

#[pyfunction]
fn without_secrets(message: &Bound<'_, pyo3::types::PyString>) -> String {
    quorate_crypto::discretion::without_secrets(&message.to_string_lossy())
}
