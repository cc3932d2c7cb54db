//! Answers the API calls behind the commands `quorate status` and `quorate why`. The answers give
//! this node's status, and say what the node is waiting for.

use crate::api::access::spare_operator_keys;
use crate::api::auth::Reader;
use crate::api::health::{SEALED, bad_service, why_not_ready};
use crate::api::service::Service;
use crate::diagnostics::metrics::process_usage;
use crate::diagnostics::names::suspicion_name;
use crate::pipeline::channel::lock;
use crate::pipeline::inputs::Explanation;
use crate::pipeline::shared::{Published, Shared};
use quorate_api::condition::{alarm, why};
use quorate_api::v1;
use quorate_network::Traffic;
use quorate_pbft::{Phase, ReplicaStatus, SlotStep, WaitTimer, Waits};
use quorate_types::time::millis;
use quorate_types::{ErrorCode, RegistryMode, ReplicaId, Seq};
use std::time::{Duration, Instant};
use tonic::Status;

impl Service {
    /// Builds the status report: the replica's progress, its connections to peers, and the ledger's
    /// limits. Anybody may ask for it, so it has nothing from the transactions of a private ledger.
    // Until 0.6: `base`, `stable` and `custody`, which the commands of release 0.4 read.
    #[expect(deprecated, reason = "release 0.4 reads only the old fields")]
    pub(crate) fn status(&self, published: &Published) -> v1::Status {
        let shared = &self.shared;
        let members = shared.trust.members();
        let quorums = members.quorums();
        let status = &published.shown();
        let peers = members
            .iter()
            .filter(|(member, _)| *member != shared.me)
            .map(|(member, named)| {
                let rtt = published.rtts.get(&member);
                let Traffic { bytes_per_second, loss_ppm, full_ppm, .. } = self.network.of(member).traffic;
                v1::PeerStatus {
                    member: u32::from(member.get()),
                    name: named.name.clone(),
                    connected: published.hears(member),
                    abstains: shared.voters.abstains(member),
                    rtt_us: rtt.map_or(0, |rtt| u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX)),
                    unreachable: shared.peer_faults.why_unreachable(member),
                    rivals: shared.peer_faults.rivals(member, Instant::now()),
                    traffic: Some(v1::Traffic { bytes_per_second, loss_ppm, full_ppm }),
                }
            })
            .collect();
        let (state, why_kind, why) = self.describe(status);
        // Release the lock at the end of this scope. The code below locks the state again, and a
        // thread that holds the lock twice can deadlock.
        let (ledger_time_ms, registry, spare_operator_keys) = {
            let state = shared.state.read();
            (state.time().0, state.registry_mode(), spare_operator_keys(&state))
        };
        let alarms = alarms(shared, ledger_time_ms);
        v1::Status {
            pair: shared.pair_status(status),
            node: shared.member_name(shared.me).to_owned(),
            member: u32::from(shared.me.get()),
            ledger_id: shared.trust.ledger().0.to_vec(),
            ledger_name: shared.trust.genesis().name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            epoch: status.epoch.get(),
            view: status.view.get(),
            active: status.active,
            primary: u32::from(status.primary.get()),
            members: u32::from(members.count()),
            faults: u32::from(quorums.faults()),
            quorum: u32::try_from(quorums.strong()).unwrap_or(u32::MAX),
            quorum_text: quorums.explain(),
            state: state.to_owned(),
            why,
            why_kind: why_kind.to_owned(),
            base: status.stable_checkpoint.get(),
            stable: status.local_checkpoint.get(),
            proposed: status.proposed.get(),
            committed: status.committed.get(),
            executed: status.executed.get(),
            certified: shared.certified(status).get(),
            custody: status.pool_requests as u64,
            peers,
            limits: Some(self.limits()),
            cpu_seconds: process_usage().0,
            wall_ms: shared.clock.now_ms(),
            ledger_time_ms,
            pid: u64::from(std::process::id()),
            crash_only: quorums.is_crash_only(),
            uptime_ms: u64::try_from(shared.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            alarms: alarms.iter().map(|alarm| alarm.text.clone()).collect(),
            alarm_details: alarms,
            rules: self.rules(),
            application_panic: shared.application_panic().map(|panic| match registry {
                RegistryMode::Private => {
                    v1::ApplicationPanic { txid: Vec::new(), message: String::new(), ..panic }
                }
                _ => panic,
            }),
            two_results: published.two_results.as_ref().map(|results| v1::TwoResults {
                height: results.seq.get(),
                sides: results.sides.iter().map(|side| v1::Side { members: numbers(side) }).collect(),
            }),
            not_ready: why_not_ready(shared).unwrap_or_default(),
            certificate_expires_ms: self.tls.as_ref().and_then(|tls| tls.expires_ms()),
            registry: registry.name().to_owned(),
            spare_operator_keys,
            stable_checkpoint: status.stable_checkpoint.get(),
            local_checkpoint: status.local_checkpoint.get(),
            pool_requests: status.pool_requests as u64,
            history: Some(shared.history_status(status)),
            sealed: shared.is_sealed,
            predecessor: shared.inherited.predecessor().map(|old| v1::Predecessor {
                ledger_id: old.ledger.0.to_vec(),
                end_height: old.end.get(),
                opening_height: old.opening.get(),
            }),
        }
    }

    /// Answers the API call `GetWaits`, which asks what this replica is waiting for.
    pub(crate) async fn waits(&self, reader: &Reader) -> Result<v1::Waits, Status> {
        // A core that waits for its signer answers nothing, and its queue must not grow meanwhile.
        let stuck = async {
            while self.shared.signer.why_away().is_none() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let explanation = tokio::select! {
            biased;
            () = stuck => None,
            explanation = self.explanation() => Some(explanation?),
        };
        let mut status = self.status(&self.shared.published());
        // The message of a panic can quote any data.
        if reader.reads_everything() {
            status.application_panic = self.shared.application_panic();
        }
        Ok(match explanation {
            Some(explanation) => waits_to(status, explanation),
            None => {
                v1::Waits { requests: status.pool_requests, status: Some(status), ..v1::Waits::default() }
            }
        })
    }

    /// Names the node's state in one word. If the node is not voting, also says what it is waiting for: as a
    /// kind, and in words.
    fn describe(&self, status: &ReplicaStatus) -> (&'static str, &'static str, String) {
        let shared = &self.shared;
        let is_outside = matches!(status.phase, Phase::Learner | Phase::Halted) || shared.is_standby();
        if let Some(text) = shared.signer.why_away().filter(|_| !is_outside) {
            return ("no-signer", why::OTHER, text);
        }
        let (state, text) = match status.phase {
            Phase::Starting if lacks_opening(shared, status) => {
                return ("starting", why::LACKS_OPENING, LACKS_OPENING.to_owned());
            }
            Phase::Starting => ("starting", why_starting(shared, status)),
            Phase::Normal if shared.is_standby() => ("standby", String::new()),
            Phase::Normal => ("normal", String::new()),
            Phase::ViewChange => ("view-change", format!("waits for the NEW-VIEW of view {}", status.view)),
            Phase::CatchingUp => (
                "catching-up",
                format!("executing blocks from {} to {}", status.executed, status.stable_checkpoint),
            ),
            Phase::Learner => {
                let (kind, text) = self.why_learner();
                return ("learner", kind, text);
            }
            Phase::Halted => ("halted", "its ledger contradicts a certificate: see its log".to_owned()),
        };
        (state, why::OTHER, text)
    }

    fn why_learner(&self) -> (&'static str, String) {
        if self.shared.is_sealed {
            (why::OTHER, SEALED.to_owned())
        } else if let Some(from) = self.named_from() {
            (why::ADMITTED, format!("{VOTES_FROM} {from} on"))
        } else if self.shared.may_vote {
            let text = ErrorCode::Amnesia.text();
            (why::LOST_VOTES, format!("{}: {}", text.code, text.why))
        } else if self.shared.is_pair_primary() {
            // P6: the ledger admits no other data directory for a pair's primary.
            (why::NOT_ADMITTED, NOT_ADMITTED.to_owned())
        } else {
            (
                why::NOT_ADMITTED,
                format!("{NOT_ADMITTED}; to admit it, run: quorate node recover --dir DIR --key FILE"),
            )
        }
    }

    fn limits(&self) -> v1::Limits {
        let p = &self.shared.trust.genesis().parameters;
        v1::Limits {
            block_max_txs: p.block_max_transactions,
            block_max_bytes: p.block_max_bytes,
            max_tx_bytes: p.max_transaction_bytes,
            checkpoint_every: p.checkpoint_every,
            window: p.window,
            depth: p.depth,
            max_validity_ms: p.max_validity_ms,
            session_window: p.session_window,
            sessions_per_client: p.sessions_per_client,
            max_clock_skew_ms: p.max_clock_skew_ms,
        }
    }
}

fn alarms(shared: &Shared, ledger_time_ms: u64) -> Vec<v1::Alarm> {
    let service = (alarm::BAD_SERVICE, bad_service(shared, &shared.status()));
    let space = shared.disk_alarm().or_else(|| lock(&shared.disk_forecast).clone());
    let ignored = lock(&shared.ignored_certificates).clone();
    [(alarm::DISK_SPACE, space), (alarm::SLOW_DISK, shared.metrics.slow_disk()), service]
        .into_iter()
        .chain(ignored.into_iter().map(|text| (alarm::CERTIFICATE_IGNORED, Some(text))))
        .map(|(kind, text)| Some(v1::Alarm::new(kind, text?)))
        .chain(shared.history.alarms())
        .chain([shared.inherited.alarm(), shared.clock_alarm(ledger_time_ms), shared.signer.alarm()])
        .flatten()
        .chain(shared.primaries.alarms())
        .collect()
}

fn waits_to(status: v1::Status, explanation: Explanation) -> v1::Waits {
    let Explanation { waits, links } = explanation;
    let Waits { quorum: _, requests, oldest, slot, view_change, hello, .. } = waits;
    v1::Waits {
        status: Some(status),
        requests: requests as u64,
        oldest_ms: oldest.map(millis),
        slot: slot.map(|slot| v1::SlotWait {
            seq: slot.seq.get(),
            step: step_name(slot.step).to_owned(),
            by: numbers(&slot.by),
        }),
        view_change: view_change.map(|wait| v1::ViewChangeWait {
            view: wait.view.get(),
            primary: number(wait.primary),
            by: numbers(&wait.by),
            opened: wait.opened,
        }),
        hello: hello.map(|by| members_wait((Seq::ZERO, by))),
        checkpoint: waits.checkpoint.map(members_wait),
        certificate: waits.certificate.map(members_wait),
        fetching: waits.fetching.map(Seq::get),
        suspicions: waits
            .suspicions
            .into_iter()
            .map(|(member, why)| v1::SuspicionOf {
                member: number(member),
                reason: suspicion_name(why).to_owned(),
            })
            .collect(),
        timers: waits
            .timers
            .into_iter()
            .map(|(timer, left)| v1::TimerLeft { timer: timer_name(timer).to_owned(), left_ms: millis(left) })
            .collect(),
        links: links
            .into_iter()
            .map(|(member, connected, heard)| v1::LinkState {
                member: number(member),
                connected,
                heard_ms: heard.map(millis),
            })
            .collect(),
    }
}

fn members_wait((height, by): (Seq, Vec<ReplicaId>)) -> v1::MembersWait {
    v1::MembersWait { height: height.get(), by: numbers(&by) }
}

fn number(member: ReplicaId) -> u32 {
    u32::from(member.get())
}

fn numbers(members: &[ReplicaId]) -> Vec<u32> {
    members.iter().copied().map(number).collect()
}

fn step_name(step: SlotStep) -> &'static str {
    match step {
        SlotStep::Proposal => "proposal",
        SlotStep::Batch => "body",
        SlotStep::Prepares => "prepares",
        SlotStep::Commits => "commits",
        SlotStep::Execution => "execution",
    }
}

fn timer_name(timer: WaitTimer) -> &'static str {
    match timer {
        WaitTimer::Request => "request",
        WaitTimer::Order => "order",
        WaitTimer::NewView => "new-view",
        WaitTimer::Fetch => "fetch",
    }
}

/// K4: a replica refuses reads once its own copy of the ledger differs from what a quorum
/// certified. This is the error message for those reads.
pub(crate) const QUARANTINED: &str =
    "its ledger contradicts a certificate, so it answers no reads: see its log";

const VOTES_FROM: &str = "votes with this store from block";

/// Why a learner with a new data directory does not vote.
pub const NOT_ADMITTED: &str = "its data directory is not admitted to vote";

/// What a node of a reopened ledger says while its data directory is empty (O6).
pub const LACKS_OPENING: &str = "waits for a member that has the state with which this ledger was reopened";

/// What a starting node waits for.
pub(super) fn why_starting(shared: &Shared, status: &ReplicaStatus) -> String {
    if lacks_opening(shared, status) {
        return LACKS_OPENING.to_owned();
    }
    format!("before it votes, {} more members must answer its HELLO", status.hello_missing)
}

fn lacks_opening(shared: &Shared, status: &ReplicaStatus) -> bool {
    status.stable_checkpoint == Seq::ZERO && quorate_ledger::reopen::has_opening(shared.trust.genesis())
}
