"""What the command line says about revoked authors and disclosed reads, and how a cursor meets a new reader key."""

import json
import os
import subprocess
import time
from contextlib import contextmanager

import pytest

from gateway import Gateways, OutageError
from ledger import PATIENCE_S, PROGRAM, running, until


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with running(tmp_path_factory.mktemp("ledger")) as net:
        net.run("reader", "new", "--out", "own.reader")
        net.run("reader", "publish", "own.reader")
        yield net


def run(ledger, line, person="client"):
    return ledger.run("--key", str(ledger.key(person)), *line.split())


def document(ledger, line, person="client"):
    return json.loads(run(ledger, f"-o json {line}", person))


def register(ledger, person):
    ledger.run("client", "add", person, ledger.new_key(person))


def save_stored(ledger, key, file):
    done = subprocess.run([PROGRAM, "kv", "get", key], cwd=ledger.folder, env=environment(ledger), capture_output=True)
    assert done.returncode == 0, done.stderr
    (ledger.folder / file).write_bytes(done.stdout)


def environment(ledger):
    return {**os.environ, "HOME": str(ledger.folder), "QUORATE_TIMEOUT": f"{PATIENCE_S:.0f}s"}


@contextmanager
def watching(ledger, log, line, *words):
    """Yields the process, and a function that waits for that many lines of its output."""
    path = ledger.folder / log

    def lines(count):
        until(lambda: path.read_text().count("\n") >= count)
        return path.read_text().splitlines()

    command = [PROGRAM, *line.split(), *words]
    with (
        path.open("w") as file,
        subprocess.Popen(command, cwd=ledger.folder, env=environment(ledger), stdout=file) as watch,
    ):
        try:
            yield watch, lines
        finally:
            watch.kill()


@pytest.mark.parametrize("state", ["removed", "frozen", "replaced"])
def test_a_name_stands_alone_only_while_its_key_may_send(ledger, state):
    register(ledger, state)
    first = document(ledger, f"kv put {state} 40 --for client", state)["height"]
    run(ledger, f"topic append {state} 40 --for client", state)
    save_stored(ledger, state, "stored")
    get = ["kv", "get", state, "--open", "own.reader"]
    assert ledger.attempt(*get).stderr == f"sealed by {state}\n"

    watch = f"kv watch {state} --from-block {first} --open own.reader --"
    with watching(ledger, "states", watch, "printenv", "QUORATE_WATCH_AUTHOR_STATE") as (_, lines):
        assert lines(2)[1] == "active"
        if state == "replaced":
            ledger.new_key("next")
            run(ledger, f"client rotate --at-once --to {ledger.key('next')}", state)
        else:
            ledger.run("client", {"removed": "remove", "frozen": "freeze"}[state], state)
        run(ledger, f"kv put {state} --file stored")
        event, told = lines(4)[2:]
        assert "\tunopened\t" in event and "could not send" in event and told == ""

    assert "could not send" in ledger.attempt("-q", *get).stderr
    assert f"({state} " in run(ledger, f"topic read {state} --open own.reader")
    read, watch = f"topic read {state} --consistency current", f"topic watch {state} --once --from-block {first}"
    listed = document(ledger, f"{read} --open own.reader")["entries"][0]
    assert listed["sealed"]["author_state"] == state
    assert document(ledger, f"{watch} --open own.reader")["sealed"]["author_state"] in (state, "active")
    for line in (read, watch):
        raw = ledger.attempt(*f"-q {line} --open own.reader --raw".split())
        assert (raw.returncode, raw.stdout, raw.stderr) == (0, "40", "")
    if state == "replaced":
        for verb, later in [("freeze", "frozen"), ("remove", "removed")]:
            ledger.run("client", verb, state)
            assert document(ledger, f"{read} --open own.reader")["entries"][0]["sealed"]["author_state"] == later


def test_a_cursor_waits_for_the_standing_of_an_author(ledger):
    register(ledger, "waited")
    first = document(ledger, "topic append waits 40 --for client", "waited")["height"]
    author, lost = bytes.fromhex(ledger.public("waited")), []

    def lose(passing):
        if passing.method == "ProveState" and author in passing.request:
            lost.append(time.monotonic())
            # Longer than the client's own retries.
            if lost[-1] < lost[0] + 3:
                raise OutageError

    with Gateways(ledger, lose) as gateways:
        via = f"-e {','.join(gateways.addresses)} --follow-members never"
        watch = f"{via} topic watch waits --once --from-block {first} --cursor waits.cursor --open own.reader"
        assert document(ledger, watch)["sealed"]["author_state"] == "active" and lost


def test_a_cursor_that_lacks_its_clients_key_goes_on_only_if_asked(ledger):
    register(ledger, "member")
    for name in ("team", "personal"):
        run(ledger, f"reader new --out {name}.reader")
    place = f"readers/{document(ledger, 'reader publish team.reader')['client']}/key"
    save_stored(ledger, place, "team.bytes")
    run(ledger, "reader publish own.reader")
    place = f"readers/{document(ledger, 'reader publish personal.reader', 'member')['client']}/key"
    # What another client puts there is no publication.
    run(ledger, f"kv put {place} --file team.bytes")
    first = document(ledger, "topic append team other --for client")["height"]
    run(ledger, "topic append team other --for client")
    run(ledger, "topic append team ours --for @team.reader.pub")
    watch = f"-q --key {ledger.key('member')} topic watch team --from-block {first} --cursor team.cursor --once --raw"
    words = f"{watch} --open team.reader".split()
    assert "may be sealed for a reader key that this watch lacks" in ledger.attempt(*words).stderr
    assert ledger.attempt(*words, "--open", "personal.reader").returncode == 0
    assert ledger.attempt(*words, "--skip-unopened").returncode == 0
    assert ledger.attempt(*words).stdout == "ours"


@pytest.mark.parametrize("withdrawn", [False, True])
def test_a_restart_with_only_the_new_reader_key_passes_nothing_for_the_old_one(ledger, withdrawn):
    register(ledger, person := f"renewed{withdrawn}")
    for name in ("old", "new"):
        run(ledger, f"reader new --out {person}.{name}")
    client = document(ledger, f"reader publish {person}.old", person)["client"]
    first = document(ledger, f"topic append {person} before --for {person}")["height"]
    if withdrawn:
        run(ledger, f"kv delete readers/{client}/key", person)
    run(ledger, f"reader publish {person}.new", person)
    run(ledger, f"topic append {person} late --for @{person}.old.pub")
    watch = (
        f"--key {ledger.key(person)} topic watch {person} --from-block {first} --cursor {person}.cursor --once --raw"
    )
    for entry in ["before"] if withdrawn else ["before", "late"]:
        done = ledger.attempt(*f"{watch} --open {person}.new".split())
        assert done.returncode != 0 and run(ledger, f"reader show @{person}.old.pub") in done.stderr
        assert ledger.run(*f"{watch} --open {person}.new --open {person}.old".split()) == entry


def test_only_the_disclosure_of_its_own_write_shows_that_the_author_has_sent_a_value(ledger):
    register(ledger, "seller")
    run(ledger, "kv put offer 40 --for client --receipt own.json", "seller")
    save_stored(ledger, "offer", "offer")
    height = document(ledger, "kv put offer --file offer --receipt copy.json")["height"]
    document(ledger, "kv get offer --consistency ordered --receipt read.json", "seller")
    for name, words in [("own", "who is the author"), ("copy", "who is not the author"), ("read", "who wrote it")]:
        (ledger.folder / "shown.json").write_text(run(ledger, f"receipt disclose {name}.json --open own.reader"))
        text, found = run(ledger, "receipt verify shown.json"), document(ledger, "receipt verify shown.json")
        assert words in text and found["sender"] in text
        assert found["sent_by_author"] == ("revoked" not in text) == (name == "own")
        assert found.get("revision") == (f"{height}.0" if name == "read" else None)


@pytest.mark.parametrize(("kind", "write", "field"), [("kv", "put", "value"), ("topic", "append", "entry")])
def test_a_cursor_passes_junk_but_nothing_for_the_published_key(ledger, kind, write, field):
    register(ledger, kind)
    for name in ("old", "new"):
        run(ledger, f"reader new --out {kind}.{name}")
    first = document(ledger, f"reader publish {kind}.old", kind)
    watch = f"-o jsonl {kind} watch orders --from-block {first['height']} --cursor {kind}.cursor --open {kind}.old"
    with watching(ledger, "orders", f"{watch} --key {ledger.key(kind)}") as (process, lines):
        run(ledger, f"{kind} {write} orders other --for client")
        lines(1)
        # Nobody has signed this key, so it must not stop the watch.
        save_stored(ledger, f"readers/{run(ledger, 'key show keys/client.pem')}/key", "foreign")
        run(ledger, f"kv put readers/{first['client']}/key --file foreign")
        run(ledger, f"{kind} {write} orders other --for client")
        assert [json.loads(line)[field] for line in lines(2)] == [None, None]
        run(ledger, f"reader publish {kind}.new", kind)
        run(ledger, f"{kind} {write} orders mine --for {kind}")
        assert process.wait(PATIENCE_S) != 0 and len(lines(2)) == 2
    assert json.loads(run(ledger, f"{watch} --open {kind}.new --once", kind))[field] == "mine"


@pytest.mark.parametrize(
    "line", ["kv get k --key=", "kv get k --key ", "kv get k --open=", "kv put k v --for=", "-o json client add x -- "]
)
def test_no_error_quotes_a_secret_key(ledger, line):
    secret = ledger.key("client").read_text()
    *words, last = line.split(" ")
    done = ledger.attempt(*words, last + secret)
    assert done.returncode != 0 and secret.splitlines()[1][24:] not in done.stdout + done.stderr
