"""Sealed values on the command line. The ledger is private, prunes its blocks, and is reopened in the last test."""

import json
import os
import re
import subprocess
import time
from contextlib import closing

import pytest
from quorate_client import KeyFileError, Put, ReaderKey

from gateway import Gateways
from ledger import DETACHED_BYTES, PATIENCE_S, PROGRAM, running, until

MARKER = "price 40, a sealed marker"
PEOPLE = ["alice", "bob", "carol"]


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    pruning = "[storage]\nretain-blocks = 1\nblock-file-mib = 1"
    with running(tmp_path_factory.mktemp("ledger"), "--private", "--checkpoint-every", "16", settings=pruning) as net:
        for person in PEOPLE:
            net.run("client", "add", person, net.new_key(person))
            net.run("reader", "new", "--out", f"{person}.reader")
            net.run("reader", "publish", f"{person}.reader", "--key", str(net.key(person)))
        yield net


def command(ledger, person, line, *words):
    return [PROGRAM, "--key", ledger.key(person), *line.split(), *words]


def said(ledger, person, line, *words):
    env = {**os.environ, "HOME": str(ledger.folder), "QUORATE_TIMEOUT": f"{PATIENCE_S:.0f}s"}
    done = subprocess.run(command(ledger, person, line, *words), cwd=ledger.folder, env=env, capture_output=True)
    assert MARKER.encode() not in done.stderr
    return done.returncode, done.stdout, done.stderr.decode()


def run(ledger, person, line, *words):
    code, output, notes = said(ledger, person, line, *words)
    assert code == 0, notes
    return output


def refused(ledger, person, line, *words):
    code, output, notes = said(ledger, person, line, *words)
    assert code != 0 and not output, output
    return notes


def test_a_value_opens_for_its_readers_and_an_auditor_verifies_it(ledger):
    assert "warning" not in said(ledger, "alice", "kv put deal --for alice --for bob", MARKER)[2]
    assert "is sealed" in said(ledger, "carol", "kv get deal")[2]
    assert "not sealed for any" in refused(ledger, "carol", "kv get deal --open carol.reader")
    _, value, notes = said(
        ledger, "bob", "kv get deal --open carol.reader --open bob.reader --consistency ordered --receipt r.json"
    )
    assert (value, notes) == (MARKER.encode(), "sealed by alice\n")
    assert "is sealed" in refused(ledger, "bob", "receipt verify r.json --file genesis.toml")
    assert "secret key" in refused(ledger, "bob", "kv get deal --receipt bob.reader")

    (ledger.folder / "deal.json").write_bytes(run(ledger, "bob", "receipt disclose r.json --open bob.reader"))
    found = json.loads(run(ledger, "carol", "-o json receipt verify deal.json"))
    assert (found["name"], found["value"], found["read"]) == ("deal", MARKER, True)
    assert found["author"] == ledger.run("key", "show", str(ledger.key("alice")))
    text = (ledger.folder / "deal.json").read_text()
    (ledger.folder / "deal.json").write_text(text.replace(b"40".hex() + b",".hex(), b"41,".hex()))
    assert "Q0601" in refused(ledger, "carol", "receipt verify deal.json")
    (ledger.folder / "deal.json").unlink()


def test_a_copy_or_a_plain_value_does_not_open_and_cas_sends_no_secret(ledger):
    run(ledger, "alice", "kv put one --for @bob.reader.pub x")
    (ledger.folder / "stored").write_bytes(run(ledger, "carol", "kv get one"))
    run(ledger, "carol", "kv put two --file stored")
    assert "another name" in refused(ledger, "bob", "kv get two --open bob.reader")
    assert "is not sealed" in refused(ledger, "alice", "kv cas one y --for bob --expect", MARKER)
    run(ledger, "alice", "kv cas one y --for bob --expect-file stored")
    assert run(ledger, "bob", "kv get one --open bob.reader") == b"y"
    (ledger.folder / "stored").write_bytes(run(ledger, "carol", "kv get one"))
    assert "--plain" in refused(ledger, "carol", "-q kv cas one z --expect-file stored")
    run(ledger, "carol", "kv cas one z --expect-file stored --plain")
    assert "is not sealed" in refused(ledger, "bob", "kv get one --open bob.reader")
    assert "needs an @" in refused(ledger, "alice", "kv put one x --for bob.reader.pub")
    assert "nothing can be sealed for client" in refused(ledger, "alice", "kv put one x --for bob --for client")
    assert run(ledger, "bob", "kv get one") == b"z"


def test_a_newcomer_opens_no_earlier_entry_a_leaver_no_later_one_and_junk_ends_no_watch(ledger):
    first = json.loads(run(ledger, "alice", "-o json topic append log early --for bob"))["height"]
    run(ledger, "carol", "topic append log junk")
    run(ledger, "alice", "topic append log late --for carol")
    for person, expected in [("bob", ["early", None, None]), ("carol", [None, None, "late"])]:
        read = run(ledger, person, f"-o json topic read log --consistency current --open {person}.reader")
        entries = json.loads(read)["entries"]
        assert [one["entry"] for one in entries] == expected
        assert [("sealed" in one, "unopened" in one) for one in entries] == [(bool(x), not x) for x in expected]
    code, output, notes = said(ledger, "bob", "-q topic read log --consistency current --raw --open bob.reader")
    assert code != 0 and output == b"early" and "lacks 1 of the entries: entry 1" in notes
    assert said(ledger, "bob", "-q topic read log --from-index 2 --raw --open bob.reader") == (0, b"", "")
    raw = f"topic watch log --from-block {first + 1} --once --raw --open carol.reader"
    assert "--skip-unopened" in refused(ledger, "carol", raw)
    run(ledger, "carol", f"{raw} --skip-unopened")
    run(ledger, "carol", "kv put log junk")
    run(ledger, "alice", "kv put log late --for carol")
    for kind, field, expected in [("topic", "entry", [None, None, "late"]), ("kv", "value", [None, "late"])]:
        line = command(ledger, "carol", f"-o jsonl {kind} watch log --from-block {first} --open carol.reader")
        env = {**os.environ, "HOME": str(ledger.folder)}
        with subprocess.Popen(line, cwd=ledger.folder, env=env, stdout=subprocess.PIPE) as watch:
            try:
                assert [json.loads(watch.stdout.readline())[field] for _ in expected] == expected
            finally:
                watch.kill()


def test_a_disclosure_shows_other_operations_only_if_asked(ledger):
    run(ledger, "alice", "kv put offer 40 --for bob --ttl 1h --receipt offer.json")
    run(ledger, "bob", "receipt disclose offer.json --open bob.reader")
    with closing(ledger.client("alice")) as alice:
        receipt = alice.execute([Put("offer", alice.value("offer")), Put("margin", "12")]).committed().receipt
    (ledger.folder / "offer.json").write_text(receipt.to_json())
    assert "--whole-transaction" in refused(ledger, "bob", "-q receipt disclose offer.json --open bob.reader")
    run(ledger, "bob", "receipt disclose offer.json --open bob.reader --whole-transaction")


def test_a_reader_key_takes_a_passphrase(ledger):
    for name, text in [("words", "a long passphrase\n"), ("wrong", "another\n"), ("empty", "\n")]:
        (ledger.folder / name).touch(0o600)
        (ledger.folder / name).write_text(text)
    assert "is empty" in refused(ledger, "bob", "reader new --out locked.reader --passphrase-file empty")
    run(ledger, "bob", "reader new --out locked.reader --passphrase-file words")
    run(ledger, "bob", "kv put locked 70 --for @locked.reader.pub")
    for line in ("kv get locked --open locked.reader", "reader publish locked.reader"):
        assert "is encrypted" in refused(ledger, "bob", line)
        assert "does not open locked.reader" in refused(ledger, "bob", f"{line} --passphrase-file wrong")
    assert run(ledger, "bob", "kv get locked --open bob.reader --open locked.reader --passphrase-file words") == b"70"
    with pytest.raises(KeyFileError, match="is encrypted"):
        ReaderKey.read(ledger.folder / "locked.reader")


class Tapped(Gateways):
    """Keeps every message that a client sends."""

    def __init__(self, ledger):
        self.tapped = []
        super().__init__(ledger)

    def _relay(self, index, method, requests, context):
        def kept():
            for request in requests:
                self.tapped.append(request)
                yield request

        return super()._relay(index, method, kept(), context)


def test_no_way_of_writing_shows_a_gateway_what_it_should_seal(ledger, tmp_path):
    secret = "wiretap-marker"
    text, table = tmp_path / "text", tmp_path / "table.csv"
    text.write_text(secret)
    table.write_text(f"key,value\ntap,{secret}\n")
    single = [
        f"kv put tap {secret}",
        f"kv put tap --file {text} --ttl 1h",
        f"kv cas tap {secret} --expect-absent",
        f"topic append tap {secret}",
        f"topic append tap --file {text}",
    ]
    many = [
        f"kv import {table}",
        f"kv import {table} --from-part 1 --ttl 1h",
        f"kv import {table} --records --key-column key",
        f"topic append tap --lines {text}",
    ]
    offered = re.findall(r'subcommand (\S+?)(?:;.* (\S+))?" -l for -d \'Seal', ledger.run("completions", "fish"))
    assert set(offered) == {tuple(line.split()[:2]) for line in single + many}

    with Tapped(ledger) as gateways:

        def sent(line):
            """Whether the command has succeeded, and whether a gateway has seen the secret."""
            gateways.tapped.clear()
            code = said(ledger, "bob", f"-e {','.join(gateways.addresses)} --follow-members never {line}")[0]
            return code == 0, any(secret.encode() in message for message in gateways.tapped)

        for number, line in enumerate(single + many):
            sealed = line.replace("cas tap", "cas tap/sealed")
            assert sent(f"{sealed} --for bob") == (True, False), line
            detached = line.replace("cas tap", "cas tap/detached") + f" --detached {tmp_path}/{number}.box"
            assert sent(f"{detached} --for bob") == (line in single, False), line
            assert sent(detached) == sent(f"{line} --for=") == (False, False), line
        for line in [
            f"kv cas tap {secret} --expect --for=bob",
            f"kv cas tap x --expect {secret} --for bob",
            f"topic append tap {secret} --dry-run --receipt {tmp_path}/receipt",
        ]:
            assert sent(line) == (False, False), line
        for line in [many[0], many[2], many[3]]:
            assert sent(f"{line} --dry-run") == sent(f"{line} --dry-run --for bob") == (True, False), line
        # The controls come last, since a gateway may get a copy of a transaction after its command has ended.
        for line in single + many:
            assert sent(line.replace("cas tap", "cas tap/plain")) == (True, True), line


def test_imports_and_lines_open_and_count_their_size_once_sealed(ledger, tmp_path):
    # The longer of the last two values needs more padding.
    values = ["", "a" * 220, "b" * 221]
    table, lines = tmp_path / "table.csv", tmp_path / "lines"
    table.write_text("key,value\n" + "".join(f"row/{len(value)},{value}\n" for value in values))
    lines.write_text("".join(f"{value}\n" for value in values))
    run(ledger, "alice", f"kv import {table} --for bob --for carol")
    for value in values:
        assert run(ledger, "bob", f"kv get row/{len(value)} --open bob.reader") == value.encode()

    (tmp_path / "long").write_text("c" * (1 << 20))
    notes = refused(ledger, "alice", f"topic append rows --lines {tmp_path}/long --dry-run")
    room = int(re.search(r"room for (\d+)", notes)[1])
    with lines.open("a") as file:
        file.write("c" * (room - 100) + "\nlast\n")
    run(ledger, "alice", f"topic append rows --lines {lines} --dry-run")
    assert "once it is sealed" in refused(ledger, "alice", f"topic append rows --lines {lines} --dry-run --for bob")
    assert "--for bob --from-line 4" in refused(ledger, "alice", f"topic append rows --lines {lines} --for bob")
    run(ledger, "alice", f"topic append rows --lines {lines} --for bob --from-line 5")
    read = json.loads(run(ledger, "bob", "-o json topic read rows --consistency current --open bob.reader"))
    assert [one["entry"] for one in read["entries"]] == [*values, "last"]

    table.write_text(f"id,text\nwhole/1,small\nwhole/2,{'c' * (room - 100)}\n")
    assert "once it is sealed" in refused(ledger, "alice", f"kv import {table} --records --key-column id --for bob")
    refused(ledger, "bob", "kv get whole/1")

    # Values that are at hand share their blocks, but a line does not wait for the rest of the next.
    table.write_text("key,value\n" + "".join(f"many/{number},x\n" for number in range(120)))
    began = time.monotonic()
    done = json.loads(run(ledger, "alice", f"-o json kv import {table} --for bob"))
    # A slow machine ends a run each second.
    assert done["count"] == 120 and done["last_height"] - done["first_height"] < 4 + 3 * (time.monotonic() - began)
    line = command(ledger, "alice", "topic append rows --lines --for bob")
    env = {**os.environ, "HOME": str(ledger.folder), "QUORATE_TIMEOUT": f"{PATIENCE_S:.0f}s"}
    with subprocess.Popen(line, cwd=ledger.folder, env=env, stdin=subprocess.PIPE, bufsize=0) as append:
        append.stdin.write(b"piped\nhalf")
        until(lambda: b"piped" in run(ledger, "bob", "topic read rows --open bob.reader"))
    assert append.returncode == 0


def test_a_large_detached_value_stores_178_bytes_and_needs_its_own_box(ledger, tmp_path):
    value = os.urandom(DETACHED_BYTES)
    (tmp_path / "value").write_bytes(value)
    run(ledger, "alice", f"kv put scan --file {tmp_path}/value --for bob --detached {tmp_path}/1.box")
    assert "exists already" in refused(ledger, "alice", f"kv put scan x --for bob --detached {tmp_path}/1.box")
    run(ledger, "alice", f"kv put name Ann --for bob --detached {tmp_path}/2.box --receipt r.json")
    assert "is the box" in refused(ledger, "alice", f"kv put scan x --receipt {tmp_path}/1.box")
    assert "is sealed" in refused(ledger, "bob", f"receipt verify r.json --file {tmp_path}/value")
    assert len(run(ledger, "bob", "kv get scan")) == 178
    assert run(ledger, "bob", f"kv get scan --open bob.reader --detached {tmp_path}/1.box") == value
    assert "does not belong" in refused(ledger, "bob", f"kv get scan --open bob.reader --detached {tmp_path}/2.box")
    assert "box is missing" in refused(ledger, "bob", "kv get scan --open bob.reader")
    disclosure = run(ledger, "bob", f"receipt disclose r.json --open bob.reader --detached {tmp_path}/2.box")
    (tmp_path / "name.json").write_bytes(disclosure)
    assert b'value    "Ann"' in run(ledger, "bob", f"receipt verify {tmp_path}/name.json")


def test_a_rotation_signs_only_the_reader_key_that_it_is_given(ledger):
    for old, options in [("alice", ""), ("carol", "--open carol.reader")]:
        ledger.new_key(f"{old}2")
        assert "nothing was changed" in refused(
            ledger, old, f"client rotate --to {ledger.key(f'{old}2')} --open bob.reader"
        )
        code, _, notes = said(ledger, old, f"client rotate --to {ledger.key(f'{old}2')} {options}")
        assert code == 0 and ("nobody can seal" in notes) == (not options), notes
    assert "has not signed" in refused(ledger, "bob", "kv put next x --for alice")
    run(ledger, "bob", "kv put next x --for carol")
    assert run(ledger, "bob", "reader show carol") == run(ledger, "bob", "reader show @carol.reader.pub")


def test_no_file_has_a_sealed_marker_or_a_reader_key_but_a_plain_marker_is_found(ledger):
    run(ledger, "bob", "kv put marked --for bob", MARKER)
    run(ledger, "bob", "topic append marked --for bob", MARKER)
    run(ledger, "bob", "kv put plain", "a plain marker")
    assert b"a plain marker" in run(ledger, "client", "sql query", "select value from changes where key = 'plain'")
    run(ledger, "client", "backup create backup --dir node0")
    files = {path: path.read_bytes() for path in ledger.folder.rglob("*") if path.is_file()}

    def holding(text):
        return {str(path) for path, data in files.items() if text in data or text.hex().encode() in data}

    plain = "\n".join(holding(b"a plain marker"))
    assert all(part in plain for part in ("node0/data", "backup/", "sqlite")), plain
    assert holding(MARKER.encode()) == set()
    secret = (ledger.folder / "bob.reader").read_bytes().splitlines()[1]
    assert holding(secret) == {str(ledger.folder / "bob.reader")}


def test_a_narrow_reader_opens_and_discloses_a_key_after_pruning_and_after_reopening(ledger):
    ledger.run("role", "allow", "wide", "write", "--all-apps")
    ledger.run("role", "give", "wide", "client")
    ledger.run("role", "revoke", "default", "all")
    ledger.run("role", "allow", "default", "read", "kept")
    ledger.run("role", "allow", "default", "read", "readers/*")
    ledger.run("role", "allow", "default", "write", "inbox")
    run(ledger, "bob", "kv put inbox x --for carol")
    assert "grants write 'readers/qpk1" in refused(ledger, "bob", "reader publish bob.reader")
    run(ledger, "client", "kv put kept 17 --for bob")
    oldest = list(ledger.folder.glob("node?/data/blocks/*.blk"))
    with closing(ledger.client()) as other:
        for _ in range(7):
            other.put("large", bytes(200_000)).committed()
        until(lambda: other.put("small", "").committed() and not any(file.exists() for file in oldest))

    def disclosed(options):
        assert (
            run(ledger, "bob", f"kv get kept --open bob.reader --consistency ordered --receipt r.json {options}")
            == b"17"
        )
        disclosure = run(ledger, "bob", f"receipt disclose r.json --open bob.reader {options}")
        (ledger.folder / "kept.json").write_bytes(disclosure)
        return json.loads(run(ledger, "bob", f"-o json receipt verify kept.json {options}"))

    old = disclosed("")["ledger"]
    ledger.run("testnet", "reopen", "--yes")
    assert "--sealed-on" in refused(ledger, "bob", "kv get kept --open bob.reader")
    found = disclosed(f"--sealed-on {old}")
    assert (found["value"], found["sealed_on"]) == ("17", old) and found["ledger"] != old
    assert "--sealed-on" in refused(ledger, "bob", "receipt verify kept.json")
    assert "has not signed" in refused(ledger, "client", "kv put kept 18 --for bob")
