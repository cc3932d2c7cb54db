//! Checks that the database has our tables and views, and nothing that could change their rows or an answer.
//!
//! Each rule says what is allowed. Together they hold against the database's owner. A superuser can change the
//! server itself, so against one they find only what the catalogue shows.

use super::{DIALECT, parsed};
use crate::cell::{Cell, Row};
use crate::db::Database;
use crate::error::{Result, wrong};
use crate::layout::{RELATIONS, definitions};

/// The terms of the rules. `$1` has the names of our relations. The server's own objects have numbers below 16384.
///
/// An extension's owner can add anything to it, so membership proves nothing. But only a superuser can make a
/// function in C, a base type or an operator class, and then owns all that the extension has brought.
const TERMS: &str = "
    with searched as (select oid, nspname from pg_namespace where nspname in ('quorate', 'pg_catalog')),
    ours as (select c.oid, relname from pg_class c join searched n on n.oid = relnamespace
        where nspname = 'quorate' and relname::text = any (string_to_array($1, ' '))),
    members as (select classid, objid from pg_depend where deptype = 'e'),
    in_c as (select p.tableoid as classid, p.oid, proowner from pg_proc p join pg_language l on l.oid = prolang
        where lanname = 'c'),
    compiled as (select classid, oid from in_c where (classid, oid) in (table members)),
    new_types as (select tableoid as classid, oid from pg_type
        where (tableoid, oid) in (table members) and typtype = 'b' and typcategory <> 'A'),
    operators as (select tableoid as classid, oid, oprcode::oid, oprleft, oprright from pg_operator
        where (tableoid, oid) in (table members) and oprowner in (select proowner from in_c))";

/// Each query gives the place and the description of what it does not allow. The text says what is wrong with that.
const RULES: [(&str, &str); 8] = [
    // One that fits its arguments better than the server's own would run in its place, in the later rules too.
    (
        "select 'the schema ' || nspname::text, pg_describe_object(p.tableoid, p.oid, 0)
        from pg_proc p join searched n on n.oid = pronamespace
        where p.oid >= '16384' and p.oid not in (select oid from compiled) and not (
            (nspname = 'pg_catalog'
                or (p.tableoid, p.oid) in (table members) and proowner in (select proowner from in_c))
            and (proname not in (select proname from pg_proc where oid < '16384')
                or pronargs > pronargdefaults and proargtypes[0] in (select oid from new_types)))",
        "could stand in for one of the server; move it to another schema",
    ),
    (
        "select 'the schema ' || nspname::text, pg_describe_object(o.tableoid, o.oid, 0)
        from pg_operator o join searched n on n.oid = oprnamespace
        where o.oid >= '16384' and o.oid not in (select oid from operators
            where oprcode in (select oid from compiled)
                or oprleft in (select oid from new_types) or oprright in (select oid from new_types))",
        "could stand in for one of the server; move it to another schema",
    ),
    // The planner puts the body of a function in SQL in the place of its call. `initdb` installs PL/pgSQL last, so
    // a later transaction has changed a function, or the rights to it.
    (
        "select 'the schema pg_catalog', pg_describe_object(p.tableoid, p.oid, 0)
        from pg_proc p join pg_language l on l.oid = prolang
        where p.oid < '16384' and lanname = 'sql' and proacl is null
            and p.xmin::text::bigint > (select xmin::text::bigint from pg_language where lanname = 'plpgsql')",
        "was replaced",
    ),
    (
        "select 'the database', pg_describe_object(tableoid, oid, 0) from pg_cast
        where oid >= '16384' and castsource < '16384' and casttarget < '16384'",
        "changes how the server converts its own types; drop it",
    ),
    // It would run when `check` makes its model, and when a query makes the view of a past state.
    (
        "select 'the database', pg_describe_object(tableoid, oid, 0) from pg_event_trigger
        where evtenabled <> 'D' and evtfoid not in (select oid from compiled)",
        "could change an answer; drop or disable it",
    ),
    // These settings concern speed, limits, logs, rights and formats. A name with a dot is not the server's.
    // Any setting may repeat its built-in value.
    (
        "select 'the database', 'the setting ' || name
        from pg_db_role_setting, unnest(setconfig) as setting, lower(split_part(setting, '=', 1)) as name
        where setdatabase in (0, (select oid from pg_database where datname = current_database()))
            and (setrole = 0 or has_schema_privilege(setrole, 'quorate', 'usage'))
            and name !~ '[.]|_(timeout|mem|cost|collapse_limit|fraction|libraries|flush_after)$'
            and setting !~ '^extra_float_digits=[1-3]$'
            and lower(setting) not in (select lower(own.name || '=' || boot_val) from pg_settings own
                where boot_val is not null)
            and split_part(name, '_', 1) not in ('application', 'client', 'commit', 'compute', 'default',
                'effective', 'enable', 'geqo', 'hash', 'idle', 'jit', 'lc', 'log', 'maintenance', 'max', 'min',
                'parallel', 'password', 'plan', 'synchronous', 'tcp', 'temp', 'track', 'vacuum', 'wal')
            and name not in ('bytea_output', 'check_function_bodies', 'constraint_exclusion', 'datestyle',
                'gin_pending_list_limit', 'intervalstyle', 'role', 'row_security', 'search_path',
                'session_replication_role', 'timezone')",
        "of a role or of the database could change an answer; reset it",
    ),
    // What hangs on our relations: their own parts, indexes, statistics, publications, and readers' views and
    // functions. The descriptions cover the defaults of columns. In version 14, a computed column hangs on its table.
    (
        "select relname::text, pg_describe_object(classid, objid, 0)
        from ours join pg_depend on (refclassid, refobjid) = ('pg_class'::regclass, ours.oid)
        where not case classid::regclass::text
            when 'pg_class' then objid in (select oid from pg_class where relkind in ('i', 't') or oid = ours.oid)
            when 'pg_constraint' then objid in (select oid from pg_constraint where contype in ('p', 'u', 'n'))
            when 'pg_rewrite' then objid in (select oid from pg_rewrite where rulename = '_RETURN')
            else classid::regclass::text
                in ('pg_type', 'pg_attrdef', 'pg_statistic_ext', 'pg_publication_rel', 'pg_proc') end",
        "could change its rows or an answer; drop it",
    ),
    // What our relations and those parts use. A user's function would run in the follower, and once it is redefined,
    // its index lacks rows. A description does not show the function of a cast, even after the cast is gone.
    (
        "select relname::text, pg_describe_object(part.classid, part.objid, 0) || ' with '
            || pg_describe_object(refclassid, refobjid, 0)
        from ours, lateral (select 'pg_class'::regclass::oid, ours.oid
            union all select 'pg_class'::regclass, indexrelid from pg_index where indrelid = ours.oid
            union all select tableoid, oid from pg_attrdef where adrelid = ours.oid
            union all select tableoid, oid from pg_rewrite where ev_class = ours.oid
            union all select tableoid, oid from pg_statistic_ext where stxrelid = ours.oid) as part(classid, objid)
        join pg_depend using (classid, objid)
        where refobjid >= '16384' and refclassid::regclass::text not in ('pg_namespace', 'pg_constraint')
            and (refclassid, refobjid) not in (table compiled union all table new_types
                union all select 'pg_class'::regclass, oid from ours
                union all select classid, oid from operators where oprcode in (select oid from compiled)
                union all select * from members where classid::regclass::text in ('pg_opclass', 'pg_am')
                union all select tableoid, oid from pg_collation where collisdeterministic)",
        "could change its rows or an answer",
    ),
];

/// All else that decides which rows and values the table or view `$1` shows. Its name must lead to the first
/// schema of the path, and not to `pg_catalog`.
const DESCRIPTION: &str = "
    select concat_ws(' ', relkind, relam, relrowsecurity, relpersistence = 'u',
        relnamespace::regnamespace::text = current_schema(),
        exists (select from pg_inherits where inhparent = c.oid),
        exists (select from pg_trigger where tgrelid = c.oid),
        (select count(*) from pg_rewrite where ev_class = c.oid),
        case when relkind = 'v' then pg_get_viewdef(c.oid) end,
        (select pg_get_constraintdef(oid) from pg_constraint where conrelid = c.oid and contype = 'p'),
        (select string_agg(concat_ws(' ', attname, atttypid, atttypmod, attcollation, attnotnull, attgenerated,
                pg_get_expr(adbin, adrelid)), ', ' order by attnum)
            from pg_attribute left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
            where attrelid = c.oid and attnum > 0 and not attisdropped))
    from pg_class c where c.oid = to_regclass($1)";

/// The caller must have begun a transaction.
pub(super) fn check(db: &mut (dyn Database + 'static)) -> Result {
    db.run("set local search_path = pg_catalog")?;
    let names = [Cell::Text(RELATIONS.join(" "))];
    for (query, complaint) in RULES {
        if let Some(row) = db.rows(&format!("{TERMS} {query} limit 1"), &names)?.first() {
            let [place, object] = [0_usize, 1].map(|at| row[at].text().unwrap_or("?"));
            return Err(wrong(place, format!("{object} {complaint}")));
        }
    }
    db.run("set local search_path = quorate")?;

    // The server rewrites a definition, so only the same server can say what ours looks like.
    db.run(&format!(
        "savepoint model; set local search_path = pg_temp, pg_catalog; {}",
        definitions(&DIALECT)
    ))?;
    let model = descriptions(db)?;
    db.run("rollback to model")?;
    let found = descriptions(db)?;
    if let Some(at) = (0..RELATIONS.len()).find(|at| found[*at] != model[*at]) {
        return Err(wrong(RELATIONS[at], "its definition was changed"));
    }

    // The server stores these columns, and does not compute them when it reads. To `jsonb`, 1.0 equals 1.
    for (table, column, expected) in [
        ("blocks", "time", "to_timestamp(time_ms / 1000.0)".to_owned()),
        ("history", "json", parsed("is_json", "value")),
        ("entries", "json", parsed("is_json", "value")),
        ("transactions", "request", parsed("request_is_json", "request_text")),
        ("transactions", "output", parsed("output_is_json", "output_text")),
    ] {
        let differs = format!("{column}::text is distinct from ({expected})::text");
        if db.number(&format!("count(*) from {table} where {differs}"))? > 0 {
            return Err(wrong(table, format!("the column {column} was changed")));
        }
    }
    Ok(())
}

fn descriptions(db: &mut (dyn Database + 'static)) -> Result<Vec<Vec<Row>>> {
    RELATIONS.iter().map(|name| db.rows(DESCRIPTION, &[Cell::Text((*name).to_owned())])).collect()
}
