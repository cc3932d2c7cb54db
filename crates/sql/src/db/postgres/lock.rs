//! The advisory lock that makes a second writer wait. It only saves work: the fence on `head` keeps a copy right.

use super::session::{Fault, Session};
use crate::error::Result;
use tokio_postgres::types::Type;

/// "quorate" in ASCII.
const KEY: i64 = 0x71_75_6f_72_61_74_65;

/// How many sessions hold the lock, and how many of them could write the copy or make it. One that we have left
/// writes no more, even if its process is too stuck to end. Some servers hide the views of these two functions.
const HOLDERS: &str = "
    select count(*), count(*) filter (where (LEFT) is not true and coalesce(
        has_table_privilege(usesysid, to_regclass('quorate.head')::oid, 'update'),
        has_schema_privilege(usesysid, to_regnamespace('quorate')::oid, 'create'),
        has_database_privilege(usesysid, database, 'create')))
    from pg_lock_status() l left join pg_stat_get_activity(null) a on a.pid = l.pid
    where locktype = 'advisory' and granted and objsubid = 1 and (classid::bigint << 32 | objid::bigint) = $1
        and database = (select oid from pg_database where datname = current_database())";

/// The server must notice a follower whose machine has died, to free its lock.
const KEEPALIVES: &str =
    "set tcp_keepalives_idle = 30; set tcp_keepalives_interval = 10; set tcp_keepalives_count = 3";

/// How long to wait for the end of a session that we have left, in milliseconds.
const ENDING_MS: u32 = 2_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lock {
    Held,
    /// Another writer has it.
    Busy,
    /// We cannot have it, but no writer has it either.
    Unavailable,
}

/// Takes the lock until the session ends, if that `may_hold` it. Any role that can connect can take it too, so
/// only a role that can write makes us wait.
pub(super) fn take(session: &mut Session, may_hold: bool) -> Result<Lock> {
    session.begin("", "")?;
    let attempt = "select pg_try_advisory_lock($1)";
    let lock = if may_hold && session.row(attempt, &[(&KEY, Type::INT8)])?.get::<_, bool>(0) {
        session.run(KEEPALIVES)?;
        Lock::Held
    } else {
        let left = session.troubles().left().unwrap_or("false".to_owned());
        let holders = session.row(&HOLDERS.replace("LEFT", &left), &[(&KEY, Type::INT8)])?;
        let (all, writers): (i64, i64) = (holders.get(0), holders.get(1));
        // If its holder has just left, the next attempt gets it.
        if writers > 0 || (may_hold && all == 0) { Lock::Busy } else { Lock::Unavailable }
    };
    session.run("commit")?;
    Ok(lock)
}

/// Ends the sessions that we have left on this server. They may hold this lock, and that on the row of `head`.
pub(super) fn free(session: &mut Session) -> Result {
    let Some(left) = session.troubles().left() else { return Ok(()) };
    session.begin("", "set local role none")?;
    let end = format!(
        "select pg_terminate_backend(pid, {ENDING_MS}) from pg_stat_get_activity(null) a where {left}"
    );
    match session.run(&end) {
        Err(silence @ Fault::Silence(_)) => Err(silence.into()),
        // A server may forbid the function. The commit then rolls back.
        _ => Ok(session.run("commit")?),
    }
}
