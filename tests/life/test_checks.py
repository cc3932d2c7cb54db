"""Shows that each check can fail, on scripted answers of the program."""

import itertools
import json
import sqlite3
from contextlib import closing, contextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from .clients import Clients
from .followers import Follower, Followers
from .life import Story, check_clients
from .machines import GAP, RETAINED_BLOCKS, Ledger, Node, Site, is_healthy, own_addresses
from .plan import WEIGHTS, Shape, Step, draw
from .program import Answer, Program, Refused
from .promises import Broken, Check, Holding, Owed, Write
from .steps import Operator

EARLY, LATE = Write("keys", "a", "1", 10), Write("keys", "b", "2", 30)
REMOVAL = Write("removals", "guest1", "qpk1guest", 30)
ENTRY = Write("topic0", "0", "x", 10)
PRUNED, AWAITED = Answer(3, "", "Q0509"), Answer(7, "", "Q0503")
LOST = {"replica": "a", "action": "quorate node supply, or --up-to 8", "cause": f"{GAP}: blocks 1 to 8 are missing"}


def says(exit=0, **document):
    return Answer(exit, json.dumps(document), "")


def finds(exit, action="wait", cause="something", replica=None):
    return says(exit, verdict="", findings=[{"replica": replica, "phase": "some", "cause": cause, "action": action}])


@contextmanager
def breaks(check):
    with pytest.raises(Broken) as caught:
        yield
    assert caught.value.check is check


def scripted(*answers, members=3, prunes=False):
    program, answers = Program(Path("quorate"), Path("unused"), patience=0), iter(answers)
    program.commands = []
    program.run = lambda *words, **_: program.commands.append(" ".join(map(str, words))) or next(answers)
    site = Site(program, Shape(members, True, prunes, False, 1), map(str, itertools.count()))
    nodes = [Node(name, name, name, whole=True, has_history=True) for name in "abcdefg"[:members]]
    site.ledgers.append(Ledger("old", nodes, marks=[1]))
    return Clients(site)


def operator_of(*answers, **shape):
    clients = scripted(*answers, **shape)
    clients.site.start = lambda _: None
    return Operator(clients.site, clients, {})


def seats(**peers):
    members = [{"name": name, "peer": peer} for name, peer in ({"a": "a", "b": "b", "c": "c"} | peers).items()]
    return says(height=1, faults=0, epoch_ends_after=None, members=members)


def reopened(writes, held=20, end_at=None, latest=None, holdings=(), **report):
    report = {"end_height": 20, "opening_height": 1000, "lossless": False, "incomplete_topics": []} | report
    return Owed(writes).reopened(report, Owed(latest or writes), held, end_at, holdings).writes


@pytest.mark.parametrize("entries", [[], [{"key": "key-0", "value": "other"}]])
def test_an_acknowledged_key_must_be_there_once_a_replica_has_its_block(entries):
    clients = scripted(says(height=5), says(height=4, entries=[]), says(height=5, entries=entries))
    clients.put(1)
    with pytest.raises(Refused):
        clients.read_keys("", 1)
    with breaks(Check.WRITES):
        clients.read_keys("", 1)


@pytest.mark.parametrize(
    ("prunes", "age", "opening", "excused"),
    [(True, 0, 0, True), (False, 0, 0, False), (True, -1, 0, False), (True, 50, 8, False)],
)
def test_only_pruning_of_its_block_excuses_an_entry(prunes, age, opening, excused):
    appended = says(height=5, outputs=[{"appended": {"index": 0}}])
    clients = scripted(appended, says(height=99, entries=[]), prunes=prunes)
    clients.append(1)
    clients.site.ledger.listed, clients.site.ledger.owed.opening = 5 + RETAINED_BLOCKS + age, opening
    if excused:
        clients.read_topic("topic0", None, 1)
    else:
        with breaks(Check.TOPICS):
            clients.read_topic("topic0", None, 1)


@pytest.mark.parametrize(
    ("traits", "answer", "check"),
    [
        ({}, PRUNED, Check.TOPICS),
        ({"given_up": 9}, PRUNED, Check.TOPICS),
        ({"given_up": 10}, PRUNED, None),
        ({"stalled": True}, PRUNED, Check.AWAITED),
        ({"stalled": True}, AWAITED, None),
        ({"keeps_all": False}, PRUNED, None),
    ],
)
def test_a_member_may_call_an_entry_removed_only_if_it_does_not_want_the_block(traits, answer, check):
    clients = scripted(answer, says(height=99), prunes=True)
    node = clients.site.ledger.members[0]
    vars(node).update({"keeps_all": True} | traits)
    clients.owe(ENTRY)
    with breaks(check) if check else nullcontext():
        clients.try_topic(node, 1)


def test_an_entry_is_owed_while_any_member_wants_it():
    clients = scripted(says(height=99, entries=[]))
    clients.owe(ENTRY)
    for node in clients.site.ledger.members[1:]:
        node.given_up = 10
    with breaks(Check.TOPICS):
        clients.read_topic("topic0", None, 1)


def verified(after, last):
    return says(pruned=after, certified=last)


@pytest.mark.parametrize(
    ("verdict", "given_up", "is_whole"),
    [
        (verified(0, 20), 0, True),
        (verified(8, 20), 8, True),
        (verified(8, 20), 7, False),
        (verified(0, 19), 0, False),
        (Answer(6, "", ""), 0, False),
    ],
)
def test_an_accepted_backup_must_have_all_blocks(verdict, given_up, is_whole):
    operator = operator_of(says(height=20), verdict)
    operator.member(0).given_up = given_up
    with nullcontext() if is_whole else breaks(Check.BACKUPS):
        operator.back_up(0)


def test_a_backup_that_has_to_wait_is_repeated_after_the_repair():
    operator = operator_of(AWAITED, says(height=20), verified(8, 20))
    operator.member(0).stalled = True
    operator.back_up(0)
    assert not operator.backups.repetitions()
    operator.make_room(0)
    [repeat] = operator.backups.repetitions().values()
    with breaks(Check.BACKUPS):
        repeat(1)


def following(folder, place, log="", exit=None, stalled=False, given_up=0):
    """Returns the check of a follower that owes `EARLY`, `ENTRY` and `LATE`."""
    site = scripted().site
    site.program.folder, site.program.kill, site.ledger.owed = folder, lambda _: None, Owed([EARLY, ENTRY, LATE])
    (folder / "file.log").write_text(log)
    node, followers = site.ledger.members[0], Followers(site)
    node.stalled, site.ledger.given_up = stalled, given_up
    followers.running.append(Follower(node, "file", [], place, 0, SimpleNamespace(poll=lambda: exit), node.address))
    [check] = followers.checks().values()
    return check


def events(*writes):
    head = {"schema": "quorate.kv.watch.v1"}
    return "".join(json.dumps(head | {"key": w.key, "value": w.value, "height": w.height}) + "\n" for w in writes)


def test_a_watch_must_skip_nothing_and_catch_up_after_the_repair(tmp_path):
    following(tmp_path, "keys", events(EARLY, LATE))(1)
    following(tmp_path, "keys", events(EARLY), stalled=True)(1)
    with pytest.raises(Refused):
        following(tmp_path, "keys", events(EARLY))(1)
    with breaks(Check.FOLLOWERS):
        following(tmp_path, "keys", events(LATE), stalled=True)(1)


def test_a_follower_may_end_only_at_a_block_that_was_given_up(tmp_path):
    log = events(EARLY) + "Q0509"
    following(tmp_path, "keys", log, exit=3, given_up=11)(1)
    with breaks(Check.FOLLOWERS):
        following(tmp_path, "keys", log, exit=3, given_up=10, stalled=True)(1)


@pytest.mark.parametrize(("base", "entry", "is_whole"), [(0, "x", True), (8, "x", False), (0, "other", False)])
def test_a_new_copy_must_have_every_block_and_entry(tmp_path, base, entry, is_whole):
    with closing(sqlite3.connect(tmp_path / "file")) as copy:
        copy.executescript(f"""
            create view head(base, height) as values ({base}, 30);
            create view state(app, key, value) as values ('kv', 'a', '1'), ('kv', 'b', '2');
            create view appends(topic, number, value) as values ('topic0', 0, '{entry}');
        """)
    with nullcontext() if is_whole else breaks(Check.FOLLOWERS):
        following(tmp_path, None)(1)


def test_only_the_gap_of_a_stalled_member_is_left_alone():
    site = scripted(*(one for name in "ab" for one in (seats(), finds(10, cause=LOST["cause"], replica=name)))).site
    site.ledger.members[0].stalled = True
    assert is_healthy(site.why()) and site.ledger.repairing == {"a": range(1, 9)}
    assert not is_healthy(site.why()) and not site.ledger.repairing


@pytest.mark.parametrize(("lacks", "ends"), [(8, lambda: breaks(Check.GAPS)), (0, lambda: pytest.raises(Refused))])
def test_a_stalled_member_must_show_its_gap_if_it_has_one(lacks, ends):
    operator = operator_of(seats(), says(), verified(lacks, 20))
    operator.member(0).stalled = True
    with ends():
        operator.await_gap(operator.member(0))


def test_no_member_may_lack_blocks_that_nothing_has_destroyed():
    with breaks(Check.GAPS):
        operator_of().adviser.act(LOST)


@pytest.mark.parametrize(("last", "command"), [(8, "node supply copy --dir a"), (7, "node give-up --dir a --up-to 8")])
def test_the_operator_gives_up_only_blocks_that_no_source_has(last, command):
    operator = operator_of(verified(0, last), says())
    operator.site.ledger.overtaxed, operator.site.ledger.backups = True, {"copy": last}
    operator.adviser.act(LOST)
    assert operator.site.program.commands[-1] == command


def test_the_last_copy_is_no_reason_once_why_finds_no_gap():
    with breaks(Check.ADVICE):
        operator_of(Answer(7, "", "Q0503: the last copy"), seats(), says()).remove(0)


def test_the_contract_must_not_forget_a_call():
    clients = scripted(says(height=5, output=3), says(height=6, output=3))
    clients.call(1)
    with breaks(Check.WRITES):
        clients.call(1)


def test_the_proxy_must_keep_its_keys_and_raise_its_revision():
    clients = scripted()
    clients.etcd = lambda *_, **__: {"header": {"revision": "7"}}
    clients.put_by_proxy(1)
    with breaks(Check.WRITES):
        clients.read_by_proxy(1)
    with breaks(Check.FENCES):
        clients.put_by_proxy(1)


def test_a_fence_must_exceed_those_of_earlier_ledgers():
    clients = scripted(Answer(0, "9\n", ""), Answer(0, "8\n", ""))
    clients.lock(1)
    clients.site.ledgers.append(Ledger("new", []))
    with breaks(Check.FENCES):
        clients.lock(1)


def test_a_client_in_the_background_can_break_a_check():
    clients = scripted()
    clients.writers = lambda: {"lock": lambda _: clients.fences.see("the lock", 0)}
    with breaks(Check.FENCES), clients.working():
        pass


def test_a_removed_key_must_be_refused_for_that_reason():
    clients = scripted(Answer(8, "", "Q0402"), Answer(75, "", "Q0504"), says())
    clients.use_removed(REMOVAL, 1)
    with pytest.raises(Refused):
        clients.use_removed(REMOVAL, 1)
    with breaks(Check.REMOVALS):
        clients.use_removed(REMOVAL, 1)


def test_members_must_stay_moved_and_removed():
    with breaks(Check.WRITES):
        scripted(seats(b="former")).site.follow_members()
    with breaks(Check.REMOVALS):
        scripted(seats(z="z")).site.follow_members()


def test_a_reopening_excuses_only_what_its_report_names():
    assert reopened([EARLY, ENTRY, LATE]) == [EARLY, ENTRY]
    for first, owed in ((11, [EARLY]), (10, [EARLY, ENTRY])):
        holdings = [Holding(range(first, 21))]
        assert reopened([EARLY, ENTRY], holdings=holdings, incomplete_topics=[{"topic": "topic0"}]) == owed
    assert reopened([EARLY], latest=[EARLY, LATE], lossless=True) == [EARLY, LATE]
    with breaks(Check.WRITES):
        reopened([], held=21)


def test_a_write_of_the_proxy_is_owed_if_a_later_one_is():
    owed = Owed()
    for write in (Write("proxy", "p", "", None), EARLY, Write("proxy", "q", "", None), LATE):
        owed.add(write)
    assert [write.key for write in reopened(owed.writes)] == ["p", "a"]


def test_a_removal_in_the_sources_must_be_kept_or_named():
    assert reopened([REMOVAL], held=30, end_at=20, warnings=["repeat each removal", "guest10"]) == [REMOVAL]
    assert reopened([REMOVAL], held=30, end_at=20, undone=["client guest1 is removed"]) == []
    assert reopened([REMOVAL], held=20) == []


def test_a_client_may_fail_only_while_why_reports_a_fault():
    def fails(_):
        raise Refused

    assert check_clients({"put": lambda _: None}, says(), says, 0)
    assert not check_clients({"put": fails}, says(), lambda: finds(10), 0)
    for why in (says, lambda: finds(10, cause="a: the disk is slow")):
        with breaks(Check.CLIENTS):
            check_clients({"put": fails}, why(), why, 0)


@pytest.mark.parametrize(("action", "check"), [("wait", Check.ADVICE), ("quorate reopen all a", Check.SURVIVAL)])
def test_advice_must_help_and_a_ledger_must_not_end_without_cause(action, check):
    clients = scripted(seats(), finds(7, action))
    with breaks(check):
        Operator(clients.site, clients, {}).adviser.follow()


@pytest.mark.parametrize(
    ("members", "faults", "lost", "overtaxed"),
    [(2, 0, [1], False), (2, 0, [0], True), (3, 0, [0], False), (5, 1, [0, 1], True), (7, 2, [0, 1], False)],
)
def test_only_the_loss_of_a_quorum_may_end_a_ledger(members, faults, lost, overtaxed):
    site = scripted(members=members).site
    site.ledger.faults = faults
    for at in lost:
        site.harm(site.ledger.members[at], loses_votes=True)
    assert site.ledger.overtaxed == overtaxed


def test_the_loss_of_the_last_disk_with_old_blocks_is_too_much():
    site = scripted(members=4).site
    for node in site.ledger.members[1:]:
        node.stalled = True
    site.note_health()
    site.harm(site.ledger.members[0], loses_votes=True)
    assert site.ledger.overtaxed


def test_a_panic_is_no_refusal(tmp_path):
    program = Program(tmp_path / "quorate", tmp_path, 0)
    program.path.write_text("#!/bin/sh\nexit 70\n")
    program.path.chmod(0o700)
    with breaks(Check.PROGRAM):
        program.run("why")
    program.start(tmp_path / "log", "node", "run").wait()
    with breaks(Check.PROGRAM):
        program.check_crashes()


def test_a_life_of_refusals_fails():
    with breaks(Check.EFFECT):
        Story(effective=["crash", "crash"]).check_effect(12)


def test_fifty_seeds_draw_every_size_and_step():
    lives = [draw(seed, 12) for seed in range(1, 51)]
    assert {shape.members for shape, _ in lives} == set(range(2, 8))
    assert {step.kind for _, steps in lives for step in steps} == set(WEIGHTS)
    assert all(hasattr(Operator, kind.replace("-", "_")) for kind in WEIGHTS)
    assert [Step.parse(str(step)) for step in draw(1, 5)[1]] == lives[0][1][:5]


def test_lives_side_by_side_share_no_address():
    with own_addresses() as first, own_addresses() as second:
        assert not set(first) & set(second)
