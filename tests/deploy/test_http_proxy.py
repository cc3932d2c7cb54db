"""Runs `quorate proxy --http` as docs/operate/secure-proxy.md does, on a ledger without coord."""

import json
import re
import shlex
import subprocess

import pytest

from support.tools import Failed, block, http, run, until

pytestmark = pytest.mark.containers

SETUP = """
quorate key new --out client.pem > client.pub
quorate key new --role operator --out operator.pem > operator.pub
quorate key new --role replica --out alice
quorate genesis new --name one --allow-crash-only --client app=client.pub --operator admin=operator.pub \\
  --member alice/member.toml@127.0.0.1:7238
quorate tls new --host 127.0.0.1 --ca ledger --out alice
printf '[api]\\ntls-cert = "tls.pem"\\ntls-key = "tls-key.pem"' > alice/quorate.toml
quorate node init --dir alice
"""


def start(network, command):
    process = network.cleanup.enter_context(subprocess.Popen(shlex.split(command)))
    network.cleanup.callback(process.kill)
    return process


@pytest.fixture(autouse=True)
def node(network):
    run("sh", "-ec", SETUP)
    start(network, "quorate node run --dir alice")
    until("the node is ready", lambda: http("https://127.0.0.1:7238/readyz"))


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
