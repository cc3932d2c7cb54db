"""Keys that cannot leave a SoftHSM2 token. `SSH_AGENT` names the agent of OpenSSH 10.1 or newer."""

import json
import os
import random
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
import wasmtime

from driver import DRIVERS
from ledger import PATIENCE_S, ROOT, running, until

pytestmark = pytest.mark.hsm

LIBRARY, PIN = os.path.realpath("/usr/lib/softhsm/libsofthsm2.so"), "4711"
LABELS = ["ann", "bob", "bob2", "bob3", "carol", "vote", "vote2"]


@pytest.fixture(scope="module")
def agents():
    """The sockets of OpenSSH's agent, which has all keys, and of the example, which has Carol's."""
    import pkcs11
    from pkcs11 import Attribute, KeyType, Mechanism

    with tempfile.TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        Path(folder, "conf").write_text(f"directories.tokendir = {folder}\n")
        patch.setenv("SOFTHSM2_CONF", f"{folder}/conf")
        subprocess.run(f"softhsm2-util --init-token --free --label bank --pin {PIN} --so-pin 1234".split(), check=True)
        with pkcs11.lib(LIBRARY).get_token(token_label="bank").open(user_pin=PIN, rw=True) as session:
            curve = {Attribute.EC_PARAMS: bytes.fromhex("06032b6570")}
            for label in LABELS:
                parameters = session.create_domain_parameters(KeyType.EC_EDWARDS, curve, local=True)
                _, secret = parameters.generate_keypair(
                    id=label.encode(), label=label, store=True, mechanism=Mechanism.EC_EDWARDS_KEY_PAIR_GEN
                )
                assert secret[Attribute.NEVER_EXTRACTABLE]
        openssh, example, program = f"{folder}/openssh", f"{folder}/example", Path(os.environ["SSH_AGENT"])
        Path(folder, "pin").write_text(f"#!/bin/sh\necho {PIN}\n")
        Path(folder, "pin").chmod(0o700)
        command = [sys.executable, ROOT / "deploy/agent/agent.py", example, LIBRARY, "bank", "carol"]
        with (
            subprocess.Popen([program, "-D", "-a", openssh]) as first,
            subprocess.Popen(command, stdin=subprocess.PIPE, text=True) as second,
        ):
            try:
                print(PIN, file=second.stdin, flush=True)
                until(lambda: os.path.exists(openssh) and os.path.exists(example))
                env = {"SSH_AUTH_SOCK": openssh, "SSH_ASKPASS": f"{folder}/pin", "SSH_ASKPASS_REQUIRE": "force"}
                subprocess.run([program.with_name("ssh-add"), "-s", LIBRARY], env=os.environ | env, check=True)
                yield {label: example if label == "carol" else openssh for label in LABELS}
            finally:
                first.terminate()
                second.terminate()


@pytest.fixture(scope="module")
def ledger(tmp_path_factory, agents):
    with running(tmp_path_factory.mktemp("ledger"), "--private") as net:
        for label, agent in agents.items():
            net.run("key", "new", "--agent", agent, "--label", label, "--out", str(net.key(label)))
        for name in ("ann", "carol"):
            net.run("client", "add", name, net.run("key", "show", str(net.key(name))))
        yield net


@pytest.mark.parametrize("key", ["ann", "carol"])
@pytest.mark.parametrize("call", DRIVERS, indirect=True)
def test_each_client_writes_and_reads_a_private_ledger(call, ledger, name, key):
    assert call(ledger, "put", name, "x" * 9000, key=key).value == "committed"
    assert call(ledger, "get", name, "current", key=key).value == "x" * 9000


def test_the_example_agent_tells_a_wrong_pin_by_its_exit_code(agents, tmp_path):
    command = [sys.executable, ROOT / "deploy/agent/agent.py", tmp_path / "agent", LIBRARY, "bank", "carol"]
    done = subprocess.run(command, input="0000\n", capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 8 and "refuses the PIN" in done.stderr and "0000" not in done.stderr, done


def test_a_client_rotates_from_a_file_to_the_token_and_within_it(ledger):
    ledger.new_key("file")
    # A client can rotate only once an hour.
    for old, new in [("file", "bob"), ("bob2", "bob3")]:
        ledger.run("client", "add", old, ledger.run("key", "show", str(ledger.key(old))))
        ledger.run("client", "rotate", "--key", str(ledger.key(old)), "--to", str(ledger.key(new)), "--at-once")
        ledger.run("kv", "put", "rotated", new, "--key", str(ledger.key(new)))
        with pytest.raises(AssertionError, match=r"Q0402|Q0304"):
            ledger.run("kv", "put", "rotated", old, "--key", str(ledger.key(old)))


def test_a_member_rotates_from_a_file_to_the_token_and_within_it(agents, tmp_path):
    with running(tmp_path, "--checkpoint-every", "16") as net:
        file = net.folder / "node1/vote.pem"
        for label in ("vote", "vote2"):
            old = file.read_text()
            net.run("member", "rotate", "--dir", "node1", "--agent", agents[label], "--label", label)
            until(lambda old=old: file.read_text() != old)
            assert "PRIVATE" not in file.read_text()
            # Without node0, no quorum does without the token.
            net.run("testnet", "kill", "0")
            net.run("kv", "put", "signed by", label)
            net.run("testnet", "start", "0")


def test_an_operator_deploys_200_kb_and_approves(agents, tmp_path):
    def found_with_ann(net):
        ann = net.run("key", "new", "--agent", agents["ann"], "--label", "ann", "--out", str(net.key("ann")))
        old, ledger_id = net.run("key", "show", str(net.key("operator"))), net.run("genesis", "hash", "genesis.toml")
        net.key("operator").unlink()
        for file in net.folder.rglob("genesis.toml"):
            file.write_text(file.read_text().replace(old, ann))
        for file in net.folder.rglob("*.toml"):
            file.write_text(file.read_text().replace(ledger_id, net.run("genesis", "hash", "genesis.toml")))

    with running(tmp_path, prepare=found_with_ann) as net:

        def run(key, line):
            return json.loads(net.run("-o", "json", "--key", str(net.key(key)), *line.split()))

        # Equal parts would be uploaded only once.
        data = f'(memory (export "memory") 5) (data (i32.const 65536) "{random.Random(1).randbytes(100_000).hex()}")'
        source = (ROOT / "crates/simulator/src/counter.wat").read_text().replace('(memory (export "memory") 1)', data)
        assert (net.folder / "large.wasm").write_bytes(wasmtime.wat2wasm(source)) > 200_000
        run("ann", "contract deploy large --wasm large.wasm")
        assert run("client", "contract call large x")["output"] == "1"
        run("ann", f"operator add dora {net.new_key('dora')} --approvals 2")
        eve = net.new_key("eve")
        run("ann", f"proposal approve {run('dora', f'client add eve {eve}')['proposal']}")
        assert run("eve", "kv put a b")["outcome"] == "committed"
