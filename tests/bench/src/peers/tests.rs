use super::joining::{Joiner, Queue, Rule};
use super::programs::module_version;
use super::results::{Case, Row, guarantees, table, thousands};
use super::systems::{Kind, unique};
use super::{Plan, chart, rpc, run, single_client};
use crate::writers::Sample;
use clap::Parser;

const RULE: Rule = Rule { depth: 2, enough: 3, max_puts: 4, max_bytes: 100 };

/// Adds a put of `size` bytes for each letter.
fn push(queue: &mut Queue<char>, keys: &str, size: usize) {
    keys.bytes().for_each(|key| queue.push((vec![key], vec![0; size - 1]), char::from(key)));
}

fn take(queue: &mut Queue<char>) -> Option<String> {
    queue.take().map(|(_, callers)| callers.into_iter().collect())
}

fn answer(queue: &mut Queue<char>, keys: &str) {
    queue.answered(&keys.bytes().map(|key| vec![key]).collect::<Vec<_>>());
}

#[test]
fn puts_leave_at_once_when_idle_and_gather_otherwise() {
    let queue = &mut Queue::new(RULE);
    assert_eq!(take(queue), None);
    push(queue, "a", 1);
    assert_eq!(take(queue).unwrap(), "a");
    push(queue, "bc", 1);
    assert_eq!(take(queue), None, "too few have gathered");
    push(queue, "d", 1);
    assert_eq!(take(queue).unwrap(), "bcd");
    push(queue, "efghi", 1);
    assert_eq!(take(queue), None, "two are in flight");
    answer(queue, "a");
    assert_eq!(take(queue).unwrap(), "efgh");
    answer(queue, "bcd");
    answer(queue, "efgh");
    assert_eq!(take(queue).unwrap(), "i");
}

#[test]
fn a_request_ends_before_a_busy_key_and_at_its_size() {
    let queue = &mut Queue::new(RULE);
    push(queue, "abacd", 1);
    assert_eq!(take(queue).unwrap(), "ab");
    assert_eq!(take(queue), None, "the first `a` is in flight");
    answer(queue, "ab");
    assert_eq!(take(queue).unwrap(), "acd");
    push(queue, "efg", 50);
    assert_eq!(take(queue).unwrap(), "ef");

    let queue = &mut Queue::new(RULE);
    push(queue, "ab", 500);
    assert_eq!(take(queue).unwrap(), "a", "a large put goes alone");
}

#[tokio::test]
async fn each_caller_gets_the_answer_to_its_request() {
    let joiner = Joiner::start(RULE, |puts| async move { Err(format!("{} puts", puts.len())) });
    let put = |key: u8| joiner.clone().put(vec![key], Vec::new());
    let answers = tokio::join!(put(1), put(2), put(1));
    assert_eq!(<[_; 3]>::from(answers).map(Result::unwrap_err), ["2 puts", "2 puts", "1 puts"]);
}

#[tokio::test]
async fn frames_have_three_forms_of_length_and_may_be_split_by_pings() {
    for (length, head) in [
        (125, &[0x81, 0xfd][..]),
        (126, &[0x81, 0xfe, 0, 126]),
        (65_536, &[0x81, 0xff, 0, 0, 0, 0, 0, 1, 0, 0]),
    ] {
        let (text, mut frame) = (vec![b'x'; length], Vec::new());
        rpc::frame(&mut frame, &text);
        assert_eq!(frame, [head, &[0; 4], &text].concat());
        let mut unmasked = [head, &text].concat();
        unmasked[1] &= 0x7f;
        assert_eq!(rpc::message(&mut &unmasked[..]).await.unwrap(), text);
    }
    assert_eq!(rpc::message(&mut &b"\x01\x02ab\x89\x01!\x80\x01c"[..]).await.unwrap(), b"abc");
    assert!(rpc::message(&mut &b"\x81\x05ab"[..]).await.is_err());
}

#[test]
fn values_for_cometbft_differ() {
    assert_eq!([unique(7, 4), unique(71, 4), unique(135, 0)], [&b"7xxx"[..], b"71xx", b"135"]);
}

#[test]
fn a_go_program_names_the_versions_of_its_modules() {
    let program = b"\xff\ndep\ta/b-db\tv0.14.1\th1:x\nmod\ta/b\tv0.40.1\th1:y\n";
    assert_eq!(module_version(program, "a/b").unwrap(), "0.40.1");
    assert_eq!(module_version(program, "a/c"), None);
}

fn row((clients, size): (usize, usize), kind: Kind, rates: &[f64]) -> Row {
    let sample = |&writes_per_second| Sample { writes_per_second, p50: 2.0, p99: 30.0, cpu: 0.25 };
    Row { case: Case { clients, size }, kind, old: false, samples: rates.iter().map(sample).collect() }
}

fn rows() -> [Row; 4] {
    [
        row((1_000, 128), Kind::Etcd, &[8_000.0, 7_000.0, 9_500.0]),
        row((1_000, 128), Kind::Writer, &[20_000.0]),
        Row { old: true, ..row((1_000, 128), Kind::Writer, &[10_000.0]) },
        row((1, 1_024), Kind::Cometbft, &[40.0]),
    ]
}

#[test]
fn the_table_compares_each_row_with_etcd_in_the_same_case() {
    let table = table(&rows(), "writes");
    let expected = [
        "| 1,000 | 128 | etcd | 8,000 (7,000–9,500) | 1.00 | 2.0 | 30.0 | 0.250 |",
        "| | | Quorate, joined | 20,000 (20,000–20,000) | 2.50 | 2.0 | 30.0 | 0.250 |",
        "| | | old Quorate, joined | 10,000 (10,000–10,000) | 1.25 | 2.0 | 30.0 | 0.250 |",
        "| 1 | 1,024 | CometBFT | 40 (40–40) | – | 2.0 | 30.0 | 0.250 |",
    ];
    assert_eq!(table.lines().skip(2).collect::<Vec<_>>(), expected);
    assert_eq!([0.0, 999.4, 999.6, 1_234_567.0].map(thousands), ["0", "999", "1,000", "1,234,567"]);
}

#[test]
fn the_chart_has_a_panel_for_each_size_and_stripes_on_joined_bars() {
    let svg = chart::svg(&rows());
    assert_eq!(svg.matches("Writes a second").count(), 2);
    // Two bars, and their entries in the legend.
    assert_eq!(svg.matches("url(#joined)").count(), 4);
    for text in [">1,000 clients<", ">1 client<", ">old Quorate, joined<", ">8,000<"] {
        assert!(svg.contains(text) && !svg.contains("NaN"), "{text}: {svg}");
    }
}

#[test]
fn only_a_writer_that_slows_one_client_gets_a_verdict() {
    let slowed = |clients, other, rate| {
        let case = (clients, 128);
        let old = Row { old: true, ..row(case, Kind::Writer, &[1.0]) };
        let rows = [row(case, other, &[800.0, 1_000.0, 1_100.0]), row(case, Kind::Writer, &[rate]), old];
        single_client::slowed(&rows).len()
    };
    assert_eq!([721.0, 719.0, f64::NAN].map(|rate| slowed(1, Kind::Quorate, rate)), [0, 1, 1]);
    assert_eq!([slowed(1, Kind::Etcd, 1.0), slowed(256, Kind::Etcd, 1.0)], [0, 0]);
}

fn plan(options: &str) -> Plan {
    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        plan: Plan,
    }
    Line::parse_from(["peers"].into_iter().chain(options.split(' '))).plan
}

#[test]
fn the_old_program_gets_its_rows_and_each_system_one_line_of_guarantees() {
    let systems = plan("--systems writer,quorate --old /").systems("/".as_ref()).unwrap();
    let chosen: Vec<_> = systems.iter().map(|system| (system.kind, system.old)).collect();
    assert_eq!(
        chosen,
        [(Kind::Quorate, false), (Kind::Quorate, true), (Kind::Writer, false), (Kind::Writer, true)]
    );
    let text = guarantees(&systems);
    assert!(text.lines().count() == 3 && text.contains("| Quorate | 1 of 4 nodes"), "{text}");
}

#[test]
fn a_plan_that_cannot_work_fails_before_it_measures() {
    for (options, fix) in [
        ("--systems etcd-txn --etcd ./missing", "install-peers"),
        ("--systems cometbft --cometbft true", "--cometbft"),
        ("--systems writer --only nothing", "--only"),
        ("--systems writer --runs 0", "--runs"),
        ("--systems quorate --check --clients 1", "`writer` to --systems"),
        ("--systems quorate,writer --check --clients 64", "1 to --clients"),
        ("--systems proxy,writer --reads", "--systems etcd,proxy"),
    ] {
        let why = run("/".as_ref(), &plan(options)).err().unwrap();
        assert!(why.contains(fix), "{options}: {why}");
    }
}
