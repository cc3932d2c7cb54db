//! Chooses a key of an SSH agent, and checks that the agent signs with it.

use crate::context::Context;
use crate::escape::quoted;
use crate::failure::{Failure, Result};
use clap::Args;
use quorate_crypto::public_key_to_text;
use quorate_custody::agent::{self, Offered};
use quorate_custody::{Reference, SigningKey};
use quorate_types::ErrorCode;
use std::path::{Path, PathBuf};

/// How many keys an error lists.
const LISTED: usize = 10;

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct Options {
    /// Make no secret: refer to a key of the SSH agent at this Unix socket, which may front an HSM
    #[arg(long, value_name = "SOCKET")]
    agent: Option<PathBuf>,
    /// The label of the agent's key, or the key as qpk1.... Needed if the agent has several
    #[arg(long, requires = "agent")]
    label: Option<String>,
    /// The longest message that the agent can sign [default: 10000]
    #[arg(long, value_name = "BYTES", requires = "agent")]
    max_bytes: Option<usize>,
}

impl Options {
    pub(crate) const fn is_given(&self) -> bool {
        self.agent.is_some()
    }

    /// `None` without `--agent`.
    pub(crate) fn reference(&self, context: &Context) -> Result<Option<Reference>> {
        let Some(socket) = &self.agent else { return Ok(None) };
        let socket = std::path::absolute(socket).map_err(|error| Failure::io(socket, &error))?;
        let unusable = |error: quorate_custody::SignError| {
            Failure::new(ErrorCode::BadKey)
                .what("the agent cannot be used")
                .why(error.to_string())
                .only_fix("start the agent as this user, and load the key into it: ssh-agent -a SOCKET")
        };
        let key = self.choose(&socket, &agent::list(&socket, context.global.timeout).map_err(unusable)?)?;
        let reference =
            Reference::new(socket, self.max_bytes.unwrap_or(Reference::DEFAULT_MAX_BYTES), key.key).map_err(
                |error| {
                    Failure::input("no key file can hold this reference", error.to_string())
                        .only_fix("correct the option")
                },
            )?;
        SigningKey::from(reference.clone())
            .with_timeout(context.global.timeout)
            .sign(SigningKey::TRIAL)
            .map_err(unusable)?;
        Ok(Some(reference))
    }

    fn choose(&self, socket: &Path, offered: &[Offered]) -> Result<Offered> {
        let fits = |one: &&Offered| {
            self.label
                .as_ref()
                .is_none_or(|label| *label == one.label || *label == public_key_to_text(&one.key))
        };
        let fitting = Vec::from_iter(offered.iter().filter(fits));
        if let [only] = fitting[..] {
            return Ok(only.clone());
        }
        let count = if fitting.is_empty() { "no Ed25519 key" } else { "several Ed25519 keys" };
        let label = self.label.as_ref().map(|label| format!(" with the label {}", quoted(label.as_bytes())));
        let failure = Failure::new(ErrorCode::BadKey).what(format!(
            "{} has {count}{}",
            agent::name(socket),
            label.unwrap_or_default()
        ));
        if offered.is_empty() {
            return Err(failure
                .why("it is locked or empty, or has only keys of other algorithms")
                .only_fix("load the key with ssh-add; one in a PKCS#11 token needs OpenSSH 10.1 or newer"));
        }
        let described =
            |one: &Offered| format!("{} {}", quoted(one.label.as_bytes()), public_key_to_text(&one.key));
        let more = if offered.len() > LISTED { ", and more" } else { "" };
        Err(failure
            .why(format!(
                "it has {}{more}",
                Vec::from_iter(offered.iter().take(LISTED).map(described)).join(", ")
            ))
            .only_fix("choose one by its label or its key: --label LABEL"))
    }
}
