use super::*;

const PEER: Source = Source::Peer(1);
const OTHER: Source = Source::Peer(2);
const CLIENT: Source = Source::Client(7);

fn weight(cost: usize) -> Weight {
    Weight { cost, bytes: 100 }
}

fn taken(queue: &FairQueue<u32>, max_cost: usize) -> Vec<Source> {
    queue.take(max_cost).unwrap().into_iter().map(|(source, _)| source).collect()
}

fn fill(queue: &FairQueue<u32>, source: Source, count: u32) {
    for number in 0..count {
        queue.push(source, weight(1), number).unwrap();
    }
}

/// Reports an invalid signature of a client that is still connected.
fn offend(queue: &FairQueue<u32>, source: Source, took: Duration) {
    queue.state().clients.lanes.entry(source).or_default();
    queue.report_invalid(source, took);
}

#[test]
fn closed_connections_leave_their_items_in_one_lane() {
    let queue = FairQueue::new();
    for client in (1..=3).map(Source::Client) {
        fill(&queue, client, 1);
        queue.depart(client);
        queue.report_invalid(client, Duration::ZERO);
    }
    assert_eq!(taken(&queue, 256), [Source::DEPARTED; 3]);
    assert_eq!(queue.state().clients.lanes.len(), 1);
}

#[test]
fn a_source_that_floods_gets_no_more_than_its_share() {
    let queue = FairQueue::new();
    fill(&queue, PEER, 1_000);
    fill(&queue, OTHER, 1);
    let first = taken(&queue, 256);
    assert!(first.contains(&OTHER), "one item does not wait for a thousand others");
    assert!(queue.push(PEER, weight(1), 0).is_ok());
    fill(&queue, PEER, u32::try_from(MAX_ITEMS_PER_SOURCE - queue.len()).unwrap());
    assert_eq!(queue.push(PEER, weight(1), 99), Err(99), "the source is full");
    assert!(queue.push(OTHER, weight(1), 0).is_ok(), "the other source is not full");
}

#[test]
fn sources_share_signatures_and_not_items() {
    let queue = FairQueue::new();
    // An item from `PEER` costs `8 * QUANTUM` signature checks, and an item from `OTHER` costs one.
    // To give both the same number of checks, the queue must serve far more items from `OTHER`.
    for number in 0..10 {
        queue.push(PEER, weight(8 * QUANTUM), number).unwrap();
    }
    fill(&queue, OTHER, 1_000);
    let mut served = (0, 0);
    while served.1 < 900 {
        for source in taken(&queue, QUANTUM) {
            if source == PEER { served.0 += 1 } else { served.1 += 1 }
        }
    }
    assert!((1..=3).contains(&served.0), "each source gets about half of the signatures: {served:?}");
}

#[test]
fn clients_get_one_turn_in_four() {
    let queue = FairQueue::new();
    fill(&queue, PEER, 1_000);
    fill(&queue, CLIENT, 1_000);
    let first = taken(&queue, 8 * QUANTUM);
    let of_clients = first.iter().filter(|source| **source == CLIENT).count();
    assert_eq!(of_clients, 2 * QUANTUM, "clients must get one turn in four");
    assert_eq!(first[0], PEER);
}

#[test]
fn items_of_one_source_keep_their_order_and_nothing_is_lost() {
    let queue = FairQueue::new();
    for number in 0..300_u32 {
        queue
            .push(if number % 3 == 0 { PEER } else { CLIENT }, weight(1 + (number % 70) as usize), number)
            .unwrap();
    }
    let mut all: Vec<(Source, u32)> = Vec::new();
    while queue.len() > 0 {
        all.extend(queue.take(50).unwrap());
    }
    for source in [PEER, CLIENT] {
        let own: Vec<u32> =
            all.iter().filter(|(from, _)| *from == source).map(|(_, number)| *number).collect();
        assert!(own.is_sorted());
    }
    assert_eq!(all.len(), 300);
}

#[test]
fn an_item_that_exceeds_a_batch_goes_alone() {
    let queue = FairQueue::new();
    queue.push(PEER, weight(5_000), 1).unwrap();
    fill(&queue, OTHER, 1);
    let mut sizes = Vec::new();
    while queue.len() > 0 {
        sizes.push(taken(&queue, 256));
    }
    assert!(sizes.contains(&vec![PEER]), "{sizes:?}");
}

#[test]
fn a_source_on_probation_shares_no_batch_until_it_has_sent_enough_valid_items() {
    let queue = FairQueue::new();
    offend(&queue, CLIENT, Duration::ZERO);
    let mut alone = 0;
    while alone < PROBATION_ITEMS {
        fill(&queue, PEER, 3);
        fill(&queue, CLIENT, 64);
        while queue.len() > 0 {
            let batch = taken(&queue, 256);
            let own = batch.iter().filter(|source| **source == CLIENT).count();
            assert!(own == 0 || own == batch.len(), "{own} of {}", batch.len());
            alone += own;
        }
    }
    fill(&queue, PEER, 3);
    fill(&queue, CLIENT, 3);
    let both = taken(&queue, 256);
    assert!(both.contains(&PEER) && both.contains(&CLIENT), "probation is over: {both:?}");
    offend(&queue, CLIENT, Duration::ZERO);
    queue.forget(CLIENT);
    assert!(queue.state().clients.lanes.is_empty());
}

#[test]
fn only_sources_on_probation_rest() {
    let queue = FairQueue::new();
    offend(&queue, CLIENT, Duration::from_secs(20));
    fill(&queue, CLIENT, 3);
    fill(&queue, OTHER, 3);
    assert_eq!(taken(&queue, 256), [OTHER; 3]);
    assert!(queue.state().resting().is_some(), "the other source does not wait for the end of the rest");
    let start = Instant::now();
    offend(&queue, CLIENT, Duration::from_millis(20));
    assert_eq!(taken(&queue, 256), [CLIENT; 3]);
    assert!(
        start.elapsed() >= Duration::from_millis(20) * REST_FACTOR,
        "the client rests for REST_FACTOR times as long as the batch took"
    );
}

#[test]
fn a_new_connection_after_an_invalid_signature_begins_on_probation() {
    let queue = FairQueue::new();
    let again = Source::Client(8);
    offend(&queue, CLIENT, Duration::ZERO);
    fill(&queue, CLIENT, 100);
    queue.forget(CLIENT);
    assert_eq!(queue.len(), 0, "the items of the client are dropped");
    fill(&queue, PEER, 1);
    fill(&queue, again, 2);
    let batches = [taken(&queue, 256), taken(&queue, 256)];
    assert!(batches.contains(&vec![again; 2]), "a new stream must begin on probation: {batches:?}");
    fill(&queue, PEER, 1);
    fill(&queue, again, 1);
    assert_eq!(taken(&queue, 256).len(), 2, "the new stream must then be trusted");
    for _ in 0..MAX_ITEMS_ON_PROBATION {
        let _ = queue.push(CLIENT, weight(1), 0);
    }
    offend(&queue, CLIENT, Duration::ZERO);
    assert_eq!(queue.push(CLIENT, weight(1), 0), Err(0), "few items may wait on probation");
}

#[test]
fn a_closed_queue_gives_its_items_and_then_nothing() {
    let queue = FairQueue::new();
    fill(&queue, PEER, 2);
    queue.close();
    assert_eq!(queue.push(PEER, weight(1), 3), Err(3));
    assert_eq!(taken(&queue, 10).len(), 2);
    assert!(queue.take(10).is_none());
}

#[test]
fn the_bytes_of_a_source_are_bounded() {
    let queue = FairQueue::new();
    let large = Weight { cost: 1, bytes: MAX_BYTES_PER_SOURCE / 2 };
    assert!(queue.push(PEER, large, 1).is_ok() && queue.push(PEER, large, 2).is_ok());
    assert_eq!(queue.push(PEER, weight(1), 3), Err(3));
    assert_eq!(taken(&queue, 1).len(), 1);
    assert!(queue.push(PEER, weight(1), 3).is_ok());
}

#[test]
fn new_streams_alternate_with_offenders_which_get_small_batches() {
    let queue = FairQueue::new();
    let new = [Source::Client(8), Source::Client(9)];
    for offender in [CLIENT, Source::Client(10)] {
        offend(&queue, offender, Duration::ZERO);
        fill(&queue, offender, 100);
    }
    for source in new {
        queue.push(source, weight(8 * PROBATION_QUANTUM), 0).unwrap();
    }
    let turns = [(); 3].map(|()| taken(&queue, 256));
    assert_eq!(turns, [vec![new[0]], vec![CLIENT; PROBATION_QUANTUM], vec![new[1]]]);
}
