//! Finds what a database accepts in a query, although the user has probably meant something else.

use crate::failure::{Failure, Result};

/// Returns the warnings for `sql`. `is_past` says whether `--at` is given.
pub(super) fn check(sql: &str, is_sqlite: bool, is_past: bool) -> Result<Vec<&'static str>> {
    let (mut warnings, lower) = (Vec::new(), sql.to_lowercase().replace('"', ""));
    // Every second piece is a string.
    let code = || lower.split('\'').step_by(2);
    let has = |name: &str| {
        code()
            .flat_map(|code| code.split(|sign: char| !sign.is_alphanumeric() && !"._".contains(sign)))
            .any(|word| word == name)
    };
    if is_past && (has("quorate.state") || has("main.state")) {
        return Err(Failure::input(
            "--at does not fit the SQL",
            "with its schema, the view state always shows the present",
        )
        .fix("write state, without a schema"));
    }
    if is_past && !has("state") {
        warnings.push("--at changes only the view state, which the query does not name");
    }
    let has_t =
        |text: &str| text.split_once('t').is_some_and(|(day, _)| day.parse::<jiff::civil::Date>().is_ok());
    let is_compared = |code: &str| {
        code.trim_end().ends_with(['<', '>', '=']) || code.ends_with("between ") || code.ends_with("and ")
    };
    if is_sqlite
        && code()
            .zip(lower.split('\'').skip(1).step_by(2))
            .any(|(code, text)| is_compared(code) && has_t(text))
    {
        warnings.push("SQLite compares times as text, and the column time has no T: write datetime('2027-01-15T18:00Z')");
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn a_query_that_would_mislead_is_pointed_out() {
        let warnings = |sql, is_sqlite, is_past| check(sql, is_sqlite, is_past).ok().map(|all| all.len());
        assert_eq!(warnings("select * from State s where key = 'main.state'", true, true), Some(0));
        assert_eq!(warnings(r#"select * from "quorate"."state""#, false, true), None);
        assert_eq!(warnings("select * from quorate.state", false, false), Some(0));
        assert_eq!(warnings("select * from changes where key = 'state'", false, true), Some(1));
        let pasted = "select * from changes where time > '2027-01-01T00:00:00Z'";
        assert_eq!([warnings(pasted, true, false), warnings(pasted, false, false)], [Some(1), Some(0)]);
        assert_eq!(warnings("select 1 where time > datetime('2027-01-01T00:00Z')", true, false), Some(0));
    }
}
