//! Generates a random run configuration from a seed. Each seed switches whole classes of faults on
//! or off, so that some runs have only one class (swarm testing: Groce et al., ISSTA 2012). Every
//! function here that takes a `seed` derives its own random stream from it. Changing one such
//! function therefore does not change what the others draw.

use crate::adversary::numbers;
use crate::clients::Workload;
use crate::cluster::DiskFault;
use crate::link::LinkFaults;
use crate::random::Random;
use quorate_types::{Parameters, ReplicaId};
use std::time::Duration;

/// Byzantine behaviour 37 signs with a key that has been replaced, so it is enabled only in runs
/// that rotate keys.
const RETIRED_KEY: u16 = 37;
/// Byzantine behaviour 55 attacks leases with backdated proposals, so it is enabled only in runs
/// with leases.
const OLD_TIMES: u16 = 55;
/// Byzantine behaviour 57 forges a certificate with a single signer. Whether a run enables it is
/// drawn from a separate random stream, so that this draw does not change the run's other random
/// choices.
const ONE_SIGNER: u16 = 57;
/// Byzantine behaviour 58 proposes requests from removed clients, so it is enabled only in runs
/// that can remove clients.
const DROPPED_REQUESTS: u16 = 58;

/// A hardware fault of a member. The member counts as faulty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HardwareFault {
    /// The disks are damaged while the process is down.
    Damage(DiskFault),
    /// Syncs report success and write nothing.
    LyingSync,
    /// Bits flip in the member's memory.
    Memory,
}

/// The configuration of one run, generated from a seed. Each fault rate is the probability, in
/// permille, that the fault occurs in a 20 ms step.
#[derive(Clone, Debug)]
pub struct Draw {
    pub n: u16,
    pub parameters: Parameters,
    pub faults: LinkFaults,
    /// The rate at which replicas lose power.
    pub crashes: u64,
    /// The additional rate of crashes while some member is in a view change.
    pub view_change_crashes: u64,
    /// The rate at which processes are killed.
    pub kills: u64,
    /// The rate at which the network partition changes.
    pub partitions: u64,
    /// The rate at which links stall. A stalled link delays all messages for up to 5 seconds.
    pub clogs: u64,
    /// The rate at which processes pause. A pause lasts up to three view timeouts.
    pub pauses: u64,
    /// The rate at which wall clocks jump.
    pub clock_jumps: u64,
    /// The speed of each member's monotonic clock, in permille.
    pub clock_rates: Vec<u64>,
    /// The duration of each member's log syncs, in microseconds.
    pub syncs: Vec<u64>,
    /// How long each member takes to execute a block, in microseconds.
    pub executions: Vec<u64>,
    /// The rate at which the syncs of a member's log begin to fail.
    pub sync_failures: u64,
    /// The rate at which a member's disks fill up.
    pub full_disks: u64,
    /// The rate at which members rotate their keys. At most one rotation is pending at a time.
    pub changes: u64,
    /// The rate at which clients and operators write data or change access rights (section A of
    /// docs/internals/protocol.md).
    pub access_changes: u64,
    /// Attacks on membership changes: behaviours 35, 36 and 37 (docs/internals/assurance.md).
    pub membership_attacks: Vec<u16>,
    pub workload: Workload,
    /// The maximum length of the fault phase, in steps of 20 ms.
    pub steps: u64,
    /// The fault phase ends early once the ledger has this many blocks, but never before a minimum
    /// number of steps.
    pub blocks: u64,
    /// The Byzantine replicas, each with the numbers of its attacks. docs/internals/assurance.md lists these
    /// attacks as numbered behaviours.
    pub liars: Vec<(ReplicaId, Vec<u16>)>,
    /// Members with faulty disks or memory.
    pub faulty_hardware: Vec<(ReplicaId, HardwareFault)>,
    /// Members that stay down in the healing phase, which follows the fault phase. At most f
    /// members in total are faulty or stay down.
    pub dead: Vec<ReplicaId>,
    /// How many bytes a replica may send in answer to one STATUS (R1). Some seeds choose a small
    /// budget, so that resending lost messages takes many rounds.
    pub repair_bytes: usize,
    /// The batching threshold (N1). While a block is in flight, the primary proposes a further
    /// block only if at least this many requests are waiting.
    pub gather_requests: usize,
    /// A term that is short enough for the run to have several (V15).
    pub term: Option<Duration>,
    /// The members that decline to lead (V16).
    pub decliners: Vec<ReplicaId>,
    /// For each member, how many old blocks it keeps, counting back from the height of its last
    /// saved state. `None` keeps all blocks. A lagging replica that needs pruned blocks must use
    /// state transfer (section T of docs/internals/protocol.md).
    pub retain_blocks: Vec<Option<u64>>,
    /// Whether clients keep sending new transactions in the healing phase, which follows the fault
    /// phase. Even under this load, the cluster must answer the transactions that were submitted
    /// before the healing phase.
    pub load_while_healing: bool,
    /// The approximate message delay in the healing phase, in microseconds. For 20 % of seeds, the
    /// delay may be too long for the initial view timeout (V6).
    pub healed_delay: u64,
    /// Members whose NEW-VIEW messages are lost even in the healing phase. Only tests of the
    /// liveness check fill this list, to stall the cluster on purpose.
    pub no_new_views_of: Vec<ReplicaId>,
    /// Whether more than f members are Byzantine. The ledger may then fork. If it does, the run
    /// checks that the members' signed statements prove more than f of them faulty. The run also
    /// checks that replicas neither panic nor exceed their memory bounds.
    pub too_many_liars: bool,
    /// Whether the run has no faults at all.
    pub calm: bool,
}

fn gather_requests(seed: u64) -> usize {
    Random::new(seed ^ 0x6A_7E12).pick(&[0, 0, 1, 4, 32])
}

/// A term must outlast a view change and a commit on the healed links.
fn term(seed: u64, healed_delay: u64) -> Option<Duration> {
    let is_short = Random::new(seed ^ 0x07E2_3150).permille(200);
    is_short.then(|| Duration::from_micros((30 * healed_delay).max(1_500_000)))
}

fn decliners(seed: u64, n: u16) -> Vec<ReplicaId> {
    let mut random = Random::new(seed ^ 0xDEC1_1AE5);
    let share = if random.permille(50) { random.pick(&[300, 1_000]) } else { 0 };
    ReplicaId::all(n).filter(|_| random.permille(share)).collect()
}

fn retain_blocks(seed: u64, n: u16) -> Vec<Option<u64>> {
    let mut random = Random::new(seed ^ 0x9E7A_1234);
    let most = random.permille(350).then(|| random.pick(&[0, 0, 4, 20]));
    ReplicaId::all(n).map(|_| most.filter(|_| random.permille(900))).collect()
}

fn executions(seed: u64, n: u16) -> Vec<u64> {
    let mut random = Random::new(seed ^ 0xE0EC_0715);
    let members: Vec<ReplicaId> = ReplicaId::all(n).collect();
    let most = random.pick(&[1_000, 10_000, 100_000]);
    drawn(&mut random, 350, &members, |random| random.between(0, most), 0)
}

fn changes(seed: u64) -> u64 {
    on(&mut Random::new(seed ^ 0x0C4A_96E5), 200, 40)
}

/// Draws the rate at which access rights change. Fault-free (`calm`) runs are more likely to get
/// such changes, because only these runs can check that an access change never causes a view
/// change. In other runs, a fault could have caused the view change.
fn access_changes(seed: u64, calm: bool) -> u64 {
    let mut random = Random::new(seed ^ 0x4D24_6B84);
    if random.permille(if calm { 400 } else { 100 }) { random.between(100, 600) } else { 0 }
}

fn kills(seed: u64) -> u64 {
    on(&mut Random::new(seed ^ 0x0F11_1ED5), 300, 30)
}

/// Draws the attacks on membership changes. Behaviours 35 and 37 are left out if the run has no
/// Byzantine replica to carry them out. Behaviour 36 needs none, because the operator carries it
/// out.
fn membership_attacks(seed: u64, liars: &[(ReplicaId, Vec<u16>)]) -> Vec<u16> {
    let mut random = Random::new(seed ^ 0xAB05_E5ED);
    let drawn: Vec<u16> = [35, 36, 37].into_iter().filter(|_| random.permille(60)).collect();
    drawn.into_iter().filter(|abuse| *abuse == 36 || !liars.is_empty()).collect()
}

fn leases(seed: u64) -> u64 {
    on(&mut Random::new(seed ^ 0x01EA_5E50), 250, 400)
}

fn imitations(seed: u64) -> u64 {
    Random::new(seed ^ 0x1A17_A7E5).pick(&[0, 0, 0, 0, 500])
}

/// Turns some of the disk faults into memory faults.
fn with_memory_faults(
    seed: u64,
    faulty_hardware: Vec<(ReplicaId, HardwareFault)>,
) -> Vec<(ReplicaId, HardwareFault)> {
    let mut random = Random::new(seed ^ 0x3E30_27F1);
    let mut drawn = |fault| if random.permille(250) { HardwareFault::Memory } else { fault };
    faulty_hardware.into_iter().map(|(member, fault)| (member, drawn(fault))).collect()
}

/// May give the first Byzantine replica further behaviours: those that the main random draw leaves
/// out, and that have random streams of their own.
fn add_separate_behaviours(
    seed: u64,
    membership_attacks: &[u16],
    liars: &mut Liars,
    parameters: &mut Parameters,
) {
    let old_times = leases(seed) > 0 && Random::new(seed ^ 0x01D7_13E5).permille(400);
    if old_times {
        // With behaviour 55, the primary puts old timestamps on its proposals. Backups suspect the
        // primary if a timestamp is too old, and the tolerated age grows with the view timeout
        // (N2). So use a long timeout, which lets the primary use older timestamps.
        (parameters.view_timeout_ms, parameters.view_timeout_max_ms) = (1_000, 8_000);
    }
    let one_signer = Random::new(seed ^ 0x051A_6E12).permille(80);
    let Some((_, behaviours)) = liars.first_mut() else { return };
    let retired_key = membership_attacks.contains(&RETIRED_KEY);
    let dropped_requests = access_changes(seed, false) > 0;
    let drawn = [
        (RETIRED_KEY, retired_key),
        (OLD_TIMES, old_times),
        (ONE_SIGNER, one_signer),
        (DROPPED_REQUESTS, dropped_requests),
    ];
    behaviours.extend(drawn.into_iter().filter(|(_, drawn)| *drawn).map(|(behaviour, _)| behaviour));
}

/// Draws the cluster size. Most clusters have 4 members, because small clusters run faster and are
/// enough to expose most bugs.
fn cluster_size(random: &mut Random) -> u16 {
    let n = match random.below(100) {
        0..2 => random.between(8, 13),
        2..16 => random.between(5, 7),
        _ => 4,
    };
    u16::try_from(n).unwrap_or(4)
}

/// Draws the rate of a class of faults. With a probability of `chance` permille the rate is a
/// random number below `most`. Otherwise it is 0.
fn on(random: &mut Random, chance: u64, most: u64) -> u64 {
    if random.permille(chance) { random.below(most) } else { 0 }
}

impl Draw {
    /// Whether the run has membership changes.
    pub fn has_epochs(&self) -> bool {
        self.changes > 0 || !self.membership_attacks.is_empty()
    }

    /// Whether the run has any faults.
    pub fn has_faults(&self) -> bool {
        !self.calm
    }

    /// Generates the configuration for `seed`.
    pub fn of(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0xD1AF);
        let random = &mut random;
        let n = cluster_size(random);
        let f = usize::from((n - 1) / 3);
        let members: Vec<ReplicaId> = ReplicaId::all(n).collect();
        if random.permille(20) {
            return Self {
                gather_requests: gather_requests(seed),
                retain_blocks: retain_blocks(seed, n),
                access_changes: access_changes(seed, true),
                term: term(seed, 1_000),
                ..Self::calm(random, n)
            };
        }
        let too_many_liars = random.permille(20);
        let mut parameters = parameters(random);
        let (mut liars, faulty_hardware, dead) =
            faulty(random, n, if too_many_liars { usize::from(n) - 1 } else { f }, f);
        let membership_attacks = if too_many_liars { Vec::new() } else { membership_attacks(seed, &liars) };
        add_separate_behaviours(seed, &membership_attacks, &mut liars, &mut parameters);
        let mut draw = Self {
            n,
            healed_delay: 1_000,
            no_new_views_of: Vec::new(),
            parameters,
            faults: network(random),
            crashes: on(random, 700, 25),
            view_change_crashes: on(random, 500, 100),
            kills: kills(seed),
            partitions: on(random, 500, 20),
            clogs: on(random, 250, 20),
            pauses: on(random, 300, 15),
            clock_jumps: on(random, 300, 20),
            clock_rates: drawn(random, 200, &members, |random| random.between(500, 2_000), 1_000),
            syncs: drawn(random, 300, &members, |random| random.between(100, 40_000), 300),
            executions: executions(seed, n),
            sync_failures: on(random, 150, 8),
            full_disks: on(random, 150, 8),
            changes: if too_many_liars { 0 } else { changes(seed) },
            access_changes: if too_many_liars { 0 } else { access_changes(seed, false) },
            membership_attacks,
            workload: Workload { leases: leases(seed), imitations: imitations(seed), ..workload(random) },
            // The step limit is high enough that more than half of the runs reach the block count
            // in the next field before they run out of steps.
            steps: random.between(280, 900) * 3 / 2 / (1 + u64::from(n > 7)),
            blocks: random.between(101, 112),
            liars,
            faulty_hardware: with_memory_faults(seed, faulty_hardware),
            dead,
            too_many_liars,
            repair_bytes: random.pick(&[2_000, 20_000, 4 << 20, 4 << 20]),
            gather_requests: gather_requests(seed),
            retain_blocks: retain_blocks(seed, n),
            term: None,
            decliners: decliners(seed, n),
            load_while_healing: random.permille(300),
            calm: false,
        };
        if random.permille(200) {
            draw.healed_delay = draw.slow_but_timely(random);
        }
        draw.term = term(seed, draw.healed_delay);
        draw
    }

    /// Picks a message delay that may be too long for the initial view timeout, but never for the
    /// maximum timeout (V6).
    ///
    /// The maximum timeout must leave time for a view change and a commit, which together take five
    /// messages in a row. With jitter, each message takes up to 1.5 times the chosen delay, so all
    /// five take up to 7.5 times that delay. This function therefore picks at most an eighth of the
    /// maximum timeout. It uses the timeout of the member with the fastest clock, which expires
    /// first.
    ///
    /// In some runs the maximum timeout is 32 times the initial timeout. The delay that this
    /// function picks is then so long that replicas make progress only after they have doubled
    /// their timeouts.
    fn slow_but_timely(&self, random: &mut Random) -> u64 {
        let fastest = self.clock_rates.iter().copied().max().unwrap_or(1_000).max(1_000);
        self.parameters.view_timeout_max_ms / 8 * random.between(400, 1_000) * 1_000 / fastest
    }

    /// Draws a run without faults. Any violation in such a run indicates a bug.
    fn calm(random: &mut Random, n: u16) -> Self {
        let members = usize::from(n);
        Self {
            n,
            parameters: Parameters {
                view_timeout_ms: 1_000,
                view_timeout_max_ms: 8_000,
                ..parameters(random)
            },
            faults: LinkFaults { min_delay: 100, jitter: 2_000, ..LinkFaults::default() },
            healed_delay: 1_000,
            no_new_views_of: Vec::new(),
            crashes: 0,
            view_change_crashes: 0,
            kills: 0,
            partitions: 0,
            clogs: 0,
            pauses: 0,
            clock_jumps: 0,
            clock_rates: vec![1_000; members],
            syncs: vec![300; members],
            executions: vec![0; members],
            sync_failures: 0,
            full_disks: 0,
            changes: 0,
            access_changes: 0,
            membership_attacks: Vec::new(),
            workload: workload(random),
            steps: random.between(100, 300),
            blocks: u64::MAX,
            liars: Vec::new(),
            faulty_hardware: Vec::new(),
            dead: Vec::new(),
            too_many_liars: false,
            repair_bytes: 4 << 20,
            gather_requests: 0,
            term: None,
            decliners: Vec::new(),
            retain_blocks: vec![None; members],
            load_while_healing: false,
            calm: true,
        }
    }
}

/// Returns one number for each member. With a probability of `chance` permille, calls `draw` once
/// for each member. Otherwise every member gets the default value `usual`.
fn drawn(
    random: &mut Random,
    chance: u64,
    members: &[ReplicaId],
    draw: impl Fn(&mut Random) -> u64,
    usual: u64,
) -> Vec<u64> {
    let is_on = random.permille(chance);
    members.iter().map(|_| if is_on { draw(random) } else { usual }).collect()
}

/// Draws small limits, so that windows fill, checkpoints occur and queues overflow within a run.
fn parameters(random: &mut Random) -> Parameters {
    let checkpoint_every = random.pick(&[2, 4, 8, 16]);
    let window = checkpoint_every * random.between(2, 3);
    let view_timeout_ms = random.pick(&[200, 400, 1_000]);
    Parameters {
        checkpoint_every,
        window,
        depth: random.between(1, window.min(8)),
        block_max_transactions: u32::try_from(random.pick(&[1, 1, 2, 8, 100])).unwrap_or(100),
        session_window: u32::try_from(random.pick(&[1, 4, 16, 64, 64, 64])).unwrap_or(64),
        view_timeout_ms,
        view_timeout_max_ms: view_timeout_ms * random.pick(&[8, 8, 32]),
        ..Parameters::default()
    }
}

fn network(random: &mut Random) -> LinkFaults {
    LinkFaults {
        min_delay: 100 + on(random, 800, 2_000),
        jitter: 500 + on(random, 600, 40_000),
        loss: on(random, 500, 300),
        duplicates: on(random, 500, 500),
        stragglers: on(random, 400, 100),
        replays: on(random, 300, 50),
        capacity: if random.permille(200) { Some(random.between(2, 20)) } else { None },
        ..LinkFaults::default()
    }
}

fn workload(random: &mut Random) -> Workload {
    Workload {
        clients: usize::try_from(random.between(1, 6)).unwrap_or(1),
        under_way: usize::try_from(random.between(1, 10)).unwrap_or(1),
        starts: random.pick(&[100, 500, 1_000, 1_000]),
        burst: random.permille(150),
        keys: random.pick(&[1, 4, 64]),
        value_bytes: usize::try_from(random.pick(&[0, 0, 0, 0, 0, 0, 2_000])).unwrap_or(0),
        rivals: on(random, 300, 200),
        copies: on(random, 300, 300),
        nonsense: on(random, 200, 100),
        leases: 0,
        imitations: 0,
    }
}

/// Byzantine replicas, each with the numbers of its behaviours.
type Liars = Vec<(ReplicaId, Vec<u16>)>;
type Faulty = (Liars, Vec<(ReplicaId, HardwareFault)>, Vec<ReplicaId>);

/// Draws Byzantine replicas, members with faulty hardware, and members that stay down. Their total
/// number is at most `f`, unless `most_liars` allows more.
fn faulty(random: &mut Random, n: u16, most_liars: usize, f: usize) -> Faulty {
    let mut members: Vec<ReplicaId> = ReplicaId::all(n).collect();
    for at in (1..members.len()).rev() {
        members.swap(at, random.index(at + 1));
    }
    let beyond = most_liars > f;
    let lying = if beyond {
        f + 1 + random.index(most_liars - f)
    } else if random.permille(580) {
        1 + random.index(f)
    } else {
        0
    };
    let liars: Vec<ReplicaId> = members.drain(..lying).collect();
    let ways = |random: &mut Random| -> Vec<u16> {
        let all: Vec<u16> = numbers()
            .filter(|way| ![RETIRED_KEY, OLD_TIMES, ONE_SIGNER, DROPPED_REQUESTS].contains(way))
            .collect();
        let count = random.between(1, 3);
        let mut ways: Vec<u16> = (0..count).map(|_| all[random.index(all.len())]).collect();
        if beyond && random.permille(700) {
            // This run has more than f Byzantine replicas. Prefer behaviour 48, with which they
            // collude to fork the ledger.
            ways = vec![48];
        }
        ways
    };
    let liars: Vec<_> = liars.into_iter().map(|liar| (liar, ways(random))).collect();
    let left = f.saturating_sub(lying);
    let faults = [
        HardwareFault::LyingSync,
        HardwareFault::Damage(DiskFault::Lost),
        HardwareFault::Damage(DiskFault::Old),
        HardwareFault::Damage(DiskFault::LogBit),
        HardwareFault::Damage(DiskFault::BlockBit),
        HardwareFault::Damage(DiskFault::LogAstray),
        HardwareFault::Damage(DiskFault::BlockAstray),
        HardwareFault::Damage(DiskFault::StateBits),
    ];
    let bad = if left > 0 && random.permille(300) { 1 + random.index(left) } else { 0 };
    let faulty_hardware: Vec<_> = members.drain(..bad).map(|member| (member, random.pick(&faults))).collect();
    let dead = if random.permille(500) { members.drain(..left - bad).collect() } else { Vec::new() };
    (liars, faulty_hardware, dead)
}
