"""Members whose vote keys are behind the example agent."""

import contextlib
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import pytest
from agent import FAILURE, Agent, listen
from quorate_client import Key

from ledger import HOST, PATIENCE_S, PROGRAM, running, until


class Device(Agent):
    """Takes `delay_s` for a signature. While `runs` is clear it hangs, and while `refuses` is set it does that."""

    def __init__(self, secret, path, delay_s=0.0):
        super().__init__("vote", secret.public, lambda message: time.sleep(self.delay_s) or secret.sign(message))
        self.path, self.delay_s, self.refuses, self.runs = path, delay_s, False, threading.Event()
        self.runs.set()
        self.listener = listen(path)
        threading.Thread(target=self.serve_until_closed, daemon=True).start()

    def serve_until_closed(self):
        with contextlib.suppress(OSError):
            self.serve(self.listener)

    def answer(self, request):
        self.runs.wait()
        return FAILURE if self.refuses else super().answer(request)

    def close(self):
        self.runs.set()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


@contextmanager
def with_devices(home, *options, delay_s=0.0):
    """A testnet, and the device of each member. The paths of sockets must be short."""
    with tempfile.TemporaryDirectory() as sockets, ExitStack() as stack:
        devices = []

        def refer(net):
            for at, file in enumerate(sorted(net.folder.glob("node?/vote.pem"))):
                devices.append(stack.enter_context(closing(Device(Key.read(file), f"{sockets}/{at}", delay_s))))
                file.unlink()
                net.run("key", "new", "--agent", devices[at].path, "--out", str(file))

        yield stack.enter_context(running(home, *options, prepare=refer)), devices


@pytest.fixture(scope="module")
def members(tmp_path_factory):
    with with_devices(tmp_path_factory.mktemp("ledger"), "--checkpoint-every", "16") as both:
        yield both


def said(ledger, line):
    env = {**os.environ, "HOME": str(ledger.folder), "QUORATE_TIMEOUT": f"{PATIENCE_S:.0f}s"}
    return subprocess.run([PROGRAM, *line.split()], cwd=ledger.folder, env=env, capture_output=True, text=True)


def replicas(ledger):
    """Empty while no node answers, as at the end of an epoch."""
    nodes = json.loads(said(ledger, "-o json status").stdout or "{}").get("nodes", [])
    return {one["node"]: one for one in nodes if "node" in one}


def all_vote(ledger):
    return [one.get("state") for one in replicas(ledger).values()] == ["normal"] * 4


def page(ledger, member, path):
    try:
        return urllib.request.urlopen(f"http://{ledger.nodes[member].removeprefix('http://')}{path}").read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()


def blames(ledger, devices):
    """Whether `why` names exactly these agents as away, and blames no link or port."""
    findings = json.loads(said(ledger, "-o json why").stdout)["findings"]
    away = [one["cause"] for one in findings if one["phase"] == "signer" and "cannot sign" in one["cause"]]
    named = len(away) == len(devices) and all(any(one.path in cause for cause in away) for one in devices)
    return named and not {one["phase"] for one in findings} & {"api", "down", "link", "isolated"}


@contextmanager
def under_load(ledger):
    """Yields the list of acknowledged writes, and checks at the end that the ledger has exactly those."""
    written, ended = [], threading.Event()
    with closing(ledger.client()) as client, ThreadPoolExecutor() as pool:

        def write():
            while not ended.wait(0.02):
                outcome = client.append("load", str(len(written)))
                written.append(outcome.committed())

        writer = pool.submit(write)
        try:
            yield written
        finally:
            ended.set()
        writer.result()
        assert [int(one.entry) for one in client.entries("load")] == list(range(len(written)))


def more_commit(written):
    count = len(written)
    until(lambda: len(written) > count + 2)


def test_members_pause_while_their_agents_are_away_and_go_on_without_a_restart(members):
    ledger, devices = members
    until(lambda: all_vote(ledger))
    with under_load(ledger) as written:
        more_commit(written)
        primary = replicas(ledger)["node0"]["view"] % 4
        devices[primary].runs.clear()
        more_commit(written)
        until(lambda: blames(ledger, [devices[primary]]))
        assert devices[primary].path in page(ledger, primary, "/readyz")
        until(lambda: "quorate_signer_away 1" in page(ledger, primary, "/metrics"))

        for device in devices:
            device.refuses = True
        until(lambda: blames(ledger, devices))
        until(lambda: said(ledger, "why").returncode == 7)
        stopped = (primary + 1) % 4
        ledger.run("testnet", "kill", str(stopped), "--signal", "TERM")
        until(lambda: "exit 0" in said(ledger, "-o json testnet status").stdout)
        for device in devices:
            device.refuses = False
            device.runs.set()
        ledger.run("testnet", "start", str(stopped))
        more_commit(written)
        until(lambda: all_vote(ledger))
    for member in range(4):
        assert len(re.findall("runs as member", log(ledger, member))) == 1 + (member == stopped)
        assert "evidence_found" not in log(ledger, member)
        assert "quorate_signer_away 0" in page(ledger, member, "/metrics")


def log(ledger, member):
    return (ledger.folder / f"node{member}/node.log").read_text()


def test_node_check_says_when_a_signer_is_too_slow_too_small_or_away(members):
    ledger, devices = members
    device, file = devices[3], ledger.folder / "node3/vote.pem"
    device.delay_s = 0.02
    checked = said(ledger, "node check --dir node3")
    assert checked.returncode == 8 and re.search(r"FAIL +signer .* signs in .* allows 8ms", checked.stdout), checked
    with closing(ledger.client()) as client:
        until(lambda: client.put("a", "").committed() and "quick failover" in page(ledger, 3, "/v1/status"))
    assert "a quick failover allows 8ms" in said(ledger, "why").stdout
    device.delay_s, text = 0.0, file.read_text()
    for wrong, why in [(text.replace("10000", "1210"), "at most 1210 bytes"), (text.replace("/3\n", "/9\n"), "/9 has")]:
        file.write_text(wrong)
        checked = said(ledger, "node check --dir node3")
        assert checked.returncode == 8 and why in checked.stdout, checked
    file.write_text(text)


def test_no_change_counts_on_a_member_without_a_signer(tmp_path):
    with with_devices(tmp_path, "--checkpoint-every", "16", "-n", "3", "--allow-crash-only") as (ledger, devices):
        devices[1].refuses = True
        ledger.run("kv", "put", "a", "b")
        until(lambda: blames(ledger, [devices[1]]) and said(ledger, "why").returncode == 10)
        with pytest.raises(AssertionError, match=r"(?s)node1.*cannot sign"):
            ledger.run("member", "remove", "node2")


def test_a_member_rotates_within_its_agent_and_leaves_it_only_on_request(members):
    ledger, devices = members
    file, rotate = ledger.folder / "node2/vote.pem", f"member rotate --dir node2 --key {ledger.key('operator')}"
    assert "the next one would be in a file" in said(ledger, rotate).stderr
    assert "present vote key" in said(ledger, f"{rotate} --agent {devices[2].path}").stderr
    assert not file.with_name("vote.next.pem").exists()
    with closing(Device(Key.generate(), f"{devices[2].path}-next")) as device:
        ledger.run(*rotate.split(), "--agent", device.path)
        until(lambda: device.path in file.read_text() and all_vote(ledger))
        devices[2].refuses = True
        ledger.run("testnet", "kill", "0")
        ledger.run("kv", "put", "needs", "node2")
        refused = said(ledger, "testnet reopen --yes")
        assert refused.returncode == 1 and "would be secrets in files" in refused.stderr, refused
        assert not list(ledger.folder.glob("node?/data/SEALED"))
        ledger.run("testnet", "up", "--detach", "--only", "0,1,3")


def test_a_genesis_for_slow_signers_has_a_member_whose_vote_key_is_in_an_agent(members, tmp_path):
    ledger, _ = members
    with tempfile.TemporaryDirectory() as sockets, closing(Device(Key.generate(), f"{sockets}/a")) as device:
        ledger.run("key", "new", "--role", "replica", "--agent", device.path, "--out", f"{tmp_path}/alice")
    assert "PRIVATE" not in (tmp_path / "alice/vote.pem").read_text()
    line = f"genesis new --name a --member {tmp_path}/alice/member.toml@127.0.0.1:1 --out {tmp_path}/genesis.toml"
    ledger.run(*line.split(), "--operator", ledger.new_key("founder"), "--allow-crash-only", "--slow-signers")
    assert re.search(r"checkpoint-every = 16\n(.*\n)*window = 32\n", (tmp_path / "genesis.toml").read_text())


FLOOD = """
import grpc, sys, time
from concurrent.futures import ThreadPoolExecutor
def flood(address):
    ask, end = grpc.insecure_channel(address).unary_unary("/quorate.v1.Ledger/GetMark"), time.monotonic() + 60
    while time.monotonic() < end:
        for call in [ask.future(b"\\n " + bytes(32), timeout=2) for _ in range(64)]:
            call.exception()
list(ThreadPoolExecutor(4).map(flood, sys.argv[1:]))
"""


@pytest.mark.long
@pytest.mark.parametrize("flooded", [False, True])
def test_a_failover_with_signers_of_5_ms_takes_at_most_two_views(tmp_path, flooded):
    with with_devices(tmp_path, "--checkpoint-every", "16", delay_s=0.005) as (ledger, _), ExitStack() as stack:
        client = stack.enter_context(closing(ledger.client()))
        if flooded:
            addresses = [node.removeprefix("http://") for node in ledger.nodes]
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", FLOOD, *addresses])).kill)
        for _ in range(2):
            client.put("a", "").committed()
            until(lambda: client.put("a", "").committed().height % 16 == 15)
        view = replicas(ledger)["node0"]["view"]
        ledger.run("testnet", "kill", str(view % 4))
        begun = time.monotonic()
        client.put("a", "").committed()
        took, views = time.monotonic() - begun, replicas(ledger)[f"node{(view + 1) % 4}"]["view"] - view
        print(f"flooded: {flooded}, views: {views}, seconds: {took:.2f}")
        assert views <= 2


def test_node_check_fails_with_5_ms_and_the_default_genesis(members, tmp_path):
    ledger, _ = members
    ledger.run("testnet", "new", str(tmp_path / "net"), "--address", HOST, "--base-port", "0")
    file = tmp_path / "net/node0/vote.pem"
    with tempfile.TemporaryDirectory() as sockets, closing(Device(Key.read(file), f"{sockets}/a", 0.005)) as device:
        file.unlink()
        ledger.run("key", "new", "--agent", device.path, "--out", str(file))
        checked = said(ledger, f"node check --dir {file.parent}")
    assert re.search(r"FAIL +signer .* checkpoint-every = 128 allows 1ms", checked.stdout), checked
