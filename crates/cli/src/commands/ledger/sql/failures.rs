//! Says why a copy cannot be used, and what to do about it.

use crate::failure::Failure;
use crate::output::Output;
use crate::watch::is_replaced;
use quorate_client::{Client, ClientError};
use quorate_ledger::LedgerError;
use quorate_sql::{Error, Location};
use quorate_types::ErrorCode;

const NEW_COPY: &str = "begin a new copy with another --db";
const SEE_RANGE: &str = "see what it has: quorate sql query 'select base, height from head'";

/// How many sessions a command that ends by itself tries, if they go silent.
const SESSIONS: usize = 3;

/// Why a follower has stopped.
pub(super) enum Stop {
    Copy(Error),
    Ledger(ClientError),
    /// A new copy cannot begin with block 1, and the user has allowed no other start.
    Late(ClientError),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Copy(error)
    }
}

impl From<ClientError> for Stop {
    fn from(error: ClientError) -> Self {
        Self::Ledger(error)
    }
}

impl Stop {
    /// Why it has stopped, if waiting may help.
    pub(super) fn passing(&self) -> Option<String> {
        match self {
            Self::Copy(error) => error.may_pass().then(|| format!("the database: {error}")),
            Self::Ledger(error) => may_pass(error).then(|| error.to_string()),
            Self::Late(_) => None,
        }
    }

    pub(super) async fn explained(self, client: &Client, location: &Location) -> Failure {
        let error = match self {
            Self::Copy(error) => return failure(location, error),
            Self::Ledger(error) => error,
            Self::Late(error) => {
                return Failure::from(error)
                    .what("a new copy cannot have the whole history")
                    .why("the gateways lack block 1, as after pruning or a reopening")
                    .only_fix(
                        "begin with their last checkpoint, without earlier history: add --from-checkpoint",
                    )
                    .fix("or ask a replica that keeps all blocks: --endpoint URL");
            }
        };
        if matches!(error, ClientError::OtherLedger { .. }) || is_replaced(client).await {
            Failure::new(ErrorCode::WrongLedger)
                .what("the gateways now serve another ledger")
                .why("the ledger was reopened or replaced, and a copy holds one ledger")
                .fix(format!("name the new genesis, and {NEW_COPY} and --from-checkpoint; keep {location} as an archive"))
        } else if error.is_pruned() {
            Failure::from(error)
                .what("the replicas have removed the next block of the copy")
                .why("a copy is one unbroken run of blocks")
                .only_fix(format!("{NEW_COPY} and --from-checkpoint; keep {location} as an archive, and ask it with --offline"))
                .fix("or ask a replica that keeps all blocks: --endpoint URL")
        } else if matches!(error, ClientError::MayNotRead(_)) {
            Failure::from(error)
                .what("this key may not read everything, which a copy needs")
                .only_fix("pass a registered key that may: --key FILE")
                .fix("or ask an operator: quorate role allow ROLE read --all-apps")
        } else {
            error.into()
        }
    }
}

/// Counts the sessions that a command has left because they were silent.
#[derive(Default)]
pub(super) struct Silences(usize);

impl Silences {
    /// Whether the command should connect again after `error`. If so, tells the user.
    pub(super) fn allow(&mut self, output: Output, error: &Error) -> bool {
        self.0 += usize::from(matches!(error, Error::Silent(_)));
        let goes_on = matches!(error, Error::Silent(_)) && self.0 < SESSIONS;
        if goes_on {
            output.note(format!("the database: {error}; trying again"));
        }
        goes_on
    }
}

/// Runs `read`, which connects, again if its session goes silent.
pub(super) fn despite_silence<T>(
    output: Output,
    mut read: impl FnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    let mut silences = Silences::default();
    loop {
        match read() {
            Err(error) if silences.allow(output, &error) => {}
            done => return done,
        }
    }
}

pub(super) fn may_pass(error: &ClientError) -> bool {
    matches!(error, ClientError::Unreachable(_) | ClientError::BadAnswer { .. } | ClientError::NotFound(_))
}

pub(super) fn failure(location: &Location, error: Error) -> Failure {
    const UPGRADE: &str = "run the program that the replicas run";
    let (code, what, fix) = match &error {
        Error::Location(_) => (ErrorCode::BadInput, format!("{location} cannot be used"), "correct that, or name another --db".to_owned()),
        Error::Away(_) | Error::Silent(_) | Error::Overtaken => {
            (ErrorCode::Busy, format!("{location} is not available"), "check that the database runs, and try again".to_owned())
        }
        Error::Refused(_) => (
            ErrorCode::Io,
            format!("there is no connection to {location}"),
            "check the login (user, PGPASSWORD, ~/.pgpass, sslcert) and TLS (sslmode, sslrootcert); they mean what they do for psql".to_owned(),
        ),
        Error::Denied(_) | Error::ReadOnly(_) => (
            ErrorCode::Permissions,
            format!("this user lacks a right on {location}"),
            "who may only read needs a running `quorate sql follow`, or --offline; `check` and --at \
             need `grant temporary on database`; otherwise grant the right".to_owned(),
        ),
        Error::Full(_) => (
            ErrorCode::Io,
            format!("the disk of {location} is full"),
            "free space, and run the command again; the copy ends at its last whole block".to_owned(),
        ),
        Error::Temporary(_) => (
            ErrorCode::Io,
            format!("the temporary files in {} cannot be used", std::env::temp_dir().display()),
            "free space there, or name another directory in TMPDIR; they take up to three times the ledger's state".to_owned(),
        ),
        Error::Foreign(_) | Error::OtherLedger(_) => (
            if matches!(error, Error::Foreign(_)) { ErrorCode::BadInput } else { ErrorCode::WrongLedger },
            format!("{location} is no copy of this ledger"),
            format!("{NEW_COPY}; this one is unchanged"),
        ),
        Error::Empty => (ErrorCode::NotFound, format!("there is no copy in {location}"), "make one: quorate sql query 'select height from head'".to_owned()),
        Error::Layout(_) => (ErrorCode::StoreTooNew, format!("{location} has another layout"), format!("use the program that wrote it, or {NEW_COPY}")),
        Error::Program(LedgerError::Application(_)) => (
            ErrorCode::ProgramTooOld,
            "this program lacks the ledger's application".to_owned(),
            format!("{UPGRADE}; it has the command sql too"),
        ),
        Error::Program(_) => (ErrorCode::ProgramTooOld, "this program cannot follow the ledger".to_owned(), format!("{UPGRADE}; it continues the copy")),
        Error::Diverged(_) => (ErrorCode::ReplayDiffers, "this program cannot follow the ledger".to_owned(), format!("{UPGRADE}; if this is that one, report the error")),
        Error::Wrong { .. } | Error::OtherHistory(_) => (
            ErrorCode::LedgerInvalid,
            format!("{location} is not what the members signed"),
            format!("restore the copy from a backup, or {NEW_COPY}"),
        ),
        Error::Missing(_) => (
            ErrorCode::NotFound,
            "the copy does not reach that far".to_owned(),
            SEE_RANGE.to_owned(),
        ),
        Error::NoReceipt { place: (height, pos), .. } => (
            ErrorCode::NotFound,
            format!("the copy has no receipt for {height}.{pos}"),
            SEE_RANGE.to_owned(),
        ),
        Error::NoReplay(_) => (
            ErrorCode::NotFound,
            "the copy cannot be replayed".to_owned(),
            "leave out --replay; the other checks have passed".to_owned(),
        ),
        Error::Query(_) => (ErrorCode::BadInput, "the database refuses the SQL".to_owned(), "the views are state, changes, appends and activity, and a field is json->>'NAME': see quorate sql query --help".to_owned()),
        Error::Present => (
            ErrorCode::BadInput,
            "--at does not fit the SQL".to_owned(),
            "name state in the query itself, without a schema; write your own view as: with NAME as (select ...)".to_owned(),
        ),
        Error::NoState => (
            ErrorCode::BadInput,
            "--at does not fit the SQL".to_owned(),
            "leave out --at; limit the other views by their column height or time".to_owned(),
        ),
        Error::Stale(_) => (
            ErrorCode::NotFound,
            "the copy does not reach that far".to_owned(),
            "leave out --offline to catch up, or --at to see the copy's last state".to_owned(),
        ),
        Error::Late(_) => (
            ErrorCode::NotFound,
            "the answer could lack rows".to_owned(),
            "to ask only about what the copy has, add --from-checkpoint".to_owned(),
        ),
        Error::NoLifetimes => (
            ErrorCode::NotFound,
            "the answer could lack requests".to_owned(),
            format!("{NEW_COPY}; or ask without request, or for one contract: where app = 'NAME'"),
        ),
        Error::Time(_) => (
            ErrorCode::BadInput,
            "the SQL would select the wrong rows".to_owned(),
            "write a time as '2027-01-15', '2027-01-15T18:00+01:00' or datetime('now', '-1 day'); \
             datetime(X) turns a field that is no time into null".to_owned(),
        ),
        Error::Rounded(_) => (
            ErrorCode::BadInput,
            "the SQL would give a rounded number".to_owned(),
            "read and compare the digits as text, with value or json->'NAME', or compute in PostgreSQL; \
             printf('%.6E', X) shows an estimate".to_owned(),
        ),
        Error::Standby(_) => (
            ErrorCode::BadInput,
            format!("{location} is a hot standby"),
            "name the primary in --db; a standby answers queries without --at, from a role that is no superuser".to_owned(),
        ),
        Error::NotAQuery => (
            ErrorCode::BadInput,
            "the SQL is no query".to_owned(),
            "give one SELECT; to change the ledger, send a transaction: quorate kv put".to_owned(),
        ),
        _ => (ErrorCode::Io, format!("{location} refuses the command"), "check the database's log, and any index or trigger that you have added".to_owned()),
    };
    Failure::new(code).what(what).why(error.to_string()).fix(fix)
}
