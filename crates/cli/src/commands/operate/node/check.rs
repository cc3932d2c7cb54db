//! `quorate node check`: reads everything that a start of the node reads first. It takes no lock and
//! writes nothing, so it also works beside a running node.

use crate::context::{Context, read_genesis};
use crate::failure::{Failure, Result};
use crate::ledger_files::LedgerFiles;
use crate::names::word;
use crate::output::time;
use crate::schema::Document;
use quorate_custody::SigningKey;
use quorate_node::check::{
    check_certificates, check_log_level, check_signer, slowest_signature, unknown_peer,
};
use quorate_node::{FileConfig, Keys, NodeError, certificate_warning, store_at};
use quorate_proof::TrustRoot;
use quorate_storage::DataDirectory;
use quorate_storage::directory::{has_running_node, has_unfinished_opening, has_unfinished_restore};
use quorate_types::ErrorCode;
use serde::Serialize;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Checked {
    valid: bool,
    checks: Vec<Check>,
}

#[derive(Serialize, ToSchema)]
struct Check {
    check: &'static str,
    /// One of: pass, warn, fail, skip.
    result: String,
    text: String,
}

pub(super) const NODE_CHECK: Document<Checked> = Document::new("node.check");

/// The results so far: each with `PASS`, `WARN`, `FAIL` or `SKIP`, its subject and its text.
#[derive(Default)]
struct Checks {
    lines: Vec<(&'static str, &'static str, String)>,
    first_failure: Option<Failure>,
}

impl Checks {
    fn add(&mut self, subject: &'static str, found: Result<String>) {
        match found {
            Ok(text) => self.lines.push(("PASS", subject, text)),
            Err(failure) => {
                self.lines.push(("FAIL", subject, failure.headline().to_owned()));
                self.first_failure.get_or_insert(failure);
            }
        }
    }

    fn warn(&mut self, subject: &'static str, texts: impl IntoIterator<Item = String>) {
        self.lines.extend(texts.into_iter().map(|text| ("WARN", subject, text)));
    }

    fn skip(&mut self, subject: &'static str, why: &str) {
        self.lines.push(("SKIP", subject, why.to_owned()));
    }
}

/// Prints the result of every check. Fails with the first error, whose exit code a start would have.
pub(super) fn run(context: &Context, file: &Path, config: &FileConfig) -> Result {
    let mut checks = Checks::default();
    if let Err(refused) = crate::owner::check(file, config) {
        checks.add("permissions", Err(refused));
    }
    checks.add("configuration", settings(config).map(|()| "all settings are valid".to_owned()));
    let api = match read_genesis(&config.node.genesis) {
        Ok(trust) => {
            checks.add("genesis", Ok(format!("ledger {} {}", word(&trust.genesis().name), trust.ledger())));
            member(&mut checks, config, trust)
        }
        Err(failure) => {
            checks.add("genesis", Err(failure));
            checks.skip("keys", "there is no genesis to compare them with");
            None
        }
    };
    certificates(&mut checks, config, api.as_deref());
    ports(&mut checks, config);
    let entry = |(result, check, text): &(&str, &'static str, String)| Check {
        check,
        result: result.to_lowercase(),
        text: text.clone(),
    };
    let document = NODE_CHECK.of(&Checked {
        valid: checks.first_failure.is_none(),
        checks: checks.lines.iter().map(entry).collect(),
    });
    let line = |(result, check, text): &(&str, &str, String)| format!("{result}  {check:<14}  {text}");
    context.output.checks(&document, || checks.lines.iter().map(line).collect::<Vec<_>>().join("\n"));
    checks.first_failure.map_or(Ok(()), Err)
}

/// Checks what the file's syntax alone does not show.
fn settings(config: &FileConfig) -> Result {
    check_log_level(config).map_err(super::bad_log_level)?;
    let folder = config.api.access_log.as_deref().and_then(Path::parent);
    match folder.filter(|folder| !folder.as_os_str().is_empty() && !folder.is_dir()) {
        Some(folder) => Err(Failure::new(ErrorCode::Io)
            .what(format!("{} is no directory", folder.display()))
            .why("api.access-log names a file in it")
            .fix("create the directory, or correct api.access-log")),
        None => Ok(()),
    }
}

/// Checks the keys and the data directory. Returns the address at which clients look for this node.
fn member(checks: &mut Checks, config: &FileConfig, first: TrustRoot) -> Option<String> {
    let dir = &config.node.dir;
    let keys = match Keys::load(config) {
        Ok(keys) => keys,
        Err(error) => {
            checks.add("keys", Err(error.into()));
            checks.skip("data directory", "there are no keys to compare it with");
            return None;
        }
    };
    let later = LedgerFiles::find(dir)
        .ok()
        .map(|files| files.follow(first.clone()).map_err(Failure::from))
        .transpose();
    let trust = later.as_ref().ok().cloned().flatten().unwrap_or(first);
    let store = store_at(dir).ok();
    let seat = trust
        .seats()
        .seats
        .iter()
        .find(|seat| keys.vote_keys().iter().any(|key| key.public_key() == seat.member.vote));
    match keys.seat(trust.clone()) {
        Ok(_) => checks
            .add("keys", Ok(format!("of the member {}", word(seat.map_or("", |seat| &seat.member.name))))),
        Err(_) if seat.is_none() && store.as_ref().is_some_and(|store| store.must_be_named) => {
            checks.warn("keys", ["of no member that this node knows, so the node waits to join".to_owned()]);
        }
        Err(error) => checks.add("keys", Err(error.into())),
    }
    for key in keys.vote_keys().iter().filter(|_| !quorate_node::is_sealed(dir)) {
        if let Some(found) = try_signer(key, &trust).transpose() {
            checks.add("signer", found.flatten());
        }
    }
    let found = DataDirectory::inspect(dir, &keys.identities()).map_err(|error| {
        match has_unfinished_restore(dir) || has_unfinished_opening(dir) {
            true => crate::commands::operate::backup::not_initialised(dir),
            false => NodeError::from(error).into(),
        }
    });
    let state = if has_running_node(dir) { "a node runs in it" } else { "no node runs in it" };
    checks.add("data directory", found.and(later).map(|_| format!("{}; {state}", dir.display())));
    checks
        .warn("data directory", LedgerFiles::find(dir).map(|files| files.lacks(&trust)).unwrap_or_default());
    let name = seat.map(|seat| &seat.member.name).or(store.as_ref().map(|store| &store.node))?;
    checks.warn("configuration", unknown_peer(config, &trust));
    let founder = trust.genesis().members.iter().find(|member| member.name == *name);
    [seat.map(|seat| &seat.api), founder.map(|member| &member.api)]
        .into_iter()
        .flatten()
        .find(|api| !api.is_empty())
        .cloned()
}

/// Fails if the agent of a vote key cannot sign. Otherwise says how quick it is, or that it is too slow. `None` for
/// a key in memory.
pub(in crate::commands::operate) fn try_signer(
    key: &SigningKey,
    trust: &TrustRoot,
) -> Result<Option<Result<String>>> {
    let (parameters, name) = (&trust.genesis().parameters, key.name());
    let (every, slowest) = (parameters.checkpoint_every, slowest_signature(parameters));
    Ok(check_signer(key, trust)?.map(|usual| {
        let text = format!("{name} signs in {usual:.2?}; checkpoint-every = {every} allows {slowest:?}");
        if usual <= slowest {
            return Ok(text);
        }
        Err(Failure::new(ErrorCode::BadKey)
            .what(text)
            .why("the node would run, but a failover signs twice for each block since the last checkpoint, and could take many views")
            .fix("use a quicker signer, or a ledger from: quorate genesis new --slow-signers"))
    }))
}

/// Checks the TLS files, and whether they fit `api`, the address at which clients look for the node.
fn certificates(checks: &mut Checks, config: &FileConfig, api: Option<&str>) {
    const SUBJECT: &str = "certificates";
    let secure = api.and_then(|api| api.strip_prefix("https://"));
    let host = secure.and_then(|rest| rest.rsplit_once(':')).map(|(host, _)| host.trim_matches(['[', ']']));
    let found = match check_certificates(config, host) {
        Ok(found) => found,
        Err(error) => return checks.add(SUBJECT, Err(error.into())),
    };
    let mismatch = api.filter(|_| secure.is_some() != found.is_some()).map(|api| {
        let has = if found.is_some() { "accepts only TLS" } else { "has no TLS" };
        format!("the ledger tells clients {api}, but the client API {has}")
    });
    let now_ms = quorate_system::wall_ms();
    let expires_ms = found.as_ref().and_then(|certificate| certificate.expires_ms);
    let result = match expires_ms {
        Some(expires_ms) if expires_ms <= now_ms => Err(Failure::new(ErrorCode::BadConfig)
            .what(format!("the certificate of the client API expired at {}", time(expires_ms)))
            .why("the node would start, but clients would refuse it")
            .fix("renew it: quorate tls add")),
        Some(expires_ms) => Ok(format!("valid until {}", time(expires_ms))),
        None if found.is_some() => Ok("usable".to_owned()),
        None => Ok("none: the client API has no TLS".to_owned()),
    };
    checks.add(SUBJECT, result);
    let soon = expires_ms.filter(|ms| *ms > now_ms).and_then(|ms| certificate_warning(ms, now_ms));
    let refusal = found
        .and_then(|certificate| certificate.refusal)
        .map(|why| format!("clients would refuse it: {why}"));
    checks.warn(SUBJECT, [soon, refusal, mismatch].into_iter().flatten());
}

/// Checks that the node could listen. A port in use is no error, since the node that this
/// configuration is meant to replace may hold it.
fn ports(checks: &mut Checks, config: &FileConfig) {
    let (api, peer) = (config.api.listen, config.peer.listen);
    let tried =
        [("tcp", api, TcpListener::bind(api).map(drop)), ("udp", peer, UdpSocket::bind(peer).map(drop))];
    let is_running = has_running_node(&config.node.dir);
    for (protocol, address, bound) in tried {
        let text = format!("{} {address}", protocol.to_uppercase());
        match bound {
            Ok(()) => checks.add("port", Ok(format!("{text} is free"))),
            Err(error) if error.kind() != std::io::ErrorKind::AddrInUse => {
                checks.add("port", Err(Failure::listen(protocol, address, &error)));
            }
            Err(_) if is_running => checks.add("port", Ok(format!("{text} is in use, as the node runs"))),
            Err(error) => checks.warn("port", [Failure::listen(protocol, address, &error).sentence()]),
        }
    }
}
