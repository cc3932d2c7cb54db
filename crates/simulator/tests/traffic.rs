//! Bounds the bytes that a view change sends (R5).

use quorate_codec::encode_message;
use quorate_pbft::Phase;
use quorate_simulator::cluster::{Network, StoryEvent};
use quorate_simulator::{Cluster, Costs, LinkFaults, Setup};
use quorate_types::{Message, NewView, Operation, Operations, Parameters, ReplicaId, StatementKind, View};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use support::sizes::size;

/// Each VIEW-CHANGE has a certificate for every block since the checkpoint.
const BLOCKS: u64 = 110;
const OLD_PRIMARY: ReplicaId = ReplicaId::new(0);

/// A member that verifies some 20,000 signatures a second.
const COSTS: Costs = Costs {
    verify_ns: 50_000,
    sign_ns: 15_000,
    message_ns: 20_000,
    kib_ns: 4_500,
    transaction_ns: 0,
    block_ns: 0,
    call_ns: 0,
    bytes_per_second: u64::MAX,
};

#[derive(Clone, Copy, Debug)]
enum Links {
    /// Each member has one uplink of this many Mbit/s, and is 20 ms from the others.
    Uplinks(u64),
    /// Each message takes 20 to 60 ms, so a NEW-VIEW can overtake the VIEW-CHANGEs that it names.
    Uneven,
}

/// A quiet ledger of [`BLOCKS`] blocks, which records what its members send from here on.
fn ledger(members: u16, links: Links) -> Cluster {
    let setup = Setup { parameters: Parameters::default(), ..Setup::of(members) };
    let mut cluster = Cluster::new(&setup, Network::Automatic(LinkFaults::healthy(200)), 1);
    cluster.set_durability_checks(0);
    cluster.set_gather_requests(0);
    ReplicaId::all(members).for_each(|member| cluster.start(member));
    cluster.run_for(Duration::from_secs(1));
    (0..BLOCKS).for_each(|number| write(&mut cluster, number));
    match links {
        Links::Uplinks(megabits) => cluster.set_uplinks(megabits * 125_000, 20_000),
        Links::Uneven => cluster.network = Network::Automatic(LinkFaults::healthy(40_000)),
    }
    cluster.set_costs(COSTS);
    // The members measure the new round trips.
    cluster.run_for(Duration::from_secs(5));
    cluster.story = Some(Vec::new());
    cluster
}

/// Submits a write, and runs until every running member has certified its block.
fn write(cluster: &mut Cluster, number: u64) {
    let put = Operations(vec![Operation::Put { key: b"key".to_vec(), value: vec![0; 128] }]);
    cluster.submit(ReplicaId::new(2), cluster.transaction(0, (1, number), 600_000, &put));
    until_certified(cluster, number + 1);
}

fn until_certified(cluster: &mut Cluster, height: u64) {
    let is_done = |cluster: &Cluster| {
        let mut running = cluster.instances().filter_map(|member| cluster.status(member));
        running.all(|status| status.phase == Phase::Normal && status.certified.get() >= height)
    };
    let end = cluster.now() + 60_000_000;
    while !is_done(cluster) {
        assert!(cluster.now() < end, "block {height} gets no certificate");
        cluster.run_for(Duration::from_millis(1));
    }
}

/// Ends the recording after all that is under way has been answered.
fn sent(cluster: &mut Cluster) -> Vec<(ReplicaId, ReplicaId, Message)> {
    cluster.run_for(Duration::from_secs(3));
    assert!(cluster.checkers.violations.is_empty(), "{:?}", cluster.checkers.violations);
    let events = cluster.story.replace(Vec::new()).expect("the cluster records").into_iter();
    let message = |event| match event {
        StoryEvent::Sent { from, to, message } if to != OLD_PRIMARY => Some((from, to, message)),
        _ => None,
    };
    events.filter_map(message).collect()
}

/// Each member needs one copy of each VIEW-CHANGE, PREPARE and COMMIT of `view`, and of the bare NEW-VIEW.
fn needed(sent: &[(ReplicaId, ReplicaId, Message)], view: View) -> usize {
    let mut seen = BTreeSet::new();
    let bytes = |(_, to, message): &(ReplicaId, ReplicaId, Message)| {
        let (signed, bare) = match message {
            Message::ViewChange(view_change) => (&view_change.statement, message.clone()),
            Message::NewView(new_view) => {
                let bare = NewView { view_changes: Vec::new(), ..(**new_view).clone() };
                (&new_view.statement, Message::NewView(Arc::new(bare)))
            }
            Message::Vote(vote) => (vote, message.clone()),
            _ => return None,
        };
        let statement = &signed.statement;
        let is_first = seen.insert((*to, signed.signer, statement.kind(), statement.seq()));
        (is_first && statement.view() == Some(view)).then(|| encode_message(&bare).len())
    };
    sent.iter().filter_map(bytes).sum()
}

fn assert_cheap_failover(members: u16, links: Links) {
    let mut cluster = ledger(members, links);
    cluster.crash(OLD_PRIMARY);
    let began = cluster.now();
    write(&mut cluster, BLOCKS);
    let took = (cluster.now() - began) / 1_000;
    let sent = sent(&mut cluster);

    let mut kinds = BTreeMap::<Option<StatementKind>, usize>::new();
    for (.., message) in &sent {
        let kind = match message {
            Message::ViewChange(_) => Some(StatementKind::ViewChange),
            Message::NewView(_) => Some(StatementKind::NewView),
            Message::Vote(vote) => Some(vote.statement.kind()),
            _ => None,
        };
        *kinds.entry(kind).or_default() += encode_message(message).len();
    }
    let (bytes, needed) = (kinds.values().sum::<usize>(), needed(&sent, View::new(1)));
    let view = cluster.status(ReplicaId::new(1)).expect("it runs").view;
    let said = format!(
        "{members} members, {links:?}: {} % of {needed} bytes, view {view} after {took} ms: {kinds:?}",
        100 * bytes / needed
    );
    println!("{said}");
    assert!(bytes <= 3 * needed, "{said}");
}

#[test]
fn r5_a_view_change_of_many_sends_at_most_three_times_its_need() {
    for members in size(vec![16], vec![16, 31]) {
        assert_cheap_failover(members, Links::Uplinks(100));
    }
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn r5_a_view_change_of_16_on_poor_links_sends_at_most_three_times_its_need() {
    assert_cheap_failover(16, Links::Uneven);
    assert_cheap_failover(16, Links::Uplinks(20));
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn r5_a_member_that_missed_a_view_change_gets_few_copies_of_it() {
    let (mut cluster, absent) = (ledger(16, Links::Uplinks(100)), ReplicaId::new(7));
    cluster.crash(OLD_PRIMARY);
    cluster.crash(absent);
    write(&mut cluster, BLOCKS);
    sent(&mut cluster);
    cluster.start(absent);
    until_certified(&mut cluster, BLOCKS + 1);
    let is_whole = |(.., message): &&(ReplicaId, ReplicaId, Message)| matches!(message, Message::NewView(new_view) if !new_view.view_changes.is_empty());
    let copies = sent(&mut cluster).iter().filter(is_whole).count();
    println!("{copies} copies");
    assert!((1..=3).contains(&copies), "{copies} copies");
}
