"""promtool checks when each alert fires, and that all others stay silent.

Two ledgers have the same name. One has the fault, which the healthy one must neither hide nor share.
"""

from pathlib import Path

import pytest
import yaml

from support.tools import DEPLOY, run

RULES = DEPLOY / "prometheus/alerts.yml"
ALERTS = [rule["alert"] for rule in yaml.safe_load(RULES.read_text())["groups"][0]["rules"]]
# Seconds between two samples. "5+2" below is a series that begins at 5, and grows by 2 with each.
STEP = 15
SYNCS = 'storage_fsync_duration_seconds_bucket{file="wal",le="%s"}'
CHANGES = 'consensus_view_changes_total{reason="%s"}'
# Close to the thresholds, but on their good side.
HEALTHY = {
    "api_certificate_left_seconds": "2592000+0",
    "blocks_total": "0+1",
    "clock_seconds": f"0+{STEP}",
    "consensus_bad_service": "0+0",
    "consensus_connected_members": "4+0",
    'consensus_evidence_total{peer="bob"}': "1+0",
    "consensus_members": "4+0",
    "consensus_quorum_size": "3+0",
    "consensus_sequence_certified": "0+1",
    "consensus_sequence_executed": "1+1",
    "consensus_sequence_two_results": "0+0",
    'consensus_state{state="halted"}': "0+0",
    'consensus_state{state="learner"}': "0+0",
    'consensus_state{state="normal"}': "1+0",
    "consensus_voting_members": "4+0",
    'consensus_slow_primary{primary="bob"}': "0+0",
    "consensus_view": "0+2",
    CHANGES % "term": "0+1",
    CHANGES % "skipped": "0+1",
    CHANGES % "suspicion": "0 1 2+0",
    CHANGES % "timeout": "0 0 0 1 2+0",
    "history_damaged_files": "0+0",
    "mempool_txs": "1+0",
    'peer_connected{peer="bob"}': "1+0",
    'peer_rivals{peer="bob"}': "0+0",
    "storage_alarm": "0+0",
    "signer_away": "0+0",
    "storage_free_bytes": "46000-1",
    "storage_left_seconds": "2419200+0",
    SYNCS % "0.025": "0+995",
    SYNCS % "0.1": "0+1000",
    SYNCS % "+Inf": "0+1000",
    "unreplicated_blocks": "0+0",
}
ONE, ALL = ["a1"], ["a1", "a2", "a3"]
# These replicas answer only the first scrape.
DOWN = None

# For each alert: the second at which it begins to fire, the faulty replicas, and their metrics.
FAULTS = {
    "NoMetrics": (45, ALL, DOWN),
    "NodeDown": (75, ONE, DOWN),
    "NoQuorum": (15, ALL, {"consensus_voting_members": "2+0"}),
    "NoCommits": (30, ALL, {"blocks_total": "5+0"}),
    "BadService": (135, ALL, {"consensus_bad_service": "0 1 0 1 0 1 0 1+0"}),
    "TwoResults": (15, ONE, {"consensus_sequence_two_results": "0 7+0"}),
    "NoCertificates": (75, ALL, {"consensus_sequence_certified": "0+0"}),
    "NoFaultTolerated": (60, ALL, {"consensus_voting_members": "3+0"}),
    "Unreplicated": (60, ONE, {"unreplicated_blocks": "1+0"}),
    "MemberSilent": (60, ALL, {'peer_connected{peer="bob"}': "0+0"}),
    "KeysUsedTwice": (15, ONE, {'peer_rivals{peer="bob"}': "0 1+0"}),
    "EvidenceFound": (15, ONE, {'consensus_evidence_total{peer="bob"}': "0 1+0"}),
    "Halted": (15, ONE, {'consensus_state{state="halted"}': "0 1+0"}),
    "Learner": (60, ONE, {'consensus_state{state="learner"}': "1+0"}),
    "ViewChangesFrequent": (75, ALL, {CHANGES % "timeout": "0 0 0 1+1"}),
    "SlowPrimary": (15, ONE, {'consensus_slow_primary{primary="bob"}': "0 1+0"}),
    "ClockWrong": (300, ONE, {"clock_seconds": f"-0.6+{STEP}"}),
    "DiskFull": (60, ONE, {"storage_alarm": "1+0"}),
    "SignerAway": (60, ONE, {"signer_away": "1+0"}),
    "BlocksDamaged": (900, ONE, {"history_damaged_files": "1+0"}),
    "HistoryGap": (900, ONE, {"history_missing_blocks": "1+0"}),
    "DiskFillsUp": (3615, ONE, {"storage_free_bytes": "40000-1"}),
    "DiskTooSmall": (3615, ONE, {"storage_left_seconds": f"2419200-{STEP}"}),
    "CertificateExpires": (15, ONE, {"api_certificate_left_seconds": f"2592000-{STEP}"}),
    "SyncSlow": (315, ONE, {SYNCS % "0.025": "0+980"}),
}

IDLE = ["blocks_total", "mempool_txs", "consensus_sequence_certified", "consensus_sequence_executed"]
SIZES = ["consensus_members", "consensus_quorum_size", "consensus_voting_members"]
HARMLESS = {
    "an idle ledger": (ALL, dict.fromkeys(IDLE, "0+0")),
    "a ledger of one": (ALL, dict.fromkeys(SIZES, "1+0")),
    "one replica without peers": (ONE, {"consensus_voting_members": "1+0", 'peer_connected{peer="bob"}': "0+0"}),
    "one bad primary": (ALL, {"consensus_bad_service": "0 1 0+0"}),
    "one replica with bad service": (ONE, {"consensus_bad_service": "1+0"}),
    "one replica that takes rotations for faults": (ONE, {CHANGES % "suspicion": "0+1"}),
    "a small error of a clock": (ONE, {"clock_seconds": f"0.4+{STEP}"}),
    "clocks that differ only from the other ledger's": (ALL, {"clock_seconds": f"70+{STEP}"}),
}


def series(seconds, faulty, changes):
    samples = f"x{seconds // STEP}"
    for replica in [*ALL, "b1", "b2", "b3", "b4"]:
        target = f'job="quorate",instance="{replica}"'
        is_down = replica in faulty and changes is DOWN
        yield {"series": f"up{{{target}}}", "values": ("1 0+0" if is_down else "1+0") + samples}
        metrics = HEALTHY | {f'ledger_info{{ledger="trade",id="{replica[0]}"}}': "1+0"}
        if replica in faulty and not is_down:
            metrics |= changes
        for metric, values in metrics.items():
            name, _, labels = metric.rstrip("}").partition("{")
            values = f"{values.split()[-1]}x0 stale" if is_down else values + samples
            yield {"series": f"quorate_{name}{{{target},{labels}}}", "values": values}


def check(inputs, firing):
    """`firing` says for some seconds which alerts fire. Each must do so exactly once."""
    moments = [
        {
            "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
            "eval_time": f"{second}s",
            "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts],
        }
        for second, alerts in firing.items()
    ]
    test = {"interval": f"{STEP}s", "input_series": list(inputs), "promql_expr_test": moments}
    file = {"rule_files": [str(RULES)], "evaluation_interval": f"{STEP}s", "tests": [test]}
    Path("test.yml").write_text(yaml.safe_dump(file))
    run("promtool", "test", "rules", "test.yml")


def test_promtool_accepts_the_configuration_and_its_rules():
    assert f"{len(ALERTS)} rules found" in run("promtool", "check", "config", DEPLOY / "prometheus/prometheus.yml")


@pytest.mark.parametrize("alert", [alert for alert in ALERTS if alert != "SqlCopyStale"])
def test_an_alert_fires_on_time_and_alone(alert):
    second, faulty, changes = FAULTS[alert]
    check(series(second, faulty, changes), {second - STEP: [], second: [alert]})


@pytest.mark.parametrize(("old", "metric"), [(ONE, "voting"), (ALL, "connected")], ids=["one", "all"])
def test_links_count_only_while_no_replica_counts_the_voters(old, metric):
    def is_missing(one):
        return "voting_members" in one["series"] and any(f'"{replica}"' in one["series"] for replica in old)

    inputs = series(15, ALL, {f"consensus_{metric}_members": "2+0"})
    check([one for one in inputs if not is_missing(one)], {15: ["NoQuorum"]})


@pytest.mark.parametrize(("old", "alerts"), [(ALL[:2], []), (ALL, ["ViewChangesFrequent"])], ids=["two", "all"])
def test_replicas_without_terms_count_their_views_only_while_there_are_no_others(old, alerts):
    def is_missing(one):
        return 'reason="term"' in one["series"] and any(f'"{replica}"' in one["series"] for replica in old)

    inputs = series(75, old, {CHANGES % "suspicion": "0+1"})
    check([one for one in inputs if not is_missing(one)], {75: alerts})


@pytest.mark.parametrize("case", HARMLESS)
def test_no_alert_fires_for(case):
    check(series(360, *HARMLESS[case]), {360: []})


def test_a_replica_that_never_answered_is_missed():
    never = {"series": 'up{job="quorate",instance="a1"}', "values": "0+0x4"}
    foreign = {"series": 'up{job="other",instance="web"}', "values": "0+0x4"}
    check([never, foreign], {15: [], 60: ["NoMetrics", "NodeDown"]})


def followers(job, *readiness):
    """Each of `readiness` has the values of one follower. DOWN is one that has never answered."""
    for number, values in enumerate(readiness):
        target = f'{{job="{job}",instance="f{number}"}}'
        yield {"series": f"up{target}", "values": "0x40" if values is DOWN else "1x40"}
        if values is not DOWN:
            yield {"series": f"quorate_sql_ready{target}", "values": values}


@pytest.mark.parametrize(
    ("job", "readiness", "second"),
    [
        pytest.param("any", ["1 0x39"], 315, id="behind"),
        pytest.param("quorate-sql", ["1 stale"], 315, id="exited"),
        pytest.param("quorate-sql", ["1 0x39", "0x40"], 315, id="behind, with a standby"),
        pytest.param("quorate-sql-shop", [DOWN], 300, id="never started"),
    ],
)
def test_a_stale_copy_fires_on_time_beside_a_current_one(job, readiness, second):
    inputs = [*series(second, [], {}), *followers(job, *readiness), *followers("quorate-sql-other", "1x40")]
    check(inputs, {second - STEP: [], second: ["SqlCopyStale"]})


@pytest.mark.parametrize("other", ["0x40", DOWN], ids=["standby", "down"])
def test_one_ready_follower_is_enough_for_a_copy(other):
    check([*series(360, [], {}), *followers("quorate-sql", "1x40", other)], {360: []})
