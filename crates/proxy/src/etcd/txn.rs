//! Runs etcd's `Txn`. The ledger compares and writes; the proxy fills in what the txn reads.

use std::collections::BTreeMap;
use std::slice;

use prost::Message;
use quorate_types::coord::{Code, Compare, Entry, Op, Put, RULES, Relation, Request, Revision, Target, Txn};
use tonic::Status;

use super::errors::{Failure, refusal, status};
use super::pb::compare::{CompareResult, CompareTarget, TargetUnion};
use super::pb::{self, request_op::Request as Asked, response_op::Response as Answered};
use super::range::{self, Budget, bounded};
use super::{checks, header, key_range};
use crate::{Error, Item, Snapshot, Step, Store, Written};

/// The earlier states that a txn reads, or why it cannot. Holding them keeps a compaction from taking
/// them away between the write and the answer.
type Past = BTreeMap<Revision, Result<Snapshot, Code>>;

/// Checks `request`, runs it and answers it.
pub(super) async fn run(store: &Store, request: pb::TxnRequest) -> Result<pb::TxnResponse, Failure> {
    checks::txn(&request)?;
    let mut survey = Survey::default();
    survey.add(&request);
    let (mut response, revision) = if survey.writes {
        write(store, request, &survey).await?
    } else {
        read(store, request, &survey).await?
    };
    response.header = header(store, revision);
    Ok(response)
}

/// What the operations of a txn ask for, in all branches.
#[derive(Default)]
struct Survey {
    writes: bool,
    linearizable: bool,
    serializable: bool,
    revisions: Vec<Revision>,
}

impl Survey {
    fn add(&mut self, txn: &pb::TxnRequest) {
        for op in operations(&txn.success).chain(operations(&txn.failure)) {
            match op {
                Asked::RequestRange(range) => {
                    self.serializable |= range.serializable;
                    self.linearizable |= !range.serializable;
                    self.revisions.extend((range.revision > 0).then_some(range.revision));
                }
                Asked::RequestPut(_) | Asked::RequestDeleteRange(_) => self.writes = true,
                Asked::RequestTxn(inner) => {
                    self.linearizable = true;
                    self.add(inner);
                }
            }
        }
    }

    /// The named revisions, for a txn that runs at `now` or later.
    fn past(&self, store: &Store, now: Revision) -> Past {
        let at =
            |revision| if revision > now { Err(Code::FutureRevision) } else { store.mirror().at(revision) };
        self.revisions.iter().map(|revision| (*revision, at(*revision))).collect()
    }
}

fn operations(ops: &[pb::RequestOp]) -> impl Iterator<Item = &Asked> {
    ops.iter().filter_map(|op| op.request.as_ref())
}

/// Answers a txn without writes from the mirror.
async fn read(
    store: &Store,
    request: pb::TxnRequest,
    survey: &Survey,
) -> Result<(pb::TxnResponse, Revision), Status> {
    let state = if survey.serializable && !survey.linearizable {
        store.mirror().latest()
    } else {
        store.current().await.map_err(status)?
    };
    let past = survey.past(store, state.revision());
    let txn = translate(&request, &past)?;
    bounded(move |budget| {
        let mut branches = Vec::new();
        decide(&txn, &state, &mut branches, budget)?;
        Replay::new(&state, &branches, &[], &past).finish(&request, budget)
    })
    .await
}

/// Sends a txn to the ledger, and answers it from the states that it passed through.
async fn write(
    store: &Store,
    request: pb::TxnRequest,
    survey: &Survey,
) -> Result<(pb::TxnResponse, Revision), Failure> {
    if request.encoded_len() > store.max_staged_bytes() {
        return Err(Error::TooLarge.into());
    }
    let mut now = store.mirror().latest().revision();
    if survey.revisions.iter().any(|revision| *revision > now) {
        now = store.current().await?.revision();
    }
    let past = survey.past(store, now);
    let txn = Request::Txn(translate(&request, &past)?);
    txn.check(&RULES).map_err(refusal)?;
    let Written { before, after, branches, steps, .. } = store.write(txn).await?;
    let answer =
        bounded(move |budget| Replay::new(&before, &branches, &steps, &past).finish(&request, budget));
    answer.await.map_err(|error| {
        let (reason, revision) = (error.message(), after.revision());
        Status::new(error.code(), format!("{reason}. The txn took effect, and left revision {revision}"))
            .into()
    })
}

/// The part of a txn that the replicas run.
fn translate(txn: &pb::TxnRequest, past: &Past) -> Result<Txn, Status> {
    let list = |ops| -> Result<Vec<Op>, Status> {
        operations(ops).filter_map(|op| operation(op, past).transpose()).collect()
    };
    let compare = txn.compare.iter().map(comparison).collect::<Result<_, _>>()?;
    Ok(Txn { compare, success: list(&txn.success)?, failure: list(&txn.failure)? })
}

fn operation(op: &Asked, past: &Past) -> Result<Option<Op>, Status> {
    Ok(Some(match op {
        Asked::RequestRange(range) if range.revision == 0 => return Ok(None),
        // A state that this proxy lacks must stop the txn, but only if the branch runs. So the
        // replicas get a revision that fails in the same way.
        Asked::RequestRange(range) => Op::CheckRevision(match past.get(&range.revision) {
            Some(Err(Code::FutureRevision)) => Revision::MAX,
            Some(Err(_)) => Revision::MIN,
            Some(Ok(_)) | None => range.revision,
        }),
        Asked::RequestPut(put) => Op::Put(Put {
            key: put.key.clone(),
            value: (!put.ignore_value).then(|| put.value.clone()),
            lease: (!put.ignore_lease).then_some(put.lease),
        }),
        Asked::RequestDeleteRange(delete) => Op::Delete(key_range(&delete.key, &delete.range_end)),
        Asked::RequestTxn(inner) => Op::Txn(translate(inner, past)?),
    }))
}

fn comparison(compare: &pb::Compare) -> Result<Compare, Status> {
    let unknown = |_| {
        Status::invalid_argument(format!(
            "quorate: etcd 3.6 defines no comparison with result {} and target {}; use a result from 0 to \
             3 and a target from 0 to 4",
            compare.result, compare.target
        ))
    };
    let relation = match CompareResult::try_from(compare.result).map_err(unknown)? {
        CompareResult::Equal => Relation::Equal,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::NotEqual => Relation::NotEqual,
    };
    // An operand that is missing, or belongs to another target, counts as 0 or as empty.
    let target = match (CompareTarget::try_from(compare.target).map_err(unknown)?, &compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(version))) => Target::Version(*version),
        (CompareTarget::Version, _) => Target::Version(0),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(revision))) => Target::Created(*revision),
        (CompareTarget::Create, _) => Target::Created(0),
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(revision))) => Target::Modified(*revision),
        (CompareTarget::Mod, _) => Target::Modified(0),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => Target::Value(value.clone()),
        (CompareTarget::Value, _) => Target::Value(Vec::new()),
        (CompareTarget::Lease, Some(TargetUnion::Lease(id))) => Target::Lease(*id),
        (CompareTarget::Lease, _) => Target::Lease(0),
    };
    Ok(Compare { range: key_range(&compare.key, &compare.range_end), relation, target })
}

/// Finds the branches of a txn without writes, depth first, as the replicas would.
fn decide(txn: &Txn, state: &Snapshot, branches: &mut Vec<bool>, budget: &mut Budget) -> Result<(), Status> {
    let mut succeeded = true;
    for compare in &txn.compare {
        succeeded = succeeded && all_hold(compare, state, budget)?;
    }
    branches.push(succeeded);
    (if succeeded { &txn.success } else { &txn.failure }).iter().try_for_each(|op| match op {
        Op::Txn(inner) => decide(inner, state, branches, budget),
        Op::CheckRevision(revision) if *revision > state.revision() => Err(refusal(Code::FutureRevision)),
        Op::CheckRevision(revision) if *revision < state.head().compacted => Err(refusal(Code::Compacted)),
        _ => Ok(()),
    })
}

fn all_hold(compare: &Compare, state: &Snapshot, budget: &mut Budget) -> Result<bool, Status> {
    let weight = if let Target::Value(value) = &compare.target { 1 + value.len() / 1024 } else { 1 };
    let mut items = state.range(&compare.range).peekable();
    budget.step(1)?;
    if items.peek().is_none() {
        return Ok(compare.holds(None));
    }
    for Item { created, modified, version, lease, value, .. } in items {
        budget.step(weight)?;
        if !compare.holds(Some(Entry { created, modified, version, lease, value: &value })) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Walks through a txn that has run, and answers each operation from the state that it met.
struct Replay<'a> {
    state: &'a Snapshot,
    revision: Revision,
    /// The revision that the txn makes with its first change.
    next_revision: Revision,
    branches: slice::Iter<'a, bool>,
    steps: slice::Iter<'a, Step>,
    past: &'a Past,
}

impl<'a> Replay<'a> {
    fn new(state: &'a Snapshot, branches: &'a [bool], steps: &'a [Step], past: &'a Past) -> Self {
        let revision = state.revision();
        Self {
            state,
            revision,
            next_revision: revision + 1,
            branches: branches.iter(),
            steps: steps.iter(),
            past,
        }
    }

    fn finish(
        mut self,
        txn: &pb::TxnRequest,
        budget: &mut Budget,
    ) -> Result<(pb::TxnResponse, Revision), Status> {
        Ok((self.txn(txn, budget)?, self.revision))
    }

    fn txn(&mut self, txn: &pb::TxnRequest, budget: &mut Budget) -> Result<pb::TxnResponse, Status> {
        let succeeded = *self.branches.next().ok_or_else(out_of_step)?;
        let responses = operations(if succeeded { &txn.success } else { &txn.failure })
            .map(|op| Ok(pb::ResponseOp { response: Some(self.operation(op, budget)?) }))
            .collect::<Result<_, Status>>()?;
        // etcd leaves the header of a nested txn empty.
        Ok(pb::TxnResponse { header: Some(pb::ResponseHeader::default()), succeeded, responses })
    }

    fn operation(&mut self, op: &Asked, budget: &mut Budget) -> Result<Answered, Status> {
        budget.hold(0)?;
        Ok(match op {
            Asked::RequestRange(request) => {
                let state = match self.past.get(&request.revision) {
                    Some(earlier) => earlier.as_ref().map_err(|code| refusal(*code))?,
                    None => self.state,
                };
                let response = range::answer(request, state, budget)?;
                Answered::ResponseRange(pb::RangeResponse { header: self.header(), ..response })
            }
            Asked::RequestPut(request) => {
                let prev_kv = self.step(request.prev_kv, budget)?.1.pop();
                Answered::ResponsePut(pb::PutResponse { header: self.header(), prev_kv })
            }
            Asked::RequestDeleteRange(request) => {
                let (deleted, prev_kvs) = self.step(request.prev_kv, budget)?;
                Answered::ResponseDeleteRange(pb::DeleteRangeResponse {
                    header: self.header(),
                    deleted,
                    prev_kvs,
                })
            }
            Asked::RequestTxn(inner) => Answered::ResponseTxn(self.txn(inner, budget)?),
        })
    }

    /// Passes a put or a deletion. Returns how many keys it changed and, if wanted, what they held.
    fn step(&mut self, previous: bool, budget: &mut Budget) -> Result<(i64, Vec<pb::KeyValue>), Status> {
        let Step { events, after } = self.steps.next().ok_or_else(out_of_step)?;
        self.state = after;
        if !events.is_empty() {
            self.revision = self.next_revision;
        }
        let wanted = if previous { &events[..] } else { &[] };
        let items = wanted.iter().filter_map(|event| event.previous.as_ref()).map(|item| budget.copy(item));
        Ok((i64::try_from(events.len()).unwrap_or(i64::MAX), items.collect::<Result<_, _>>()?))
    }

    /// Inside a txn, etcd's headers hold only the revision.
    fn header(&self) -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader { revision: self.revision, ..pb::ResponseHeader::default() })
    }
}

pub(super) fn out_of_step() -> Status {
    Status::internal("quorate: the txn's result does not match its operations; please report this bug")
}
