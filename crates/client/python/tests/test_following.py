"""Tests that the client follows the members, and only by proofs."""

import contextlib
import json
import socket
import subprocess

import pytest
from conftest import HOST, ROOT, running_net, until
from relay import Relay
from test_lies import connect, gateways, lying

from quorate_client import Committed
from quorate_client.addresses import Addresses

CASES = json.loads((ROOT / "crates/client/src/gateways/addresses/addresses.json").read_text(encoding="utf-8"))


# This SDK never fetches a genesis.
@pytest.mark.parametrize("case", [case for case in CASES if "fetched" not in case], ids=lambda case: case["name"])
def test_the_shared_cases(case):
    def seats(text):
        return [tuple(word.split("=")) for word in text.split()]

    book = Addresses(case["given"].split(), seats(case["founders"]), "forced" in case)
    for step in case["steps"]:
        if "at" in step:
            book.prove(tuple(step["at"]), (seats(step["seats"]), seats(step.get("next", ""))))
        for field in ("answer", "silent"):
            for url in step.get(field, "").split():
                book.hear(url, field == "answer")
        for field in step.keys() & {"gateways", "signers", "contacts"}:
            assert sorted(getattr(book, field)()) == step[field].split(), step


def succeeds(net, *words):
    return subprocess.run([net.program, *words], cwd=net.directory, check=False).returncode == 0


def join(net, stack, name, replaced, gateway):
    with socket.create_server((HOST, 0)) as free:
        address = f"{HOST}:{free.getsockname()[1]}"
    net.run("key", "new", "--role", "replica", "--name", name, "--out", name)
    settings = f'[node]\ngenesis = "../genesis.toml"\n[api]\nlisten = "{address}"\n[peer]\nlisten = "{address}"\n'
    (net.directory / name / "quorate.toml").write_text(settings)
    net.run("node", "init", "--dir", name, "--join")
    stack.callback(stack.enter_context(subprocess.Popen([net.program, "node", "run", "--dir", name], cwd=net.directory)).kill)
    net.run("--timeout", "60s", "-e", gateway, "member", "add", "--dir", name, "--peer", address, "--replace", replaced, "--wait")
    # A member joins with a state, and fetches the earlier blocks afterwards. The watch still needs some.
    until(lambda: succeeds(net, "-e", address, "block", "show", "1"))
    return address


def test_an_idle_client_outlives_all_first_members(tmp_path):
    options = ["--standby", "--checkpoint-every", "4"]
    with running_net(tmp_path, "--private", options=options) as net, contextlib.ExitStack() as stack:
        first = gateways(net)
        idle, chosen, fixed = (
            stack.enter_context(connect(net, timeout=60, **more))
            for more in ({}, {"endpoints": first[1]}, {"follow_members": False})
        )
        changes = idle.watch("doc", chosen.put("doc", "first").height)
        assert next(changes)[1].value == b"first"
        assert chosen.suspend()
        assert (chosen.value("doc"), chosen.endpoints) == (b"first", [first[1]])

        def all_reach(*members):
            until(lambda: set(idle.endpoints) == set(chosen.endpoints) == set(members))

        eve = join(net, stack, "eve", "node1", first[0])
        all_reach(first[0], eve)
        until(lambda: succeeds(net, "member", "promote", "--dir", "eve"))
        frank = join(net, stack, "frank", "node0", eve)
        all_reach(eve, frank)
        moved = stack.enter_context(contextlib.closing(Relay(eve))).address
        net.run("--timeout", "60s", "-e", eve, "member", "address", "eve", "--api", f"http://{moved}")
        all_reach(moved, frank)

        fresh = stack.enter_context(connect(net, timeout=60, endpoints=[first[0], frank]))
        for value, client in {b"idle": idle, b"chosen": chosen, b"fresh": fresh}.items():
            assert isinstance(client.put("doc", value), Committed)
            assert client.value("doc") == next(changes)[1].value == value
        assert fixed.endpoints == first


def test_a_gateway_plants_no_address(net):
    with contextlib.closing(Relay(gateways(net)[3])) as trap:
        url = f"http://{trap.address}".encode()

        def plant(holder, field):
            # The leaf ends with the last member's address, which is empty.
            setattr(holder, field, getattr(holder, field)[:-2] + len(url).to_bytes(2) + url)

        with (
            lying(gateways(net)[0], "GetMembers", lambda answer: plant(answer, "members")) as inner,
            lying(inner.address, "ProveState", lambda answer: plant(answer.leaves[0], "value")) as liar,
            connect(net, endpoints=liar.address, follow_members=True),
        ):
            # A client that had believed the first proof would not ask for a second.
            until(lambda: liar.asked["ProveState"] >= 2)
            assert trap.accepted == 0
