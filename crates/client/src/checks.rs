//! Input validation. The checks run before the client signs. Invalid input therefore wastes neither
//! a transaction nor a transaction number.

use crate::error::{ClientError, TRANSACTION};
use quorate_types::roles::{Grant, LedgerChange};
use quorate_types::{AccessChange, Operation, Operations, RuleSet, StateKey, contracts, limits, rules};
use std::ops::RangeInclusive;

/// How many keys one read may ask for.
pub(crate) const MAX_KEYS: usize = 64;

/// Pairs of (prefix, unit) for the message of [`ClientError::TooLarge`]. If the error's `what`
/// field starts with a prefix, the message prints sizes in that prefix's unit. If no prefix
/// matches, the unit is bytes.
const UNITS: [(&str, &str); 2] = [("the number of ", ""), ("the time ", " ms")];

/// Formats the message of [`ClientError::TooLarge`].
pub(crate) fn too_large(what: &str, size: usize, most: usize) -> String {
    let unit = UNITS.iter().find(|(begin, _)| what.starts_with(begin)).map_or(" bytes", |(_, unit)| unit);
    format!("{what} is {size}{unit}; at most {most} are allowed")
}

pub(crate) fn at_most(what: &'static str, size: usize, most: usize) -> Result<(), ClientError> {
    if size <= most { Ok(()) } else { Err(ClientError::TooLarge { what, size, most }) }
}

pub(crate) fn invalid(what: &str, why: String) -> ClientError {
    ClientError::Io(what.to_owned(), std::io::Error::new(std::io::ErrorKind::InvalidInput, why))
}

/// Checks that `bytes` is neither empty nor longer than `most`.
pub(crate) fn named(what: &'static str, bytes: &[u8], most: usize) -> Result<(), ClientError> {
    if bytes.is_empty() {
        return Err(invalid(what, format!("it is empty; 1 to {most} bytes are allowed")));
    }
    at_most(what, bytes.len(), most)
}

fn lasting(what: &'static str, millis: u64, allowed: &RangeInclusive<u64>) -> Result<(), ClientError> {
    let (least, most) = (*allowed.start(), *allowed.end());
    if millis < least {
        return Err(invalid(what, format!("it is {millis} ms; {least} to {most} ms are allowed")));
    }
    let size = |millis| usize::try_from(millis).unwrap_or(usize::MAX);
    at_most(what, size(millis), size(most))
}

/// Checks operations against the limits of the newest rules version that this client knows. A
/// ledger on an older version may have stricter limits, and so may still reject operations that
/// pass here. `most` is the ledger's limit on one transaction, in bytes.
///
/// # Errors
/// If an operation, or all of them together, exceed a limit.
pub fn check_operations(operations: &Operations, most: usize) -> Result<(), ClientError> {
    let rules = rules::newest();
    at_most("the number of operations", operations.0.len(), rules.max_operations)?;
    operations.0.iter().try_for_each(|operation| check_operation(operation, rules))?;
    at_most(TRANSACTION, operations.0.iter().map(value_bytes).sum(), most)
}

/// The total size of the values in `operation`, in bytes. Values have no limit of their own, but
/// count towards the size of the transaction.
fn value_bytes(operation: &Operation) -> usize {
    match operation {
        Operation::Put { value, .. } | Operation::PutIfAbsent { value, .. } => value.len(),
        Operation::Cas { expected, value, .. } => expected.as_ref().map_or(0, Vec::len) + value.len(),
        Operation::Append { entry, .. } => entry.len(),
        _ => 0,
    }
}

pub(crate) fn check_operation(operation: &Operation, rules: &RuleSet) -> Result<(), ClientError> {
    // This client refuses to write an empty key. The ledger would accept the key, but some parts of
    // the API have no way to name an empty key. This client can still read and delete an empty key,
    // because another client may have written one.
    match operation {
        Operation::Put { key, .. } | Operation::PutIfAbsent { key, .. } | Operation::Cas { key, .. } => {
            named("the key", key, rules.max_key_bytes)
        }
        Operation::Delete { key } | Operation::Get { key } => {
            at_most("the key", key.len(), rules.max_key_bytes)
        }
        Operation::Expire { key, lasts_ms } => {
            at_most("the key", key.len(), rules.max_key_bytes)?;
            lasting("the time until the key expires", *lasts_ms, &rules.expire_ms)
        }
        Operation::Append { topic, .. } => named("the topic's name", topic, rules.max_topic_bytes),
        Operation::Acquire { name, about, lasts_ms, .. } => {
            check_lease_name(name)?;
            at_most("the description of the holder", about.len(), rules.max_lease_about_bytes)?;
            lasting("the time that the lease lasts", *lasts_ms, &rules.lease_ms)
        }
        Operation::Release { name, .. } | Operation::Guard { name, .. } | Operation::Holds { name } => {
            at_most("the lease's name", name.len(), rules.max_lease_name_bytes)
        }
    }
}

pub(crate) fn check_lease_name(name: &[u8]) -> Result<(), ClientError> {
    named("the lease's name", name, rules::newest().max_lease_name_bytes)
}

pub(crate) fn check_application(name: &str) -> Result<(), ClientError> {
    at_most("the application's name", name.len(), limits::MAX_APP_BYTES)
}

pub(crate) fn check_contract(name: &str) -> Result<(), ClientError> {
    contracts::check_name(name).map_err(|why| invalid("the contract's name", why.to_string()))
}

pub(crate) fn check_role_name(name: &str) -> Result<(), ClientError> {
    named("the role's name", name.as_bytes(), rules::newest().roles.map_or(0, |rules| rules.max_name_bytes))
}

/// Checks that `change` can be encoded. The ledger refuses what else is wrong with it.
///
/// # Errors
/// If a name, an address or a bound is too long.
pub fn check_change(change: &LedgerChange) -> Result<(), ClientError> {
    let longest = match change {
        LedgerChange::AddGrant { role, grant } | LedgerChange::RemoveGrant { role, grant } => {
            let Grant { app, range, .. } = grant;
            let names = role.len().max(app.as_ref().map_or(0, String::len));
            names.max(range.from.len()).max(range.to.as_ref().map_or(0, Vec::len))
        }
        LedgerChange::AddApplication(name)
        | LedgerChange::UpgradeApplication(name)
        | LedgerChange::GiveRole { role: name, .. }
        | LedgerChange::TakeRole { role: name, .. }
        | LedgerChange::SetBudget { role: name, .. } => name.len(),
        LedgerChange::Contract(change) => change.name().len(),
        LedgerChange::Access(
            AccessChange::AddClient(named) | AccessChange::AddOperator { operator: named, .. },
        ) => named.name.len(),
        LedgerChange::Access(AccessChange::SetMemberAddress { member, peer, api }) => {
            [peer, api].into_iter().flatten().map(String::len).fold(member.len(), usize::max)
        }
        LedgerChange::Access(AccessChange::EndLease(name)) => name.len(),
        _ => 0,
    };
    at_most("a name or bound in a change", longest, u16::MAX.into())
}

/// Checks the keys of a read request against the count and size limits.
pub(crate) fn check_keys(keys: &[StateKey<'_>]) -> Result<(), ClientError> {
    if keys.is_empty() {
        return Err(invalid("the keys to read", format!("there are none; 1 to {MAX_KEYS} are allowed")));
    }
    at_most("the number of keys", keys.len(), MAX_KEYS)?;
    keys.iter().try_for_each(|key| match key {
        StateKey::Of(application, _) => check_application(application),
        _ => Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn why(operation: Operation) -> String {
        check_operations(&Operations(vec![operation]), 1_000).unwrap_err().to_string()
    }

    #[test]
    fn an_error_names_the_limit() {
        let (long, none) = (vec![b'k'; 70_000], Vec::new());
        let put = |key: &[u8]| Operation::Put { key: key.to_vec(), value: Vec::new() };
        assert_eq!(why(put(&long)), "the key is 70000 bytes; at most 1024 are allowed");
        assert_eq!(why(put(&none)), "the key: it is empty; 1 to 1024 bytes are allowed");
        let append = Operation::Append { topic: long.clone(), entry: Vec::new() };
        assert_eq!(why(append), "the topic's name is 70000 bytes; at most 255 are allowed");
        let guard = Operation::Guard { name: long.clone(), fence: 1 };
        assert_eq!(why(guard), "the lease's name is 70000 bytes; at most 255 are allowed");
        let put = Operation::Put { key: b"k".to_vec(), value: long };
        assert_eq!(why(put), "the transaction is 70000 bytes; at most 1000 are allowed");
        let expire = |lasts_ms| Operation::Expire { key: b"k".to_vec(), lasts_ms };
        assert!(why(expire(0)).contains("it is 0 ms; 1 to 315360000000 ms are allowed"));
        assert!(why(expire(u64::MAX)).contains(" ms; at most 315360000000 are allowed"));
        let many = Operations(vec![expire(1); 1_025]);
        let error = check_operations(&many, 1_000).unwrap_err();
        assert_eq!(error.to_string(), "the number of operations is 1025; at most 1024 are allowed");
    }

    /// This client refuses to write an empty key, but the ledger may hold one written by another
    /// client.
    #[test]
    fn an_empty_key_can_be_read_and_deleted() {
        let operations = vec![Operation::Get { key: Vec::new() }, Operation::Delete { key: Vec::new() }];
        assert!(check_operations(&Operations(operations), 1_000).is_ok());
    }

    #[test]
    fn a_read_has_1_to_64_keys() {
        let keys = [StateKey::Kv(b"k"); 65];
        assert!(check_keys(&keys[..64]).is_ok());
        assert!(check_keys(&keys).is_err() && check_keys(&[]).is_err());
        assert!(check_keys(&[StateKey::Of(&"a".repeat(300), b"k")]).is_err());
    }
}
