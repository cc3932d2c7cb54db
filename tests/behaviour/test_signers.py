"""Keys behind an SSH agent: here the example agent, on a private ledger. It has the secret of the key `client`."""

import contextlib
import shutil
import socket
import tempfile
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from agent import FAILURE, SIGNATURE, Agent, ed25519, listen, string
from quorate_client import Key

from driver import DRIVERS, SDKS
from ledger import PATIENCE_S, running

every_driver = pytest.mark.parametrize("call", DRIVERS, indirect=True)


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with running(tmp_path_factory.mktemp("ledger"), "--private") as net:
        yield net


class Watched(Agent):
    """Lets `fault` answer in its place, for messages that contain `mark`. Tests call its key file `key`."""

    def __init__(self, ledger, key, *options, fault=None, mark=b"quorate/tx"):
        secret = Key.read(ledger.key("client"))
        super().__init__("ann", secret.public, lambda message: self.sizes.append(len(message)) or secret.sign(message))
        self.key, self.fault, self.mark, self.sizes, self.ended = key, fault, mark, [], threading.Event()
        # The path of a socket must be short.
        self.folder = tempfile.mkdtemp()
        self.path = f"{self.folder}/agent.sock"
        self.listener = listen(self.path)
        threading.Thread(target=self.serve_until_closed, daemon=True).start()
        ledger.run("key", "new", "--agent", self.path, "--out", str(ledger.key(key)), *options)

    def serve_until_closed(self):
        with contextlib.suppress(OSError):
            self.serve(self.listener)

    def answer(self, request):
        return (self.fault and self.mark in request and self.fault(self)) or super().answer(request)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        shutil.rmtree(self.folder)


def hang_up(_):
    raise OSError


def hang(agent):
    agent.ended.wait(10 * PATIENCE_S)


FAULTS = {
    "refuses": lambda _: FAILURE,
    "not one of an SSH agent": lambda _: SIGNATURE + string(b"junk"),
    "sends an answer that is not": lambda _: bytes(300_000),
    "invalid signature": lambda _: SIGNATURE + ed25519(Key.generate().sign(b"")),
    "has closed the connection": hang_up,
    "has not answered": hang,
}


@every_driver
def test_a_client_writes_and_reads_through_an_agent(call, ledger, name):
    with Watched(ledger, name[:-1]) as agent:
        assert "PRIVATE" not in ledger.key(agent.key).read_text()
        assert call(ledger, "put", name, "x", key=agent.key).value == "committed"
        assert call(ledger, "get", name, "current", key=agent.key).value == "x"
        assert call(ledger, "list", name, key=agent.key).value == [[name, "x"]]
        large = call(ledger, "put", name, "x" * 10_000, key=agent.key)
        assert large.error == "Q0404" and f"{agent.path} signs at most 10000 bytes" in large.text, large
        assert max(agent.sizes) < 1000
    gone = call(ledger, "get", name, "current", key=agent.key)
    assert gone.error == "Q0301" and agent.path in gone.text, gone


@every_driver
def test_the_error_names_an_agent_that_fails_and_nothing_is_sent(call, ledger, other, name):
    def attempt(at, fault, timeout=2):
        with Watched(ledger, f"{name[:-1]}-{at}-{timeout}", fault=lambda one: asked.add(at) or fault(one)) as agent:
            answer = call(ledger, "put", name, "x", key=agent.key, timeout=timeout if fault is hang else PATIENCE_S)
        # On a busy machine, the time may be up before the client has asked.
        if at not in asked and timeout < PATIENCE_S:
            return attempt(at, fault, 3 * timeout)
        return answer, agent.path

    asked = set()
    with ThreadPoolExecutor(len(FAULTS)) as pool:
        for why, (answer, path) in zip(FAULTS, pool.map(attempt, range(9), FAULTS.values()), strict=True):
            assert answer.error == "Q0301" and f"the agent at {path}" in answer.text and why in answer.text, answer
    assert other.value(name) is None


@pytest.mark.parametrize("call", SDKS, indirect=True)
@pytest.mark.long
def test_numbers_that_an_agent_has_refused_block_no_later_write(call, ledger, other, name):
    """A session's window has 1,024 numbers."""
    refusals = iter([FAILURE, None, FAILURE, FAILURE])
    with Watched(ledger, name[:-1], fault=lambda _: next(refusals, None)) as agent:
        found = call(ledger, "puts", name, 2003, key=agent.key, timeout=3 * PATIENCE_S).value
    assert Counter(found) == {"committed": 2000, "Q0301": 3}
    assert set(other.keys(name)) == {f"{name}{at}".encode() for at, one in enumerate(found) if one == "committed"}


@pytest.mark.long
def test_a_writer_keeps_to_the_limit_of_a_small_device(call, ledger, other, name):
    with Watched(ledger, name[:-1], "--max-bytes", "2019") as agent:
        assert call(ledger, "write", name, 10_000, key=agent.key).value is None
    assert 1900 < max(agent.sizes) <= 2019
    assert [int(one.entry) for one in other.entries(name)] == list(range(10_000))


def test_a_reference_reads_as_people_edit_it_or_is_refused(call, ledger, name):
    with Watched(ledger, name[:-1]) as agent:
        file = ledger.key(agent.key)
        text = file.read_text()
        (file.parent / f"{agent.key}.sock").symlink_to(agent.path)
        for same in [
            text.replace("\n", " \r\n").encode("utf-8-sig"),
            text.replace("max-bytes: 10000", "# Ann's").replace("\n", "\r").encode("utf-16"),
            text.replace(agent.path, f"{agent.key}.sock").encode(),
        ]:
            file.write_bytes(same)
            assert call(ledger, "put", name, "x", key=agent.key).value == "committed", same
        for wrong, why in [
            (text.replace("max-bytes", "max_bytes"), "line 2 is wrong"),
            (text.replace("10000\n", "10,000\n"), "from 512 to 262080"),
            (text.replace(agent.path, ""), "path of a socket"),
            (text.replace("MCow", "MCox"), "public key in PEM"),
        ]:
            file.write_text(wrong)
            answer = call(ledger, "put", name, "x", key=agent.key)
            assert answer.error == "Q0301" and why in answer.text, answer
