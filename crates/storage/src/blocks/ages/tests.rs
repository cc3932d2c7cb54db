use super::*;
use crate::blocks::tests::{LEDGER, block, certificate};
use crate::simulated::SimulatedDisk;
use quorate_types::LedgerTime;

const HOUR_MS: u64 = DAY_MS / 24;

fn days(count: u16) -> Retention {
    Retention { blocks: None, days: NonZeroU16::new(count) }
}

/// The last old block of a store with the blocks 1 to `tip`, and how many blocks were read to find it.
fn last_old(retention: Retention, tip: u64, time_of: impl Fn(u64) -> Option<u64>) -> (u64, u64) {
    let mut reads = 0;
    let found = retention.last_old((Seq::ZERO, Seq::new(tip)), |height| {
        reads += 1;
        Ok(time_of(height.get()).filter(|_| height > Seq::ZERO))
    });
    (found.unwrap().get(), reads)
}

/// A store with one block an hour.
fn hourly(tip: u64) -> BlockStore<SimulatedDisk> {
    let mut store = BlockStore::open_with(SimulatedDisk::new(), LEDGER, 2_000, Seq::ZERO).unwrap();
    for height in 1..=tip {
        let mut stored = block(height);
        stored.block.header.time = LedgerTime(height * HOUR_MS);
        store.append(stored).unwrap();
        store.append_certificate(certificate(height)).unwrap();
    }
    store.sync().unwrap();
    store
}

#[test]
fn a_month_among_a_billion_blocks_takes_few_reads() {
    let (old, reads) = last_old(days(30), 1_000_000_000, |height| Some(height * 200));
    assert_eq!(old, 1_000_000_000 - 30 * DAY_MS / 200 - 1);
    assert!(reads < 150, "{reads}");
    assert_eq!(last_old(days(30), 700, |height| Some(height * HOUR_MS)).0, 0);
    assert_eq!(last_old(Retention::default(), 700, |_| None), (u64::MAX, 0));
}

#[test]
fn a_leap_of_ledger_time_costs_at_most_a_day() {
    let steady = last_old(days(30), 1_000, |height| Some(height * HOUR_MS)).0;
    for leap in [2 * DAY_MS, 29 * DAY_MS, 3_650 * DAY_MS] {
        for at in [400, 777, 1_000] {
            let time_of = |height| Some(height * HOUR_MS + if height >= at { leap } else { 0 });
            // A day takes the place of the hour before block `at`.
            assert_eq!(last_old(days(30), 1_000, time_of).0, steady + 23, "{leap} at {at}");
        }
    }
}

#[test]
fn blocks_that_a_primary_has_backdated_after_a_long_pause_stay() {
    let time_of = |height: u64| Some(if height < 1_000 { height.min(900) * HOUR_MS } else { 999 * DAY_MS });
    assert_eq!(last_old(days(2), 1_000, time_of).0, 875);
}

#[test]
fn unreadable_blocks_make_no_block_look_older() {
    let without = |from: u64, to: u64| {
        last_old(days(10), 1_000, |height| (!(from..=to).contains(&height)).then_some(height * HOUR_MS)).0
    };
    assert_eq!(without(400, 600), 759);
    for (from, to) in [(750, 770), (800, 900), (1, 999), (1_000, 1_000)] {
        assert!(without(from, to) <= 759, "{from} to {to}");
    }
}

/// Otherwise a replica would fetch again what it has just removed.
#[test]
fn a_pruned_store_knows_that_it_wants_no_older_block() {
    let mut store = hourly(100);
    let old = |store: &BlockStore<SimulatedDisk>, count| {
        days(count).last_old((store.first().previous(), store.tip()), |height| store.time_of(height)).unwrap()
    };
    assert_eq!(old(&store, 2), Seq::new(51));
    assert!(store.prune(Seq::new(51)).unwrap());
    assert_eq!((old(&store, 2), old(&store, 3)), (Seq::new(51), Seq::ZERO));
}

#[test]
fn growth_is_that_of_the_last_week_and_needs_a_day() {
    assert_eq!(hourly(24).growth(24 * HOUR_MS).unwrap(), None);
    let (store, now) = (hourly(500), 500 * HOUR_MS);
    let growth = store.growth(now).unwrap().unwrap();
    let each = growth.stored_bytes / 500;
    assert_eq!(growth.bytes_a_block, each);
    let blocks_a_day = |now| store.growth(now).unwrap().unwrap().bytes_a_day / each;
    assert_eq!(blocks_a_day(now), 24);
    assert_eq!(blocks_a_day(0), 24, "the clock is behind");
    assert_eq!(blocks_a_day(now + GROWTH_MS / 2), 12);
    assert_eq!(blocks_a_day(now + GROWTH_MS), 0, "the ledger is idle, or the replica is far behind");
}
