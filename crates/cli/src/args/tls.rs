//! The arguments of `quorate tls`.

use clap::{Args, Subcommand};
use std::net::IpAddr;
use std::path::PathBuf;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Tls {
    /// Create a certificate authority, and the certificate of a node
    #[command(
        after_help = "Example:\n  quorate tls new --host 10.0.0.1 --out alice\n\nClients and nodes trust \
                            ca.pem. Keep ca-key.pem secret: whoever has it can issue certificates."
    )]
    New(NodeCertificate),
    /// Create or renew a node's certificate, using the certificate authority from `tls new`
    #[command(
        after_help = "Example:\n  quorate tls add --host 10.0.0.2,bob.example.com --out bob\n\nIf the \
                      --out directory already has a tls-key.pem, the new certificate reuses that key. A \
                      running node uses the new certificate without a restart."
    )]
    Add(NodeCertificate),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct NodeCertificate {
    /// Host names and IP addresses at which clients reach the node, separated by commas. The
    /// certificate is also valid for localhost
    #[arg(long = "host", required = true, value_delimiter = ',', value_name = "HOST", value_parser = host)]
    pub(crate) hosts: Vec<String>,
    /// Directory for tls.pem and tls-key.pem
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub(crate) out: PathBuf,
    /// Directory of the authority's ca.pem and ca-key.pem
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub(crate) ca: PathBuf,
    /// How many days the certificate of the node is valid
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=3650))]
    pub(crate) days: u16,
}

/// Accepts an IP address or a host name, without a port.
fn host(text: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        let allowed = |character: char| character.is_ascii_alphanumeric() || "-_".contains(character);
        (1..=63).contains(&label.len()) && label.chars().all(allowed)
    };
    // Reject a name that ends in a number, such as `10.0.0.300`: it is a mistyped IP address.
    let is_name = text.len() <= 253
        && text.split('.').all(is_label)
        && text.rsplit('.').next().is_some_and(|last| last.parse::<u64>().is_err());
    if is_name || text.parse::<IpAddr>().is_ok() {
        Ok(text.to_owned())
    } else {
        Err("neither a host name nor an IP address; leave out https:// and the port".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::host;

    #[test]
    fn a_host_has_neither_scheme_nor_port() {
        for good in ["10.0.0.1", "::1", "localhost", "node-1.example.com"] {
            assert_eq!(host(good).as_deref(), Ok(good));
        }
        for bad in ["", "10.0.0.1:7238", "https://a.example", "10.0.0.300", "a..b", "two words"] {
            assert!(host(bad).is_err(), "{bad:?}");
        }
    }
}
