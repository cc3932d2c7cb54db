//! Reads values and payloads from arguments, files and standard input. A value or payload may
//! contain any bytes.

use crate::failure::{Failure, Result};
use crate::text_files;
use quorate_types::{ErrorCode, limits, text_file};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

/// The path that stands for standard input.
const STDIN: &str = "-";

/// Returns the value that the user gave, either on the command line (`argument`) or in a file. The
/// command-line parser has already checked that one of the two is present.
pub(crate) fn given(argument: Option<OsString>, file: Option<&Path>) -> Result<Vec<u8>> {
    match (argument, file) {
        (Some(value), _) if is_stray_option(&value, std::env::args_os()) => {
            Err(Failure::new(ErrorCode::Usage)
                .what(format!("there is no option {}", value.display()))
                .why("this argument looks like an option, but is in the position of the value")
                .fix(format!(
                    "list the options with --help; or, if {0} is the value, write -- before it: -- {0}",
                    value.display()
                )))
        }
        (Some(value), _) => Ok(value.into_vec()),
        (None, Some(path)) => read(path),
        (None, None) => Err(Failure::new(ErrorCode::Usage)),
    }
}

/// Whether `value` is probably a misspelled option rather than a value. Arguments after `--` never
/// count as options.
fn is_stray_option(value: &OsStr, mut arguments: impl Iterator<Item = OsString>) -> bool {
    option_name(value).is_some() && !arguments.any(|argument| argument == "--")
}

/// The name of the option that `value` looks like. A leading hyphen alone does not make `value` an
/// option, because `-5` and `-----BEGIN` are legitimate values.
pub(crate) fn option_name(value: &OsStr) -> Option<&str> {
    let text = value.as_bytes();
    let name = text.strip_prefix(b"--").or_else(|| text.strip_prefix(b"-")).unwrap_or_default();
    let name = name.split(|byte| *byte == b'=').next().unwrap_or_default();
    let is_name = name.first().is_some_and(u8::is_ascii_alphabetic)
        && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-');
    std::str::from_utf8(name).ok().filter(|_| is_name)
}

/// Reads a value from a file, or from standard input if the path is `-`. If the file is too large
/// for a transaction, fails without reading the whole file.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>> {
    read_at_most(path, limits::MAX_TRANSACTION_BYTES as usize, "a transaction")
}

/// Like [`read`], with the limit of `what`.
pub(crate) fn read_at_most(path: &Path, most: usize, what: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut fill = |source: &mut dyn Read| source.take(most as u64 + 1).read_to_end(&mut bytes);
    let is_stdin = path == Path::new(STDIN);
    let done = if is_stdin {
        fill(&mut std::io::stdin().lock())
    } else {
        File::open(path).and_then(|mut file| fill(&mut file))
    };
    let name = if is_stdin { Path::new("standard input") } else { path };
    done.map_err(|error| Failure::io(name, &error))?;
    if bytes.len() > most {
        return Err(Failure::new(ErrorCode::TooLarge)
            .what(format!("{} is too large for {what}", name.display()))
            .why(format!("it has more than {} KiB", most / 1024))
            .fix("keep the data elsewhere, and store their SHA-256 hash in the ledger"));
    }
    Ok(bytes)
}

/// Reads a text file, or standard input if the path is `-`.
pub(crate) fn read_text(path: &Path) -> Result<String> {
    if path != Path::new(STDIN) {
        return text_files::read(path);
    }
    text_file::read_from(std::io::stdin().lock(), text_file::MAX_BYTES)
        .map_err(|error| text_files::refused(Path::new("standard input"), &error))
}

#[cfg(test)]
mod tests {
    use super::{is_stray_option, read, read_at_most};
    use quorate_types::ErrorCode;
    use std::ffi::{OsStr, OsString};

    #[test]
    fn a_misspelled_option_is_no_value() {
        let stray = |value: &str, arguments: &[&str]| {
            is_stray_option(OsStr::new(value), arguments.iter().map(OsString::from))
        };
        for value in ["--if-absnt", "--fle=a", "-x"] {
            assert!(stray(value, &["kv", "put", "k", value]), "{value}");
            assert!(!stray(value, &["kv", "put", "k", "--", value]), "{value}");
        }
        for value in
            ["-5", "-", "--", "-----BEGIN CERTIFICATE-----\nMIIB=", "---\nname: a", "- a list", "a", ""]
        {
            assert!(!stray(value, &["kv", "put", "k", value]), "{value}");
        }
    }

    #[test]
    fn a_file_is_read_byte_for_byte_or_refused_by_its_size() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("value");
        let bytes: Vec<u8> = (0..=255).chain(*b"\r\n").collect();
        std::fs::write(&path, &bytes).expect("a file");
        assert_eq!(read(&path).expect("it fits"), bytes);
        assert_eq!(read_at_most(&path, 258, "").expect("it just fits"), bytes);
        let refused = read_at_most(&path, 257, "").expect_err("one byte too many");
        assert_eq!(refused.code, ErrorCode::TooLarge);
        // The test uses a sparse file of 1 TB, which does not fit into memory. So it passes only if
        // `read` rejects the file without loading all of it.
        std::fs::File::create(&path).and_then(|file| file.set_len(1 << 40)).expect("a sparse file");
        assert_eq!(read(&path).expect_err("too large").code, ErrorCode::TooLarge);
        assert_eq!(read(dir.path()).expect_err("a directory").code, ErrorCode::Io);
    }
}
