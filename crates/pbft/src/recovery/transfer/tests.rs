use super::*;
use crate::testing::{Cluster, id, parameters, transaction};
use crate::{Input, Phase};
use quorate_types::{Fetch, Message, Notice, PendingWork, StatementKind};
use std::time::Duration;

/// Members 0 to 2 execute `blocks` blocks without member 3. Then member 3 learns of their
/// checkpoints, but gets no blocks.
fn behind(blocks: u64) -> Cluster {
    behind_after(0, blocks)
}

/// Like [`behind`], but member 3 has executed the first `had` blocks.
fn behind_after(had: u64, blocks: u64) -> Cluster {
    let mut cluster = Cluster::new(4);
    for number in 0..blocks {
        cluster.request(1, transaction(1, number));
        cluster.deliver_if(|_, to, _| to != id(3) || number < had);
    }
    // Deliver the STATUS messages and everything that peers resend, except blocks.
    for _ in 0..30 {
        cluster.advance(Duration::from_millis(100));
        deliver_but_blocks(&mut cluster);
    }
    assert_eq!(cluster.status(3).phase, Phase::CatchingUp);
    cluster
}

fn deliver_but_blocks(cluster: &mut Cluster) {
    cluster.deliver_if(|_, to, message| {
        to != id(3) || !matches!(message, Message::Block(_) | Message::Proposal(_) | Message::Batch(_))
    });
}

fn pruned(cluster: &mut Cluster, from: u16, first: u64) {
    let _ = cluster.hand(from, 3, Message::Notice(Notice::Pruned { first: Seq::new(first) }));
}

/// Member 0's state after block `seq`, for member 3 to install.
fn installed(cluster: &Cluster, seq: u64) -> Installed {
    let node = &cluster.nodes[0];
    let (header, hash, _) = &node.blocks[usize::try_from(seq).unwrap() - 1];
    let certificate = node.certificates[&Seq::new(seq)].clone();
    Installed {
        seq: Seq::new(seq),
        header_hash: *hash,
        time: header.time,
        pending_work: PendingWork::default(),
        certificate,
    }
}

#[test]
fn t1_a_state_is_needed_once_an_honest_member_has_no_blocks_left() {
    let mut cluster = behind_after(1, 12);
    assert!(!cluster.status(3).needs_state);
    pruned(&mut cluster, 0, 9);
    assert!(!cluster.status(3).needs_state, "one member may lie");
    pruned(&mut cluster, 1, 1);
    assert!(!cluster.status(3).needs_state, "member 1 has removed no block");
    pruned(&mut cluster, 1, 7);
    assert!(cluster.status(3).needs_state);
    // Member 1 is not catching up and has requested no blocks, so it must ignore a notice that a
    // peer has pruned blocks.
    let _ = cluster.hand(0, 1, Message::Notice(Notice::Pruned { first: Seq::new(100) }));
    assert!(!cluster.status(1).needs_state);
}

#[test]
fn t1_a_replica_without_blocks_asks_for_a_state_first_and_takes_blocks_if_none_comes() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    for number in 0..40 {
        cluster.request(0, transaction(1, number));
        cluster.deliver_all();
    }
    cluster.start(3);
    assert!(cluster.run_until(Duration::from_secs(1), |cluster| cluster.status(3).needs_state));
    assert!(!cluster.run_until(Duration::from_secs(1), |cluster| cluster.executed(3) > 0));
    assert!(cluster.run_until(Duration::from_secs(10), |cluster| cluster.executed(3) == 40));
    assert!(!cluster.status(3).needs_state);
}

#[test]
fn t1_peers_without_the_blocks_are_not_asked_again() {
    let mut cluster = behind(12);
    pruned(&mut cluster, 0, 9);
    pruned(&mut cluster, 1, 9);
    cluster.queue.clear();
    let asked = std::cell::Cell::new(0);
    for _ in 0..20 {
        cluster.advance(Duration::from_millis(500));
        // Member 3 learns from STATUS that all others are ahead. It must not request blocks from a
        // member that has pruned them.
        cluster.deliver_if(|from, to, message| {
            if matches!(message, Message::Notice(Notice::Fetch(Fetch::Blocks { .. }))) && from == id(3) {
                assert_eq!(to, id(2), "only member 2 may still have the blocks");
                asked.set(asked.get() + 1);
            }
            to == id(3) && matches!(message, Message::Notice(Notice::Status(_)))
        });
    }
    assert!(asked.get() >= 10, "{}", asked.get());
}

#[test]
fn t3_a_state_at_the_stable_checkpoint_is_installed() {
    let mut cluster = behind(12);
    let stable_checkpoint = cluster.status(3).stable_checkpoint.get();
    assert!(stable_checkpoint >= 8, "member 3 knows of the others' checkpoints: {stable_checkpoint}");
    let proposed = |cluster: &mut Cluster, seq| cluster.input(3, Input::StateFetched { seq: Seq::new(seq) });
    assert_eq!(proposed(&mut cluster, stable_checkpoint + 4), Verdict::Ignored(Ignored::TooFarAhead));
    assert_eq!(proposed(&mut cluster, 0), Verdict::Ignored(Ignored::Stale));
    assert_eq!(proposed(&mut cluster, stable_checkpoint), Verdict::Accepted);
    assert_eq!(
        proposed(&mut cluster, stable_checkpoint),
        Verdict::Ignored(Ignored::NotVoting),
        "one state at a time"
    );
    let state = installed(&cluster, stable_checkpoint);
    assert_eq!(cluster.input(3, Input::Installed(Box::new(state))), Verdict::Accepted);
    let status = cluster.status(3);
    assert_eq!(
        (status.executed.get(), status.local_checkpoint.get(), status.pool_requests),
        (stable_checkpoint, stable_checkpoint, 0)
    );
    // Member 3 gets the later blocks and votes again.
    let before = cluster.nodes[0].blocks[..usize::try_from(stable_checkpoint).unwrap()].to_vec();
    cluster.nodes[3].blocks = before;
    for number in 12..16 {
        cluster.request(1, transaction(1, number));
        cluster.deliver_all();
        cluster.advance(Duration::from_millis(600));
        cluster.deliver_all();
    }
    assert_eq!((cluster.executed(3), cluster.status(3).phase), (16, Phase::Normal));
    let votes = |kind| {
        cluster.sent.iter().filter(|signed| signed.signer == id(3) && signed.statement.kind() == kind).count()
    };
    assert!(votes(StatementKind::Commit) > 0);
    cluster.assert_safe();
}

/// The stable checkpoint advances while a state is being fetched. The fetched state must still
/// become the local checkpoint once it is installed. Otherwise the replica would have to keep its
/// old log records until it had executed another certified block.
#[test]
fn t3_a_state_below_the_stable_checkpoint_becomes_the_local_one() {
    let mut cluster = behind(12);
    let (stable_checkpoint, seq) =
        (cluster.status(3).stable_checkpoint.get(), cluster.status(3).stable_checkpoint.get() - 4);
    assert_eq!(cluster.input(3, Input::StateFetched { seq: Seq::new(seq) }), Verdict::Accepted);
    let state = installed(&cluster, seq);
    assert_eq!(cluster.input(3, Input::Installed(Box::new(state))), Verdict::Accepted);
    let status = cluster.status(3);
    let found = (
        status.stable_checkpoint.get(),
        status.executed.get(),
        status.local_checkpoint.get(),
        status.certified.get(),
    );
    assert_eq!(found, (stable_checkpoint, seq, seq, seq));
}

#[test]
fn t3_an_unrequested_state_is_not_installed() {
    let mut cluster = behind(12);
    let state = installed(&cluster, 8);
    assert_eq!(cluster.input(3, Input::Installed(Box::new(state))), Verdict::Ignored(Ignored::Unasked));
    assert_eq!(cluster.executed(3), 0);
}

/// A replica must execute no slot while it installs a fetched state. It would otherwise apply the
/// slot to the old state, which is about to be replaced.
#[test]
fn t3_blocks_wait_for_the_state_that_is_being_installed() {
    let mut cluster = behind(12);
    let stable_checkpoint = cluster.status(3).stable_checkpoint;
    assert_eq!(cluster.input(3, Input::StateFetched { seq: stable_checkpoint }), Verdict::Accepted);
    for _ in 0..10 {
        cluster.advance(Duration::from_millis(500));
        cluster.deliver_all();
    }
    assert_eq!(cluster.executed(3), 0, "blocks have come, but are not executed");
}

/// K4: a replica must halt if the certified header of a fetched state differs from its stable
/// checkpoint at the same height. Two conflicting certificates prove that more than f members are
/// faulty.
#[test]
fn k4_a_state_that_contradicts_the_stable_checkpoint_halts() {
    let mut cluster = behind(12);
    let stable_checkpoint = cluster.status(3).stable_checkpoint;
    let _ = cluster.input(3, Input::StateFetched { seq: stable_checkpoint });
    let mut state = installed(&cluster, stable_checkpoint.get());
    state.header_hash.0[0] ^= 1;
    let _ = cluster.input(3, Input::Installed(Box::new(state)));
    assert_eq!((cluster.status(3).phase, cluster.executed(3)), (Phase::Halted, 0));
}

#[test]
fn t4_an_installed_state_empties_the_request_pool() {
    let mut cluster = behind(12);
    cluster.request(3, transaction(9, 0));
    assert_eq!(cluster.status(3).pool_requests, 1);
    let stable_checkpoint = cluster.status(3).stable_checkpoint;
    let _ = cluster.input(3, Input::StateFetched { seq: stable_checkpoint });
    let state = installed(&cluster, stable_checkpoint.get());
    let _ = cluster.input(3, Input::Installed(Box::new(state)));
    assert_eq!(cluster.status(3).pool_requests, 0);
}

/// No peer has the blocks that member 3 lacks, so member 3 must wait for a state transfer.
/// Meanwhile it votes for new slots. Its own votes and the other members' ATTESTs must not pile up
/// in memory.
#[test]
fn k3_a_long_wait_for_a_state_keeps_no_old_votes() {
    let mut cluster = Cluster::new(4);
    cluster.crash(3);
    let order = |cluster: &mut Cluster, numbers: std::ops::Range<u64>| {
        for number in numbers {
            cluster.request(0, transaction(1, number));
            cluster.deliver_all();
        }
    };
    order(&mut cluster, 0..20);
    let prune = |cluster: &mut Cluster| {
        for node in &mut cluster.nodes[..3] {
            node.certificates.retain(|seq, _| *seq > Seq::new(1_000));
        }
    };
    prune(&mut cluster);
    cluster.start(3);
    let voting = |cluster: &Cluster| {
        cluster.status(3).hello_missing == 0 && cluster.status(3).stable_checkpoint.get() > 0
    };
    cluster.deliver_all();
    assert!(cluster.run_until(Duration::from_secs(10), voting), "{:?}", cluster.status(3));
    let mut kept = Vec::new();
    for begin in (20..820).step_by(200) {
        order(&mut cluster, begin..begin + 200);
        prune(&mut cluster);
        let node = &cluster.nodes[3];
        let (log, replica) = (&node.log, node.replica.as_ref().expect("the replica runs"));
        let votes = replica.safety.counts() + replica.attestations.tallies.len();
        kept.push((votes, log.durable.len() + log.unsynced.len()));
    }
    let status = cluster.status(3);
    assert_eq!((status.local_checkpoint, status.executed), (Seq::ZERO, Seq::ZERO), "no state came");
    let votes = cluster.sent.iter().filter(|signed| signed.signer == id(3)).count();
    assert!(votes > 400, "member 3 voted only {votes} times during the transfer");
    let window = usize::try_from(parameters().window).expect("small");
    let bounded = |(votes, records): &(usize, usize)| *votes <= 8 * window && *records <= 32 * window;
    assert!(kept.iter().all(bounded), "{kept:?}");
    // Member 3 must still vote after a restart. Its peers answer its HELLO with votes that it
    // signed earlier. If the cleanup had removed those votes from its log, member 3 would conclude
    // that its log had lost votes, and would stop voting.
    cluster.crash(3);
    cluster.start(3);
    cluster.deliver_all();
    assert!(cluster.run_until(Duration::from_secs(10), voting));
    assert_ne!(cluster.status(3).phase, crate::Phase::Learner);
    cluster.assert_safe();
}
