//! Runs benchmarks briefly, only to check that they work.

use super::*;

/// The path of the `quorate` binary that was built together with these tests.
fn quorate() -> PathBuf {
    support::harness::built("quorate")
}

fn row<'t>(table: &'t str, name: &str) -> &'t str {
    table.lines().find(|line| line.contains(name)).unwrap_or_else(|| panic!("no {name} in {table}"))
}

#[test]
#[ignore = "takes half a minute; `.ci/full roles` runs it"]
fn ledgers_with_few_and_many_clients_are_compared() {
    for (many, in_genesis, roles) in [(20_000, false, 0), (2_000, true, 0), (2_000, false, 20)] {
        let plan = clients::Plan {
            clients: [100, many],
            runs: 2,
            duration: Duration::from_secs(1),
            in_genesis,
            roles,
        };
        let table = clients::run(&quorate(), &plan).unwrap();
        println!("{table}");
        assert!(row(&table, "memory").contains("(") && !table.contains("NaN"), "{table}");
    }
}

#[test]
fn everything_that_may_grow_is_measured_and_checked() {
    let line = "bench size --keys 5000 --cache-mib 1 --checkpoint-every 16 --check --no-time-limits \
                --stall-seconds 0 --settle-seconds 0 --checkpoints 3 --step-seconds 180";
    let Command::Size(plan) = Options::parse_from(line.split(' ')).command else { panic!("{line}") };
    let table = size::run(&quorate(), &plan).unwrap();
    println!("{table}");
    assert!(row(&table, "fetches the state").ends_with(" |") && !table.contains("NaN"), "{table}");
}

#[test]
fn a_written_old_ledger_verifies_and_goes_on() {
    let program = quorate();
    let net = net::Net::with(&program, 4, &["--checkpoint-every", "8"]).unwrap();
    let write = |blocks: &str| {
        let dir = net.place.path().to_str().unwrap();
        measure(&Options::parse_from(["bench", "old-ledger", dir, "--blocks", blocks, "--epochs", "6"]))
    };
    assert!(write("40").unwrap_err().contains("40 blocks are too few for 6 epochs"));
    write("300").unwrap();
    assert!(write("300").unwrap_err().contains("node0 has a ledger already"));
    assert_eq!(net.verify(3, &["--replay"]).unwrap()["blocks"], 304);
    net.run(&["testnet", "up", ".", "--detach"]).unwrap();
    net.run(&["--timeout", "60s", "kv", "put", "one", "more"]).unwrap();
    net.settle(&[0, 1, 2, 3]).unwrap();
    assert_eq!(net.statuses("epoch").unwrap(), [Some(5); 4]);
    assert_eq!(net.logged(&["damaged", "disputed"]), "");
}

#[test]
#[ignore = "starts dozens of nodes; `.ci/full age` runs it"]
fn every_way_back_is_measured_on_an_old_ledger() {
    let line = "bench age --blocks 200 --epochs 3 --checkpoint-every 8 --step-seconds 120 --history";
    let Command::Age(plan) = Options::parse_from(line.split(' ')).command else { panic!("{line}") };
    let (table, _) = age::run(&quorate(), &plan).unwrap();
    println!("{table}");
    assert_eq!(table.matches(" votes |").count(), 7, "{table}");
    assert_eq!(table.matches(" is whole |").count(), 4, "{table}");
    assert!(row(&table, "200 blocks take").contains("A restore takes") && !table.contains("NaN"), "{table}");
}

#[test]
fn imports_of_few_and_many_keys_are_compared() {
    let line = "bench import --keys 10,100 --runs 1";
    let Command::Import(plan) = Options::parse_from(line.split(' ')).command else { panic!("{line}") };
    let (table, _) = import::run(&quorate(), &plan).unwrap();
    assert!(
        row(&table, "| 10 |").contains("| 1.0 |") && table.contains("| 100 |") && !table.contains("NaN"),
        "{table}"
    );
}

#[test]
fn a_reopening_is_measured_and_its_ledger_checked() {
    let line = "bench reopen --keys 100 --value-bytes 1000 --runs 2";
    let Command::Reopen(plan) = Options::parse_from(line.split(' ')).command else { panic!("{line}") };
    let (table, _) = reopen::run(&quorate(), &plan).unwrap();
    assert!(row(&table, "| 100 |").contains("| 1.0 |") && !table.contains("NaN"), "{table}");
}

#[test]
fn ledgers_with_few_and_many_keys_are_compared() {
    let line = "bench keys --keys 10,100 --rounds 1 --seconds 1 --clients 4";
    let Command::Keys(plan) = Options::parse_from(line.split(' ')).command else { panic!("{line}") };
    let table = keys::run(&quorate(), &plan).unwrap();
    assert!(row(&table, "| 100 keys |").ends_with(" % |"), "{table}");
}

#[test]
fn two_programs_are_measured_in_turns() {
    let line = "bench speed --only import --keys 100 --runs 2 --old".split(' ').map(PathBuf::from);
    let Command::Speed(plan) = Options::parse_from(line.chain([quorate()])).command else { panic!() };
    let (table, _) = speed::run(&quorate(), &plan).unwrap();
    assert!(row(&table, "import keys=100").contains("| ms |") && !table.contains("NaN"), "{table}");
}

fn compare_peers(options: &str) -> String {
    let line = format!("bench peers --runs 1 --seconds 2 --clients 16 --size 100 --no-etcdctl {options}");
    let Command::Peers(plan) = Options::parse_from(line.split(' ')).command else { panic!("{line}") };
    let table = peers::run(&quorate(), &plan).unwrap().text;
    println!("{table}");
    assert!(!table.contains("NaN"), "{table}");
    table
}

#[test]
fn the_writer_is_measured_without_any_peer() {
    let table = compare_peers("--systems writer --etcd missing --cometbft missing");
    assert!(row(&table, "| 16 | 100 |").contains("Quorate, joined"), "{table}");
}

#[test]
fn the_proxy_is_measured_with_the_requests_of_etcd() {
    // Each client first writes the key that it then reads.
    let table = compare_peers("--systems proxy --reads");
    assert!(table.contains("reads/s") && row(&table, "| 16 | 100 |").contains("Quorate's proxy"), "{table}");
}

#[test]
#[ignore = "needs the programs `etcd` and `cometbft`; `.ci/full peers` runs it"]
fn peers_are_compared() {
    let table = compare_peers("--txn-depth 1,2 --gossip-sleep 5");
    for name in ["| etcd |", "| etcd, joined |", "| CometBFT |", "| Quorate |", "| Quorate, joined |"] {
        row(&table, name);
    }
}
