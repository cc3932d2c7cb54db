//! The table of all user-facing errors. Each row has an error code, an exit code, a description, a
//! cause and a fix. A test writes `docs/reference/errors.md` from this table.

use std::fmt;
use std::str::FromStr;

/// The text of one error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErrorText {
    /// `Q` and four digits. A code never changes its meaning.
    pub code: &'static str,
    /// What happened.
    pub what: &'static str,
    /// Why it happened.
    pub why: &'static str,
    /// What the user can do.
    pub fix: &'static str,
    /// The exit code that the CLI returns for this error.
    pub exit: u8,
}

macro_rules! error_codes {
    ($($variant:ident = $code:literal, exit $exit:literal, $what:literal, $why:literal, $fix:literal;)*) => {
        /// An error with a stable code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum ErrorCode { $(#[doc = $what] $variant),* }

        impl ErrorCode {
            /// Every code, in order.
            pub const ALL: &'static [ErrorCode] = &[$(Self::$variant),*];

            /// The error's row in the table.
            pub const fn text(self) -> ErrorText {
                match self {
                    $(Self::$variant => ErrorText { code: $code, what: $what, why: $why, fix: $fix, exit: $exit }),*
                }
            }
        }
    };
}

error_codes! {
    // Q01: usage and configuration
    Usage = "Q0101", exit 2, "the command line is not understood", "an option or argument is missing, unknown or malformed", "see quorate help COMMAND";
    BadConfig = "Q0102", exit 1, "the configuration file cannot be used", "a key is unknown, or a value is malformed", "correct the file and line named in the message";
    BadGenesis = "Q0103", exit 1, "the genesis cannot be used", "it breaks a rule, which the message names", "correct the file; to check it: quorate genesis check FILE";
    NoEndpoint = "Q0104", exit 1, "no node to connect to", "no endpoint was given, there is no testnet.toml in this directory or above it, and no dev network runs", "pass --endpoint and --genesis, change into a testnet's directory, or start one: quorate dev";
    NoTrustRoot = "Q0105", exit 8, "no genesis to verify answers with", "answers are verified against the genesis, and neither a file nor a hash was given", "pass --genesis FILE, or --genesis HASH to fetch it and check the hash";
    BadInput = "Q0106", exit 1, "the input cannot be read", "a file or argument is not in the format that the command expects", "see the message; to print the formats: quorate schema";
    // Q02: the operating system
    PortInUse = "Q0201", exit 2, "a port is in use", "another process listens on it", "stop that process, or choose another port (0 for any)";
    DiskFailed = "Q0202", exit 74, "the disk failed", "a read, write or sync failed, so the node cannot vote safely any more", "repair the disk or free space, then start the node again";
    Permissions = "Q0203", exit 1, "a file has the wrong permissions", "the program has no permission to use the file, or users other than the owner can read a key file", "chmod 0600 FILE";
    Io = "Q0204", exit 1, "a file or socket operation failed", "the message has the operating system's reason", "remove the cause, then try again";
    Internal = "Q0205", exit 70, "internal error", "an assertion of the program failed; a report was written", "send the report to the developers";
    Clock = "Q0206", exit 1, "the clock is wrong", "this machine's clock and those of the replicas are more than ten minutes apart", "set the clock of this machine, or find the replica whose clock is wrong: quorate status -o json";
    // Q03: network and identity
    BadKey = "Q0301", exit 8, "a key cannot be used", "it is missing, is not an Ed25519 key in the expected form, or is so weak that its signatures prove nothing; or the agent that holds it gives no valid signature; or a reader key is not published, or does not open a sealed value", "name a key file that quorate key new created, or a public key that quorate key show FILE prints";
    NotAMember = "Q0302", exit 8, "this key belongs to no member of the ledger", "vote.pem or transport.pem is not the key of a member, neither in the genesis nor in the current epoch", "use the key files of a member, or the right genesis; to see the members: quorate member list";
    WrongLedger = "Q0303", exit 8, "this is another ledger", "the ledger id differs from that of the genesis in use", "use the genesis of the ledger that you want";
    MayNotRead = "Q0304", exit 8, "only registered clients may read this ledger", "the ledger is private, and the request named no registered key, or the key's roles lack the right to read this; a local query of a contract refuses an unregistered key even if the ledger is not private", "pass a registered key: --key FILE; for plain HTTP, create a token: quorate key token; to see a key's roles: quorate client show KEY";
    // Q04: transactions that the ledger refuses
    BadSignature = "Q0401", exit 5, "the signature is not valid", "the signature does not match the transaction and its sender's key", "sign the transaction's bytes with the sender's key";
    Unregistered = "Q0402", exit 8, "the sender is not registered", "this ledger accepts transactions only from registered clients and operators; this key may have been removed, frozen or replaced", "use the key of a registered client: --key FILE, or QUORATE_KEY; to see what a key may do: quorate client show KEY";
    ForAnotherLedger = "Q0403", exit 5, "the transaction is for another ledger", "its signed bytes contain another ledger id", "build the transaction with this ledger's genesis";
    TooLarge = "Q0404", exit 5, "the transaction is too large", "it exceeds the ledger's maximum transaction size", "split it, or keep the content elsewhere and its hash in the ledger";
    Expired = "Q0405", exit 5, "the transaction has expired", "the ledger's time has passed its valid_until", "make a new transaction with a later valid_until";
    ValidTooLong = "Q0406", exit 5, "the transaction is valid for too long", "valid_until is further ahead of the ledger's time than max-validity allows", "choose an earlier valid_until";
    MalformedTransaction = "Q0407", exit 5, "the transaction is malformed", "its bytes are not exactly one transaction", "see docs/reference/formats.md";
    NumberUsed = "Q0408", exit 5, "the transaction's number is already used", "another transaction with this sender, session and number was executed", "use the next number; to see the other transaction: quorate tx status";
    NumberOutsideWindow = "Q0409", exit 5, "the transaction's number is too high for its session", "numbers must lie within `session-window` of the session's lowest unused number", "use the next unused number, or a new session";
    TooManySessions = "Q0410", exit 5, "the sender has too many sessions", "the ledger limits how many sessions each sender has at a time", "reuse sessions across runs of a program (see 'Sessions' in docs/reference/limits.md); wait a day for unused sessions to expire; or upgrade to rules that allow more sessions: quorate rules raise";
    NotApplied = "Q0411", exit 5, "the transaction was not applied", "a block includes the transaction, but did not execute it", "see the reason; you can send the same transaction again until its valid_until";
    CasMismatch = "Q0412", exit 4, "compare-and-set did not match", "the ledger holds another value", "read the new value and decide again";
    KeyExists = "Q0413", exit 4, "the key already exists", "put-if-absent needs a key that has no value", "read the value, or use put";
    MalformedOperations = "Q0414", exit 5, "the operations are malformed", "the payload is not a list of at most 1,024 operations that the ledger's rules know, or it is for a contract and begins with a zero byte", "see docs/reference/formats.md; an operation may need newer rules: quorate rules show";
    LimitExceeded = "Q0415", exit 5, "an operation exceeds a limit", "a key, name or output is too long, a duration is too short or too long, a contract has run out of fuel or exceeded another limit, or the sender has exhausted its budget", "see 'Transactions' in docs/reference/limits.md; to see a budget and its use: quorate client show KEY";
    Superseded = "Q0416", exit 5, "another transaction took its number", "a different transaction with the same sender, session and number was executed", "see the receipt of the other transaction";
    ApplicationFailed = "Q0417", exit 5, "the application refused the transaction", "the sender's roles lack a right, or one of the application's own rules forbids it; the output has the reason", "see the application's documentation; to see the sender's roles: quorate client show KEY";
    LeaseHeld = "Q0418", exit 4, "another client has the lease", "its lease has not ended", "wait until the lease ends or is released; to see its holder: quorate lease show";
    LeaseLost = "Q0419", exit 4, "the lease has ended", "it expired, was released, or now belongs to another client", "acquire it again, then repeat the work that depends on it";
    // Q05: availability
    NoQuorum = "Q0501", exit 7, "no quorum answers", "too few replicas are reachable to commit anything", "start the missing replicas; to find them: quorate status";
    Busy = "Q0502", exit 75, "the replica is busy", "its queue is full, for this sender or for all senders, or the sender has exhausted its budget", "send the same transaction again after the given time; to see a budget and its use: quorate client show KEY";
    NotReady = "Q0503", exit 7, "the replica is not ready", "it is starting, catching up or fetching old blocks, or it is a learner, which does not vote", "use another replica, or wait";
    Unknown = "Q0504", exit 75, "the outcome is not known yet", "no proof of the outcome arrived before the deadline", "it is safe to send the same transaction again; to learn the outcome: quorate tx status TXID --wait";
    Unreachable = "Q0505", exit 7, "no replica can be reached", "no endpoint accepted a connection", "check the endpoints and that the nodes run";
    NotFound = "Q0506", exit 3, "not found", "the ledger has nothing with this name or id", "check the name or id";
    NotRunning = "Q0507", exit 9, "the testnet is not running", "no supervisor answers in this directory", "start it: quorate testnet up";
    Indexing = "Q0508", exit 75, "the index is incomplete", "the replica has just started and is still indexing its blocks", "try again in a moment";
    Pruned = "Q0509", exit 3, "the block was removed", "the replicas that answered have pruned the block (retain-days or retain-blocks) or given it up; its writes remain in the state", "ask a replica that keeps all blocks; to prove a transaction later, store its receipt";
    TooOld = "Q0510", exit 75, "no replica can prove a recent enough state", "the last block is too old, or too few members answer to find the current state or to sign a list", "start the missing replicas, or name more gateways with --endpoint; or let kv get and topic read accept an older block: --consistency proven, without --max-age and --at-least; or take one replica's word: --consistency local";
    StateGone = "Q0511", exit 3, "the state of this list is no longer kept", "all pages of a list show one block, and replicas keep its state for at most 10 minutes, for 2 between two pages, and for less under heavy load. Only the replica that began a local list, or one of its own HTTP API, keeps that state", "begin the list again";
    // Q06: verification
    ReceiptInvalid = "Q0601", exit 6, "the receipt is invalid", "a signature, hash or path fails verification against the genesis", "do not trust it; get the receipt from another replica";
    AnswerInvalid = "Q0602", exit 6, "a replica's answer is invalid", "its certificate or proof fails verification against the genesis", "use another replica, and tell this one's operator";
    LedgerInvalid = "Q0603", exit 6, "the stored ledger is not what the members signed", "a stored block or certificate fails verification against the genesis", "a node mends damaged blocks and state by itself; replace a damaged backup: quorate backup create";
    ReplayDiffers = "Q0604", exit 6, "the replay differs from the recording", "the same inputs gave a different result, because of another program version, a changed file or a bug", "replay with the version that made the recording; if this is that version, send the recording to the developers";
    ProofUnreadable = "Q0605", exit 6, "the file does not have the form of a proof", "the file is not a proof, or it was damaged in transit", "get the file again from its sender, or write it again: quorate tx status TXID --receipt FILE";
    // Q07: members
    ChangeRefused = "Q0701", exit 4, "the ledger refuses the change", "the change conflicts with the current members, clients, operators, applications or roles; the message says how", "to list them: quorate member list, quorate client list, quorate operator list, quorate app list, quorate role list";
    RulesNotRaised = "Q0702", exit 4, "the rules were not raised", "every member must run a program that knows the new version, and enough operators must approve", "nothing has changed, so try again; to see what is missing: quorate rules show";
    // Q08: data directories
    NotInitialised = "Q0801", exit 9, "the data directory is not initialised", "quorate node run never creates a data directory: the old one may be lost, and without its log the member could contradict its earlier votes", "first check that its disk is mounted; for a new member: quorate node init; after a disk loss: quorate node recover";
    AlreadyInitialised = "Q0802", exit 9, "the data directory exists already", "no command overwrites a data directory", "choose another directory; or, if its files are damaged or outdated: quorate node set-aside";
    StoreOfAnother = "Q0803", exit 9, "the data directory belongs to another node", "its ledger id or member keys differ from this node's", "use the directory of this node";
    StoreLocked = "Q0804", exit 9, "the data directory is in use", "another process holds its lock", "stop that process first";
    StoreTooNew = "Q0805", exit 9, "the data directory has a newer format", "it was written by a newer version", "use that version, or a later one";
    StoreCorrupt = "Q0806", exit 74, "the store is damaged", "durable data has become unreadable, so this member may have lost votes", "treat the disk as lost: run quorate node set-aside, then quorate backup restore if there is a backup, then: quorate node recover";
    Amnesia = "Q0807", exit 9, "this node has lost votes", "peers hold votes of this node that are missing from its log, so its data directory is outdated", "it continues as a learner, without voting; restore the right disk, or stop the node and run quorate node set-aside, then: quorate node recover";
    ProgramTooOld = "Q0808", exit 9, "this program is too old for the ledger", "the ledger follows rules that only a newer version of the program knows", "start the node with the version that the other members run; its data directory is sound";
}

impl ErrorCode {
    /// The code, `Q` and four digits.
    pub const fn code(self) -> &'static str {
        self.text().code
    }

    /// The exit code that the CLI returns for this error.
    pub const fn exit(self) -> u8 {
        self.text().exit
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}

impl FromStr for ErrorCode {
    type Err = ();
    fn from_str(text: &str) -> Result<Self, ()> {
        Self::ALL.iter().copied().find(|code| code.code().eq_ignore_ascii_case(text)).ok_or(())
    }
}

#[cfg(test)]
mod tests;
