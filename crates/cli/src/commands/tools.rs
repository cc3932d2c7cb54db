//! The commands `explain`, `schema`, `completions`, `man` and `version`, which need no ledger.

use crate::args::Cli;
use crate::context::Context;
use crate::failure::{Failure, Result};
use crate::schema;
use clap::CommandFactory;
use quorate_types::ErrorCode;
use serde_json::{Value, json};
use std::path::Path;

pub(crate) fn explain(context: &Context, code: &str) -> Result {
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
        context.output.table(&list, &["CODE", "EXIT", "WHAT"], &rows);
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

pub(crate) fn print_schema(context: &Context, name: Option<&str>) -> Result {
    match name {
        None => {
            let names = schema::names();
            let list = json!({ "schema": "quorate.schema.list.v1", "names": names });
            context.output.data(&list, || names.join("\n"));
        }
        Some(name) => {
            let found = schema::find(name).ok_or_else(|| {
                Failure::new(ErrorCode::NotFound)
                    .what(format!("there is no schema {name:?}"))
                    .why("each schema is named after its command, such as kv.get")
                    .fix("list all names: quorate schema")
            })?;
            crate::output::line(&format!("{found:#}"));
        }
    }
    Ok(())
}

pub(crate) fn completions(shell: clap_complete::Shell) {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "quorate", &mut text);
    crate::output::all(&text);
}

pub(crate) fn man(out: Option<&Path>) -> Result {
    let command = Cli::command();
    match out {
        None => {
            let io = |error: std::io::Error| Failure::new(ErrorCode::Io).what(error.to_string());
            let mut page = Vec::new();
            clap_mangen::Man::new(command).render(&mut page).map_err(io)?;
            crate::output::all(&page);
            Ok(())
        }
        Some(dir) => std::fs::create_dir_all(dir)
            .and_then(|()| clap_mangen::generate_to(command, dir))
            .map_err(|error| Failure::io(dir, &error)),
    }
}

pub(crate) fn version(context: &Context) {
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("QUORATE_COMMIT"));
    let document = json!({
        "schema": "quorate.version.v1", "version": version, "format": quorate_types::limits::STORE_FORMAT,
        "mutants": quorate_types::mutants::BUILT_IN, "commit": commit,
        "os": std::env::consts::OS, "arch": std::env::consts::ARCH,
    });
    context.output.data(&document, || format!("quorate {version} (commit {commit})"));
}
