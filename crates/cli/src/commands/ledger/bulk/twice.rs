//! Lets a command read its input twice: once to check it, and once to write it.

use crate::failure::{Failure, Result};
use crate::table::{Source, open_file};
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;

/// The input for its second reading.
pub(super) struct Kept {
    name: String,
    file: File,
    /// Whether `file` is a temporary copy of a pipe, or of standard input.
    is_copy: bool,
}

/// Copies only what is read, so the copy ends where the check refuses the input.
struct Copying {
    pipe: File,
    copy: File,
}

impl Read for Copying {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.pipe.read(buffer)?;
        self.copy.write_all(&buffer[..count]).map_err(no_copy)?;
        Ok(count)
    }
}

fn no_copy(error: io::Error) -> io::Error {
    io::Error::other(format!(
        "no copy of it can be kept in TMPDIR, {}: {error}",
        std::env::temp_dir().display()
    ))
}

impl Kept {
    /// Opens the file at `path`, or standard input if the path is `-`. Also returns its first reading.
    pub(super) fn open(path: &Path) -> Result<(Self, Source)> {
        let (name, file, size) = open_file(path)?;
        if size.is_some() && path != Path::new("-") {
            let kept = Self { name, file, is_copy: false };
            return kept.source().map(|source| (kept, source));
        }
        let both = tempfile::tempfile().and_then(|copy| Ok((copy.try_clone()?, copy)));
        let (kept, copy) = both.map_err(|error| {
            Failure::io(Path::new(&name), &no_copy(error))
                .only_fix("set TMPDIR to a folder with room for the input, or import a file")
        })?;
        // With a size, the source waits for rows as it does in a file, so both readings agree.
        let source = Source::new(name.clone(), Some(0), Box::new(Copying { pipe: file, copy }));
        Ok((Self { name, file: kept, is_copy: true }, source))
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
