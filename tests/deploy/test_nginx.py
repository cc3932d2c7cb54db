"""Runs the block for nginx in docs/operate/deploy.md, in front of a real node."""

import json
import socket
import ssl
import subprocess
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from support.tools import block, http, run, until

pytestmark = pytest.mark.containers

SETUP = """
quorate key new --out client.pem > client.pub
quorate key new --role operator --out operator.pem > operator.pub
quorate key new --role replica --out alice
quorate genesis new --name one --allow-crash-only --registry closed --plain --client app=client.pub \\
  --operator admin=operator.pub --member alice/member.toml@127.0.0.1:7238
sed -i s,http://127.0.0.1:7238,https://127.0.0.1:443, genesis.toml
quorate tls new --host 127.0.0.1 --out .
printf '[api]\\nidle-timeout-seconds = 5' > alice/quorate.toml
quorate node init --dir alice
"""
CLIENT = ["quorate", "--genesis=genesis.toml", "--key=client.pem", "--tls-trust=ca.pem", "--timeout=2m"]


@pytest.fixture(autouse=True)
def servers(network, tmp_path):
    run("sh", "-ec", SETUP)
    folders = "".join(f"{kind}_temp_path {kind};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    server = block("grpc_pass", "deploy")
    main = "daemon off; master_process off; pid nginx.pid; error_log errors; events {}"
    Path("nginx.conf").write_text(f"{main} http {{ access_log calls; {folders} {server} }}")
    for command in ["quorate node run --dir alice", f"nginx -p {tmp_path} -c nginx.conf -e errors"]:
        process = network.cleanup.enter_context(subprocess.Popen(command.split()))
        network.cleanup.callback(process.kill)
    until("the node is ready", lambda: http("https://127.0.0.1/readyz"))


def test_an_event_arrives_at_once():
    run(*CLIENT, "kv", "put", "hello", "world")
    connection = HTTPSConnection("127.0.0.1", context=ssl.create_default_context(cafile="ca.pem"), timeout=60)
    connection.request("GET", "/v1/events?from=1", headers={"Host": "ledger.example"})
    with connection.getresponse() as events:
        assert any(line.startswith(b"data:") for line in events)


def test_one_stream_carries_megabytes():
    rows = [json.dumps({"key": f"k{number}", "value": "v" * 50_000}) for number in range(60)]
    Path("rows.jsonl").write_text("\n".join(rows))
    run(*CLIENT, "kv", "import", "rows.jsonl")
    assert len(run(*CLIENT, "kv", "get", "k59").strip()) == 50_000
    until("the stream has ended", lambda: "/SubmitStream" in Path("calls").read_text())
    # The client would hide this by opening another stream.
    assert "too large" not in Path("errors").read_text()


def test_the_node_closes_an_idle_connection_as_configured():
    # The default would outlast this timeout.
    with socket.create_connection(("127.0.0.1", 7238), timeout=45) as connection:
        connection.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert connection.makefile().read().startswith("HTTP/1.1 200")
