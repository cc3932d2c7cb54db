//! Lets a node find out about membership changes by asking the client APIs of other nodes (G2, G4).
//!
//! A node has an outdated member set if it missed a membership change, or lost the disk that
//! recorded the change. Such a node may be unable to connect to any peer, because peers accept only
//! the transport keys of their own epoch's members. Keys may have changed, or all the members that
//! the node knows may have left. The node therefore fetches the handovers that it missed from a
//! *gateway*, which is any node with a client API. The gateway need not be trusted, because every
//! handover can be verified.

use crate::config::FileConfig;
use crate::error::NodeError;
use crate::pipeline::shared::Shared;
use crate::startup::identity::{Keys, LocalMember};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use quorate_api::v1::ledger_client::LedgerClient;
use quorate_api::{Authorities, Tls, TlsFiles, causes, certificates, endpoint, handover_from, v1};
use quorate_proof::TrustRoot;
use quorate_storage::state::is_damage;
use quorate_storage::{DataDirectory, Handovers, RealDisk};
use quorate_types::{Handover, MemberSet, Seq};
use rustls::pki_types::UnixTime;
use std::collections::BTreeSet;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Response, Status};

/// How often this node polls a gateway while too few members are connected to form a quorum, or while a peer
/// claims a later epoch.
const ASK_INTERVAL: Duration = Duration::from_secs(2);
/// How often this node polls a gateway while the node is connected to a quorum. Polling is still
/// needed, because the connected peers may already be in a later epoch. This node cannot verify
/// their messages until it has fetched the handover to that epoch from a gateway.
const CONNECTED_ASK_INTERVAL: Duration = Duration::from_secs(20);
/// How long one gateway may take to answer, once its connection is open.
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long that connection may take to open. The node asks other gateways meanwhile.
const OPEN_LIMIT: Duration = Duration::from_secs(30);
/// How long to wait for a lookup where somebody waits for the result. It outlasts one silent name server.
pub const SLOW_LOOKUP: Duration = Duration::from_secs(7);

/// Returns the configured gateways. If none are configured, falls back to the gateways in the
/// member set and the genesis.
pub fn gateways(config: &FileConfig, trust: &TrustRoot) -> Vec<String> {
    gateways_of(config, trust, trust.seats())
}

/// Like [`gateways`], but takes the members' addresses from `seats`.
fn gateways_of(config: &FileConfig, trust: &TrustRoot, seats: &MemberSet) -> Vec<String> {
    if !config.peer.gateways.is_empty() {
        // The setting decides the scheme, so that an unusable file never makes a connection plain.
        let tls = Tls { trusted: config.peer.gateways_trust.as_ref().map(|_| Vec::new()), ..Tls::default() };
        let url = |address: &String| if tls.trusted.is_some() { tls.url(address) } else { address.clone() };
        return config.peer.gateways.iter().map(url).collect();
    }
    let later = seats.seats.iter().map(|seat| &seat.api);
    let first = trust.genesis().members.iter().map(|member| &member.api);
    let mut found: Vec<String> = Vec::new();
    for api in later.chain(first).filter(|api| !api.is_empty()) {
        if !found.contains(api) {
            found.push(api.clone());
        }
    }
    found
}

/// The files with the certificates for connecting to gateways over TLS.
fn tls_files(config: &FileConfig) -> TlsFiles {
    let mut files = TlsFiles::default();
    files.trusted.clone_from(&config.peer.gateways_trust);
    files
        .identity
        .extend(config.shown_certificate().into_iter().flat_map(|(own, key)| [own.clone(), key.clone()]));
    files
}

/// Loads the certificates for connecting to gateways over TLS. Skips a file that cannot be used.
/// The problem shows up later: TLS connections to gateways fail, and the node logs the reason.
/// The files can be renewed at any time, so call this for each attempt.
pub(super) fn tls(config: &FileConfig) -> Tls {
    tls_files(config).read_again(&Tls::default())
}

/// Predicts whether gateways will refuse this node's TLS client certificate, and if so returns the
/// reason. The prediction assumes that the gateways have the same `api.tls-clients` setting as this
/// node. Returns `None` if the certificate is acceptable or `api.tls-clients` is not set.
fn refusal(config: &FileConfig) -> Option<String> {
    let clients = std::fs::read(config.api.tls_clients.as_ref()?).ok()?;
    let verifier = Authorities::parse(&clients).ok()?.client_verifier().ok()?;
    let chain = certificates(&std::fs::read(config.shown_certificate()?.0).ok()?).ok()?;
    let (own, intermediates) = chain.split_first()?;
    verifier.verify_client_cert(own, intermediates, UnixTime::now()).err().map(|error| error.to_string())
}

/// Makes one call over a new connection to `gateway`, with one limit for the opening and one for the answer. On
/// failure, returns the reason.
pub(super) async fn call<T, F: Future<Output = Result<Response<T>, Status>>>(
    gateway: &str,
    tls: &Tls,
    (open_limit, answer_limit): (Duration, Duration),
    ask: impl FnOnce(LedgerClient<Channel>) -> F,
) -> Result<T, String> {
    let (_, endpoint) = endpoint(gateway, tls).map_err(|error| error.to_string())?;
    let unopened = |_| format!("no answer: the lookup of the name, TCP and TLS took over {open_limit:?}");
    let channel = timeout(open_limit, endpoint.connect()).await.map_err(unopened)?;
    let api = LedgerClient::new(channel.map_err(|error| causes(&error))?);
    let answer = timeout(answer_limit, ask(api)).await.map_err(|_| "no answer")?;
    answer
        .map(Response::into_inner)
        .map_err(|status| status.source().map_or_else(|| status.message().to_owned(), causes))
}

/// Asks `gateway` for all handovers, starting from the newest epoch that `trust` knows. Stores new
/// handovers durably, and returns whether there were any.
async fn ask(gateway: &str, tls: Tls, trust: &TrustRoot, directory: &Path) -> Result<bool, String> {
    let request = v1::GetHandoversRequest { from_epoch: trust.members().epoch().get() };
    let ask = |mut api: LedgerClient<Channel>| async move { api.get_handovers(request).await };
    let answer = call(gateway, &tls, (OPEN_LIMIT, GATEWAY_TIMEOUT), ask).await;
    let answer = answer
        .inspect_err(|why| tracing::debug!(event = "gateway_silent", gateway, why, "{gateway}: {why}"))?;
    let handovers: Result<Vec<Handover>, _> = answer.handovers.iter().map(handover_from).collect();
    keep_valid(trust, &handovers.map_err(|error| error.to_string())?, directory)
}

/// Verifies `handovers`, starting at the last known epoch, and stores the valid ones. Verification
/// comes first, so that an invalid handover never overwrites a valid one. Returns whether any
/// handover was stored.
fn keep_valid(trust: &TrustRoot, handovers: &[Handover], directory: &Path) -> Result<bool, String> {
    let disk = RealDisk::open(directory).map_err(|error| error.to_string())?;
    let mut stored = Handovers::new(disk, trust.ledger());
    let (mut followed, mut is_new) = (trust.clone(), false);
    for handover in handovers {
        if followed.follow(handover).map_err(|error| error.to_string())? {
            stored.keep(handover).map_err(|error| error.to_string())?;
            is_new = true;
        }
    }
    Ok(is_new)
}

/// The gateways other than this node. Their addresses can change during an epoch (A9).
fn other_gateways(config: &FileConfig, trust: &TrustRoot, seats: &MemberSet, me: usize) -> Vec<String> {
    let mut gateways = gateways_of(config, trust, seats);
    let Some(seat) = seats.seats.get(me) else { return gateways };
    // Leave out this node's own addresses, because a node learns nothing by asking itself. Its
    // address in the genesis counts too, unless another member has taken that over.
    let first = trust.genesis().members.iter().find(|member| member.name == seat.member.name);
    let first =
        first.map(|member| &member.api).filter(|api| seats.seats.iter().all(|seat| seat.api != **api));
    let is_other = |gateway: &String| *gateway != seat.api && Some(gateway) != first;
    // But keep them if there is no other address. They may still lead to other nodes, for example
    // if all members are behind one load balancer.
    if gateways.iter().any(is_other) {
        gateways.retain(is_other);
    }
    gateways
}

/// Decides when a node asks which gateway.
struct Turns {
    questions: usize,
    began: Instant,
    last_asked: Option<Instant>,
    /// The last executed block when a peer claimed a later epoch, and the time of the first such claim.
    claimed: Option<(Seq, Instant)>,
}

impl Turns {
    fn new(began: Instant) -> Self {
        Self { questions: 0, began, last_asked: None, claimed: None }
    }

    /// Whether a regular question is due at `now`.
    fn is_due(&self, is_connected: bool, now: Instant) -> bool {
        !is_connected || now.duration_since(self.last_asked.unwrap_or(self.began)) >= CONNECTED_ASK_INTERVAL
    }

    /// Whether to ask now that a peer claims a later epoch. A replica that still executes blocks ends its epoch
    /// by itself, while an early handover would make it fetch a state. Nothing proves the claim, so it causes
    /// no more questions than a lack of peers does.
    fn is_prompted(&mut self, executed: Seq, now: Instant) -> bool {
        self.claimed.take_if(|(height, _)| *height != executed);
        let is_old = |at: Instant| now.duration_since(at) >= ASK_INTERVAL;
        let (_, since) = *self.claimed.get_or_insert((executed, now));
        (executed == Seq::ZERO || is_old(since)) && self.last_asked.is_none_or(is_old)
    }

    /// The gateway to ask at `now`.
    fn next<'g>(&mut self, gateways: &'g [String], now: Instant) -> Option<&'g String> {
        let turn = self.questions.checked_rem(gateways.len())?;
        (self.questions, self.last_asked) = (self.questions + 1, Some(now));
        gateways.get(turn)
    }
}

/// Polls the gateways in turn. When a handover proves that a later epoch has begun, this task ends
/// the node's current epoch, so that the node restarts in the later epoch.
pub(crate) async fn run(config: FileConfig, shared: Arc<Shared>) {
    if let Some(why) = refusal(&config) {
        tracing::warn!(
            event = "certificate_not_for_clients",
            why,
            "other nodes may refuse this node's certificate ({why}). If so, this node cannot learn of \
             membership changes: set peer.gateways-cert and peer.gateways-key to a client certificate"
        );
    }
    let mut failures = 0;
    let handovers = config.node.dir.join("handovers");
    let mut ended = std::pin::pin!(shared.ended());
    // The two members of a pair cannot connect while only one of them knows of a promotion.
    let members = shared.trust.members();
    let needed = if members.is_pair() { 2 } else { members.quorums().strong() };
    let mut turns = Turns::new(Instant::now());
    let (files, mut tls) = (tls_files(&config), tls(&config));
    let gateways = || other_gateways(&config, &shared.trust, &shared.seats(), shared.me.index());
    let (trust, handovers, mut asked) = (&shared.trust, &handovers, FuturesUnordered::new());
    let mut pause = Box::pin(sleep(ASK_INTERVAL));
    let mut is_due = false;
    loop {
        if std::mem::take(&mut is_due)
            && let Some(gateway) = turns.next(&gateways(), Instant::now()).cloned()
        {
            tls = files.read_again(&tls);
            let tls = tls.clone();
            asked.push(async move { (gateway.clone(), ask(&gateway, tls, trust, handovers).await) });
        }
        let (gateway, answer): (String, _) = tokio::select! {
            () = &mut ended => return,
            Some(answered) = asked.next() => answered,
            () = shared.later_epoch.notified() => {
                is_due = turns.is_prompted(shared.status().executed, Instant::now());
                continue;
            }
            () = &mut pause => {
                pause.set(sleep(ASK_INTERVAL));
                is_due = turns.is_due(shared.published().rtts.len() + 1 >= needed, Instant::now());
                continue;
            }
        };
        match answer {
            Ok(false) => failures = 0,
            Ok(true) => {
                tracing::info!(
                    event = "later_epoch",
                    gateway,
                    "{gateway} proves that a later epoch has begun"
                );
                shared.end_run();
                return;
            }
            Err(why) => {
                failures += 1;
                // Log a warning when all gateways have failed, one after the other. Do not warn
                // again until a gateway has answered.
                if failures == gateways().len() {
                    warn_of_silence(&gateway, &why);
                }
            }
        }
    }
}

/// Logs that no gateway answered, and why `gateway` failed.
fn warn_of_silence(gateway: &str, why: &str) {
    tracing::warn!(
        event = "gateways_silent",
        gateway,
        why,
        "no client API of another node answers, so this node cannot learn of membership changes. The last attempt, at {gateway}, failed: {why}"
    );
}

fn handovers_at(config: &FileConfig) -> Result<PathBuf, NodeError> {
    let directory = config.node.dir.join("handovers");
    std::fs::create_dir_all(&directory).map_err(NodeError::Disk)?;
    Ok(directory)
}

/// Verifies the chain of stored handovers, from the genesis to the first one that is missing, damaged or
/// invalid. Also returns whether that one is only missing.
fn follow_stored(config: &FileConfig, keys: &Keys) -> Result<(TrustRoot, bool), NodeError> {
    let disk = RealDisk::open(&handovers_at(config)?).map_err(NodeError::Disk)?;
    let stored = Handovers::new(disk, keys.trust().ledger());
    let mut trust = keys.trust().clone();
    loop {
        match stored.get(trust.members().epoch()) {
            Ok(None) => return Ok((trust, true)),
            Ok(Some(handover)) if trust.follow(&handover).is_ok() => {}
            Err(error) if !is_damage(&error) => return Err(NodeError::Disk(error)),
            _ => return Ok((trust, false)),
        }
    }
}

/// The newest epoch that the stored handovers prove. Returns `None` if a handover is damaged or invalid.
pub(crate) fn newest_stored(config: &FileConfig, keys: &Keys) -> Result<Option<TrustRoot>, NodeError> {
    follow_stored(config, keys).map(|(trust, are_valid)| are_valid.then_some(trust))
}

/// Asks the gateways for the handovers that follow the intact ones. Returns whether any has supplied them.
pub(crate) async fn fetch_damaged(config: &FileConfig, keys: &Keys) -> Result<bool, NodeError> {
    catch_up(config, &follow_stored(config, keys)?.0, false).await
}

/// P5: before a pair's primary starts, it asks the other gateways whether a later epoch has begun. A
/// copy from before a promotion would not learn that from its peer: each of the two takes itself for
/// the member that opens the connection. Errors are left to the start, which explains them.
pub(crate) async fn look_before_leading(config: &FileConfig, keys: &Keys) {
    if !keys.trust().genesis().standby
        || DataDirectory::inspect(&config.node.dir, &keys.identities()).is_err()
    {
        return;
    }
    let directory = config.node.dir.join("handovers");
    while let Ok(Some(trust)) = newest_stored(config, keys)
        && let Ok(LocalMember { trust, me, .. }) = keys.seat(trust)
        && trust.members().is_pair()
        && trust.members().counts(me)
    {
        let gateways = other_gateways(config, &trust, trust.seats(), me.index());
        // A primary must start without its standby, so it waits only for the name server.
        let given_up = async {
            let hosts = gateways.iter().filter_map(|gateway| gateway.rsplit("://").next());
            let _ = timeout(SLOW_LOOKUP, futures_util::future::join_all(hosts.map(tokio::net::lookup_host)))
                .await;
            sleep(GATEWAY_TIMEOUT).await;
        };
        let ask = |gateway| ask(gateway, tls(config), &trust, &directory);
        tokio::select! {
            answer = ask_all(&gateways, 1, ask) => if answer != Ok(true) { return },
            () = given_up => return,
        }
        tracing::info!(event = "later_epoch", "another node proves that a later epoch has begun");
    }
}

/// Asks all gateways at once, until one proves that a later epoch has begun. Once `weak` have answered, of which one is
/// honest, the others get [`GATEWAY_TIMEOUT`] more. If none answers, the error holds a gateway's
/// address and the reason why it failed.
async fn ask_all<'g, F: Future<Output = Result<bool, String>>>(
    gateways: &'g [String],
    weak: usize,
    ask: impl Fn(&'g str) -> F,
) -> Result<bool, (&'g str, String)> {
    let ask = |gateway: &'g String| ask(gateway).map(move |answer| (gateway.as_str(), answer));
    let mut asked: FuturesUnordered<_> = gateways.iter().map(ask).collect();
    let (mut answers, mut silent, mut enough) = (0, None, Box::pin(sleep(Duration::MAX)));
    while let Some((gateway, answer)) = asked.by_ref().take_until(&mut enough).next().await {
        match answer {
            Ok(true) => return Ok(true),
            Ok(false) => {
                answers += 1;
                if answers == weak {
                    enough.set(sleep(GATEWAY_TIMEOUT));
                }
            }
            Err(why) => _ = silent.get_or_insert((gateway, why)),
        }
    }
    silent.filter(|_| answers == 0).map_or(Ok(false), Err)
}

/// Asks each gateway at its own pace, until one proves that a later epoch has begun.
async fn keep_asking<'g, F: Future<Output = Result<bool, String>>>(
    gateways: &'g [String],
    ask: impl Fn(&'g str) -> F,
) {
    let ask = &ask;
    let after =
        |pause, gateway| sleep(pause).then(move |()| ask(gateway)).map(move |answer| (gateway, answer));
    let mut asked: FuturesUnordered<_> =
        gateways.iter().map(|gateway| after(Duration::ZERO, gateway)).collect();
    let mut silent = BTreeSet::new();
    while let Some((gateway, answer)) = asked.next().await {
        match answer {
            Ok(true) => return,
            Ok(false) => _ = silent.remove(gateway),
            Err(why) => {
                if silent.insert(gateway) && gateways.iter().all(|other| silent.contains(other.as_str())) {
                    warn_of_silence(gateway, &why);
                }
            }
        }
        asked.push(after(ASK_INTERVAL, gateway));
    }
    std::future::pending().await
}

/// Asks the gateways whether a later epoch has begun, and returns `true` if so. A node calls this
/// function when it is not a member of the newest epoch that it knows. A node that is waiting to
/// join keeps asking until a later epoch begins. Any other node asks each gateway only once.
pub(crate) async fn catch_up(
    config: &FileConfig,
    trust: &TrustRoot,
    is_joining: bool,
) -> Result<bool, NodeError> {
    let (directory, gateways) = (&handovers_at(config)?, gateways(config, trust));
    let ask = |gateway| ask(gateway, tls(config), trust, directory);
    if is_joining {
        tracing::info!(
            event = "waiting_to_join",
            "this node is not a member yet: it asks the client APIs of other nodes until the members have admitted it"
        );
        keep_asking(&gateways, ask).await;
        return Ok(true);
    }
    let answer = ask_all(&gateways, trust.members().quorums().weak(), ask).await;
    Ok(answer.inspect_err(|(gateway, why)| warn_of_silence(gateway, why)) == Ok(true))
}

#[cfg(test)]
mod tests;
