"""Runs `quorate proxy --http` as the systemd unit and docs/operate/secure-proxy.md do, on a ledger without coord."""

import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from support.tools import DEPLOY, Failed, block, http, run, until

pytestmark = pytest.mark.containers

SETUP = """
quorate key new --out client.pem > client.pub
quorate key new --role replica --out alice
quorate genesis new --name one --allow-crash-only --https --client app=client.pub \\
  --member alice/member.toml@127.0.0.1:7238
quorate tls new --host 127.0.0.1 --ca ledger --out alice
printf '[api]\\ntls-cert = "tls.pem"\\ntls-key = "tls-key.pem"' > alice/quorate.toml
quorate node init --dir alice
"""
PUT = '{"operations": [{"op": "put", "key": "a", "value": "b"}]}'


def start(network, command, **options):
    process = network.cleanup.enter_context(subprocess.Popen(shlex.split(command), **options))
    network.cleanup.callback(process.kill)
    return process


@pytest.fixture(autouse=True)
def node(network):
    run("sh", "-ec", SETUP)
    start(network, "quorate node run --dir alice")
    until("the node is ready", lambda: http("https://127.0.0.1:7238/readyz"))


def test_the_unit_serves_http_alone(network, tmp_path):
    unit = (DEPLOY / "systemd/quorate-proxy@.service").read_text() + block("PROXY_OPTIONS", "deploy")
    unit = unit.replace("%S", str(tmp_path)).replace("%i", "shop")
    unit = unit.replace("/etc/quorate/trust.pem", str(tmp_path / "ledger/ca.pem"))
    settings = dict(re.findall(r"^(\w+)=(.*)", unit, re.MULTILINE))
    variables = dict(re.findall(r'^Environment="?(\w+)=([^"\n]*)', unit, re.MULTILINE))
    directory = Path(settings["WorkingDirectory"])
    directory.mkdir(parents=True)
    for name in ["genesis.toml", "client.pem"]:
        shutil.copy(name, directory)
    command = settings["ExecStart"].replace("$PROXY_OPTIONS", variables["PROXY_OPTIONS"])
    command = command.replace("/usr/local/bin/quorate", os.environ["QUORATE"])
    proxy = start(network, command, cwd=directory, env=variables)

    def post(route, body):
        return http(f"http://127.0.0.1:7300/verified/v1/{route}", body, headers={"Content-Type": "application/json"})

    until("the proxy is healthy", lambda: http("http://127.0.0.1:7300/health"))
    signed = post("sign", PUT)
    assert json.loads(until("it submits", lambda: post("submit", signed)))["outcome"] == "committed"

    served = set(re.findall(r"^quorate_\w+", http("http://127.0.0.1:7300/metrics"), re.MULTILINE))
    assert "quorate_proxy_healthy" in served
    rules = (DEPLOY / "prometheus/alerts.yml").read_text() + (DEPLOY / "grafana/quorate.json").read_text()
    assert not served & set(re.findall(r"quorate_\w+", rules)), "nothing takes the proxy for a node"

    proxy.terminate()
    assert proxy.wait() == 0


def test_http_demands_a_certificate_and_a_password(network, monkeypatch):
    certificates, _ = block("quorate tls new", "secure-proxy").split("quorate proxy")
    run("sh", "-ec", certificates)
    add_user = block("password set", "secure-proxy").splitlines()[0].removeprefix("$ ")
    monkeypatch.setenv("PASSWORD", run(*add_user.split()).split()[-1])
    ledger = "--genesis genesis.toml --key client.pem --tls-trust ledger/ca.pem"
    start(network, f"{block('proxy --http', 'secure-proxy')} {ledger}")
    get = block("curl --cacert", "secure-proxy").replace("curl", "curl -sSf")
    assert json.loads(until("the proxy answers", lambda: run("sh", "-ec", get)))["found"] is False

    anonymous = get.replace('--user "shop:$PASSWORD"', "")
    for command in [anonymous, get.replace("$PASSWORD", "wrong")]:
        with pytest.raises(Failed, match="error: 401"):
            run("sh", "-ec", command)
    with pytest.raises(Failed):
        run("sh", "-ec", get.replace("--cert shop/tls.pem --key shop/tls-key.pem", ""))
    for path in ["health", "metrics", "verified/v1/openapi.json"]:
        command = re.sub("verified/v1/get.*", path, anonymous)
        until(f"{path} needs no password", lambda command=command: run("sh", "-ec", command))
