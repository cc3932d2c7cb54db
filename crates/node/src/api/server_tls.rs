//! Lends the TLS of the client API to other servers.

use crate::api::certificate::{self, RenewedTls};
use crate::api::tls::{Ending, handshake};
use crate::error::NodeError;
use futures_util::future::BoxFuture;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// TLS for a server of HTTP/1.1 and HTTP/2, which treats its files as a node does. Unlike a node, it
/// also accepts TLS 1.2, since its clients may be older than Quorate. Clones share their settings.
#[derive(Clone)]
pub struct ServerTls(Arc<RenewedTls>);

impl ServerTls {
    /// Reads PEM files. With `clients`, each client needs a certificate of an authority in that file.
    ///
    /// # Errors
    /// If a file is unusable, or the key is not that of the certificate.
    pub fn load(certificate: PathBuf, key: PathBuf, clients: Option<PathBuf>) -> Result<Self, NodeError> {
        Ok(Self(RenewedTls::of_files(certificate, key, clients, rustls::DEFAULT_VERSIONS)?))
    }

    /// Loads renewed files for as long as the future runs. Logs what is wrong with them, and calls
    /// their owner `server` there.
    pub fn renew(&self, server: &'static str) -> BoxFuture<'static, ()> {
        Box::pin(certificate::run_for(server, self.0.clone()))
    }

    /// Runs the handshake, for at most 5 s. The connection fails once the client's certificate has
    /// expired or is revoked, or its authority has left the file. `refused` hears why a client was refused, in the
    /// handshake or later.
    pub fn accept(
        &self,
        tcp: TcpStream,
        refused: Box<dyn FnOnce(String) + Send>,
    ) -> BoxFuture<'static, Option<impl AsyncRead + AsyncWrite + Unpin + Send + use<>>> {
        let tls = self.0.clone();
        let report = move |ending| match ending {
            // Balancers open connections only to see whether the port is open.
            Ending::Handshake(error)
                if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {}
            Ending::Handshake(error) => refused(error.to_string()),
            Ending::Certificate(why) => refused(why),
        };
        Box::pin(async move { handshake(tcp, &tls, report).await })
    }
}
