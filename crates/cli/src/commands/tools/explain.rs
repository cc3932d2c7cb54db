//! `quorate explain`: says what an error code means.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema::{Document, Schema};
use quorate_types::ErrorCode;
use serde::Serialize;
use utoipa::ToSchema;

pub(super) fn run(context: &Context, code: &str) -> Result {
    if code == "list" {
        let rows: Vec<Vec<String>> = ErrorCode::ALL
            .iter()
            .map(|code| {
                let text = code.text();
                vec![text.code.to_owned(), text.exit.to_string(), text.what.to_owned()]
            })
            .collect();
        let list = EXPLAIN_LIST
            .of(&CodeList { codes: ErrorCode::ALL.iter().map(|code| explained(*code)).collect() });
        context.output.table(&list, "codes", &["CODE", "EXIT", "WHAT"], &rows);
        return Ok(());
    }
    let code: ErrorCode = code.parse().map_err(|()| {
        Failure::new(ErrorCode::NotFound)
            .what(format!("there is no error code {code:?}"))
            .why("error codes are Q and four digits, such as Q0412")
            .fix("list all codes: quorate explain list")
    })?;
    let text = explained(code);
    context.output.data(&EXPLAIN.of(&text), || {
        format!(
            "{}: {}\n  why: {}\n  fix: {}\n  exit code {}",
            text.code, text.what, text.why, text.fix, text.exit
        )
    });
    Ok(())
}

fn explained(code: ErrorCode) -> Explained {
    let text = code.text();
    Explained { code: text.code, what: text.what, why: text.why, fix: text.fix, exit: text.exit }
}

#[derive(Serialize, ToSchema)]
struct Explained {
    code: &'static str,
    what: &'static str,
    why: &'static str,
    fix: &'static str,
    exit: u8,
}

#[derive(Serialize, ToSchema)]
struct CodeList {
    codes: Vec<Explained>,
}

const EXPLAIN: Document<Explained> = Document::new("explain");
const EXPLAIN_LIST: Document<CodeList> = Document::new("explain.list");

pub(super) const DOCUMENTS: &[Schema] = &[EXPLAIN.schema(), EXPLAIN_LIST.schema()];
