//! The table of the reasons for which a node refuses a call.

use quorate_types::ErrorCode;
use tonic::Code;

macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, $grpc:ident, $code:ident;)*) => {
        /// Why a node refuses a call. The names in backticks are [figures](super::Cause::figures).
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Reason { $($(#[$doc])* $variant),* }

        impl Reason {
            pub(super) const ALL: &[Self] = &[$(Self::$variant),*];

            /// The name on the wire, which never changes.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),* }
            }

            /// The usual code of a gRPC status with this reason.
            pub const fn grpc_code(self) -> Code {
                match self { $(Self::$variant => Code::$grpc),* }
            }

            /// The error code that explains this reason.
            pub const fn code(self) -> ErrorCode {
                match self { $(Self::$variant => ErrorCode::$code),* }
            }
        }
    };
}

reasons! {
    /// The node does not keep the block `height`, or has given it up. The oldest that it has or awaits is
    /// `first_kept`.
    BlockPruned = "BLOCK_PRUNED", NotFound, Pruned;
    /// The node lacks the topic entry `index`. Its oldest entry, if any, is `first_index`, and its oldest
    /// block `first_kept`.
    EntryPruned = "ENTRY_PRUNED", NotFound, Pruned;
    /// The node, or too many of its peers, keep no record of what a block has changed. If the node's own journal
    /// lacks the block `height`, it begins again at the block `first_kept`.
    NoChanges = "NO_CHANGES", NotFound, Pruned;
    /// The node does not have the block `height` yet.
    NoBlock = "NO_BLOCK", NotFound, NotFound;
    /// The ledger has no such contract.
    NoContract = "NO_CONTRACT", NotFound, NotFound;
    /// A health check names an unknown service.
    NoService = "NO_SERVICE", NotFound, NotFound;
    /// The client's roles lack `right`, which is in words. Its `scope` is `key`, `prefix` or `all`.
    MissingRight = "MISSING_RIGHT", Unauthenticated, MayNotRead;
    /// The request has no valid access token of a registered key.
    NotRegistered = "NOT_REGISTERED", Unauthenticated, MayNotRead;
    /// Too many transactions of a stream had false signatures.
    BadSignatures = "BAD_SIGNATURES", PermissionDenied, BadSignature;
    /// The request is malformed.
    BadRequest = "BAD_REQUEST", InvalidArgument, BadInput;
    /// The request's body did not arrive in time.
    LateRequest = "LATE_REQUEST", DeadlineExceeded, BadInput;
    /// The request or its answer is too large for one message.
    TooLarge = "TOO_LARGE", OutOfRange, LimitExceeded;
    /// The node's version has no such method.
    Unsupported = "UNSUPPORTED", Unimplemented, BadInput;
    /// Too many requests of this kind wait.
    Busy = "BUSY", ResourceExhausted, Busy;
    /// All places for connections or subscribers are taken.
    Full = "FULL", Unavailable, Busy;
    /// The node is stopping, or ending an epoch.
    Stopping = "STOPPING", Unavailable, NotReady;
    /// The members have not admitted the node yet.
    WaitsToJoin = "WAITS_TO_JOIN", Unavailable, NotReady;
    /// The node does not vote now, so it signs nothing.
    NotVoting = "NOT_VOTING", Unavailable, NotReady;
    /// The node's ledger contradicts a certificate.
    Halted = "HALTED", Unavailable, NotReady;
    /// The node is replacing a damaged state.
    Repairing = "REPAIRING", Unavailable, NotReady;
    /// No quorum has signed the node's last block yet.
    NotCertified = "NOT_CERTIFIED", Unavailable, NoQuorum;
    /// The node could not run a contract.
    EngineFailed = "ENGINE_FAILED", Unavailable, Internal;
    /// The block is on its way to the node: it is damaged there, or yet to be fetched or indexed.
    BlockDamaged = "BLOCK_DAMAGED", DataLoss, NotReady;
    /// The node cannot read one of its files.
    Unreadable = "UNREADABLE", DataLoss, DiskFailed;
    /// The node's last block, `height`, is older than the request needs.
    TooOld = "TOO_OLD", FailedPrecondition, TooOld;
    /// A raise does not name the version after `active`.
    NotNextVersion = "NOT_NEXT_VERSION", FailedPrecondition, RulesNotRaised;
    /// A raise's deadline has passed, or is more than a day away.
    BadDeadline = "BAD_DEADLINE", FailedPrecondition, RulesNotRaised;
    /// The node refuses a raise for another reason.
    RaiseRefused = "RAISE_REFUSED", FailedPrecondition, RulesNotRaised;
    /// The member whose mark the node should relay has given none.
    NoMark = "NO_MARK", NotFound, TooOld;
    /// Too few members have signed a page.
    TooFewSigners = "TOO_FEW_SIGNERS", Unavailable, TooOld;
    /// Too few members run a release that signs pages. The message names those that need an upgrade.
    OldMembers = "OLD_MEMBERS", Unavailable, TooOld;
    /// The members no longer keep the state after the block `height`, in which a list began.
    StateGone = "STATE_GONE", NotFound, StateGone;
}

impl Reason {
    pub(super) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.name() == name)
    }
}
