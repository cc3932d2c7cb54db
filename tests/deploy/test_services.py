"""Checks what docs/operate/deploy.md says of the units, under systemd and on the ledger of production.md."""

import json
import re
import shutil

import pytest

from support.machine import BUILT
from support.organisations import mail
from support.pages import follow
from support.tools import DEPLOY, Failed, block, until

pytestmark = pytest.mark.containers

PUT = '{"operations": [{"op": "put", "key": "alice/a", "value": "b"}]}'
# The disk appears once /run/plugged exists, and the boot goes on without it.
LATE_DISK = """
systemctl stop quorate@$ORG
mv $NODE/data /disk && mkdir $NODE/data
echo "/disk $NODE/data none bind,nofail,x-systemd.requires=plug.service" >> /etc/fstab
cat > /etc/systemd/system/plug.service << END
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'until [ -e /run/plugged ]; do sleep 0.1; done'
END
sync
"""
# Accepts only the password over TLS.
POSTGRES = """
quorate tls new --host db.example.com --out tls
mkdir /pg && tar -xf /postgres.tar -C /pg && mv tls /pg/tls && mkdir /pg/data
echo secret > /pg/tls/password && chown -R 999 /pg/tls /pg/data
pg="chroot --userspec=999:999 /pg /usr/lib/postgresql/17/bin"
mount --rbind /dev /pg/dev
$pg/initdb -D /data -U quorate --pwfile /tls/password --encoding UTF8 --no-sync
echo 'create database shop' | $pg/postgres --single -D /data postgres
printf '%s\\n' 'local all all trust' 'hostssl all all all scram-sha-256' > /pg/data/pg_hba.conf
systemd-run $pg/postgres -D /data -k /tmp -h '*' -l --ssl_cert_file=/tls/tls.pem --ssl_key_file=/tls/tls-key.pem
"""
PSQL = "chroot /pg /usr/lib/postgresql/17/bin/psql -h /tmp -U quorate -At -d shop -c"


def application(consortium, name, *shared):
    """The terminal of root on another machine of alice's, with the files of her client."""
    terminal = consortium.internet.server(name, *shared).terminal()
    for file in ["genesis.toml", "trust.pem", "client.pem"]:
        mail(consortium.members[0].desk, file, terminal)
    terminal("chmod 600 client.pem")
    return terminal


def add_settings(terminal, unit, text):
    terminal(f"cat >> /etc/{unit}/shop.env && systemctl restart {unit}@shop", typed=block(text, "deploy"))


def test_the_proxy_serves_http_and_etcd(consortium):
    alice, bob, carol, _ = consortium.members
    # HTTP alone needs no coord.
    web = application(consortium, "web")
    follow(web, block("--now quorate-proxy@shop", "deploy"))
    add_settings(web, "quorate-proxy", "PROXY_OPTIONS=")

    def post(route, body):
        return web(f"curl -sSf --json @- http://127.0.0.1:7300/verified/v1/{route}", typed=body)

    until("the proxy is healthy", lambda: web("curl -sSf http://127.0.0.1:7300/health"))
    signed = post("sign", PUT)
    assert json.loads(until("it submits", lambda: post("submit", signed)))["outcome"] == "committed"
    assert bob.desk("quorate -q kv get alice/a").strip() == "b"

    metrics = web("curl -sSf http://127.0.0.1:7300/metrics")
    served = set(re.findall(r"^quorate_\w+", metrics, re.MULTILINE))
    assert "quorate_proxy_healthy" in served
    rules = (DEPLOY / "prometheus/alerts.yml").read_text() + (DEPLOY / "grafana/quorate.json").read_text()
    assert not served & set(re.findall(r"quorate_\w+", rules)), "nothing takes the proxy for a node"
    web("systemctl stop quorate-proxy@shop")
    assert web("systemctl show quorate-proxy@shop --property=Result,ExecMainStatus").split() == [
        "Result=success",
        "ExecMainStatus=0",
    ]

    for change in ["app add coord", "role allow alice write '*' --app coord"]:
        consortium.decide(alice.desk(f"quorate {change} --key operator.pem"), alice, bob, carol)
    shop = application(consortium, "shop", f"{shutil.which('etcdctl')}:/usr/local/bin/etcdctl")
    follow(shop, block("--now quorate-proxy@shop", "deploy"))
    until("the proxy takes a write", lambda: shop("etcdctl put greeting hello"))
    shop("systemctl restart quorate-proxy@shop")
    assert until("it is back", lambda: shop("etcdctl get greeting --print-value-only")).strip() == "hello"


def test_the_sql_copy_follows_in_sqlite_and_in_postgresql(consortium):
    bob = consortium.members[1]
    shop = application(consortium, "shop")
    follow(shop, block("--now quorate-sql@shop", "deploy"))
    until("the follower is ready", lambda: shop("curl -sSf http://127.0.0.1:9238/readyz"))
    bob.desk("quorate kv put bob/hello in-sqlite")
    # `sql query` would update the copy by itself.
    until("it has copied the write", lambda: shop("grep -l in-sqlite /var/lib/quorate-sql/shop/copy.sqlite*"))
    with pytest.raises(Failed, match="Permission denied"):
        shop("runuser -u nobody -- cat /etc/quorate-sql/shop.env")

    db = consortium.internet.machine("db", f"{BUILT}/postgres.tar:/postgres.tar").terminal()
    db(POSTGRES)
    until("PostgreSQL runs", lambda: db(f"{PSQL} 'select 1'"))
    mail(db, "ca.pem", shop)
    shop("install -o quorate-sql ca.pem /var/lib/quorate-sql/shop && ip address add 10.0.0.5 dev lo")
    add_settings(shop, "quorate-sql", "QUORATE_DB=")
    until("the follower is ready again", lambda: shop("curl -sSf http://10.0.0.5:9238/readyz"))
    bob.desk("quorate kv put bob/hello in-postgres")
    until("it has copied the write", lambda: "in-postgres" in db(f"{PSQL} 'select value from state'"))


def test_a_node_waits_for_its_disk_and_the_journal_knows_the_warnings(consortium):
    alice, _, carol, _ = consortium.members
    carol.server(LATE_DISK)
    carol.machine.power_off()
    carol.machine.boot()
    # The node would start along with this target.
    carol.server("systemctl start network-online.target")
    assert re.search(r"quorate@carol.service +start +waiting", carol.server("systemctl list-jobs"))

    def levels(options=""):
        lines = alice.server(f"journalctl -u quorate@alice --output=cat {options}").splitlines()
        return [json.loads(line)["level"].lower() for line in lines if line.startswith("{")]

    until("alice warns of carol's absence", lambda: "warn" in levels())
    carol.server("touch /run/plugged")
    until("carol votes", lambda: "4 of 4 replicas vote" in alice.desk("quorate status"))
    assert carol.server("systemctl show quorate@carol --property=NRestarts").strip() == "NRestarts=0"

    alice.server("systemctl stop quorate@alice && journalctl --sync")
    assert "info" in levels()
    assert levels("--priority=warning") == [level for level in levels() if level in ("warn", "error")]
