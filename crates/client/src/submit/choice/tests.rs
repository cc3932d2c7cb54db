use super::*;

/// A client with four gateways, in virtual time. It prefers the first.
struct Run {
    choice: Choice,
    now: Instant,
    random: u32,
    /// How many transactions each gateway has got first.
    sent: [u32; 4],
    moves: u32,
}

impl Run {
    fn new() -> Self {
        Self { choice: Choice::new(0), now: Instant::now(), random: 1, sent: [0; 4], moves: 0 }
    }

    /// Sends `width` transactions at a time for some `seconds`, and returns the gateway that is then preferred.
    /// From a gateway and its load, `serve` tells who answers, and after how many milliseconds, give or take 15 %.
    fn write(&mut self, seconds: u64, width: u32, serve: impl Fn(usize, u32) -> (usize, f64)) -> usize {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end {
            let picks = Vec::from_iter((0..width).map(|_| self.choice.pick(4, self.now)));
            let (mut loads, mut longest) = ([0; 4], Duration::ZERO);
            for pick in &picks {
                loads[pick.gateway] += 1;
                self.sent[pick.gateway] += 1;
            }
            for pick in &picks {
                self.random = self.random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let noise = 0.85 + 0.3 * f64::from(self.random) / f64::from(u32::MAX);
                let (answered, ms) = serve(pick.gateway, loads[pick.gateway]);
                let (wait, before) = (Duration::from_secs_f64(ms * noise / 1e3), self.choice.preferred());
                self.choice.record(*pick, answered, wait, picks.len());
                self.moves += u32::from(self.choice.preferred() != before);
                longest = longest.max(wait);
            }
            self.now += longest;
        }
        self.choice.preferred()
    }

    fn share_of_others(&self) -> f64 {
        1.0 - f64::from(self.sent[0]) / f64::from(self.sent.iter().sum::<u32>())
    }
}

/// The gateway `best` takes `fast` ms, and the others `slow`.
fn led_by(best: usize, fast: f64, slow: f64) -> impl Fn(usize, u32) -> (usize, f64) {
    move |gateway, _| (gateway, if gateway == best { fast } else { slow })
}

#[test]
fn a_client_follows_each_rotation_of_the_primary() {
    for (width, fast, slow, seconds) in [(1, 2.7, 3.0, 3), (64, 9.0, 10.0, 3), (1, 100.0, 125.0, 15)] {
        let mut run = Run::new();
        for primary in [1, 2, 3, 0, 3] {
            assert_eq!(run.write(seconds, width, led_by(primary, fast, slow)), primary, "{width}, {fast} ms");
        }
        assert_eq!(run.moves, 5);
    }
}

#[test]
fn a_client_stays_among_equals_and_samples_them_all() {
    let mut run = Run::new();
    run.write(600, 1, led_by(0, 3.0, 3.0));
    assert_eq!(run.moves, 0);
    assert!(run.share_of_others() < 0.2 && !run.sent.contains(&0), "{:?}", run.sent);
}

#[test]
fn one_slow_block_moves_no_client() {
    let mut run = Run::new();
    for _ in 0..100 {
        run.write(1, 1, led_by(0, 3.0, 3.0));
        run.write(1, 1, led_by(0, 4_000.0, 4_000.0));
    }
    assert_eq!(run.moves, 0);
}

/// Every sample is far faster than the transactions in the client's own queue.
#[test]
fn a_saturated_client_does_not_flee_from_its_own_queue() {
    let mut run = Run::new();
    run.write(600, 64, |gateway, load| (gateway, f64::from(load) * if gateway == 0 { 10.0 } else { 12.0 }));
    assert_eq!(run.moves, 0);
    assert!(run.share_of_others() < 0.12, "{:?}", run.sent);
}

#[test]
fn a_client_leaves_a_gateway_that_delays_each_write() {
    let mut run = Run::new();
    assert_ne!(run.write(45, 1, led_by(0, 1_900.0, 3.0)), 0);
    // Usually a copy overtakes the write, and then a few suffice.
    let mut run = Run::new();
    let overtaken = |gateway, _| if gateway == 0 { (1, 1_000.0) } else { (gateway, 3.0) };
    assert_ne!(run.write(5, 1, overtaken), 0);
}

/// It refuses at once, and a faster one answers in its place.
#[test]
fn a_gateway_gains_nothing_by_the_answers_of_others() {
    let mut run = Run::new();
    run.write(60, 1, |gateway, _| if gateway == 1 { (2, 1.0) } else { (gateway, 3.0) });
    assert_eq!(run.moves, 0);
}

/// It is just fast enough to keep its lead.
#[test]
fn a_rival_cannot_keep_a_better_gateway_from_its_turn() {
    let (mut choice, mut now) = (Choice::new(0), Instant::now());
    for _ in 0..1_000 {
        let pick = choice.pick(3, now);
        let wait = Duration::from_micros([10_000, 9_790, 5_000][pick.gateway]);
        choice.record(pick, pick.gateway, wait, 1);
        now += wait;
    }
    assert_eq!(choice.preferred(), 2);
}

#[test]
fn a_few_writes_or_a_single_gateway_need_no_sample() {
    for (gateways, writes) in [(4, 16), (1, 1_000)] {
        let (mut choice, mut now) = (Choice::new(0), Instant::now());
        for _ in 0..writes {
            now += Duration::from_secs(3_600);
            let pick = choice.pick(gateways, now);
            assert_eq!(pick.gateway, 0);
            choice.record(pick, 0, REST, 1);
        }
    }
}
