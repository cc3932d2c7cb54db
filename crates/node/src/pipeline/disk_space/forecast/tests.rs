use super::*;
use std::num::NonZeroU16;

const GIB: u64 = 1 << 30;
/// Ten days of a million blocks each.
const BLOCKS: Growth = Growth { bytes_a_day: GIB, bytes_a_block: 1 << 10, stored_bytes: 10 * GIB };

fn keeping(blocks: Option<u64>, days: u16) -> Retention {
    Retention { blocks, days: NonZeroU16::new(days) }
}

/// The days for which 20 GiB last.
fn days_left(retention: Retention, others_a_day: u64) -> Option<u64> {
    Forecast::new(20 * GIB, (Some(BLOCKS), retention), others_a_day)
        .map(|forecast| forecast.left.as_secs() / DAY_SECONDS)
}

#[test]
fn the_warning_comes_four_weeks_ahead() {
    let warning = |room| Forecast::new(room, (Some(BLOCKS), Retention::default()), 0).unwrap().warning();
    assert_eq!(warning(28 * GIB), None);
    assert!(warning(27 * GIB).unwrap().contains("27648.0 MiB in about 27 days"));
    assert!(warning(0).unwrap().contains("less than 2 days"));
    assert_eq!(Forecast::new(1, (None, Retention::default()), 0), None, "a new ledger");
}

#[test]
fn blocks_that_become_level_in_time_fill_no_disk() {
    for level in [keeping(None, 10), keeping(None, 29), keeping(Some(29 << 20), 0)] {
        assert_eq!(days_left(level, 0), None, "{level:?}");
    }
    for large in [keeping(None, 31), keeping(Some(31 << 20), 1), keeping(Some(1), 31)] {
        assert_eq!(days_left(large, 0), Some(20), "{large:?}");
    }
}

#[test]
fn the_state_grows_on_while_the_blocks_are_level() {
    assert_eq!(days_left(Retention::default(), GIB), Some(10));
    assert_eq!(days_left(keeping(None, 15), GIB), Some(15));
    assert_eq!(days_left(keeping(None, 10), GIB), Some(20));
}

#[test]
fn only_lasting_growth_of_the_other_files_counts() {
    let after = |days: u64, size_at_hour: fn(u64) -> u64| {
        let mut lows = DailyLows::default();
        for hour in 0..=24 * days {
            lows.note(Duration::from_secs(3_600 * hour), size_at_hour(hour));
        }
        lows.bytes_a_day()
    };
    assert_eq!((after(3, |hour| hour), after(4, |hour| hour)), (0, 24));
    assert_eq!(after(4, |hour| hour.min(5) * GIB), 0, "a fetched state");
    assert_eq!(after(9, |hour| hour % 7 * GIB), 0, "compaction");
    assert_eq!(after(20, |hour| hour.min(24 * 15)), 0, "growth that has ended");
}
