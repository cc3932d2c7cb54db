//! The advisory lock that makes a second writer wait. It only saves work: the fence on `head` keeps a copy right.

use crate::error::Result;
use postgres::Client;
use postgres::types::Type;

/// "quorate" in ASCII.
const KEY: i64 = 0x71_75_6f_72_61_74_65;

/// How many sessions hold the lock, and how many of them could write the copy or make it. Some servers hide
/// the views of these two functions.
const HOLDERS: &str = "
    select count(*), count(*) filter (where coalesce(
        has_table_privilege(usesysid, to_regclass('quorate.head')::oid, 'update'),
        has_schema_privilege(usesysid, to_regnamespace('quorate')::oid, 'create'),
        has_database_privilege(usesysid, database, 'create')))
    from pg_lock_status() l left join pg_stat_get_activity(null) a on a.pid = l.pid
    where locktype = 'advisory' and granted and objsubid = 1 and (classid::bigint << 32 | objid::bigint) = $1
        and database = (select oid from pg_database where datname = current_database())";

/// The server must notice a follower whose machine has died, to free its lock.
const KEEPALIVES: &str =
    "set tcp_keepalives_idle = 30; set tcp_keepalives_interval = 10; set tcp_keepalives_count = 3";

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
pub(super) fn take(client: &mut Client, may_hold: bool) -> Result<Lock> {
    client.batch_execute("begin; set local search_path = pg_catalog")?;
    let attempt = "select pg_try_advisory_lock($1)";
    let lock = if may_hold && client.query_typed_one(attempt, &[(&KEY, Type::INT8)])?.get::<_, bool>(0) {
        client.batch_execute(KEEPALIVES)?;
        Lock::Held
    } else {
        let holders = client.query_typed_one(HOLDERS, &[(&KEY, Type::INT8)])?;
        let (all, writers): (i64, i64) = (holders.get(0), holders.get(1));
        // If its holder has just left, the next attempt gets it.
        if writers > 0 || (may_hold && all == 0) { Lock::Busy } else { Lock::Unavailable }
    };
    client.batch_execute("commit")?;
    Ok(lock)
}
