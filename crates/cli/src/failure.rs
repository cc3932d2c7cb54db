//! Describes errors to the user, as text or as one JSON document. Each error has a code, a
//! description, a cause and a suggested fix.

mod denied_read;
mod document;
mod testnet;
mod tls;

pub(crate) use document::ERROR;
pub(crate) use tls::tls_fix;

use crate::escape::{escaped, harmless, shell_word};
use crate::schema::{ALL_UNPROVEN, Hash};
use denied_read::denied_read;
use document::Failed;
use quorate_client::{ClientError, Failures, LinkFault, Reason};
use quorate_crypto::KeyError;
use quorate_node::NodeError;
use quorate_node::config::ConfigError;
use quorate_types::ErrorCode;
use std::net::SocketAddr;

/// Why a command failed. Each error code has default texts for `what`, `why` and `fix`. The default
/// is shown for any of these fields that is not set.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) code: ErrorCode,
    /// Why the ledger refuses a change: the code of a `Refusal`, `RoleRefusal` or `ContractRefusal`.
    pub(crate) refusal: Option<u8>,
    what: Option<String>,
    why: Option<String>,
    fix: Vec<String>,
    txid: Option<String>,
    /// The errors of the gateways that this failure rests on.
    gateways: Box<Failures>,
    /// Overrides the exit code that belongs to `code`.
    exit: Option<u8>,
    is_unproven: bool,
}

/// A `Result` whose error type defaults to [`Failure`].
pub(crate) type Result<T = (), E = Failure> = std::result::Result<T, E>;

impl Failure {
    /// Creates a failure with the default messages for `code`.
    pub(crate) fn new(code: ErrorCode) -> Self {
        Self {
            code,
            refusal: None,
            what: None,
            why: None,
            fix: Vec::new(),
            txid: None,
            gateways: Box::default(),
            exit: None,
            is_unproven: false,
        }
    }

    #[must_use]
    pub(crate) fn what(mut self, what: impl Into<String>) -> Self {
        self.what = Some(what.into());
        self
    }

    #[must_use]
    pub(crate) fn why(mut self, why: impl Into<String>) -> Self {
        self.why = Some(why.into());
        self
    }

    /// Adds a piece of advice to that which this failure has already.
    #[must_use]
    pub(crate) fn fix(mut self, fix: impl Into<String>) -> Self {
        self.fix.push(fix.into());
        self
    }

    /// Replaces all earlier advice. Use it where the caller knows better than the code that failed,
    /// because the two could contradict each other.
    #[must_use]
    pub(crate) fn only_fix(mut self, fix: impl Into<String>) -> Self {
        self.fix = vec![fix.into()];
        self
    }

    /// Makes the default advice explicit if there is no other, so that more advice does not replace it.
    #[must_use]
    pub(crate) fn with_default_fix(self) -> Self {
        let default = self.code.text().fix;
        if self.fix.is_empty() { self.fix(default) } else { self }
    }

    #[must_use]
    pub(crate) fn txid(mut self, txid: impl ToString) -> Self {
        self.txid = Some(txid.to_string());
        self
    }

    /// Says that this failure reports a result, such as an absent key, that is only a gateway's word.
    #[must_use]
    pub(crate) fn unproven(mut self) -> Self {
        self.is_unproven = true;
        self
    }

    /// Records the code with which the ledger refuses, or would refuse, the change.
    #[must_use]
    pub(crate) fn refusal(mut self, code: u8) -> Self {
        self.refusal = Some(code);
        self
    }

    pub(crate) fn is_refusal(&self, refusal: quorate_types::Refusal) -> bool {
        self.refusal == Some(refusal.code())
    }

    /// Says that the command has waited in vain for a block that the replicas are fetching.
    #[must_use]
    pub(crate) fn on_its_way(self) -> Self {
        self.what("a block that this needs has not reached the replicas that answered")
            .fix("try again later, wait longer with --timeout, or ask another replica with --endpoint URL")
            .fix("to see which blocks a replica lacks: quorate why")
    }

    /// Whether this failure is that no gateway answered, and none refused either.
    pub(crate) fn is_silence(&self) -> bool {
        self.code == ErrorCode::Unreachable && (self.why.is_none() || self.gateways.is_silence())
    }

    /// Whether this failure is that no gateway's name could be looked up.
    pub(crate) fn lacks_addresses(&self) -> bool {
        lacks_addresses(&self.gateways)
    }

    /// What happened, without the cause.
    pub(crate) fn headline(&self) -> &str {
        self.what.as_deref().unwrap_or(self.code.text().what)
    }

    /// Creates the failure for an I/O error on `path`.
    pub(crate) fn io(path: &std::path::Path, error: &std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::PermissionDenied => Self::new(ErrorCode::Permissions)
                .what(format!("this user may not access {}", path.display()))
                .why(error.to_string())
                .fix("check the owner and the permissions of the file and its directory"),
            kind => {
                let failure = Self::new(ErrorCode::Io).what(format!("{}: {error}", path.display()));
                match kind {
                    std::io::ErrorKind::NotFound => failure
                        .why("the file, or a directory in its path, does not exist")
                        .fix("check the name, and the directory in which you run the command"),
                    std::io::ErrorKind::IsADirectory => {
                        failure.why("a file is expected").fix("name a file in this directory")
                    }
                    _ => failure,
                }
            }
        }
    }

    /// Creates the failure for a socket that cannot listen on `address`. `protocol` is `tcp` or
    /// `udp`.
    pub(crate) fn listen(protocol: &str, address: SocketAddr, error: &std::io::Error) -> Self {
        let failure = Self::new(ErrorCode::PortInUse);
        let failure =
            failure.what(format!("cannot listen on {} {address}: {error}", protocol.to_uppercase()));
        match error.kind() {
            std::io::ErrorKind::AddrInUse => failure.why(holder(protocol, address.port())),
            std::io::ErrorKind::AddrNotAvailable => failure
                .why(format!("this machine does not have the address {}", address.ip()))
                .fix("listen on an address of this machine, or on all: 0.0.0.0"),
            std::io::ErrorKind::PermissionDenied => {
                failure.why("the system does not let this user listen there").fix("choose a port above 1023")
            }
            _ => failure.why("the system refused the address").fix("listen on another address"),
        }
    }

    /// Replaces the error code with `code`. Texts that were set explicitly stay. For every other
    /// text, the failure shows the default of the new code.
    #[must_use]
    pub(crate) fn recoded(mut self, code: ErrorCode) -> Self {
        self.code = code;
        self
    }

    /// Creates the failure for an invalid argument or invalid file contents.
    pub(crate) fn input(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self::new(ErrorCode::BadInput).what(what).why(why)
    }

    /// Overrides the default exit code. `quorate lock` needs the override because it defines its
    /// own exit codes.
    #[must_use]
    pub(crate) fn exiting(mut self, exit: u8) -> Self {
        self.exit = Some(exit);
        self
    }

    pub(crate) fn exit(&self) -> u8 {
        self.exit.unwrap_or_else(|| self.code.exit())
    }

    /// What happened and why, in one line.
    pub(crate) fn sentence(&self) -> String {
        let text = self.code.text();
        format!("{}: {}", self.what.as_deref().unwrap_or(text.what), self.why.as_deref().unwrap_or(text.why))
    }

    /// What happened, why, and how to fix it.
    pub(crate) fn texts(&self) -> (&str, &str, Vec<String>) {
        let text = self.code.text();
        let fix = if self.fix.is_empty() { vec![text.fix.to_owned()] } else { self.fix.clone() };
        (self.headline(), self.why.as_deref().unwrap_or(text.why), fix)
    }

    /// The failure as the user sees it on stderr.
    pub(crate) fn text(&self, as_json: bool) -> String {
        let (text, (what, why, fix)) = (self.code.text(), self.texts());
        if as_json {
            let document = ERROR.of(&Failed {
                code: text.code,
                what: what.to_owned(),
                why: why.to_owned(),
                fix,
                exit: self.exit(),
                txid: self.txid.as_ref().map(Hash::of),
                first_kept: self.gateways.first_kept(),
                unproven: self.is_unproven.then_some(ALL_UNPROVEN),
            });
            return escaped(&document.to_string());
        }
        let fixes: String = fix.iter().map(|fix| format!("\n  fix: {}", harmless(fix))).collect();
        format!("error[{}]: {}\n  why: {}{fixes}", text.code, harmless(what), harmless(why))
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        if let Some(cause) = error.sign_error() {
            return Self::new(error.code())
                .what("there is no signature, so nothing was sent")
                .why(cause.to_string())
                .only_fix(cause.fault.fix());
        }
        let gateways =
            Box::new(error.failures().iter().map(|(url, why)| Failures::of(url, why.clone())).collect());
        if let ClientError::MayNotRead(_) | ClientError::Unreachable(_) = &error
            && let Some(cause) = error.because(Reason::MissingRight)
        {
            return Self { gateways, ..denied_read(&cause) };
        }
        let failure = Self { gateways, ..Self::new(error.code()) };
        match error {
            ClientError::Key(error) => Self::from(error).recoded(failure.code),
            ClientError::NoTrustRoot | ClientError::NoEndpoint => failure,
            ClientError::OnlyPlain => failure
                .what("nothing was sent, since it would have travelled in plain")
                .why(error.to_string())
                .only_fix("name the gateways that serve TLS: --endpoint https://HOST:PORT")
                .fix("or leave out --tls-trust and --tls-identity"),
            ClientError::Unreachable(why) if failure.code == ErrorCode::NotReady => {
                failure.why(why).on_its_way()
            }
            ClientError::Unreachable(why) if why.has_reason(Reason::NotRegistered) => {
                failure.recoded(ErrorCode::MayNotRead).why(why)
            }
            ClientError::Unreachable(why) => failure.fix(unreachable_fix(&why)).why(why),
            ClientError::Endpoint(error) => error.into(),
            ClientError::NotCurrent(_) => failure
                .what(error.to_string())
                .why("too few replicas run, or this command's gateways reach too few")
                .fix("see which replicas answer: quorate status; name more gateways with --endpoint")
                .fix(
                    "kv get and topic read can do with one gateway, and an older block: --consistency proven",
                ),
            ClientError::NotAgreed(why) => failure
                .what("too few members have confirmed the answer")
                .why(why)
                .fix("see which replicas answer, and which release they run: quorate status"),
            ClientError::NoKey => failure
                .what("there is no key to sign with")
                .why("no key was given, and there is no testnet here")
                .fix(
                    "name a key file with --key FILE or QUORATE_KEY, or create one: quorate key new --out \
                     client.pem",
                ),
            other if failure.code == ErrorCode::LimitExceeded => failure
                .what(other.to_string())
                .why("the ledger's rules set this limit")
                .fix("stay within the limit; split a long list of operations into several transactions"),
            other => failure.what(other.to_string()),
        }
    }
}

impl From<quorate_client::Error> for Failure {
    fn from(error: quorate_client::Error) -> Self {
        let failure = Self::new(error.code());
        match error {
            quorate_client::Error::Client(error) => error.into(),
            quorate_client::Error::NoReader(error) => error.into(),
            quorate_client::Error::Sealed(error) => failure
                .what("the value cannot be sealed")
                .why(error.to_string())
                .fix("stay within this limit"),
            other => failure.what(other.to_string()),
        }
    }
}

impl From<quorate_client::SignError> for Failure {
    fn from(error: quorate_client::SignError) -> Self {
        ClientError::from(error).into()
    }
}

impl From<KeyError> for Failure {
    fn from(error: KeyError) -> Self {
        if let KeyError::Io(name, cause) = &error
            && cause.get_ref().is_some_and(|cause| cause.is::<quorate_custody::ReferenceError>())
        {
            return Self::new(ErrorCode::BadKey)
                .what(format!("{name} is a malformed reference to the key of an agent"))
                .why(cause.to_string())
                .only_fix("correct the file, or write it anew: quorate key new --agent SOCKET --out FILE");
        }
        let code = match error {
            KeyError::Exists(_) => ErrorCode::AlreadyInitialised,
            KeyError::Permissions(..) => ErrorCode::Permissions,
            KeyError::Io(..) => ErrorCode::Io,
            _ => ErrorCode::BadKey,
        };
        let failure = Self::new(code).what(error.to_string());
        match error {
            KeyError::Exists(_) => {
                failure.why("existing keys are never overwritten").fix("choose another path")
            }
            KeyError::Permissions(path, _) => {
                failure.fix(format!("chmod 0600 {}", shell_word(path.as_bytes())))
            }
            KeyError::Encrypted(_) => failure.why("no passphrase was given").fix(
                "name a file that holds the passphrase: --passphrase-file FILE; for a node, node.key-passphrase-file in \
                     quorate.toml",
            ),
            KeyError::WrongPassphrase(_) => failure
                .why("the key file was encrypted with another passphrase, or a part of the file has changed")
                .fix("check the passphrase file"),
            KeyError::EmptyPassphrase(_) => failure
                .why("the first line of the passphrase file has no text")
                .fix("put the passphrase on the first line of that file"),
            KeyError::NotText(..) => {
                failure.why("the file is not text").fix("check that this is the right file")
            }
            KeyError::NotAKeyFile(_) => failure
                .why("the file has no line with BEGIN PRIVATE KEY, and none that begins with agent:")
                .fix("name a key file, such as one that quorate key new created"),
            KeyError::OtherFormat(_, label) if label.starts_with("OPENSSH") => failure
                .why("only an agent can sign with such a key")
                .fix("load it with ssh-add, and refer to it: quorate key new --agent SOCKET --out FILE"),
            KeyError::OtherFormat(path, _) => failure.why("only PKCS#8 files are supported").fix(format!(
                "convert it: openssl pkcs8 -topk8 -in {} -out NEW",
                shell_word(path.as_bytes())
            )),
            KeyError::OtherAlgorithm(_) => failure
                .why("members, clients and operators have Ed25519 keys; a reader key serves only for --open")
                .fix("name another file, or create a key: quorate key new"),
            KeyError::Damaged(_) => failure
                .why("a part of the file's text is missing or was changed")
                .fix("restore the file from a backup"),
            KeyError::OtherEncryption(path) => failure
                .why("the file was encrypted by an old method, such as PBKDF2 with SHA-1 or triple DES")
                .fix(format!(
                    "encrypt it again: openssl pkcs8 -topk8 -in {} -out NEW",
                    shell_word(path.as_bytes())
                )),
            _ => failure,
        }
    }
}

impl From<NodeError> for Failure {
    fn from(error: NodeError) -> Self {
        let failure = Self::new(error.code()).what(error.to_string());
        if let NodeError::Key(error) = error {
            return Self::from(error).recoded(failure.code);
        }
        if let Some((why, fix)) = error.advice_that_keeps_votes() {
            return failure.why(why).only_fix(fix);
        }
        match &error {
            NodeError::Config(ConfigError::Io(path, cause))
                if cause.kind() == std::io::ErrorKind::NotFound =>
            {
                failure
                    .what(format!("{} does not exist", path.display()))
                    .why("a node needs this configuration file")
                    .fix("name the node's directory with --dir DIR, or its file with --config FILE")
                    .fix("for a new member, create both: quorate setup keys")
            }
            NodeError::Config(ConfigError::Io(path, cause)) if cause.kind() == std::io::ErrorKind::PermissionDenied => {
                Self::io(path, cause)
            }
            NodeError::Read(path, cause) => Self::io(path, cause),
            NodeError::Signer(cause) => {
                failure.why("vote.pem refers to the key of an agent").only_fix(match cause.fault {
                    quorate_client::SignFault::TooLong { .. } => "raise `max-bytes` there, or use another signer",
                    ref other => other.fix(),
                })
            }
            NodeError::Tls(quorate_node::TlsError::Needed(_)) => failure
                .why("that address is beyond loopback, so others on the network could read and alter requests, answers and access tokens")
                .fix("create a certificate, and name it in api.tls-cert and api.tls-key: quorate tls add --host HOST --out DIR")
                .fix("or, if you trust the network, set api.plain = true"),
            NodeError::Tls(_) => failure
                .why("the node's TLS settings are incomplete, or a file that they name is missing or unusable")
                .fix("if the node has no certificate yet: quorate tls add --host HOST --out DIR")
                .fix("otherwise correct the file, or the setting that names it"),
            NodeError::NotAMember { .. } => failure
                .fix("if the operators have removed this member, its node has no further use")
                .fix("for a node that is to join, create its data directory with: quorate node init --dir DIR --join")
                .fix("otherwise, use the member's present keys, which a rotation replaces, and the right genesis"),
            _ => match error.socket() {
                Some((protocol, address, cause)) => Self::listen(protocol, address, cause),
                None => failure,
            },
        }
    }
}

/// Whether the name of no gateway in `why` could be looked up. That says nothing about the nodes.
fn lacks_addresses(why: &Failures) -> bool {
    why.all(|error| error.link == Some(LinkFault::NoAddress))
}

/// Suggests a fix for the case that no gateway answered.
pub(crate) fn unreachable_fix(why: &Failures) -> &'static str {
    let is_silent_with = |fault| why.is_silence() && why.errors().any(|error| error.link == Some(fault));
    tls_fix(why).unwrap_or(if why.has_reason(Reason::Unsupported) {
"upgrade the nodes to the version of this program; if they have it, check that the address leads to a node"
} else if why.has_reason(Reason::WaitsToJoin) {
        "ask a member; to see what that node lacks, run on its machine: quorate node status --dir DIR"
    } else if lacks_addresses(why) {
        "check the host names, and that every name server of this machine answers; if one is slow, allow more \
         time: --timeout 30s"
    } else if is_silent_with(LinkFault::Closed) {
        "if the port is forwarded, start the node behind it: quorate node run; otherwise check the address \
         and its scheme, http:// or https://"
    } else if is_silent_with(LinkFault::Stalled) {
        "a gateway has accepted the connection, but is overloaded or hangs: try again, ask another gateway, or \
         run: quorate why"
    } else if why.is_silence() {
        "check the addresses, and start the replicas: quorate node run"
    } else {
        "something listens there, but turns this client away: check the address and its scheme, http:// or \
         https://; if they are right, see the node's log, or try again later"
    })
}

/// Says which process already listens on `port`. Returns a generic text if that process cannot be
/// found.
fn holder(protocol: &str, port: u16) -> String {
    let found = quorate_system::holder_of_port(protocol, port);
    found.unwrap_or_else(|| "another process listens on it".to_owned())
}

#[cfg(test)]
mod tests {
    use super::{ClientError, Failure, Failures, Reason};
    use quorate_client::{Cause, GatewayError};
    use std::io::{Error, ErrorKind};
    use tonic::Status;

    fn unreachable(statuses: impl IntoIterator<Item = Status>) -> Failure {
        let url = "https://a:1";
        let failed = |status| Failures::of(url, GatewayError::of_status(url, &status));
        ClientError::Unreachable(statuses.into_iter().map(failed).collect()).into()
    }

    #[test]
    fn the_advice_fits_the_reason_why_no_gateway_answered() {
        let fix =
            |whys: &[&str]| unreachable(whys.iter().map(|why| Status::unavailable(*why))).fix.join("\n");
        assert!(fix(&["invalid peer certificate: UnknownIssuer"]).contains("--tls-trust"));
        assert!(fix(&["invalid peer certificate: certificate expired: ..."]).contains("renew"));
        assert!(fix(&["tcp connect error"]).contains("start the replicas"));
        assert!(fix(&["tcp connect error: no answer"]).contains("start the replicas"));
        assert!(fix(&["no answer", "tcp connect error"]).contains("overloaded"));
        assert!(fix(&["dns error", "dns error"]).contains("name server"));
        assert!(fix(&["dns error", "tcp connect error"]).contains("start the replicas"));
    }

    #[test]
    fn the_cause_decides_whatever_the_sentence() {
        let json = |cause: Cause| {
            unreachable([cause.into_status(tonic::Code::Unavailable, "?".to_owned())]).text(true)
        };
        for (cause, expected) in [
            (Reason::BlockDamaged.into(), "Q0503"),
            (Reason::NotRegistered.into(), "Q0304"),
            (Reason::WaitsToJoin.into(), "ask a member"),
            (Reason::Stopping.into(), "start the replicas"),
            (Reason::Unsupported.into(), "upgrade the nodes"),
            (Reason::Busy.into(), r#""why":"https://a:1: ?""#),
            (Cause::from(Reason::MissingRight).with("scope", Some("all")), "--all-apps"),
            (Cause::from(Reason::BlockPruned).with("first_kept", Some(9)), r#""first_kept":9"#),
        ] {
            assert!(json(cause).contains(expected), "{expected}");
        }
    }

    #[test]
    fn a_socket_that_cannot_listen_has_its_own_cause() {
        let address = "192.0.2.1:80".parse().expect("an address");
        let why = |kind| Failure::listen("tcp", address, &Error::from(kind)).sentence();
        assert!(why(ErrorKind::AddrNotAvailable).contains("does not have the address 192.0.2.1"));
        assert!(why(ErrorKind::PermissionDenied).contains("does not let this user"));
        assert!(!why(ErrorKind::Other).contains("another process"));
    }
}
