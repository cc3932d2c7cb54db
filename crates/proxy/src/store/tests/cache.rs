//! Restarts with a cache: sound, damaged, foreign or outdated.

use super::{metric, put, value};
use crate::testing::Memory;
use crate::{Address, Cache, Compacted, Item, Options, Store};
use quorate_types::LedgerId;
use quorate_types::coord::{Ending, LeaseGrant, Op, Put, Request, Revision};
use quorate_types::roles::KeyRange;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use tempfile::TempDir;

const LEDGER: LedgerId = LedgerId([1; 32]);

fn address(port: u16) -> Address {
    Address::Tcp(([127, 0, 0, 1], port).into())
}

/// Claims a folder as a proxy does that gets to listen on `port`.
fn claim(parent: &Path, ledger: LedgerId, port: u16) -> Cache {
    let cache = Cache::claim(parent, ledger, &[address(port)]).unwrap();
    cache.serves([&address(port)]).unwrap();
    cache
}

/// The state folder of one proxy.
struct Site {
    parent: TempDir,
    folder: PathBuf,
}

impl Site {
    fn new() -> Self {
        let parent = tempfile::tempdir().unwrap();
        let folder = claim(parent.path(), LEDGER, 1).path().to_owned();
        Self { parent, folder }
    }

    /// The store has no key, so only the test makes revisions.
    async fn start(&self, memory: &Memory) -> Store {
        let (mut memory, cache) = (memory.clone(), claim(self.parent.path(), LEDGER, 1));
        assert_eq!(cache.path(), self.folder);
        memory.facts.has_key = false;
        let options = Options { history_bytes: 512 << 10, ..Options::default() };
        Store::launch(memory, options, Some(cache)).await.unwrap()
    }

    /// Returns once the threads have written all blocks.
    async fn stop(&self, store: Store) {
        store.current().await.unwrap();
        drop(store);
        let owner = File::open(self.folder.join("owner")).unwrap();
        tokio::task::spawn_blocking(move || owner.lock().unwrap()).await.unwrap();
    }

    fn files(&self, kind: &str) -> Vec<PathBuf> {
        let paths = fs::read_dir(&self.folder).unwrap().map(|entry| entry.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|extension| extension == kind)).collect()
    }
}

/// Makes more blocks than a window has.
fn age(memory: &Memory) {
    (0..20).for_each(|n| _ = memory.execute(&put("other", [n])));
}

fn delete(key: &str) -> Request {
    Op::Delete(KeyRange::key(key.as_bytes())).into()
}

/// The revisions of the events that a new watch gets.
fn watch(store: &Store, prefix: &str, from: Revision) -> Result<Vec<Revision>, Compacted> {
    let events = store.mirror().watch(KeyRange::prefix(prefix.as_bytes()), from).poll(usize::MAX)?;
    Ok(events.iter().map(|event| event.revision).collect())
}

/// Checks that `store` has what a store without a cache gets.
async fn assert_current(store: &Store, memory: &Memory) {
    let contents = |store: &Store| {
        let state = store.mirror().latest();
        let leases: Vec<_> = state.leases().map(|(id, _)| (id, state.lease_keys(id).count())).collect();
        (state.head(), state.range(&KeyRange::ALL).collect::<Vec<Item>>(), leases)
    };
    let mut memory = memory.other();
    memory.facts.has_key = false;
    assert_eq!(contents(store), contents(&memory.store().await));
}

/// A cache with the state at revision 22, which has a lease, and the blocks up to revision 42.
async fn filled() -> (Site, Memory) {
    let (site, memory) = (Site::new(), Memory::new());
    let grant = LeaseGrant { id: 5, ttl_s: 600, scope: KeyRange::ALL, ending: Ending::Delete, note: vec![] };
    memory.execute(&Request::Grant(grant));
    memory.execute(&Op::Put(Put { key: "held".into(), value: Some(vec![1]), lease: Some(5) }).into());
    age(&memory);
    let store = site.start(&memory).await;
    age(&memory);
    site.stop(store).await;
    (site, memory)
}

#[tokio::test(start_paused = true)]
async fn restarts_keep_the_history_and_download_nothing() {
    let (site, memory) = filled().await;
    for newest in [62, 82, 102] {
        age(&memory);
        let store = site.start(&memory).await;
        assert_eq!(watch(&store, "", 23), Ok((23..=newest).collect()));
        assert_eq!(value(&store.mirror().at(24).unwrap(), "other"), Some(vec![1]));
        assert_eq!((metric(&store, "downloads_total"), metric(&store, "leases")), (0, 1));
        assert_current(&store, &memory).await;
        site.stop(store).await;
        memory.switch(|now| now.pruned = newest.cast_unsigned());
    }
}

#[tokio::test(start_paused = true)]
async fn two_generations_fill_the_history_and_a_quiet_watch_outlives_them() {
    let (site, memory) = (Site::new(), Memory::new());
    let store = site.start(&memory).await;
    for request in [put("quiet/a", ""), put("gone/a", ""), delete("gone/a")] {
        memory.execute(&request);
    }
    site.stop(store).await;
    for _ in 0..12 {
        let store = site.start(&memory).await;
        (0..20).for_each(|n| _ = memory.execute(&put("busy", vec![n; 10_000])));
        store.current().await.unwrap();
        let oldest = store.mirror().oldest();
        site.stop(store).await;
        assert!(site.files("state").len() <= 2);

        let store = site.start(&memory).await;
        assert_eq!((store.mirror().oldest(), metric(&store, "downloads_total")), (oldest, 0));
        site.stop(store).await;
    }
    let files = [site.files("state"), site.files("blocks")].concat();
    assert!(files.iter().map(|file| file.metadata().unwrap().len()).sum::<u64>() < 1_500_000);
    assert!(!site.folder.join("0.blocks").exists());

    let revision = memory.execute(&delete("quiet/a")).cast_signed() + 1;
    let store = site.start(&memory).await;
    assert_eq!((watch(&store, "quiet/", 3), watch(&store, "gone/", 5)), (Ok(vec![revision]), Ok(vec![])));
    assert!(watch(&store, "quiet/", 2).is_err() && watch(&store, "gone/", 4).is_err());
    site.stop(store).await;

    // Either state is enough.
    let states = site.files("state");
    assert_eq!(states.len(), 2);
    let oldest = |path: &&PathBuf| path.file_stem().unwrap().to_str().unwrap().parse::<u64>().unwrap();
    fs::write(states.iter().min_by_key(oldest).unwrap(), "damaged").unwrap();
    let store = site.start(&memory).await;
    assert_eq!((watch(&store, "quiet/", 3), metric(&store, "downloads_total")), (Ok(vec![revision]), 0));
    assert_current(&store, &memory).await;
}

#[tokio::test(start_paused = true)]
async fn damage_costs_at_most_the_history() {
    let (site, memory) = filled().await;
    let files = || [site.files("state"), site.files("blocks")].concat();
    let sound: Vec<_> = files().into_iter().map(|path| (fs::read(&path).unwrap(), path)).collect();
    assert_eq!(sound.len(), 2);
    for ((bytes, path), is_state) in sound.iter().zip([true, false]) {
        for at in (0..bytes.len()).step_by(bytes.len() / 12).chain([3, 9, bytes.len() - 1]) {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << (at % 8);
            let zeroed = [&bytes[..at], &vec![0; bytes.len() - at + 1]].concat();
            for damaged in [flipped, bytes[..at].to_vec(), zeroed] {
                files().iter().for_each(|path| fs::remove_file(path).unwrap());
                sound.iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
                fs::write(path, &damaged).unwrap();
                let is_lost = is_state && !damaged.starts_with(bytes);
                // The first start mends the cache for the second.
                for downloads in [u64::from(is_lost), 0] {
                    let store = site.start(&memory).await;
                    assert_current(&store, &memory).await;
                    assert_eq!(metric(&store, "downloads_total"), downloads, "{path:?} at {at}");
                    let expected = if is_lost { Err(Compacted(43)) } else { Ok((23..=42).collect()) };
                    assert_eq!(watch(&store, "", 23), expected, "{path:?} at {at}");
                    site.stop(store).await;
                }
            }
        }
    }
}

/// As after a restore or a reopening, or when a ledger is made again from the same genesis.
#[tokio::test(start_paused = true)]
async fn a_cache_of_another_past_is_never_served() {
    for (writes, idle_blocks) in [(0, 0), (3, 0), (30, 0), (41, 1), (3, 60), (60, 0)] {
        let (site, other) = (filled().await.0, Memory::new());
        (0..writes).for_each(|n| _ = other.execute(&put("new", [n])));
        (0..idle_blocks).for_each(|_| _ = other.execute(&Request::Renew(404)));
        for _ in 0..2 {
            let store = site.start(&other).await;
            assert_current(&store, &other).await;
            assert_eq!(watch(&store, "other", store.mirror().oldest()), Ok(vec![]));
            site.stop(store).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pruned_blocks_cost_the_history_only_if_they_changed_something() {
    let (site, memory) = filled().await;
    let pruned = memory.execute(&Request::Renew(404));
    memory.switch(|now| now.pruned = pruned);
    for _ in 0..2 {
        let store = site.start(&memory).await;
        assert_eq!((store.mirror().oldest(), metric(&store, "downloads_total")), (23, 0));
        memory.execute(&put("a", "1"));
        site.stop(store).await;
    }

    let pruned = memory.execute(&delete("a"));
    memory.switch(|now| now.pruned = pruned);
    let store = site.start(&memory).await;
    assert_current(&store, &memory).await;
    assert_eq!((watch(&store, "a", 45), metric(&store, "downloads_total")), (Err(Compacted(46)), 1));
}

#[tokio::test(start_paused = true)]
async fn blocks_that_never_come_lead_to_a_download() {
    let (site, memory) = filled().await;
    age(&memory);
    memory.switch(|now| now.hold_blocks = true);
    let store = site.start(&memory).await;
    assert_eq!((store.mirror().latest().revision(), metric(&store, "downloads_total")), (62, 1));
}

#[tokio::test(start_paused = true)]
async fn blocks_that_are_on_their_way_cost_no_history() {
    let (site, memory) = filled().await;
    age(&memory);
    memory.switch(|now| now.awaited = u64::MAX);
    let arrival = async {
        tokio::time::sleep(Duration::from_secs(200)).await;
        memory.switch(|now| now.awaited = 0);
    };
    let (store, ()) = tokio::join!(site.start(&memory), arrival);
    assert_eq!((watch(&store, "", 23), metric(&store, "downloads_total")), (Ok((23..=62).collect()), 0));
}

#[cfg(target_os = "linux")]
#[tokio::test(start_paused = true)]
async fn a_full_disk_stops_only_the_cache_and_only_for_a_while() {
    for full in ["42.blocks", "unfinished"] {
        let (site, memory) = filled().await;
        std::os::unix::fs::symlink("/dev/full", site.folder.join(full)).unwrap();
        let store = site.start(&memory).await;
        for round in 0.. {
            memory.execute(&put("large", vec![0; if round < 20 { 100_000 } else { 1 }]));
            store.current().await.unwrap();
            if metric(&store, "cache_failures_total") == 1 {
                break;
            }
            assert!(round < 6_000, "no write has failed");
            std::thread::sleep(Duration::from_millis(10));
        }
        // The thread that has failed must have ended, and the paused clock does not wait for it.
        while !store.shared.recorder.is_idle() {
            std::thread::sleep(Duration::from_millis(10));
        }
        for _ in 0..2 {
            memory.execute(&put("a", "1"));
            assert_eq!(value(&store.current().await.unwrap(), "a").unwrap(), b"1");
            tokio::time::sleep(Duration::from_secs(61)).await;
        }
        let height = memory.execute(&put("a", "2"));
        super::eventually(|| metric(&store, "height") == height).await;
        site.stop(store).await;

        memory.switch(|now| now.pruned = height);
        let store = site.start(&memory).await;
        assert_eq!(metric(&store, "downloads_total"), 0, "{full}");
        assert_current(&store, &memory).await;
    }
}

#[test]
fn proxies_never_share_a_folder_and_find_their_own_again() {
    let home = tempfile::tempdir().unwrap();
    let parent = home.path().join("new/proxy");
    let running = [(LEDGER, 1), (LEDGER, 1), (LEDGER, 2), (LedgerId([2; 32]), 2)];
    let running = running.map(|(ledger, port)| claim(&parent, ledger, port));
    let paths = running.each_ref().map(|cache| cache.path().to_owned());
    assert_eq!(paths.iter().collect::<std::collections::BTreeSet<_>>().len(), 4);
    assert_eq!(paths[0].metadata().unwrap().permissions().mode() & 0o777, 0o700);
    drop(running);
    assert_eq!(Cache::claim(&parent, LEDGER, &[address(3), address(2)]).unwrap().path(), paths[2]);
    assert_eq!(claim(&parent, LedgerId([2; 32]), 2).path(), paths[3]);
    assert!(Cache::claim(&paths[0].join("owner"), LEDGER, &[]).is_err());
}

#[test]
fn unused_folders_are_limited_in_number_and_age() {
    let home = tempfile::tempdir().unwrap();
    let parent = home.path();
    let age = |cache: &Cache, days: u64| {
        let owner = File::options().write(true).open(cache.path().join("owner")).unwrap();
        owner.set_modified(SystemTime::now() - Duration::from_secs(days * 86_400)).unwrap();
        cache.path().to_owned()
    };
    fs::create_dir(parent.join("notes")).unwrap();
    let running = claim(parent, LEDGER, 1);
    age(&running, 30);
    let old = age(&claim(parent, LEDGER, 2), 8);
    let never_listened = age(&Cache::claim(parent, LEDGER, &[]).unwrap(), 0);
    let recent = age(&claim(parent, LEDGER, 3), 6);
    drop(claim(parent, LEDGER, 4));
    assert!(!old.exists() && !never_listened.exists() && recent.exists());
    (5..30).for_each(|port| drop(claim(parent, LEDGER, port)));
    // Besides the eight: the last one, the running one, the notes and the lock.
    assert_eq!(fs::read_dir(parent).unwrap().count(), 12);
    assert!(running.path().exists() && parent.join("notes").exists() && !recent.exists());
}
