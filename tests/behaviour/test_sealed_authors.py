"""A sealed value opens only if its author could send at the block that wrote it, through every door."""

import json
import os
import subprocess
import sys
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from multiprocessing import get_context

import pytest
from quorate_client import Append, FreezeClient, Key, Put, Reader, RemoveClient, RemoveOperator, UnfreezeClient

from driver import SDKS, in_parallel
from gateway import Gateways, request_of
from ledger import ROOT, running, settle
from pages import ENTRIES, of_pages
from test_sealed import ReaderFiles
from test_sealed_proxy import serving

LOG = {"topic": "d/log"}
# What happens to each author, and whether a value opens that another client writes before it and after each step.
# `None` stands for a write that the state cannot date, and that is left out.
STORIES = {
    "expired": (["in an hour", "two hours pass"], [True, True, False]),
    "departed": ([RemoveOperator], [True, False]),
    "removed": ([RemoveClient], [True, False]),
    "frozen": ([FreezeClient], [True, False]),
    "dismissed": ([FreezeClient, RemoveClient], [True, False, False]),
    "pardoned": ([FreezeClient, UnfreezeClient], [None, False, True]),
    "replaced": (["at once"], [True, False]),
    "rolling": (["in an hour"], [True, True]),
}


@pytest.fixture(scope="module")
def clock(tmp_path_factory):
    """Puts the clocks of new processes two hours behind. Yields the file with that offset, and the patch."""
    folder, source = tmp_path_factory.mktemp("clock"), ROOT / "tests/support/shim/clock.c"
    shim, clock = folder / "clock.so", folder / "clock"
    subprocess.run([os.environ.get("CC", "cc"), "-shared", "-fPIC", "-o", shim, source, "-ldl"], check=True)
    clock.write_bytes((-7200).to_bytes(8, sys.byteorder, signed=True))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LD_PRELOAD", str(shim))
        patch.setenv("CLOCK_FILE", str(clock))
        yield clock, patch


@pytest.fixture(scope="module")
def ledger(tmp_path_factory, clock):
    with running(tmp_path_factory.mktemp("ledger"), "--private") as net:
        yield net


@pytest.fixture(scope="module")
def other(ledger, written):
    """Connects only once the clocks are right."""
    with closing(ledger.client()) as client:
        yield client


@pytest.fixture(scope="module")
def ann(ledger):
    return ReaderFiles(ledger.folder / "ann.pem")


@pytest.fixture(scope="module")
def written(ledger, ann, clock):
    """For each key: its value, its entry in the topic `d/log`, and whether they open. The order is the topic's."""
    file, patch = clock
    # The SDK reads the clock in native code, so only a new process can have the false one.
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        found = pool.submit(play_stories, ledger, ann.public.key, file).result()
    patch.undo()
    return found


def play_stories(ledger, reader, clock):
    found = {}

    def write(sender, author, key, opens):
        stored, entry = (author.seal(key.encode(), readers=[Reader(reader)], **at) for at in ({"key": key}, LOG))
        found[key] = stored, entry, opens
        return sender.execute([Put(key, stored), Append("d/log", entry)]).committed()

    for name, (steps, verdicts) in STORIES.items():
        if RemoveOperator in steps:
            ledger.run("operator", "add", name, ledger.new_key(name), "--approvals", "1")
        else:
            ledger.run("client", "add", name, ledger.new_key(name))
        with closing(ledger.client(name)) as author:
            write(author, author, f"d/{name}/own", True)
            for number, (step, opens) in enumerate(zip([None, *steps], verdicts, strict=True)):
                if step == "two hours pass":
                    # The nodes have mapped the file, so it must not be truncated.
                    with clock.open("r+b") as file:
                        file.write(bytes(8))
                elif isinstance(step, str):
                    ledger.new_key(f"{name}2")
                    author.rotate(ledger.key(f"{name}2"), at_once=step == "at once").committed()
                elif step:
                    with closing(ledger.client("operator")) as operator:
                        operator.propose([step(Key.read(ledger.key(name)).public)]).committed()
                if opens is not None:
                    with closing(ledger.client()) as relay:
                        write(relay, author, f"d/{name}/{number}", opens)
    # A new client with the name of a removed one does not revive the old key.
    ledger.run("client", "add", "removed", ledger.new_key("successor"))
    ledger.run("client", "add", "narrow", ledger.new_key("narrow"))
    ledger.run("role", "allow", "wide", "write", "--all-apps")
    ledger.run("role", "give", "wide", "client")
    ledger.run("role", "revoke", "default", "all")
    ledger.run("role", "allow", "default", "read", "d/*")
    with closing(ledger.client()) as client:
        settle(client, client.put("last", "").committed().height)
    return found


def expected(written, person):
    """Without the blocks, a freeze that is lifted does not count for a key."""
    return {key: opens or (person == "narrow" and "pardoned" in key) for key, (_, _, opens) in written.items()}


def entries(written):
    return [key if opens else None for key, (_, _, opens) in written.items()]


@pytest.mark.parametrize("person", ["client", "narrow"])
def test_commands(ledger, written, person):
    def attempt(line):
        return ledger.attempt("--key", str(ledger.key(person)), *line.split(), "--open", "ann.pem")

    level = "local" if person == "client" else "current"
    for key, opens in expected(written, person).items():
        done = attempt(f"kv get {key} --consistency {level}")
        assert (done.returncode == 0, done.stdout) == (opens, key if opens else ""), (key, done.stderr)
        assert opens or "its author's key" in done.stderr
    for level in ("local", "current"):
        done = attempt(f"-o json topic read d/log --consistency {level}")
        assert [one["entry"] for one in json.loads(done.stdout)["entries"]] == entries(written), done.stderr
    raw = attempt("topic read d/log --raw")
    assert raw.returncode != 0 and raw.stdout == "".join(filter(None, entries(written))) and "entry 3" in raw.stderr


@pytest.mark.parametrize("person", ["client", "narrow"])
@pytest.mark.parametrize("call", SDKS, indirect=True)
def test_sdks(call, ledger, written, ann, person):
    def opened(answer):
        assert not answer.error or (answer.error == "Q0106" and "its author's key" in answer.text), answer
        return None if answer.error else bytes.fromhex(answer.value).decode()

    with call.client(ledger, key=person) as client:
        assert client("open", "d/absent", [ann.file]).value is None
        for index, (key, opens) in enumerate(expected(written, person).items()):
            stored, entry, entry_opens = written[key]
            assert opened(client("open", key, [ann.file])) == (key if opens else None), key
            assert opened(client("open_stored", "key", key, stored.hex(), [ann.file], None)) == (key if opens else None)
            for at, opens in [(index, entry_opens), (None, entry_opens or "pardoned" in key)]:
                answer = client("open_stored", "topic", "d/log", entry.hex(), [ann.file], at)
                assert opened(answer) == (key if opens else None), (key, at)


@pytest.mark.parametrize("call", SDKS, indirect=True)
def test_no_gateway_can_change_the_page_that_dates_an_entry(call, ledger, written, ann):
    def lie(passing):
        if request_of(passing).questions[0][0] == ENTRIES:
            page = passing.answer.pages[0]
            page.rows = page.rows[:-1] + bytes([page.rows[-1] ^ 1])

    key = "d/removed/0"
    words = ("open_stored", "topic", "d/log", written[key][1].hex(), [ann.file], list(written).index(key))
    with Gateways(ledger, of_pages(lie)) as liars:
        assert call(ledger, *words, key="narrow", via=liars.addresses).error == "Q0602"


def test_the_proxy(ledger, written, ann):
    with serving(ledger, ",".join(ledger.nodes), "--open", ann.file) as proxy:

        def check(index):
            key, (stored, entry, opens) = list(written.items())[index]
            for request in ({"key": key}, {"key": key, "stored_hex": stored.hex()}):
                assert proxy.post("open", request, 200 if opens else 422).get("value") == (key if opens else None)
            proxy.post("open", LOG | {"stored_hex": entry.hex(), "index": index}, 200 if opens else 422)

        in_parallel(check, range(len(written)))
        proxy.post("open", {"key": "d/absent"}, 404)


@pytest.mark.parametrize("call", SDKS, indirect=True)
def test_a_past_value_opens_and_one_that_was_never_written_does_not(call, ledger, other, written, ann):
    key = f"d/past/{call.name}"
    ledger.run("client", "add", call.name, ledger.new_key(call.name), "--role", "wide")
    with closing(ledger.client(call.name)) as author:
        past, unwritten = (author.seal(b"40", key=key, readers=[ann.public]) for _ in range(2))
        author.put(key, past).committed()
    ledger.run("client", "remove", call.name)
    other.put(key, "plain").committed()
    assert call(ledger, "open_stored", "key", key, past.hex(), [ann.file], None).value == b"40".hex()
    assert call(ledger, "open_stored", "key", key, unwritten.hex(), [ann.file], None).error == "Q0106"


def test_a_value_from_after_the_removal_is_not_disclosed(drivers, ledger, other, written, ann):
    for key in ("d/removed/own", "d/removed/0", "d/removed/1"):
        receipt, opens = other.get(key).committed().receipt.to_json(), written[key][2]
        done = ledger.attempt("receipt", "disclose", "-", "--open", "ann.pem", lines=receipt)
        assert (done.returncode == 0, bool(done.stdout)) == (opens, opens), done.stderr
        for sdk in ("python", "javascript"):
            answer = drivers(sdk)(ledger, "disclose", receipt, [ann.file], None, None, [])
            assert answer.error == (None if opens else "Q0106"), (sdk, answer)
