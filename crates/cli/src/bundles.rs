//! Describes a committed transaction of `coord`: each request, and what it is proven to have done.
//!
//! The output has only a code and the newest revision for each request. So a request has made a
//! revision if its number exceeds that of the request before it. What a txn wrote is known
//! if only one branch could have made that revision, or both write the same.

use crate::escape::quoted;
use crate::schema::Hash;
use quorate_api::json::Bytes;
use quorate_client::TransactionResult;
use quorate_types::Transaction;
use quorate_types::coord::{
    APP, Code, Compare, Op, Outcome, Output, Put, Relation, Request, Staged, Target, Txn, decode_bundle,
};
use serde::Serialize;
use utoipa::ToSchema;

/// A request, and what became of it.
pub(crate) struct Described {
    request: Request,
    outcome: Outcome,
    /// Whether it has made its revision. `None` if the transaction does not show that.
    made: Option<bool>,
}

/// A request of a bundle.
#[derive(Serialize, ToSchema)]
pub(crate) struct RequestDocument {
    /// The newest revision after the request.
    revision: String,
    /// Null if the transaction does not show whether the request has made that revision.
    #[schema(required)]
    made_revision: Option<bool>,
    /// Only those that the transaction proves.
    puts: Vec<ProvenPut>,
    text: String,
}

#[derive(Serialize, ToSchema)]
struct ProvenPut {
    key: Bytes,
    #[schema(required)]
    value: Option<Bytes>,
    /// The SHA-256 of each piece of a large value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pieces: Option<Vec<Hash>>,
}

/// The requests of a bundle, without empty txns. Nothing for any other transaction.
pub(crate) fn requests(transaction: &Transaction, result: &TransactionResult) -> Vec<Described> {
    match result {
        TransactionResult::Committed { output } if transaction.app == APP => {
            describe(&transaction.payload, output).unwrap_or_default()
        }
        _ => Vec::new(),
    }
}

pub(crate) fn describe(payload: &[u8], output: &[u8]) -> Option<Vec<Described>> {
    let (requests, outcomes) = (decode_bundle(payload).ok()?, Output::from_bytes(output).ok()?.outcomes);
    let (mut described, mut before) = (Vec::new(), None);
    for (request, outcome) in requests.into_iter().zip(outcomes) {
        let made = before.replace(outcome.revision).map(|before| before < outcome.revision);
        if request != Request::Txn(Txn::default()) {
            described.push(Described { request, outcome, made });
        }
    }
    Some(described)
}

impl Described {
    pub(crate) fn text(&self) -> String {
        let (Outcome { code, revision }, request) = (self.outcome, request_text(&self.request));
        match (code, self.made, &self.request) {
            (Code::Done, Some(true), Request::Txn(txn)) => match executed(txn, true) {
                Some(ops) => format!("revision {revision}: {}", ops_text(ops)),
                None => format!("revision {revision}, by a branch that is not recorded: {request}"),
            },
            (Code::Done, Some(true), _) => format!("revision {revision}: {request}"),
            (Code::Done, Some(false), _) => format!("no key changed: {request}"),
            (Code::Done, None, _) => format!("revision {revision}, or no key changed: {request}"),
            _ => format!("refused ({code:?}): {request}"),
        }
    }

    /// The operations that the transaction proves to have run.
    pub(crate) fn proven_ops(&self) -> Vec<&Op> {
        match &self.request {
            Request::Txn(txn) if self.made == Some(true) => executed(txn, true).unwrap_or_default(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn document(&self) -> RequestDocument {
        let puts = self.proven_ops().into_iter().filter_map(|op| match op {
            Op::Put(Put { key, value, .. }) => {
                Some(ProvenPut { key: Bytes::of(key), value: value.as_deref().map(Bytes::of), pieces: None })
            }
            Op::PutStaged(Staged { key, pieces, .. }) => {
                let pieces = pieces.iter().map(hex::encode).map(Hash::of).collect();
                Some(ProvenPut { key: Bytes::of(key), value: None, pieces: Some(pieces) })
            }
            _ => None,
        });
        RequestDocument {
            revision: self.outcome.revision.to_string(),
            made_revision: self.made,
            puts: puts.collect(),
            text: self.text(),
        }
    }
}

fn may_write(op: &Op) -> bool {
    match op {
        Op::Txn(txn) => txn.success.iter().chain(&txn.failure).any(may_write),
        Op::CheckRevision(_) => false,
        _ => true,
    }
}

/// The puts and deletions that `txn` has executed, unless they depend on an unknown branch.
/// `has_written` says that `txn` is known to have changed a key.
fn executed(txn: &Txn, has_written: bool) -> Option<Vec<&Op>> {
    let success = || executed_in(&txn.success, has_written);
    let failure = || executed_in(&txn.failure, has_written);
    match (txn.success.iter().any(may_write), txn.failure.iter().any(may_write)) {
        _ if txn.compare.is_empty() => success(),
        (true, false) if has_written => success(),
        (false, true) if has_written => failure(),
        // A plain PUT of Consul writes the same key and value in both branches.
        _ => {
            let (success, failure) = (success()?, failure()?);
            (ops_text(success.iter().copied()) == ops_text(failure)).then_some(success)
        }
    }
}

fn executed_in(branch: &[Op], has_written: bool) -> Option<Vec<&Op>> {
    let (writers, mut ops) = (Vec::from_iter(branch.iter().filter(|op| may_write(op))), Vec::new());
    for op in &writers {
        match op {
            Op::Txn(inner) => ops.extend(executed(inner, has_written && writers.len() == 1)?),
            _ => ops.push(*op),
        }
    }
    Some(ops)
}

fn request_text(request: &Request) -> String {
    match request {
        Request::Txn(txn) => txn_text(txn),
        Request::Grant(grant) => format!("grant lease {:x} for {} s", grant.id, grant.ttl_s),
        Request::Renew(id) => format!("renew lease {id:x}"),
        Request::Revoke { id, .. } => format!("revoke lease {id:x}"),
        Request::Compact(revision) => format!("compact to revision {revision}"),
        Request::Skip => "skip".to_owned(),
        Request::Stage { lease, bytes } => {
            format!(
                "stage {} bytes with SHA-256 {} under lease {lease:x}",
                bytes.len(),
                quorate_crypto::sha256(bytes)
            )
        }
        Request::Advance(revision) => format!("advance to revision {revision}"),
        _ => "an unknown request".to_owned(),
    }
}

fn txn_text(Txn { compare, success, failure }: &Txn) -> String {
    if compare.is_empty() {
        return ops_text(success);
    }
    let condition = Vec::from_iter(compare.iter().map(compare_text)).join(" and ");
    format!("if {condition} then ({}) else ({})", ops_text(success), ops_text(failure))
}

fn compare_text(Compare { range, relation, target }: &Compare) -> String {
    let (field, value) = match target {
        Target::Version(version) => ("version", version.to_string()),
        Target::Created(revision) => ("creation", revision.to_string()),
        Target::Modified(revision) => ("revision", revision.to_string()),
        Target::Value(value) => ("value", quoted(value)),
        Target::Lease(id) => ("lease", format!("{id:x}")),
        _ => ("an unknown field", "?".to_owned()),
    };
    let relation = match relation {
        Relation::Equal => "=",
        Relation::Greater => ">",
        Relation::Less => "<",
        Relation::NotEqual => "!=",
        _ => "?",
    };
    format!("{field} of {} {relation} {value}", quoted(range.to_string().as_bytes()))
}

fn put_text(key: &[u8], value: &str, lease: Option<i64>) -> String {
    let lease = lease.filter(|id| *id != 0).map(|id| format!(" with lease {id:x}"));
    format!("put {} = {value}{}", quoted(key), lease.unwrap_or_default())
}

fn ops_text<'o>(ops: impl IntoIterator<Item = &'o Op>) -> String {
    let texts = ops.into_iter().map(|op| match op {
        Op::Put(Put { key, value, lease }) => {
            let value = value.as_deref().map_or_else(|| "its old value".to_owned(), quoted);
            put_text(key, &value, *lease)
        }
        Op::PutStaged(Staged { key, pieces, lease, .. }) => {
            let hashes = Vec::from_iter(pieces.iter().map(hex::encode)).join(", ");
            put_text(key, &format!("the pieces with SHA-256 [{hashes}]"), *lease)
        }
        Op::Delete(range) => format!("delete {}", quoted(range.to_string().as_bytes())),
        Op::Txn(txn) => txn_text(txn),
        Op::CheckRevision(revision) => format!("read revision {revision}"),
        _ => "an unknown operation".to_owned(),
    });
    Vec::from_iter(texts).join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::coord::{Head, encode_bundle};
    use quorate_types::roles::KeyRange;

    fn put(value: &str) -> Op {
        Op::Put(Put { key: b"k".to_vec(), value: Some(value.into()), lease: Some(0) })
    }

    fn when(success: Vec<Op>, failure: Vec<Op>) -> Txn {
        let (range, target) = (KeyRange::key(b"k"), Target::Version(1));
        Txn { compare: vec![Compare { range, relation: Relation::Equal, target }], success, failure }
    }

    #[test]
    fn a_put_is_claimed_only_if_the_transaction_proves_it() {
        let once = || when(vec![put("a")], vec![]);
        let beside = Txn { success: vec![Op::Delete(KeyRange::ALL), Op::Txn(once())], ..Txn::default() };
        let cases = [
            (once(), Code::Done, 5, "revision 5, or no key changed: if version of \"k\" = 1 then (put", 0),
            (once(), Code::Done, 5, "no key changed: if", 0),
            (once(), Code::Done, 6, r#"revision 6: put "k" = "a""#, 1),
            (when(vec![], vec![put("b")]), Code::Done, 7, r#"revision 7: put "k" = "b""#, 1),
            (when(vec![put("a")], vec![put("b")]), Code::Done, 8, "revision 8, by a branch that is not", 0),
            (when(vec![Op::Txn(once())], vec![]), Code::Done, 9, r#"revision 9: put "k" = "a""#, 1),
            (beside, Code::Done, 10, "revision 10, by a branch that is not", 0),
            (when(vec![put("a")], vec![Op::Txn(once())]), Code::Done, 11, r#"revision 11: put "k" = "a""#, 1),
            (once(), Code::Denied, 11, "refused (Denied): if", 0),
        ];
        let requests = cases.each_ref().map(|case| Request::Txn(case.0.clone()).to_bytes());
        let outcomes = cases.iter().map(|case| Outcome { code: case.1, revision: case.2 }).collect();
        let payload = encode_bundle(requests.iter().map(Vec::as_slice), 0);
        let described = describe(&payload, &Output { head: Head::EMPTY, outcomes }.to_bytes()).unwrap();
        assert_eq!(described.len(), cases.len());
        for (one, (.., start, puts)) in described.iter().zip(cases) {
            assert!(one.text().starts_with(start), "{}", one.text());
            assert_eq!(one.document().puts.len(), puts, "{start}");
        }
    }
}
