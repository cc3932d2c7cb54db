//! Runs the commands of docs/operate/disaster.md, and compares their output with the page.

use crate::operate::operating::{Blocks, DISASTER, NAMES};
use crate::operate::organisations::compared_on;
use support::harness::copy;
use support::machines::Machine;

/// Reopens the ledger of `machines`, in which carol and dave have lost their disks.
pub(crate) fn follow(blocks: &Blocks, machines: [&Machine; 4]) {
    let [alice, bob, ..] = machines;
    let take = |begin: &str| blocks.take(DISASTER, begin);
    alice.until("quorate why | grep ': quorate reopen all alice bob --out new$'");
    machines.iter().for_each(|machine| machine.stop_node());
    copy(&bob.home.join("bob"), &alice.home.join("bob"));

    // Several organisations, here in one folder with copies of the survivors.
    alice.run("mkdir others; cp -r alice bob genesis.toml others");
    let elsewhere = |block: &str| alice.run(&format!("cd others\n{block}"));
    let seal = take("quorate reopen seal");
    compared_on(DISASTER, seal, elsewhere(seal));
    elsewhere(&seal.replace("alice", "bob"));
    let keys = take("quorate key new");
    for name in ["ann", "ben", "cleo", "dan"] {
        elsewhere(&keys.replace("ann", name));
    }
    elsewhere(take("quorate reopen plan"));
    let sign = take("quorate reopen sign");
    compared_on(DISASTER, sign, elsewhere(sign));
    for name in ["ben", "cleo", "ann"] {
        elsewhere(&sign.replace("--dir ann", &format!("--dir {name}")));
    }
    elsewhere("test -e ann/genesis.toml");

    let restore = take("quorate reopen all /backups/trade --genesis genesis.toml --out restored");
    compared_on(DISASTER, restore, alice.run(restore));

    // The page shows a first reopening.
    alice.run("rm ~/.local/state/quorate/REOPENINGS");
    let all = take("quorate reopen all alice");
    // Either survivor may have the most blocks.
    let printed = alice.run(&format!("echo yes | {all}")).replace("archive  alice/", "archive  bob/");
    let printed = compared_on(DISASTER, all, printed);
    for (_, command) in printed.lines().filter_map(|line| line.split_once("a certificate: ")) {
        alice.run(command);
    }
    for (machine, name) in machines.iter().zip(NAMES) {
        std::fs::rename(alice.home.join("new").join(name), machine.home.join("reopened")).unwrap();
        machine.run("quorate node run --dir reopened &");
    }
    let status = take("quorate status");
    compared_on(DISASTER, status, alice.until(status));
    alice.until("quorate topic read orders --genesis new/genesis.toml | grep last-order");

    alice.run(take("quorate node run --dir alice"));
    assert!(alice.until(take("quorate history")).contains("again"));

    alice.run(take("quorate reopen all /backups/trade --genesis genesis.toml --out trial"));
    alice.until(take("quorate kv put"));
}
