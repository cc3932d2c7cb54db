//! Finds out for how long the machine was suspended. The clock of `Instant` stands still meanwhile.

use std::time::Duration;

/// A total that grows by the length of each suspension. Readings differ by some noise.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub fn suspended() -> Duration {
    use nix::time::{ClockId, clock_gettime};
    let read = |clock| clock_gettime(clock).map_or(Duration::ZERO, Duration::from);
    let awake = read(ClockId::CLOCK_MONOTONIC);
    read(ClockId::CLOCK_BOOTTIME).saturating_sub(awake)
}

/// A total that grows by the length of each suspension. Only the wall clock shows one, so the total also
/// grows when somebody sets that clock forward.
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub fn suspended() -> Duration {
    use std::sync::{Mutex, PoisonError};
    static JUMPS: Mutex<Option<wall::Jumps>> = Mutex::new(None);
    let mut jumps = JUMPS.lock().unwrap_or_else(PoisonError::into_inner);
    let now = (std::time::Instant::now(), std::time::SystemTime::now());
    jumps.get_or_insert(wall::Jumps { last: now, total: Duration::ZERO }).until(now)
}

#[cfg(any(not(target_os = "linux"), feature = "portable", test))]
mod wall {
    use std::time::{Duration, Instant, SystemTime};

    /// Smaller gains come from reading one clock after the other. They would add up.
    const NOISE: Duration = Duration::from_millis(10);

    /// Adds up how far the wall clock has jumped forward. A jump back takes nothing off, and so hides no
    /// later suspension.
    pub(super) struct Jumps {
        pub(super) last: (Instant, SystemTime),
        pub(super) total: Duration,
    }

    impl Jumps {
        pub(super) fn until(&mut self, now: (Instant, SystemTime)) -> Duration {
            let (awake, wall) = std::mem::replace(&mut self.last, now);
            let gain = now.1.duration_since(wall).unwrap_or_default().saturating_sub(now.0 - awake);
            if gain > NOISE {
                self.total += gain;
            }
            self.total
        }
    }

    #[test]
    fn only_jumps_forward_count() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        let at = |awake, wall| (start + ms(awake), SystemTime::UNIX_EPOCH + ms(wall));
        let mut jumps = Jumps { last: at(0, 50_000), total: Duration::ZERO };
        assert_eq!(jumps.until(at(1_000, 51_002)), ms(0), "noise");
        assert_eq!(jumps.until(at(2_000, 57_002)), ms(5_000), "a suspension");
        assert_eq!(jumps.until(at(3_000, 10_000)), ms(5_000), "the clock was set back");
        assert_eq!(jumps.until(at(4_000, 13_000)), ms(7_000), "a suspension after that");
    }
}
