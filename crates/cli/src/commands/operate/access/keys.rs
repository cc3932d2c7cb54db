//! Resolves arguments to public keys. An argument is the key itself, the name of a client or
//! operator, or the path of a file with the key.

use crate::checks::named;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::governance::council::Council;
use crate::key_files;
use crate::key_names::KeyNames;
use crate::names::word;
use quorate_client::{Access, OperatorKey};
use quorate_crypto::{public_key_from_text, public_key_to_text};
use quorate_types::{ErrorCode, KeyRecord, PublicKey};
use std::collections::BTreeSet;
use std::path::Path;

/// Resolves `text`, which is either a public key or the path of a key file.
pub(super) fn public_key(context: &Context, text: &str) -> Result<PublicKey> {
    match public_key_from_text(text.trim()) {
        Ok(key) => Ok(key),
        Err(_) if Path::new(text).is_file() => in_file(context, Path::new(text)),
        Err(error) => Err(Failure::new(ErrorCode::BadKey)
            .what(error.to_string())
            .why("it is neither a whole public key nor the name of a file")
            .fix("copy the whole line that quorate key show FILE prints")),
    }
}

/// Reads the public key from a file. The file may hold the output of `quorate key show`, a private
/// key, or a public key that OpenSSL wrote.
fn in_file(context: &Context, path: &Path) -> Result<PublicKey> {
    match key_files::read_public(path)? {
        Some(key) => Ok(key),
        None => Ok(context.read_key(path)?.public_key()),
    }
}

/// Resolves `text` to the key of a current or former client. If the client has several keys,
/// returns the newest one.
pub(super) async fn client(context: &Context, access: Access<'_>, text: &str) -> Result<PublicKey> {
    if let Ok(key) = public_key_from_text(text.trim()) {
        return Ok(key);
    }
    // To `former_clients`, an empty name means all clients.
    named("name of the client", text.as_bytes())?;
    let mut found = access.clients_named(text).await?;
    if found.is_empty() {
        found = access.former_clients(text).await?;
    }
    let keys: Vec<_> = found.into_iter().map(|found| (found.key, found.record)).collect();
    match of_one_client(&keys) {
        Some(key) => Ok(key),
        None if !keys.is_empty() => Err(several("client", text, keys.iter().map(|(key, _)| *key))),
        None if Path::new(text).is_file() => in_file(context, Path::new(text)),
        None => Err(none("client", text)),
    }
}

/// Resolves `text` to the key of a client or an operator. A name that both have is refused.
pub(in crate::commands) async fn client_or_operator(
    context: &Context,
    access: Access<'_>,
    operators: &[OperatorKey],
    text: &str,
) -> Result<PublicKey> {
    if operators.iter().all(|operator| operator.name != text) {
        return client(context, access, text).await;
    }
    let key = operator(context, operators, text)?;
    let clients = access.clients_named(text).await?;
    match clients.is_empty() {
        true => Ok(key),
        false => {
            Err(several("clients and operator", text, clients.iter().map(|client| client.key).chain([key])))
        }
    }
}

/// Returns the newest key in `keys` if they all belong to one client, and `None` if they do not.
fn of_one_client(keys: &[(PublicKey, Option<KeyRecord>)]) -> Option<PublicKey> {
    let first =
        |(key, record): &(PublicKey, Option<KeyRecord>)| record.as_ref().map_or(*key, |record| record.first);
    let clients: BTreeSet<PublicKey> = keys.iter().map(first).collect();
    let newest = keys.iter().max_by_key(|(_, record)| record.as_ref().map(|record| record.since));
    newest.filter(|_| clients.len() == 1).map(|(key, _)| *key)
}

/// Resolves `text` to the key of an operator.
pub(super) fn operator(context: &Context, operators: &[OperatorKey], text: &str) -> Result<PublicKey> {
    if let Ok(key) = public_key_from_text(text.trim()) {
        return Ok(key);
    }
    let named: Vec<PublicKey> =
        operators.iter().filter(|operator| operator.name == text).map(|operator| operator.key).collect();
    match named[..] {
        [key] => Ok(key),
        [] if Path::new(text).is_file() => in_file(context, Path::new(text)),
        [] => Err(none("operator", text)),
        _ => Err(several("operator", text, named.into_iter())),
    }
}

/// Resolves `text` to all keys of one operator. `text` may also name the operator's first key after
/// its removal, as `operator list` does.
pub(super) async fn of_person(context: &Context, council: &Council, text: &str) -> Result<Vec<PublicKey>> {
    let mut named = council.operators.clone();
    if named.iter().all(|operator| operator.name != text) {
        let persons: BTreeSet<PublicKey> = named.iter().map(|operator| operator.person).collect();
        let names = KeyNames::proven(&council.client.trust(), council.access(), persons).await?;
        for operator in &mut named {
            operator.name = names.get(&operator.person).unwrap_or_default().to_owned();
        }
    }
    // Several keys may have the name, as long as they belong to one person.
    let mut seen = BTreeSet::new();
    named.retain(|operator| operator.name == text && seen.insert(operator.person));
    let key = operator(context, &named, text)?;
    let person =
        council.operators.iter().find(|operator| operator.key == key).map_or(key, |found| found.person);
    let owned = council.operators.iter().filter(|operator| operator.person == person);
    let keys: Vec<PublicKey> = owned.map(|operator| operator.key).collect();
    // If the key is no operator's, let the ledger say so.
    Ok(if keys.is_empty() { vec![key] } else { keys })
}

fn none(what: &str, name: &str) -> Failure {
    Failure::input(
        format!("no {what} is called {}", word(name)),
        "a name must be spelled exactly as in the ledger",
    )
    .fix(format!("list them: quorate {what} list"))
}

fn several(what: &str, name: &str, keys: impl Iterator<Item = PublicKey>) -> Failure {
    let keys: Vec<String> = keys.map(|key| public_key_to_text(&key)).collect();
    Failure::input(
        format!("several {what}s are called {}", word(name)),
        format!("their keys are {}", keys.join(", ")),
    )
    .fix("write the key instead of the name")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::LedgerTime;

    #[test]
    fn the_newest_key_of_a_client_is_found_by_its_name() {
        let key = |id: u8| PublicKey([id; 32]);
        let replaced = KeyRecord { newest: key(2), ..KeyRecord::of_first(key(1)) };
        let next = KeyRecord { first: key(1), since: LedgerTime(5), ..KeyRecord::of_first(key(2)) };
        let keys = [(key(1), Some(replaced)), (key(2), Some(next)), (key(3), None)];
        assert_eq!(of_one_client(&keys[..2]), Some(key(2)));
        assert_eq!(of_one_client(&keys[2..]), Some(key(3)));
        assert_eq!(of_one_client(&keys), None, "two clients have the same name");
    }
}
