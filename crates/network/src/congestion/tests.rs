use super::bottleneck::{Bottleneck, CLEAN, Control, foreign, own};
use super::*;
use quinn::congestion::BbrConfig;

/// Whether a path of 80 ms counts as congested if it loses every `nth` packet, at a round trip of `millis`.
fn is_congested(nth: u64, millis: u64) -> bool {
    let now = Instant::now();
    let mut path = Path::new(now);
    path.acknowledged(now, 1_400, [Duration::from_millis(80); 2]);
    (0..100).any(|round| {
        path.acknowledged(
            now + Duration::from_millis(10 * round),
            nth * 1_400,
            [Duration::from_millis(millis); 2],
        );
        path.is_congested(1_400)
    })
}

#[test]
fn only_a_little_loss_without_a_queue_is_overlooked() {
    assert_eq!([is_congested(100, 85), is_congested(20, 85), is_congested(100, 110)], [false, true, true]);
    assert!(Path::new(Instant::now()).is_congested(0));
}

/// Returns the percent of a link that `control` uses alone with 1 % loss, and the least that it leaves to a
/// flow of plain Cubic.
fn measure(name: &str, control: &Control) -> (u64, u64) {
    let [lossy] = Bottleneck { loss_percent: 1, ..CLEAN }.shares([control.clone()], 10);
    let left = [10, 30, 100, 300].map(|buffer_ms| {
        let link = Bottleneck { buffer_ms, ..CLEAN };
        link.shares([foreign(CubicConfig::default()), control.clone()], 30)[0]
    });
    println!("{name} uses {lossy} % of a lossy link, and leaves {left:?} % to Cubic");
    (lossy, left.into_iter().min().unwrap())
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn a_lossy_link_is_filled_and_a_foreign_flow_does_not_starve() {
    let own = measure("this controller", &own());
    let cubic = measure("Cubic", &foreign(CubicConfig::default()));
    let bbr = measure("BBR", &foreign(BbrConfig::default()));
    assert!(own.0 >= 85 && own.1 >= 8, "{own:?}");
    assert!(cubic.0 < own.0 / 2 && bbr.1 < own.1, "one of quinn's controllers would now do");
}

#[test]
#[ignore = "slow: `.ci/run slow` runs it"]
fn jitter_reordering_and_a_longer_route_leave_most_of_a_link() {
    let lossy = Bottleneck { loss_percent: 1, ..CLEAN };
    let used = [
        Bottleneck { jitter_ms: 20, reorders: true, ..CLEAN },
        Bottleneck { jitter_ms: 40, ..lossy },
        Bottleneck { short_route_ms: 1_000, ..lossy },
    ]
    .map(|link| link.shares([own()], 10)[0]);
    println!("{used:?} %");
    assert!(used.iter().all(|percent| *percent >= 75), "{used:?}");
}
