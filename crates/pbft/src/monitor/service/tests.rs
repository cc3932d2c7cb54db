//! The simulator's plans in `tests/scenarios/worst` show that faulty primaries fall. These tests follow the debt of
//! member 1, whose peers hear none of its complaints.

use super::BadService;
use crate::testing::{Cluster, id, transaction};
use quorate_types::{LedgerTime, Message, Notice, Seq, Suspicion};
use std::time::Duration;

const STEP: Duration = Duration::from_millis(100);

fn backup(cluster: &mut Cluster) -> &mut crate::Replica<quorate_test_signer::TestSigner> {
    cluster.nodes[1].replica.as_mut().unwrap()
}

fn run_unheard(cluster: &mut Cluster, seconds: u32) {
    for _ in 0..10 * seconds {
        cluster.deliver_if(|from, _, message| {
            from != id(1) || !matches!(message, Message::Forward(_) | Message::Notice(Notice::Status(_)))
        });
        cluster.advance(STEP);
    }
}

fn debt_s(cluster: &mut Cluster) -> u64 {
    (backup(cluster).monitor.service.debt + Duration::from_millis(500)).as_secs()
}

#[test]
fn v14_the_suspicion_lasts_only_while_the_debt_is_due() {
    let mut cluster = Cluster::new(4);
    cluster.request(1, transaction(1, 0));
    run_unheard(&mut cluster, 11);
    assert_eq!((debt_s(&mut cluster), cluster.status(1).bad_service), (9, None));
    run_unheard(&mut cluster, 10);
    assert_eq!(cluster.status(1).bad_service, Some(BadService::LateRequests));
    assert!(!backup(&mut cluster).monitor.service.suspects);
    run_unheard(&mut cluster, 30);
    assert_eq!(debt_s(&mut cluster), 21, "the most debt");

    assert!(cluster.run_until(Duration::from_secs(1), |cluster| cluster.executed(1) == 1));
    run_unheard(&mut cluster, 8);
    let status = cluster.status(1);
    assert_eq!((status.suspicion, status.bad_service), (Some(Suspicion::Slow), None));
    run_unheard(&mut cluster, 4);
    assert_eq!((cluster.status(1).suspicion, cluster.status(1).view_timeout_ms), (None, 1_000));
}

fn run_without_forwards(cluster: &mut Cluster, steps: u32) {
    for _ in 0..steps {
        cluster.deliver_if(|_, _, message| !matches!(message, Message::Forward(_)));
        cluster.advance(STEP);
    }
}

/// View 0 ends when member 2 has waited for `seconds`. Its request goes on waiting.
fn second_view_after(seconds: u32) -> Cluster {
    let mut cluster = Cluster::new(4);
    cluster.request(2, transaction(1, 0));
    run_without_forwards(&mut cluster, 10 * seconds);
    cluster.crash(0);
    cluster.start(0);
    run_without_forwards(&mut cluster, 15);
    assert_eq!(cluster.status(2).view.get(), 1);
    cluster
}

#[test]
fn v14_a_new_view_begins_without_debt_and_ages() {
    assert_eq!(second_view_after(10).nodes[2].replica.as_ref().unwrap().monitor.service.debt, Duration::ZERO);
}

#[test]
fn v14_the_quick_timers_rest_after_a_view_that_ended_in_debt() {
    let suspects = |waited, steps| {
        let mut cluster = second_view_after(waited);
        run_without_forwards(&mut cluster, steps);
        cluster.nodes[2].replica.as_ref().unwrap().doubts_primary()
    };
    assert_eq!([suspects(10, 10), suspects(14, 180), suspects(14, 220)], [true, false, true]);
}

#[test]
fn v14_a_due_block_that_does_not_come_is_bad_service() {
    let mut cluster = Cluster::new(4);
    backup(&mut cluster).obligation = Some(LedgerTime(cluster.now.wall.0 + 4_500));
    run_unheard(&mut cluster, 8);
    assert_eq!(debt_s(&mut cluster), 0);
    run_unheard(&mut cluster, 12);
    assert_eq!((debt_s(&mut cluster), cluster.status(1).bad_service), (12, Some(BadService::OldTime)));
}

#[test]
fn v14_an_old_block_is_bad_service_for_its_excess_unless_the_backup_lags() {
    let debts = [0, 1].map(|done| {
        let mut cluster = Cluster::new(4);
        run_unheard(&mut cluster, 20);
        let now = cluster.now;
        backup(&mut cluster).attestations.agreed = Seq::new(done);
        let replica = backup(&mut cluster);
        let facts = &crate::facts::facts!(replica);
        replica.monitor.judge_time(facts, now, Seq::new(1), LedgerTime(now.wall.0 - 8_000));
        let _ = cluster.input(1, crate::Input::Deadline);
        run_unheard(&mut cluster, 7);
        debt_s(&mut cluster)
    });
    assert_eq!(debts, [5, 0]);
}

#[test]
fn v14_a_request_stays_timed_if_a_quorum_executes_another_batch_in_its_slot() {
    let mut cluster = Cluster::new(4);
    cluster.request(1, transaction(1, 0));
    cluster.deliver_if(|from, to, _| (from, to) == (id(1), id(0)) || (from, to) == (id(0), id(1)));
    backup(&mut cluster).attestations.agreed = Seq::new(1);
    let _ = cluster.input(1, crate::Input::Deadline);
    assert_eq!((cluster.status(1).proposed.get(), backup(&mut cluster).flow.pool.has_timed()), (1, true));
}

/// Member 1 has a request, and has lacked blocks for `seconds`.
fn lacking_blocks(seconds: u32) -> Cluster {
    let mut cluster = Cluster::new(4);
    for number in 0..12 {
        cluster.request(2, transaction(2, number));
        cluster.deliver_if(|_, to, _| to != id(1));
    }
    cluster.request(1, transaction(1, 0));
    for _ in 0..10 * seconds {
        cluster.deliver_if(|from, to, message| match message {
            Message::Forward(_) => from != id(1),
            Message::BlockCertificate(_) => true,
            _ => to != id(1),
        });
        cluster.advance(STEP);
    }
    cluster
}

#[test]
fn v14_a_backup_that_lacks_blocks_gathers_no_debt() {
    let mut cluster = lacking_blocks(30);
    assert_eq!((cluster.status(1).phase, debt_s(&mut cluster)), (crate::Phase::CatchingUp, 0));
    assert!(!backup(&mut cluster).monitor.service.suspects);
}

#[test]
fn v14_a_request_ages_while_its_backup_lacks_blocks() {
    let mut cluster = lacking_blocks(12);
    for _ in 0..110 {
        cluster.deliver_if(|_, _, message| !matches!(message, Message::Forward(_)));
        cluster.advance(STEP);
    }
    assert!(debt_s(&mut cluster) < 12 && backup(&mut cluster).monitor.service.suspects);
}
