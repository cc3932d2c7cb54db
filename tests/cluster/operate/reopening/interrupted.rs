//! Kills each command at one write after the other. Repeating the command must then succeed.

use super::{ALONE, Nodes, client_of, entries, json, until_it_commits};
use std::os::unix::process::ExitStatusExt;
use support::disk_shim::DiskShim;
use support::harness::{Net, Place, copy, words};

const SIGKILL: i32 = 9;

/// Runs `line` on the testnet's present files, and kills it at every `stride`-th change of a file. Each
/// time, repeats the command and calls `check`. Leaves the files of an undisturbed run.
fn kill_at_each_write(net: &Net<'_>, line: &str, stride: usize, check: impl Fn()) {
    let (image, scratch) = (net.place.path("image"), net.place.path("scratch"));
    copy(&net.dir(), &image);
    std::fs::create_dir_all(&scratch).unwrap();
    for kill_at in (1..).step_by(stride) {
        copy(&image, &net.dir());
        // The shim sees only paths with a folder in them.
        let mut command = net.command(&words(&line.replace("./", &format!("{}/", net.dir().display()))));
        command
            .env("QUORATE_SHIM_KILL_AT", kill_at.to_string())
            .env("QUORATE_SHIM_ALL", "1")
            .env("TMPDIR", &scratch);
        let ended = command.env_remove("QUORATE_SHIM_JOURNALS").output().unwrap();
        if ended.status.signal() != Some(SIGKILL) {
            // `testnet reopen` passes the variable on to the nodes that it starts at last.
            let has_started = net.dir().join("archive-1").exists() && !net.dir().join("reopening").exists();
            assert!(
                (ended.status.success() || has_started) && kill_at > 1,
                "{line}, at {kill_at}: {ended:?}"
            );
            return println!("{line}: killed up to change {kill_at}");
        }
        // A plan is never overwritten, so a `plan` that has written its file is done.
        if !(line.starts_with("reopen plan") && net.dir().join("plan.toml").exists()) {
            let again = net.run(&words(line));
            assert!(again.status.success(), "{line}, after a kill at change {kill_at}: {again:?}");
        }
        check();
    }
}

fn survives_kills(mut place: Place, stride: usize) {
    DiskShim::preload(&mut place);
    let net = place.testnet(&ALONE);
    for entry in ["one", "two", "three"] {
        json(&net, &format!("topic append log {entry}"));
    }
    net.succeed(&words("testnet down"));
    let _ = std::fs::remove_file(net.dir().join("control.sock"));
    json(&net, "key new --role replica --out ann");
    let stopped = place.path("stopped");
    copy(&net.dir(), &stopped);
    let has_entries = |client: &str| assert_eq!(entries(&net, client, "log"), ["one", "two", "three"]);
    let runs = |dir: &str| {
        let _nodes = Nodes::start(&net, dir);
        until_it_commits(&net, &client_of(dir));
        has_entries(&client_of(dir));
    };

    // `plan` succeeds only if the seal has kept the store's identity.
    let plan = format!("reopen plan ./node0 --member ann/member.toml@{} --out ./plan.toml", net.api(0));
    kill_at_each_write(&net, "reopen seal --dir ./node0", stride.min(3), || drop(json(&net, &plan)));
    kill_at_each_write(&net, &plan, stride.min(7), || drop(json(&net, "reopen sign plan.toml node0")));
    kill_at_each_write(&net, "reopen sign ./plan.toml ./node0 --dir ./ann", stride, || runs("ann"));
    copy(&stopped, &net.dir());
    kill_at_each_write(&net, "reopen all ./node0 --out ./new --yes", stride, || runs("new/node0"));
    copy(&stopped, &net.dir());
    kill_at_each_write(&net, "testnet reopen ./ --wait 20s", stride, || {
        has_entries("");
        net.succeed(&words("testnet down"));
        assert!(
            net.dir().join("archive-1/node0/data/SEALED").exists() && !net.dir().join("reopening").exists()
        );
    });
}

#[test]
fn a_command_that_is_killed_can_be_repeated() {
    survives_kills(Place::new(), 47);
}

#[test]
#[ignore = "takes minutes; .ci/full runs it"]
fn a_command_that_is_killed_at_any_write_can_be_repeated() {
    survives_kills(Place::new(), 1);
}
