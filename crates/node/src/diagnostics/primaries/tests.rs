use super::*;
use quorate_types::{Epoch, LedgerId, Member, PublicKey};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// A gateway that has seen `rounds`: the wait under each member, in ms. With 0, a term has too few writes.
fn after(rounds: &[[u64; 4]]) -> Primaries {
    let primaries = Primaries::new(&members(), Arc::new(Metrics::new("a", "ledger", "id")));
    let mut now = Instant::now();
    primaries.follow(View::ZERO, true, now);
    for (next, &ms) in (1..).zip(rounds.as_flattened()) {
        let (writes, ms) = if ms == 0 { (LEAST_WRITES - 1, 5_000) } else { (LEAST_WRITES, ms) };
        let wait = Duration::from_millis(ms);
        (0..writes).for_each(|_| primaries.note_write(now, now + wait));
        let left = now + wait;
        primaries.follow(View::new(next), false, left);
        now = left + Duration::from_secs(60);
        primaries.follow(View::new(next), true, now);
        primaries.note_write(left, now);
    }
    primaries
}

fn members() -> Members {
    let member = |at: u8| Member {
        name: NAMES[usize::from(at)].to_owned(),
        vote: PublicKey([at; 32]),
        transport: PublicKey([at + 4; 32]),
        store: None,
    };
    Members::new(LedgerId([1; 32]), Epoch::ZERO, 1, (0..4).map(member).collect()).unwrap()
}

fn named(rounds: &[[u64; 4]]) -> Vec<String> {
    after(rounds).alarms().into_iter().map(|alarm| alarm.peer).collect()
}

#[test]
fn a_member_is_named_after_three_slow_terms_in_a_row() {
    let slow = [20, 25, 1_900, 25];
    assert!(named(&[slow; 2]).is_empty());
    assert_eq!(named(&[slow, slow, [20, 25, 0, 25], slow]), ["c"], "a quiet term changes nothing");
    assert_eq!(named(&[[20, 25, 400, 900]; 3]), ["c", "d"]);
    let primaries = after(&[slow; 3]);
    assert!(primaries.alarms()[0].text.contains("3 terms of c: lately 1900 ms on average, against 25 ms"));
    primaries.set_gauges();
    let scrape = primaries.metrics.encode();
    for line in ["slow_primary{primary=\"c\"} 1", "slow_primary{primary=\"d\"} 0", "_count{primary=\"c\"} 30"]
    {
        assert!(scrape.contains(line), "{line}: {scrape}");
    }
}

#[test]
fn a_member_is_cleared_by_a_good_term_or_once_it_has_ceased_to_lead() {
    let (slow, declined) = ([20, 25, 1_900, 25], [20, 25, 0, 25]);
    assert!(named(&[slow, slow, slow, [20; 4]]).is_empty());
    assert!(named(&[slow, slow, slow, declined, declined]).is_empty());
}

#[test]
fn load_distance_and_few_writes_name_no_member() {
    for rounds in [
        [[5; 4], [5, 5, 500, 500], [500; 4], [500; 4]],
        [[5, 5, 900, 5], [5, 900, 5, 5], [5, 5, 900, 5], [5, 5, 900, 900]],
        [[2, 90, 2, 2]; 4],
        [[160, 200, 400, 200]; 4],
        [[5, 0, 5, 5]; 4],
        [[0, 900, 0, 0]; 4],
    ] {
        assert!(named(&rounds).is_empty(), "{rounds:?}");
    }
}
