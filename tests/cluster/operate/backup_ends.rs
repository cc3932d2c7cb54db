//! Checks that a backup knows where it begins and ends (D10), whatever happens to its files, its runs or its node.

use crate::operate::reopened::start;
use crate::operate::reopening::{client_of, json, until_it_commits};
use serde_json::{Value, json};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use support::disk_shim::DiskShim;
use support::harness::{Net, Place, copy, until, words};
use support::process::Process;
use support::sizes::size;

const ALONE: [&str; 5] = ["-n", "1", "--allow-crash-only", "--checkpoint-every", "4"];

fn height(document: &Value) -> u64 {
    document["height"].as_u64().unwrap()
}

/// Every file below `folder`, with its content.
fn files_in(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut files = Vec::from_iter(paths.flat_map(|path| match path.is_dir() {
        true => files_in(&path),
        false => vec![(path.clone(), std::fs::read(path).unwrap())],
    }));
    files.sort_unstable();
    files
}

fn last_block_file(backup: &Path) -> PathBuf {
    let mut files = files_in(backup).into_iter().map(|(path, _)| path);
    files.rfind(|path| path.extension().is_some_and(|extension| extension == "blk")).unwrap()
}

/// The last block that `reopen`, `verify`, `backup restore` and `backup verify` find in `backup`, or `None` for
/// each that fails. The restore goes into a copy of `node`, whose genesis is beside it.
fn ends(net: &Net<'_>, backup: &str, node: &str) -> [Option<u64>; 4] {
    let (genesis, spare) = (Path::new(node).with_file_name("genesis.toml"), format!("{node}-spare"));
    let _ = std::fs::remove_dir_all(net.dir().join("clone"));
    let _ = std::fs::remove_dir_all(net.dir().join(&spare).join("data"));
    std::fs::create_dir_all(net.dir().join(&spare)).unwrap();
    let files = std::fs::read_dir(net.dir().join(node)).unwrap().map(Result::unwrap);
    for file in files.filter(|file| file.path().is_file()) {
        std::fs::copy(file.path(), net.dir().join(&spare).join(file.file_name())).unwrap();
    }
    let (genesis, address) = (format!("--genesis {}", genesis.display()), &net.place.address);
    [
        (
            format!("reopen all {backup} {genesis} --clone c --out clone --member solo@{address}:7238"),
            "end_height",
        ),
        (format!("verify {backup} {genesis}"), "certified"),
        (format!("backup restore {backup} --dir {spare}"), "height"),
        (format!("backup verify {backup} {genesis}"), "certified"),
    ]
    .map(|(line, field)| {
        let output = net.run(&words(&format!("-q -o json {line}")));
        if !output.status.success() {
            assert!(String::from_utf8_lossy(&output.stderr).contains("\"code\":\"Q0"), "{line}: {output:?}");
            return None;
        }
        let document: Value = serde_json::from_slice(&output.stdout).unwrap();
        let lacks_entries = document["warnings"].to_string().contains("topic");
        assert!(!lacks_entries, "{line}: {document}");
        Some(document[field].as_u64().unwrap())
    })
}

#[test]
fn d10_damage_to_any_file_of_a_backup_is_refused_or_costs_no_block() {
    let place = Place::new();
    let net = place.testnet(&ALONE);
    // The backup of a reopened ledger has every kind of file.
    json(&net, "topic append log inherited");
    net.succeed(&words("testnet down"));
    json(&net, "reopen all node0 --out new --yes");
    let (node, client) = (start(&net, "new/node0", &[]), client_of("new"));
    until_it_commits(&net, &client);
    let new = |line: &str| json(&net, &format!("{client} {line}"));
    (0..6).for_each(|key| _ = new(&format!("kv put large{key} {}", "x".repeat(100_000))));
    new("member rotate --dir new/node0 --wait --key keys/operator.pem");
    new("backup create backup --dir new/node0");
    (0..6).for_each(|_| _ = new("topic append log later"));
    let last = height(&new("backup create backup --dir new/node0"));
    drop(node);
    assert_eq!(ends(&net, "backup", "new/node0"), [Some(last); 4]);

    let (backup, damaged) = (net.dir().join("backup"), net.dir().join("damaged"));
    let files = files_in(&backup);
    let names = format!("{:?}", Vec::from_iter(files.iter().map(|(path, _)| path.file_name())));
    for kind in ["base", ".blk", ".places", ".handover", "state.redb", "reopened.redb", "last-run"] {
        assert!(names.contains(kind), "{names}");
    }
    for (path, whole) in files {
        let (file, length) = (damaged.join(path.strip_prefix(&backup).unwrap()), whole.len());
        let record = whole.windows(6).enumerate().filter(|(_, name)| name == b"extent").map(|(at, _)| at);
        let steps = size(2, 40);
        let places = (1..steps).map(|step| length * step / steps).chain(length.checked_sub(1));
        let places = Vec::from_iter(places.filter(|at| *at < length));
        let cuts = places.iter().map(|at| (format!("cut at {at}"), Some(whole[..*at].to_vec())));
        let flips = places.iter().copied().chain(record.take(size(2, usize::MAX))).map(|at| {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            (format!("flipped at {at}"), Some(bytes))
        });
        for (damage, bytes) in cuts.chain(flips).chain([("missing".to_owned(), None)]) {
            copy(&backup, &damaged);
            bytes.map_or_else(|| std::fs::remove_file(&file), |bytes| std::fs::write(&file, bytes)).unwrap();
            let ends = ends(&net, "damaged", "new/node0");
            assert!(ends.iter().flatten().all(|end| *end == last), "{}, {damage}: {ends:?}", file.display());
        }
    }

    // Without its record, the backup does not pass for an older one. No run hides the loss either.
    copy(&backup, &damaged);
    std::fs::remove_file(last_block_file(&damaged)).unwrap();
    let refused = net.fail(&words("backup create damaged --dir new/node0"), 6);
    assert!(refused["why"].to_string().contains(&format!("up to {last}")), "{refused}");
    std::fs::remove_file(damaged.join("state.redb")).unwrap();
    assert_eq!(ends(&net, "damaged", "new/node0"), [None; 4]);
}

#[test]
fn d10_an_older_backup_shows_a_lost_end_as_far_as_its_files_can() {
    let place = Place::new();
    let net = place.unpacked("backups", "5399887c");
    let cut = |net: &Net<'_>| {
        let file =
            std::fs::File::options().write(true).open(last_block_file(&net.dir().join("backup"))).unwrap();
        file.set_len(file.metadata().unwrap().len() - 1).unwrap();
    };
    cut(&net);
    assert_eq!(ends(&net, "backup", "node0"), [None; 4], "a *.places file names the last block");

    let place = Place::new();
    let net = place.unpacked("backups", "242e14db");
    cut(&net);
    let why = net.fail(&words("backup verify backup"), 6)["why"].to_string();
    assert!(why.contains("ends at block 21, but its index names block 22"), "{why}");
    assert_eq!(ends(&net, "backup", "node0"), [None, None, Some(21), None]);
}

#[test]
fn d10_an_interrupted_run_costs_nothing_that_the_backup_had() {
    let mut place = Place::new();
    DiskShim::preload(&mut place);
    let net = place.testnet(&ALONE);
    (0..6).for_each(|_| _ = json(&net, "topic append log early"));
    let had = height(&json(&net, "backup create finished --dir node0"));
    json(&net, "member rotate --dir node0 --wait");
    let last = height(&json(&net, "topic append log late"));
    net.succeed(&words("testnet down"));
    let (finished, backup) = (net.dir().join("finished"), net.dir().join("backup"));
    let opens_and_goes_on = |after: &str| {
        let ends = ends(&net, "backup", "node0");
        assert!(ends.iter().all(|end| *end >= Some(had)), "{after}: {ends:?}");
        assert!(height(&json(&net, "backup create backup --dir node0")) >= last, "{after}");
    };

    copy(&finished, &backup);
    let file = last_block_file(&backup);
    std::fs::write(&file, [std::fs::read(&file).unwrap(), vec![0, 0, 1, 0, 7]].concat()).unwrap();
    opens_and_goes_on("half a write");
    for kill_at in (1..).step_by(size(5, 1)) {
        copy(&finished, &backup);
        let mut run = net.command(&["backup", "create", backup.to_str().unwrap(), "--dir", "node0"]);
        run.env("QUORATE_SHIM_KILL_AT", kill_at.to_string()).env("QUORATE_SHIM_ALL", "1");
        let ended = run.env_remove("QUORATE_SHIM_JOURNALS").output().unwrap();
        if ended.status.signal().is_none() {
            return assert!(ended.status.success() && kill_at > 1, "{ended:?}");
        }
        opens_and_goes_on(&format!("a kill at change {kill_at}"));
    }
}

#[test]
fn a_backup_waits_for_the_blocks_that_its_node_wants() {
    let place = Place::new();
    let net = place.new_testnet(&ALONE);
    let config = net.dir().join("node0/quorate.toml");
    let keeping_all = std::fs::read_to_string(&config).unwrap() + "\n[storage]\nblock-file-mib = 1\n";
    let configure = |retention: &str| std::fs::write(&config, keeping_all.clone() + retention).unwrap();
    configure("");
    let node = start(&net, "node0", &[]);
    json(&net, "topic append log oldest");
    json(&net, "backup create early --dir node0");
    (0..10).for_each(|_| _ = json(&net, &format!("kv put large {}", "x".repeat(120_000))));
    (0..12).for_each(|_| _ = json(&net, "kv put large 1"));
    json(&net, "backup create whole --dir node0");
    drop(node);
    configure("retain-blocks = 2\n");
    let node = start(&net, "node0", &[]);
    until("the node prunes", || {
        json(&net, "kv put large 2");
        net.dir().join("node0/data/blocks/base").exists()
    });
    drop(node);

    // Blocks that the node does not want are gone for good.
    let warnings = |line: &str| json(&net, line)["warnings"].to_string();
    let verified = json(&net, "verify node0");
    let lacks = format!("lacks the blocks below {}", verified["pruned"].as_u64().unwrap() + 1);
    assert_eq!(
        (&verified["warnings"], warnings("backup create late --dir node0")),
        (&json!([]), "[]".into())
    );
    assert!(warnings("backup verify late").contains(&lacks));
    assert_eq!(net.fail(&words("backup create early --dir node0"), 1)["code"], "Q0106");

    // The same blocks are on their way if the node wants them.
    let before = files_in(&net.dir().join("early"));
    for retention in ["retain-blocks = 1000\n", "retain-days = 1\n", ""] {
        configure(retention);
        let printed = net.run(&words("verify node0"));
        let printed = String::from_utf8([printed.stdout, printed.stderr].concat()).unwrap();
        assert!(printed.contains("WARN") && printed.contains("that it wants"), "{printed}");
        assert!(!printed.contains("removed"), "{printed}");
        for backup in ["early", "new"] {
            assert_eq!(net.fail(&["backup", "create", backup, "--dir", "node0"], 7)["code"], "Q0503");
        }
    }
    let node = start(&net, "node0", &[]);
    assert_eq!(net.fail(&words("--timeout 1s backup create new --dir node0"), 7)["code"], "Q0503");
    assert!(before == files_in(&net.dir().join("early")) && !net.dir().join("new").exists());
    let mut waiting =
        Process(net.command(&words("-q --timeout 60s backup create new --dir node0")).spawn().unwrap());
    json(&net, "node supply whole --dir node0");
    assert!(waiting.0.wait().unwrap().success());
    assert_eq!(json(&net, "backup verify new --replay")["warnings"], json!([]));
    json(&net, "backup create early --dir node0");
    let late = net.fail(&words("backup create late --dir node0"), 1).to_string();
    assert!(late.contains(&lacks) && late.contains("create a new backup"), "{late}");
    drop(node);
}
