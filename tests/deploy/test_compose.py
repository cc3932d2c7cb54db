"""Runs the blocks of docs/operate/compose.md under Docker."""

import json
import re
import shlex

import pytest

from support.pages import follow
from support.tools import DEPLOY, MEMBERS, ROOT, Failed, block, blocks, until

pytestmark = pytest.mark.containers
PUT = "docker compose run --rm client --timeout 2m kv put hello"
GET = "docker compose run --rm client --timeout 2m kv get hello 2> /dev/null"
# A text that only this block has.
BLOCKS = {
    "start": "cd deploy/compose",
    "write": "$ docker compose run --rm client kv put",
    "on the host": "mkdir ~/ledger",
    "sql": "exec postgres psql -c",
    "recover": "docker volume rm",
    "restore": "backup restore",
    "save": "> ledger.tar",
    "reopen": "reopen.sh alice",
    "reopen from the file": "< ledger.tar",
    "new copy": "rename to",
}


@pytest.fixture
def empty(checkout):
    checkout("cd deploy/compose && docker compose build")
    return checkout


@pytest.fixture
def sh(checkout):
    do(checkout, "start")
    do(checkout, "write")
    return checkout


def do(sh, name):
    return follow(sh, block(BLOCKS[name], "compose"))


def tools(sh, script):
    return sh(f"docker compose run --rm -T tools sh -ec {shlex.quote(script)}")


def inspect(sh, service):
    return json.loads(sh(f"docker inspect quorate-{service}-1 | cat"))[0]


def exit_code(sh, service):
    """Waits until the service has failed. Docker starts it again each time."""

    def ended():
        state = inspect(sh, service)["State"]
        return state["Status"] == "restarting" and state["ExitCode"]

    return until(f"{service} has failed", ended)


def check_health(sh, service):
    kind, *command = inspect(sh, service)["Config"]["Healthcheck"]["Test"]
    assert kind == "CMD", "the image has no shell"
    return sh(f"docker compose exec {service} {shlex.join(command)}")


def curl(sh, *arguments):
    return sh(f"curl --noproxy '*' -sSf --get {shlex.join(arguments)}")


def prometheus(sh, path, *options):
    return json.loads(curl(sh, f"http://127.0.0.1:9090/api/v1/{path}", *options))["data"]


def query(sh, expression):
    return prometheus(sh, "query", "--data-urlencode", f"query={expression}")["result"]


def firing(sh):
    """The summaries of the alerts, except those that a busy or full test machine causes."""
    alerts = [alert for alert in prometheus(sh, "alerts")["alerts"] if alert["state"] == "firing"]
    found = {alert["labels"]["alertname"]: alert["annotations"]["summary"] for alert in alerts}
    return {name: found[name] for name in found.keys() - {"DiskFull", "SyncSlow", "ViewChangesFrequent"}}


def test_each_block_has_a_name():
    assert [block(text, "compose") for text in BLOCKS.values()] == [code for _, code in blocks("compose")]


def test_the_ledger_outlasts_its_containers_and_serves_the_host(sh):
    sh("docker compose run --rm client role allow shop write shop --key operator.pem")
    assert tools(sh, "ls client/state/quorate"), "the client keeps its sessions"
    sh("docker compose stop")
    assert [inspect(sh, name)["State"]["ExitCode"] for name in [*MEMBERS, "backup"]] == [0] * 5

    sh("docker compose down && docker compose up --detach alice")
    until("alice runs", lambda: curl(sh, "http://127.0.0.1:7238/livez"))
    with pytest.raises(Failed, match="exit code 7"):
        check_health(sh, "alice")
    sh("docker compose up --build --wait")

    do(sh, "on the host")
    assert "committed" in sh("quorate --timeout 2m kv put hello host")
    until("the host sees all vote", lambda: sh("quorate status"))


def test_a_lost_volume_raises_alerts_until_it_is_recovered(sh):
    until("all are scraped", lambda: len(query(sh, "up == 1")) == 4)
    sh("docker compose rm --stop --force dave setup && docker volume rm quorate_dave-data && docker compose up -d")
    assert exit_code(sh, "dave") == 9
    assert "Q0801" in sh("docker compose logs dave")
    sh(f"{PUT} again")
    until("three alerts fire", lambda: firing(sh).keys() == {"NodeDown", "MemberSilent", "NoFaultTolerated"})
    assert firing(sh)["MemberSilent"] == "compose: no replica is connected to dave"

    do(sh, "recover")
    sh("docker compose up --wait")
    until("the alerts end", lambda: not firing(sh))
    sh("docker compose stop bob")
    assert "committed" in sh(f"{PUT} world")


def test_each_query_of_the_dashboard_returns_data(sh):
    until("all are scraped", lambda: len(query(sh, "rate(quorate_tx_total[5m])")) >= 4)
    dashboard = json.loads((DEPLOY / "grafana/quorate.json").read_text())
    values = {"__rate_interval": "5m"}

    def ask(expression):
        return query(sh, re.sub(r"\$(\w+)", lambda name: values[name[1]], expression))

    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]["query"]).groups()
            values[variable["name"]] = "|".join({one["metric"][label] for one in ask(selector)})
    for panel in dashboard["panels"]:
        for target in panel["targets"]:
            found = until(f"{panel['title']} has data", lambda target=target: ask(target["expr"]))
            assert set(re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))) <= found[0]["metric"].keys()

    sh(f"docker compose stop {' '.join(MEMBERS)}")
    stats = [panel["targets"][0]["expr"] for panel in dashboard["panels"] if panel["type"] == "stat"]
    until("the top row has no data", lambda: not any(map(ask, stats)))


def test_an_interrupted_setup_is_not_taken_for_a_ledger(empty):
    tools(empty, "mkdir carol/quorate.toml")
    with pytest.raises(Failed, match=r"quorate\.toml"):
        empty("docker compose run --rm setup")
    tools(empty, "rmdir carol/quorate.toml")
    with pytest.raises(Failed, match="was interrupted"):
        empty("docker compose run --rm setup")


def test_no_empty_ledger_starts_beside_a_backup(empty):
    empty("mkdir ~/backups && touch ~/backups/last-run && echo BACKUP_FOLDER=$HOME/backups > .env")
    with pytest.raises(Failed, match="setup"):
        empty("docker compose up --wait")
    assert "no member is left" in empty("docker compose logs setup")
    assert not empty("docker compose ps --quiet alice")


def test_the_ledger_survives_the_loss_of_one_two_and_all_members(sh):
    sh("echo BACKUP_SECONDS=5 > .env && docker compose up --wait backup")
    height = re.search(r"block (\d+)", sh(f"{PUT} world"))[1]
    until("a later run adds the block", lambda: f"up to block {height};" in sh("docker compose logs backup"))
    sh("rm .env")
    assert "dave votes" in do(sh, "restore")
    do(sh, "save")
    assert "client/operator.pem" in sh("tar -tf ledger.tar")
    # A replay needs the temporary folder, however young the ledger is.
    sh("docker compose exec alice quorate verify /data --replay")
    with pytest.raises(Failed, match="alice still runs"):
        tools(sh, "sh /reopen.sh backups/latest --accept-loss --yes")

    sh(f"{PUT} later && docker compose stop")
    tools(sh, "find carol/data dave/data -mindepth 1 -delete")
    with pytest.raises(Failed, match="exit code 2"):
        tools(sh, "sh /reopen.sh alice --no-such-option")
    with pytest.raises(Failed, match=r"(?s)exit code 1.*nothing is lost.*Type yes or no.*the answer was not yes"):
        sh("docker compose run --rm tools sh /reopen.sh alice bob backups/latest", typed="no\n")
    read_only = 'services: {tools: {volumes: ["carol-data:/volumes/carol/data:ro"]}}'
    sh(f"echo '{read_only}' > compose.override.yaml")
    with pytest.raises(Failed, match=r"(?s)nothing is lost.*Read-only"):
        do(sh, "reopen")
    sh("rm compose.override.yaml")
    with pytest.raises(Failed, match="a reopening was interrupted"):
        sh("docker compose run --rm setup")
    tools(sh, "touch alice/data/a-later-vote")
    do(sh, "reopen")
    assert sh(GET).strip() == "later"
    tools(sh, "ls alice/data/a-later-vote archives/1/alice/data/SEALED carol/OPENING")
    assert not tools(sh, "find archives/1/new -name data")

    sh("docker compose --profile '*' down --volumes && docker image rm quorate-compose quorate-compose-shell")
    said = do(sh, "reopen from the file")
    assert "may be lost" in said
    assert re.findall(r"^next: (.*?):", said, re.MULTILINE) == ["give clients on the host the new genesis"]
    assert sh(GET).strip() == "world"
    assert "committed" in sh(f"{PUT} world")


def test_the_sql_copy_follows_the_ledger_and_begins_anew_after_a_reopening(empty):
    sh = empty

    def psql(sql, *options):
        return sh(f"docker compose exec postgres psql -At {shlex.join([*options, '-c', sql])}").strip()

    def copied(value):
        sh(f"{PUT} {value}")
        until(f"the follower has copied {value}", lambda: psql("select value from state where key = 'hello'") == value)

    # What an interrupted first start leaves.
    sh("docker compose run --rm --entrypoint sh postgres -ec 'mkdir $PGDATA.draft; touch $PGDATA.draft/PG_VERSION'")
    assert len(re.findall(r"hello\W+world", do(sh, "sql").split("committed")[-1])) == 2
    assert not tools(sh, "find client -name '*.sqlite'"), "the client asks PostgreSQL"
    assert psql("select current_user, current_setting('is_superuser')") == "quorate|off"
    assert psql("show listen_addresses") == ""
    with pytest.raises(Failed, match="Peer authentication failed"):
        sh("docker compose run --rm client sql query --db postgres://postgres@/quorate 'select 1'")

    sh("docker compose kill postgres")
    with pytest.raises(Failed, match="not available"):
        check_health(sh, "sql")
    sh("docker compose start postgres")
    copied("later")

    address = f"http://{inspect(sh, 'sql')['NetworkSettings']['Networks']['quorate_default']['IPAddress']}:9238"
    until("the follower is ready", lambda: curl(sh, f"{address}/readyz"))
    metrics = curl(sh, f"{address}/metrics")
    served = set(re.findall(r"^quorate_sql_\w+", metrics, re.MULTILINE))

    def named(path):
        return set(re.findall(r"quorate_sql_\w+", path.read_text()))

    assert named(ROOT / "docs/operate/monitoring.md") == served
    assert set() < named(DEPLOY / "prometheus/alerts.yml") <= served

    do(sh, "reopen")
    assert exit_code(sh, "sql") == 8
    with pytest.raises(Failed, match="no copy of this ledger"):
        sh("docker compose run --rm client sql query 'select height from head'")
    do(sh, "new copy")
    copied("reopened")
    assert psql("select value from state where key = 'hello'", "-d", "before_1") == "later"
