//! Damages the block files, index and state of stopped replicas that have had epochs. Each must start with
//! all its votes, and get back all that its peers have (D4, D8, D9).

use crate::known_failures::world::{World, id, small};
use crate::parallel;
use quorate_simulator::Random;
use quorate_storage::index::stored_entries;
use quorate_storage::{Disk, SimulatedDisk};
use quorate_types::{Operation, Operations, Parameters, ReplicaId, Seq};
use std::time::Duration;
use support::sizes::size;

/// How often a replica of one ledger is stopped and damaged.
const STOPS: u64 = 5;
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// A ledger of four members, of which one suffers.
struct Trial {
    world: World,
    random: Random,
    victim: ReplicaId,
    /// How many blocks the victim retains, if not all.
    retained: Option<u64>,
    appended: u64,
    /// What has happened, for the message of a failure.
    story: Vec<String>,
}

impl Drop for Trial {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.story.join("\n"));
        }
    }
}

impl Trial {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let checkpoint_every = random.pick(&[2, 4, 8]);
        let parameters = Parameters { checkpoint_every, window: 2 * checkpoint_every, ..small() };
        let (mut world, victim) = (World::new(4, parameters, seed), id(random.pick(&[0, 1, 2, 3])));
        let retained = random.permille(250).then(|| random.between(4, 30));
        world.cluster.set_healing(victim);
        retained.inspect(|blocks| world.cluster.set_retain_blocks(victim, *blocks));
        let story = vec![format!("seed {seed}: member {victim} retains {retained:?}")];
        let mut trial = Self { world, random, victim, retained, appended: 0, story };
        for epoch in 1..=2 {
            trial.write(12);
            trial.settle();
            trial.rotate();
            trial.world.until("an epoch ends", TIME_LIMIT, |world| {
                world.present().iter().all(|status| status.epoch.get() == epoch)
            });
        }
        trial
    }

    fn peer(&self) -> ReplicaId {
        id((self.victim.get() + 1) % 4)
    }

    /// Sends a transaction. A few of them fill a block file, and the state outgrows its cache.
    fn submit(&mut self) {
        let (key, value) =
            (vec![b'k', self.random.any().to_be_bytes()[0]], vec![7; self.random.index(3_000)]);
        let append =
            Operation::Append { topic: b"log".to_vec(), entry: self.appended.to_be_bytes().to_vec() };
        let operations = Operations(vec![Operation::Put { key, value }, append]);
        let signed = self.world.cluster.transaction(0, (1, self.appended), 3_000_000, &operations);
        self.world.ask(self.peer(), signed);
        self.appended += 1;
    }

    /// Sends up to `most` transactions, one after the other.
    fn write(&mut self, most: u64) {
        for _ in 0..self.random.between(0, most) {
            self.submit();
            self.world.step();
        }
    }

    /// Asks for new keys of some running member, which ends the epoch.
    fn rotate(&mut self) {
        let present = self.world.present();
        let asked = self.world.cluster.rotate(present[self.random.index(present.len())].me);
        self.world.governance_call(self.peer(), &asked);
    }

    fn settle(&mut self) {
        self.world.until("all is answered", TIME_LIMIT, |world| world.unanswered() == 0 && world.agreed());
    }

    /// Stops the victim: between any two messages, often near the end of an epoch, and perhaps while it stores a state.
    fn stop(&mut self) {
        if self.random.permille(500) {
            self.rotate();
        }
        self.write(10);
        if self.random.permille(200) {
            self.world.cluster.fail_state_after(self.victim, self.random.below(12));
            self.write(6);
        }
        self.submit();
        for _ in 0..self.random.below(60) {
            self.world.take().inspect(|message| self.world.cluster.deliver(message));
        }
        self.end_process();
    }

    fn end_process(&mut self) {
        let cluster = &mut self.world.cluster;
        let at = cluster.status(self.victim).map(|at| (at.epoch, at.local_checkpoint, at.executed));
        self.story.push(format!("stops at (epoch, local checkpoint, executed) {at:?}"));
        if self.random.permille(500) { cluster.kill(self.victim) } else { cluster.crash(self.victim) }
    }

    /// Damages one file, a few, or all of a kind. The newest files are the likeliest, since a start reads them.
    fn damage(&mut self) {
        const KINDS: [&str; 10] =
            [".blk", ".blk", ".blk", ".blk", ".places", "base", "", ".index", ".pages", "checkpoint"];
        let disks = self.world.cluster.disks(self.victim).clone();
        let mut left = self.random.pick(&[1, 1, 1, 2, 3, 5]);
        while left > 0 {
            let kind = self.random.pick(&KINDS);
            let is_of_state = [".index", ".pages", "checkpoint"].contains(&kind);
            let disk = if is_of_state { &disks.state } else { &disks.blocks };
            let mut names = disk.list().unwrap();
            names.retain(|name| name.ends_with(kind));
            // A replica in the midst of a repair may have no file at all.
            left -= usize::from(!names.is_empty() || self.random.permille(5));
            let (count, any) = (names.len(), self.random.index(names.len()));
            let hit = match self.random.below(10) {
                0 => 0..count,
                1..5 => count.saturating_sub(self.random.pick(&[1, 1, 2]))..count,
                _ => any..count.min(any + 1),
            };
            for name in &names[hit] {
                let how = spoil(&mut disk.clone(), name, &mut self.random);
                self.story.push(format!("{name}: {how}"));
            }
        }
    }

    /// Starts the victim if it is down, and lets it run for one step. Returns whether it is whole.
    fn tend(&mut self) -> bool {
        let (victim, peer) = (self.victim, self.peer());
        self.world.cluster.start(victim);
        self.world.step();
        let cluster = &mut self.world.cluster;
        if cluster.is_up(victim) && cluster.epoch(victim) < cluster.epoch(peer) {
            cluster.follow(victim, peer);
        }
        let is_whole = cluster.heal(victim, peer);
        let ends = |member| cluster.stores(member).map(|(blocks, _)| (blocks.tip(), blocks.proven()));
        is_whole && ends(victim) == ends(peer)
    }

    fn heal(&mut self) {
        let is_whole = (0..1_000).any(|_| self.tend() && self.world.unanswered() == 0 && self.world.agreed());
        let stores = self.world.cluster.stores(self.victim);
        let stores =
            stores.map(|(blocks, state)| (blocks.first(), blocks.damaged_files(), state.index().lacking()));
        assert!(is_whole, "(first, damaged, unindexed) {stores:?}; {:#?}", self.world.present());
    }

    /// Compares the victim's stores with those of a peer.
    fn compare(&self) {
        let cluster = &self.world.cluster;
        let [(blocks, state), (peer_blocks, peer_state)] =
            [self.victim, self.peer()].map(|member| cluster.stores(member).unwrap());
        assert_eq!(blocks.tip(), peer_blocks.tip());
        assert!(blocks.first() <= self.retained.map_or(Seq::ZERO, |count| blocks.tip().minus(count)).next());
        for height in (blocks.first().get()..=blocks.tip().get()).map(Seq::new) {
            let stored = peer_blocks.block(height).unwrap().unwrap();
            assert!(blocks.block(height).unwrap().as_ref() == Some(&stored), "block {height} differs");
            let is_proven = blocks.proof(height, u64::MAX).unwrap().is_some();
            assert!(is_proven || height > peer_blocks.proven(), "nothing proves block {height}");
            for entry in stored_entries(&stored) {
                let [own, theirs] = [state, peer_state].map(|store| {
                    let index = store.index();
                    let entries =
                        entry.appended.iter().map(|(topic, at, _)| index.topic_entry(topic, *at).unwrap());
                    (
                        index.transaction(&entry.id).unwrap(),
                        index.number(&entry.number).unwrap(),
                        Vec::from_iter(entries),
                    )
                });
                assert_eq!(own, theirs, "the index of block {height}");
            }
        }
        let (stored, _) = state.stored().unwrap();
        stored.tree.verify().unwrap();
        assert_eq!(stored.tree.root(), peer_blocks.header(stored.height).unwrap().unwrap().state_root);
        let names = cluster.disks(self.victim).state.list().unwrap();
        assert!(!names.iter().any(|name| name.ends_with(".damaged")), "{names:?}");
    }

    fn run(mut self) {
        for _ in 0..STOPS {
            self.stop();
            self.damage();
            if self.random.permille(400) {
                self.settle();
                if self.random.permille(400) {
                    self.rotate();
                }
                self.write(12);
            }
            // More damage may come in the midst of a repair.
            if self.random.permille(250) {
                (0..self.random.between(1, 4)).for_each(|_| _ = self.tend());
                self.end_process();
                self.damage();
            }
            self.heal();
            // What is healed must be on the disk too.
            if self.random.permille(300) {
                self.end_process();
                self.heal();
            }
            self.compare();
        }
        // A replica that has lost its list of disputed heights signs no header for a window.
        let disputed = self.world.cluster.disputed(self.victim).map(|disputed| disputed.to);
        while Some(self.world.status(self.victim.get()).executed) < disputed {
            self.write(4);
            self.settle();
        }
        // Without one of the others, a write needs the victim's vote.
        self.world.cluster.crash(id((self.victim.get() + 2) % 4));
        self.submit();
        self.world.until("the victim votes", TIME_LIMIT, |world| world.unanswered() == 0);
    }
}

/// Damages the file `name`, and says how.
fn spoil(disk: &mut SimulatedDisk, name: &str, random: &mut Random) -> String {
    let length = disk.read(name).unwrap().len();
    let at = random.index(length);
    let how = match random.below(11) {
        0..2 => disk.remove(name).and_then(|()| disk.sync_directory()).map(|()| "missing"),
        2 => disk.truncate(name, 0).and_then(|()| disk.sync(name)).map(|()| "empty"),
        3..5 => disk.truncate(name, at as u64).and_then(|()| disk.sync(name)).map(|()| "cut"),
        5..7 => {
            let zeros = vec![0; random.pick(&[16, 512, 4_096, length]).min(length - at)];
            disk.write_at(name, at as u64, &zeros).and_then(|()| disk.sync(name)).map(|()| "zeros")
        }
        _ => {
            disk.flip(name, at, random.pick(&[0, 3, 7]));
            (0..random.below(3)).for_each(|_| disk.flip(name, random.index(length), 1));
            Ok("flipped bits, the first")
        }
    };
    format!("{} at {at} of {length}", how.unwrap())
}

#[test]
fn d8_damaged_replicas_that_have_had_epochs_start_and_heal() {
    let seeds = Vec::from_iter(0..size(150, 500) / STOPS);
    let fails = |seed: &u64| std::panic::catch_unwind(|| Trial::new(*seed).run()).err().map(|_| *seed);
    assert_eq!(Vec::from_iter(parallel::map(&seeds, fails).into_iter().flatten()), [0; 0], "failed seeds");
}
