//! How a client reaches the replicas of a testnet. A user may have given any of them a certificate,
//! so this module reads their configurations.

use crate::error::Result;
use crate::layout::Testnet;
use quorate_client::Builder;
use quorate_node::FileConfig;
use std::path::Path;

impl Testnet {
    /// Like [`Testnet::endpoints`], but with `https://` before each replica that uses TLS. `dir` is
    /// the testnet's directory.
    pub fn gateways(&self, dir: &Path) -> Vec<String> {
        let address = |(index, api)| match config(dir, index).and_then(|config| config.api.tls_cert) {
            Some(_) => format!("https://{api}"),
            None => format!("http://{api}"),
        };
        self.endpoints().into_iter().enumerate().map(address).collect()
    }

    /// Makes `builder` trust the certificates of the replicas, and whatever they trust themselves. If
    /// one demands a client certificate, the client presents the one that a replica would.
    ///
    /// # Errors
    /// If a certificate file changes while this function reads it.
    pub fn with_tls(&self, dir: &Path, mut builder: Builder) -> Result<Builder> {
        let configs: Vec<FileConfig> = (0..self.node.len()).filter_map(|index| config(dir, index)).collect();
        let own = || configs.iter().filter_map(|config| config.api.tls_cert.as_ref());
        let issuers = configs.iter().filter_map(|config| config.peer.gateways_trust.as_ref());
        let trusted = joined(own().chain(issuers));
        if trusted.is_empty() {
            return Ok(builder);
        }
        // The issuer of a certificate may be in none of these files, so pin one that can be read.
        if let Some(path) = own().find(|path| Builder::default().tls_known_file(path).is_ok()) {
            builder = builder.tls_known_file(path)?;
        }
        let mut asks = configs.iter().filter(|config| config.api.tls_clients.is_some());
        if let Some(files) = asks.find_map(FileConfig::shown_certificate) {
            builder = builder.tls_identity(joined([files.0, files.1].into_iter()));
        }
        Ok(builder.tls_trust(trusted))
    }
}

/// `None` if the configuration cannot be read. The replica then reports the error when it starts.
fn config(dir: &Path, index: usize) -> Option<FileConfig> {
    FileConfig::load(&Testnet::node_dir(dir, index).join("quorate.toml"), std::iter::empty()).ok()
}

/// The contents of those PEM `files` that can be read.
fn joined(files: impl Iterator<Item = impl AsRef<Path>>) -> Vec<u8> {
    files
        .filter_map(|path| std::fs::read_to_string(path).ok())
        .flat_map(|pem| (pem + "\n").into_bytes())
        .collect()
}
