"""What the old program sets up, the way there and back as in docs/operate/upgrading.md, and what must hold then."""

import json
import re
from typing import Any

from ..program import Program
from .installation import COPY, NODES, Installation, ask, until
from .load import Load

OPERATOR = "--key keys/operator.pem"
# A proxy that lacks its cache replays a ledger of no more blocks than this, which would hide the loss.
WINDOW = 256


def upgrade(site: Installation) -> None:
    old, new, load = site.old, site.new, Load(site)
    site.found()
    for line in ("rules raise", "app add coord"):
        ask(old, f"{line} {OPERATOR}")
    site.start("proxy", old)
    site.start("follower", old)
    offer(site)
    ask(old, "reader new --out reader.pem")
    ask(old, "reader publish reader.pem")
    seal(old, "old")
    with load.running():
        load.goes_on("before the upgrade")
        until("the ledger outgrows a window", lambda: site.select("select height from head")[0] > WINDOW)
        swap_all(site, load, new, "the upgrade")
        settle(site)
        seal(new, "new")
        load.goes_on("after the settlement")
        site.wait_for_health(old)
        swap_all(site, load, old, "the return")
    load.check_each_write_counts_once()
    check_history(site, load)
    for program in (old, new):
        check_receipts_and_sealed_values(program)
    site.wait_for_health(new)
    site.stop("follower")
    ask(new, f"sql check --replay --db {COPY}")
    for name in ("proxy", *NODES):
        site.stop(name)
    for node in NODES:
        for program in (old, new):
            ask(program, f"verify {node} --replay")
        log = (site.folder / f"{node}.log").read_text(encoding="utf-8")
        assert not re.search("migrat|damaged|malformed", log), f"{node} has converted or refused something"


def swap_all(site: Installation, load: Load, program: Program, way: str) -> None:
    """Gives `program` to one server after the other. Nothing but a restart happens to any of them."""
    for node in NODES:
        site.swap(node, program)
        for command in (site.old, site.new):
            site.wait_for_nodes(command)
        load.goes_on(f"after {way} of {node}")
    load.proxy_restarts.set()
    site.swap("proxy", program)
    load.goes_on(f"after {way} of the proxy")
    load.proxy_restarts.clear()
    site.swap("follower", program)
    load.goes_on(f"after {way} of the follower")


def call(program: Program, line: str, **request: object) -> Any:
    return ask(program, f"contract {line}", json.dumps(request))["output"]


def offer(site: Installation) -> None:
    """The client offers 10 bonds for 950 in cash, as in docs/develop/trades.md."""
    old = site.old
    site.build_contracts()
    buyer = ask(old, "key new --out buyer.pem")["public"]
    ask(old, f"client add buyer {buyer} {OPERATOR}")
    ask(old, f"contract deploy escrow --wasm escrow.wasm {OPERATOR}")
    for token, amount in (("cash", 1000), ("bonds", 50)):
        ask(old, f"contract deploy {token} --wasm token.wasm --give issuer=client {OPERATOR}")
        call(old, f"call {token}", issue={"amount": amount})
    call(old, "call cash", transfer={"to": buyer, "amount": 1000})
    terms = {"deal": "d7", "buyer": buyer, "want": ["cash", 950], "seconds": 86_400}
    call(old, "call bonds --receipt offer.json", pay={"to": "escrow", "amount": 10, "note": {"offer": terms}})


def settle(site: Installation) -> None:
    def state() -> Any:
        return json.loads(ask(site.new, "app get --app escrow deal/d7")["value"])["state"]

    assert state() == "open"
    payment = {"to": "escrow", "amount": 950, "note": {"take": {"deal": "d7", "want": ["bonds", 10]}}}
    call(site.old, "call cash --key buyer.pem --receipt settlement.json", pay=payment)
    assert state() == "settled"
    for key, owned in (("keys/client.pem", [950, 40]), ("buyer.pem", [50, 10])):
        assert [int(call(site.new, f"query {token} --key {key}", balance={})) for token in ("cash", "bonds")] == owned


def seal(program: Program, name: str) -> None:
    ask(program, f"kv put sealed/{name} {name} --for client --receipt {name}.json")
    ask(program, f"kv put detached/{name} {name} --for client --detached {name}.box")


def check_receipts_and_sealed_values(program: Program) -> None:
    for receipt in ("offer", "settlement", "old", "new"):
        ask(program, f"receipt verify {receipt}.json")
    for name in ("old", "new"):
        for place in (f"sealed/{name}", f"detached/{name} --detached {name}.box"):
            assert ask(program, f"kv get {place} --open reader.pem")["value"] == name


def check_history(site: Installation, load: Load) -> None:
    """Only the cache can have carried the first revision from one proxy to the next."""
    past = site.etcdctl("get", "--prefix", "etcd/", f"--rev={load.revisions[0]}")
    assert past and past["count"] == 1, "the proxy has lost its history"
