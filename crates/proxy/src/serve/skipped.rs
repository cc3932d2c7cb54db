//! Warns of what the file of `--tls-clients` holds beside certificates. TLS skips all that, so a revocation
//! list there would only seem to shut a client out.

use futures_util::future::BoxFuture;
use quorate_types::text_file;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// As often as TLS reads the file.
const READ_EVERY: Duration = Duration::from_secs(10);

/// Logs which PEM blocks of the file at `path` are no certificates: at once, and whenever the file has
/// changed, for as long as the future runs.
pub fn warn_of_skipped_blocks(path: PathBuf) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut seen = Vec::new();
        // A pipe gives its contents only once.
        if !path.is_file() {
            return;
        }
        loop {
            // TLS itself reports a file that cannot be read.
            let file = tokio::fs::read(&path).await.unwrap_or_default();
            if file != seen
                && let Some(warning) = warning(&file)
            {
                tracing::warn!("{}: {warning}", path.display());
            }
            seen = file;
            tokio::time::sleep(READ_EVERY).await;
        }
    })
}

fn warning(file: &[u8]) -> Option<String> {
    let text = text_file::from_bytes(file.to_vec());
    let text = text.unwrap_or_else(|_| String::from_utf8_lossy(file).into_owned());
    let labels = text
        .split("-----BEGIN ")
        .skip(1)
        .filter_map(|rest| Some(rest.lines().next()?.split_once("-----")?.0));
    let skipped: BTreeSet<&str> = labels.filter(|label| *label != "CERTIFICATE").collect();
    (!skipped.is_empty()).then(|| {
        format!(
            "the proxy uses only certificates, and ignores the blocks {:?}. It knows no revocation lists: \
             to shut a client out, replace the authority, or remove the client from --users",
            Vec::from_iter(skipped)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_block_but_certificates_is_named() {
        let block = |label: &str| format!("-----BEGIN {label}-----\r\nAAAA\r\n-----END {label}-----\r\n");
        assert_eq!(warning(format!("a comment\n{}", block("CERTIFICATE").repeat(2)).as_bytes()), None);
        let text = ["CERTIFICATE", "X509 CRL", "TRUSTED CERTIFICATE", "X509 CRL"].map(block).concat();
        let wide: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [text.as_bytes().to_vec(), wide, [&b"caf\xe9\n"[..], text.as_bytes()].concat()] {
            let said = warning(&file).unwrap();
            assert!(said.contains(r#"["TRUSTED CERTIFICATE", "X509 CRL"]"#), "{said}");
        }
    }
}
