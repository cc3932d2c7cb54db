//! Asks the members for what the node's files cannot tell a backup.

use crate::backup::Gateways;
use crate::context::Context;
use crate::failure::{Failure, Result};
use quorate_client::{ClientError, ErrorCode, StateDownload};
use quorate_node::FileConfig;
use quorate_proof::TrustRoot;
use quorate_types::{LedgerId, RegistryMode, Seq};

/// The gateways that the options name, or else the configuration of the node.
pub(super) struct Near<'a> {
    pub(super) context: &'a Context,
    pub(super) config: &'a FileConfig,
}

impl Gateways for Near<'_> {
    type Error = Failure;

    async fn confirmed(&self, ledger: LedgerId) -> Seq {
        let Ok(near) = self.context.near(self.config, true) else { return Seq::ZERO };
        let Ok(client) = near.client(None).await else { return Seq::ZERO };
        if client.trust().ledger() != ledger {
            return Seq::ZERO;
        }
        let reported = client.status().await.into_iter().filter_map(|(_, status)| status.ok());
        reported.map(|status| Seq::new(status.certified)).max().unwrap_or(Seq::ZERO)
    }

    /// Asks gateways which parts the state consists of. Verifies their answers against the
    /// checkpoint's certificate, so no gateway needs to be trusted.
    async fn checkpoint(&self, trust: &TrustRoot) -> Result<Option<StateDownload>> {
        let (mut context, config) = (self.context.clone(), self.config);
        if context.global.endpoint.is_empty() {
            context.global.ask_node(config);
        }
        context.global.genesis = Some(config.node.genesis.display().to_string());
        if trust.genesis().registry == RegistryMode::Private && !context.has_key() {
            return Err(Failure::new(ErrorCode::BadKey)
                .what("reading the state of this private ledger needs a key, but none was given")
                .why("a running node gives the state only to registered clients and to operators")
                .fix("name such a key: --key FILE"));
        }
        let client = context.client(None).await?;
        match client.download_checkpoint().await {
            Ok(download) => Ok(Some(download)),
            // Every gateway keeps the state of the last checkpoint, so `NotFound` means that the
            // ledger has no checkpoint yet.
            Err(ClientError::NotFound(_)) => Ok(None),
            Err(ClientError::Unreachable(why) | ClientError::MayNotRead(why)) => {
                Err(Failure::new(ErrorCode::NotReady)
                    .what("no replica sent the state of the ledger")
                    .why(why)
                    .fix("correct this error, then run this command again"))
            }
            Err(other) => Err(other.into()),
        }
    }
}
