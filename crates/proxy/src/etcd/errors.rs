//! etcd's errors. Its clients recognise them by their exact code and text.

use quorate_types::coord::{Code, RULES};
use tonic::Status;

use crate::Error;

const TOO_LARGE: &str = "request is too large";

/// Why a txn failed. Each method answers some errors of the store in its own way.
pub(super) enum Failure {
    Store(Error),
    Other(Status),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Self::Other(status)
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Store(error) => status(error),
            Failure::Other(status) => status,
        }
    }
}

/// What etcd answers where the store gives `error`. Refusals that etcd lacks get their own text.
pub(crate) fn status(error: Error) -> Status {
    match error {
        Error::Refused(code) => refusal(code),
        Error::TooLarge => refusal(Code::Short),
        Error::NeedsUpgrade => too_large(&error.to_string()),
        Error::Timeout => Status::unavailable("etcdserver: request timed out"),
        Error::NoQuorum => Status::unavailable("etcdserver: no leader"),
        Error::Stopped => Status::unavailable("etcdserver: server stopped"),
        Error::Busy => Status::resource_exhausted("etcdserver: too many requests"),
        Error::ReadOnly | Error::NoBudget => Status::permission_denied(format!("quorate: {error}")),
        Error::OverBudget => Status::resource_exhausted(format!("quorate: {error}")),
        Error::Throttled | Error::Unsigned => Status::unavailable(format!("quorate: {error}")),
    }
}

/// What etcd answers where `coord` refuses a request with `code`.
pub(crate) fn refusal(code: Code) -> Status {
    match code {
        Code::Short | Code::BadLength => invalid(TOO_LARGE),
        Code::NotEmpty | Code::BadAdvance => {
            Status::failed_precondition(format!("quorate: {}", Error::Refused(code)))
        }
        Code::TooManyOps => invalid("too many operations in txn request"),
        Code::DuplicateKey => invalid("duplicate key given in txn request"),
        Code::KeyNotFound => invalid("key not found"),
        Code::Denied => Status::permission_denied("etcdserver: permission denied"),
        Code::BadTtl => Status::out_of_range("etcdserver: too large lease TTL"),
        Code::LeaseNotFound => Status::not_found("etcdserver: requested lease not found"),
        Code::LeaseExists => Status::failed_precondition("etcdserver: lease already exists"),
        Code::Compacted => Status::out_of_range("etcdserver: mvcc: required revision has been compacted"),
        Code::FutureRevision => {
            Status::out_of_range("etcdserver: mvcc: required revision is a future revision")
        }
        Code::NoSpace => Status::resource_exhausted("etcdserver: mvcc: database space exceeded"),
        Code::BadKey => Status::invalid_argument(format!(
            "quorate: a key must have 1 to {} bytes; use a shorter key",
            RULES.max_key_bytes
        )),
        Code::BadLease => Status::invalid_argument(
            "quorate: the ledger refused the lease's id or scope; check the proxy's --scope",
        ),
        Code::OutOfScope => Status::permission_denied(
            "quorate: the key lies outside the lease's scope; get the lease from a proxy whose --scope \
             includes the key",
        ),
        Code::LeaseFull => Status::resource_exhausted(
            "quorate: the lease would hold more keys than one transaction can delete; spread the keys \
             over more leases",
        ),
        _ => Status::unknown(format!(
            "quorate: the ledger refused the request for a reason that this proxy does not expect \
             ({code:?}); upgrade the proxy"
        )),
    }
}

/// etcd's error for a request that is too large, followed by what would help.
pub(super) fn too_large(advice: &str) -> Status {
    invalid(&format!("{TOO_LARGE}; quorate: {advice}"))
}

/// One of etcd's errors for a malformed request.
pub(super) fn invalid(text: &str) -> Status {
    Status::invalid_argument(format!("etcdserver: {text}"))
}

/// The error for a gRPC method that the proxy lacks. `path` is `/package.Service/Method`.
pub(crate) fn unimplemented(path: &str) -> Status {
    let path = path.trim_start_matches('/');
    let (what, instead) = match path.strip_prefix("etcdserverpb.").and_then(|path| path.split_once('/')) {
        Some(("Auth", _)) => {
            ("etcd's users and roles", "use `quorate password` for users, and `quorate role` for rights")
        }
        Some(("Cluster", _)) => ("changes of members", "the ledger's operators change its replicas"),
        Some(("KV", "RangeStream")) => ("streamed ranges", "read pages with Range and a limit"),
        Some(("Maintenance", "Snapshot")) => ("snapshots", "use `quorate backup`"),
        Some(("Maintenance", "Hash" | "HashKV")) => {
            ("hashes of the store", "the proxy already checks its state against every block")
        }
        Some(("Maintenance", "Downgrade")) => ("downgrades", "it always speaks version 3.6"),
        Some(("Maintenance", "MoveLeader")) => ("moving the leader", "the replicas choose their primary"),
        Some(("Maintenance", "Alarm")) => ("raising alarms", "watch its /health and /metrics"),
        _ => ("this method", "it serves KV, Watch, Lease, Lock, Election, MemberList and Status"),
    };
    let path: String = path.chars().take(100).collect();
    Status::unimplemented(format!("quorate: the proxy does not support {what} ({path}); {instead}"))
}
