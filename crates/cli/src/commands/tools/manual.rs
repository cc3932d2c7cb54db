//! `quorate completions` and `quorate man`: describe the whole command line to a shell or a reader.

use crate::failure::{Failure, Result};
use quorate_types::ErrorCode;
use std::path::Path;

pub(super) fn completions(mut command: clap::Command, shell: clap_complete::Shell) {
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut command, "quorate", &mut text);
    crate::output::all(&text);
}

pub(super) fn man(command: clap::Command, out: Option<&Path>) -> Result {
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
