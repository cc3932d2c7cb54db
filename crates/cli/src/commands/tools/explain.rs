//! `quorate explain`: says what an error code means.

use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema::Document;
use quorate_types::ErrorCode;
use serde_json::{Value, json};

pub(super) fn run(context: &Context, code: &str) -> Result {
    if code == "list" {
        let rows: Vec<Vec<String>> = ErrorCode::ALL
            .iter()
            .map(|code| {
                let text = code.text();
                vec![text.code.to_owned(), text.exit.to_string(), text.what.to_owned()]
            })
            .collect();
        let codes: Vec<Value> = ErrorCode::ALL.iter().map(|code| document(*code)).collect();
        let list = json!({ "schema": "quorate.explain.list.v1", "codes": codes });
        context.output.table(&list, "codes", &["CODE", "EXIT", "WHAT"], &rows);
        return Ok(());
    }
    let code: ErrorCode = code.parse().map_err(|()| {
        Failure::new(ErrorCode::NotFound)
            .what(format!("there is no error code {code:?}"))
            .why("error codes are Q and four digits, such as Q0412")
            .fix("list all codes: quorate explain list")
    })?;
    let mut explained = document(code);
    explained["schema"] = json!("quorate.explain.v1");
    let text = code.text();
    context.output.data(&explained, || {
        format!(
            "{}: {}\n  why: {}\n  fix: {}\n  exit code {}",
            text.code, text.what, text.why, text.fix, text.exit
        )
    });
    Ok(())
}

fn document(code: ErrorCode) -> Value {
    let text = code.text();
    json!({ "code": text.code, "what": text.what, "why": text.why, "fix": text.fix, "exit": text.exit })
}

pub(super) const DOCUMENTS: &[Document] = &[
    (
        "explain",
        &[("code", "string"), ("what", "string"), ("why", "string"), ("fix", "string"), ("exit", "integer")],
        &[],
    ),
    ("explain.list", &[("codes", "[explain]")], &[]),
];
