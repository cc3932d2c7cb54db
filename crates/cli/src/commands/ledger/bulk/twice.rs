//! Lets a command read its input twice: once to check it, and once to write it.

use super::source::{Source, open_file};
use crate::failure::{Failure, Result};
use quorate_types::ErrorCode;
use std::fs::File;
use std::io::Seek;
use std::path::Path;

pub(super) struct Kept {
    name: String,
    file: File,
    /// Whether `file` is a temporary copy of a pipe, or of standard input.
    is_copy: bool,
}

impl Kept {
    /// Opens the file at `path`, or standard input if the path is `-`. Waits for the end of a pipe.
    pub(super) fn open(path: &Path) -> Result<Self> {
        let (name, mut file, size) = open_file(path)?;
        if size.is_some() && path != Path::new("-") {
            return Ok(Self { name, file, is_copy: false });
        }
        let copy =
            tempfile::tempfile().and_then(|mut copy| std::io::copy(&mut file, &mut copy).map(|_| copy));
        let file = copy.map_err(|error| {
            Failure::new(ErrorCode::Io)
                .what(format!("cannot keep a copy of {name} in {}", std::env::temp_dir().display()))
                .why(error.to_string())
                .fix("set TMPDIR to a folder with room for the input, or import a file")
        })?;
        Ok(Self { name, file, is_copy: true })
    }

    /// Begins to read the input. Any earlier source must be done with.
    pub(super) fn source(&self) -> Result<Source> {
        let failed = |error| Failure::io(Path::new(&self.name), &error);
        let mut file = self.file.try_clone().map_err(failed)?;
        file.rewind().map_err(failed)?;
        let size = file.metadata().map_err(failed)?.len();
        let mut source = Source::new(self.name.clone(), Some(size), Box::new(file));
        source.is_stdin = self.is_copy;
        Ok(source)
    }
}
