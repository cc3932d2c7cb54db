//! Kills and restarts simulated processes, and often cuts the power soon after the restart. This
//! sequence exposes a missing sync. A killed process can leave data that exists only in the page
//! cache, and the new process must sync that data before relying on it. If the new process skips
//! the sync, the power cut destroys the data.

use crate::cluster::CrashPoint;
use crate::random::Random;
use quorate_types::ReplicaId;

/// A fault of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessFault {
    /// Kills the process when it next syncs its log. The [`CrashPoint`] says whether the process
    /// dies before or after the sync. With `None`, the process dies immediately.
    Kill(Option<CrashPoint>),
    /// The next sync of the block store fails, so the process exits (D3).
    FailBlocks,
    /// The state store fails after this many operations, and the process exits.
    FailState(u64),
    /// Restarts the process. The process may still be running, because a `Kill` can wait for the
    /// next log sync. In that case, the simulator kills the process first.
    Restart,
    CutPower,
}

/// Decides when to kill processes. It uses a separate random stream, so kills do not affect other
/// random choices.
#[derive(Debug)]
pub(crate) struct Kills {
    random: Random,
    /// A separate random stream for state store faults.
    state_random: Random,
    /// The probability, in permille, that a process is killed in a given step.
    permille: u64,
    step: u64,
    /// The faults planned for later, each with the step at which it is due.
    planned: Vec<(u64, ReplicaId, ProcessFault)>,
}

impl Kills {
    pub(crate) fn new(seed: u64, permille: u64) -> Self {
        Self {
            random: Random::new(seed ^ 0xD1E_0F91),
            state_random: Random::new(seed ^ 0x57A7E),
            permille,
            step: 0,
            planned: Vec::new(),
        }
    }

    /// Advances by one step and returns the faults that are due.
    pub(crate) fn due_faults(&mut self, members: &[ReplicaId]) -> Vec<(ReplicaId, ProcessFault)> {
        self.step += 1;
        let step = self.step;
        let due = self.planned.extract_if(.., |(at, ..)| *at <= step);
        let mut faults: Vec<_> = due.map(|(_, member, fault)| (member, fault)).collect();
        let random = &mut self.state_random;
        if random.permille(self.permille) {
            let victim = members[random.index(members.len())];
            faults.push((victim, ProcessFault::FailState(random.below(32))));
            self.planned.push((step + random.between(10, 60), victim, ProcessFault::CutPower));
        }
        let random = &mut self.random;
        if !random.permille(self.permille) {
            return faults;
        }
        let victim = members[random.index(members.len())];
        // Sometimes all members are killed together.
        let all = random.permille(150);
        let restart = step + random.between(1, 10);
        // Cut the power either soon after the restart, or late enough that another checkpoint can
        // become stable first.
        let most = random.pick(&[10, 60]);
        let cut = random.permille(750).then(|| restart + random.between(1, most));
        for member in members.iter().copied().filter(|member| all || *member == victim) {
            let point = match random.below(5) {
                0 => None,
                1 => Some(CrashPoint::AfterEffects(random.index(12))),
                2 => {
                    // Make the next sync of the block store fail. That sync happens at the next
                    // checkpoint, and its failure ends the process. There is no need to plan a
                    // restart, because the simulator restarts every stopped process at a random
                    // step.
                    faults.push((member, ProcessFault::FailBlocks));
                    self.planned.push((step + random.between(30, 100), member, ProcessFault::CutPower));
                    continue;
                }
                _ => Some(CrashPoint::BeforeSync),
            };
            faults.push((member, ProcessFault::Kill(point)));
            self.planned.push((restart, member, ProcessFault::Restart));
            self.planned.extend(cut.map(|cut| (cut, member, ProcessFault::CutPower)));
        }
        faults
    }
}
