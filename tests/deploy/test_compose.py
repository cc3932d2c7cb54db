"""Does what docs/operate/compose.md describes."""

import json
import re
import shutil
import signal
from urllib.parse import urlencode

import pytest

from support.compose import Compose
from support.tools import DEPLOY, MEMBERS, ROOT, Failed, block, http, run, until

pytestmark = pytest.mark.containers
PUT = "--timeout 2m kv put hello world"
GET = "--timeout 2m kv get hello"


@pytest.fixture
def compose(network):
    compose = Compose(network)
    compose.up(*MEMBERS, "prometheus")
    compose.wait(*MEMBERS)
    print(compose.run("client", PUT))
    return compose


def prometheus(path, parameters=()):
    return json.loads(http(f"http://127.0.0.1:9090/api/v1/{path}?{urlencode(parameters)}"))["data"]


def query(expression):
    return prometheus("query", {"query": expression})["result"]


def firing():
    """The summaries of the alerts, except those that a busy or full test machine causes."""
    alerts = [alert for alert in prometheus("alerts")["alerts"] if alert["state"] == "firing"]
    found = {alert["labels"]["alertname"]: alert["annotations"]["summary"] for alert in alerts}
    return {name: found[name] for name in found.keys() - {"DiskFull", "SyncSlow", "ViewChangesFrequent"}}


def test_the_ledger_outlasts_its_containers_and_serves_the_host(compose):
    until("the rules are raised", lambda: compose.run("client", "rules raise --key operator.pem"))
    assert any(compose.volume("client").glob("state/quorate/*")), "the client keeps its sessions"
    assert [compose.running[name].stop() for name in MEMBERS] == [0] * 4

    compose.up("alice")
    until("alice runs", lambda: http("http://127.0.0.1:7238/livez"))
    with pytest.raises(Failed, match="exit code 7"):
        compose.check_health("alice")
    compose.up(*MEMBERS[1:])
    compose.wait(*MEMBERS)

    for file in ["genesis.toml", "client.pem"]:
        shutil.copy(compose.volume("alice-keys") / file, ".")
    endpoints = ",".join(f"127.0.0.1:{port}" for port in range(7238, 7242))
    on_host = ["quorate", "--genesis=genesis.toml", "--key=client.pem", f"--endpoints={endpoints}"]
    assert run(*on_host, *GET.split()).strip() == "world"
    assert "committed" in run(*on_host, *PUT.split())
    until("the host sees all vote", lambda: run(*on_host, "status"))


def test_a_lost_volume_raises_alerts_until_it_is_recovered(compose):
    until("all are scraped", lambda: len(query("up == 1")) == 4)
    compose.running["dave"].stop()
    shutil.rmtree(compose.volume("dave-data"))
    compose.up("dave")
    with pytest.raises(Failed, match="Q0801"):
        compose.running["dave"].output()
    compose.run("client", PUT)
    until("three alerts fire", lambda: firing().keys() == {"NodeDown", "MemberSilent", "NoFaultTolerated"})
    assert firing()["MemberSilent"] == "compose: no replica is connected to dave"

    compose.run("dave", "node recover")
    compose.up("dave")
    print(compose.running["dave"].exec(["quorate", "node", "recover", "--wait"]))
    compose.wait(*MEMBERS)
    until("the alerts end", lambda: not firing())
    compose.running["bob"].stop()
    assert "committed" in compose.run("client", PUT)


def test_each_query_of_the_dashboard_returns_data(compose):
    until("all are scraped", lambda: len(query("rate(quorate_tx_total[5m])")) >= 4)
    dashboard = json.loads((DEPLOY / "grafana/quorate.json").read_text())
    values = {"__rate_interval": "5m"}

    def ask(expression):
        return query(re.sub(r"\$(\w+)", lambda name: values[name[1]], expression))

    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]["query"]).groups()
            values[variable["name"]] = "|".join({one["metric"][label] for one in ask(selector)})
    for panel in dashboard["panels"]:
        for target in panel["targets"]:
            found = until(f"{panel['title']} has data", lambda target=target: ask(target["expr"]))
            assert set(re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))) <= found[0]["metric"].keys()

    compose.follow("docker compose stop")
    stats = [panel["targets"][0]["expr"] for panel in dashboard["panels"] if panel["type"] == "stat"]
    until("the top row has no data", lambda: not any(map(ask, stats)))


def test_an_interrupted_setup_is_not_taken_for_a_ledger(network):
    compose = Compose(network)
    obstacle = compose.volume("carol-keys") / "quorate.toml"
    obstacle.mkdir()
    with pytest.raises(Failed, match=r"quorate\.toml"):
        compose.run("setup")
    obstacle.rmdir()
    with pytest.raises(Failed, match="was interrupted"):
        compose.run("setup")


def test_the_ledger_survives_the_loss_of_one_two_and_all_members(compose):
    def follow(text):
        return compose.follow(block(text, "compose"))

    compose.services["backup"]["environment"]["BACKUP_SECONDS"] = "5"
    compose.up("backup")
    compose.wait("backup")
    compose.run("client", PUT)
    until("a later run adds the block", lambda: "up to block 2;" in compose.running["backup"].log.read_text())
    compose.services["backup"]["environment"]["BACKUP_SECONDS"] = "3600"
    assert "dave votes" in follow("backup restore")
    follow("> ledger.tar")
    # A replay needs the temporary folder, however young the ledger is.
    compose.running["alice"].exec(["quorate", "verify", "/data", "--replay"])
    with pytest.raises(Failed, match="alice still runs"):
        compose.run("tools", "sh /reopen.sh backups/latest --accept-loss --yes")

    compose.run("client", PUT.replace("world", "later"))
    compose.follow("docker compose stop")
    for name in ["carol", "dave"]:
        shutil.rmtree(compose.volume(f"{name}-data"))
    [carol] = [mount for mount in compose.services["tools"]["volumes"] if mount["source"] == "carol-data"]
    carol["read_only"] = True
    with pytest.raises(Failed, match=r"(?s)nothing is lost.*Read-only"):
        follow("reopen.sh alice")
    with pytest.raises(Failed, match="a reopening was interrupted"):
        compose.run("setup")
    carol["read_only"] = False
    (vote := compose.volume("alice-data") / "a-later-vote").touch()
    follow("reopen.sh alice")
    assert vote.exists()
    assert compose.run("client", GET).strip() == "later"
    assert (compose.volume("archives") / "1/alice/data/SEALED").exists()
    assert not any(compose.volume("archives").glob("1/new/*/data"))
    assert (compose.volume("carol-keys") / "OPENING").exists()

    compose.follow("docker compose stop")
    shutil.rmtree(compose.volume("client").parent)
    assert "may be lost" in follow("< ledger.tar")
    assert compose.run("client", GET).strip() == "world"
    assert "committed" in compose.run("client", PUT)


def test_no_empty_ledger_starts_beside_a_backup(network):
    compose = Compose(network)
    (compose.volume("backups") / "last-run").touch()
    with pytest.raises(Failed, match="no member is left"):
        compose.run("setup")


def test_the_sql_copy_follows_the_ledger_and_begins_anew_after_a_reopening(network):
    compose = Compose(network)

    def follow(text):
        return compose.follow(block(text, "compose"))

    def psql(sql, *options):
        return compose.running["postgres"].exec(["psql", "-At", *options, "-c", sql]).strip()

    def copied(value):
        compose.run("client", PUT.replace("world", value))
        # A health check would update the copy by itself, but psql does not.
        until(f"the follower has copied {value}", lambda: psql("select value from state where key = 'hello'") == value)

    # What an interrupted first start leaves.
    (draft := compose.volume("postgres") / "server.draft").mkdir()
    (draft / "PG_VERSION").touch()
    shutil.chown(draft, 999)
    assert len(re.findall(r"hello\W+world", follow("exec postgres psql -c"))) == 2
    assert not any(compose.volume("client").rglob("*.sqlite")), "the client asks PostgreSQL"
    assert psql("select current_user, current_setting('is_superuser')") == "quorate|off"
    assert psql("show listen_addresses") == ""
    with pytest.raises(Failed, match="Peer authentication failed"):
        compose.run("client", "sql query --db postgres://postgres@/quorate 'select 1'")

    compose.running["postgres"].stop(signal.SIGKILL)
    with pytest.raises(Failed, match="not available"):
        compose.check_health("sql")
    compose.up("postgres")
    copied("later")

    address = f"http://{network.names['sql']}:9238"
    until("the follower is ready", lambda: http(f"{address}/readyz"))
    served = set(re.findall(r"^quorate_sql_\w+", http(f"{address}/metrics"), re.MULTILINE))

    def named(path):
        return set(re.findall(r"quorate_sql_\w+", path.read_text()))

    assert named(ROOT / "docs/operate/monitoring.md") == served
    assert set() < named(DEPLOY / "prometheus/alerts.yml") <= served

    follow("reopen.sh alice")
    with pytest.raises(Failed, match="exit code 8"):
        compose.running["sql"].output()
    with pytest.raises(Failed, match="no copy of this ledger"):
        compose.check_health("sql")
    follow("rename to")
    copied("reopened")
    assert psql("select value from state where key = 'hello'", "-d", "before_1") == "later"
