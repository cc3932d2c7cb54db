"""Checks the layouts of contracts against their vectors, and the checks of arguments. These tests need no ledger."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable

import pytest
from conftest import ROOT

from quorate_client import (
    AccessProposal,
    ContractRecord,
    DeployContract,
    InputError,
    Module,
    PauseContract,
    ResumeContract,
    modules,
)
from quorate_client.changes import encode_changes
from quorate_client.errors import refusal
from quorate_client.payloads import payload_of
from quorate_client.roles import application_key

VECTORS = json.loads((ROOT / "docs/reference/vectors/contracts.json").read_text(encoding="utf-8"))
PARTS = modules.split(b"\0asm\1\0\0\0", room=5)
MODULE = Module.of(PARTS)


def test_payloads_and_refusals() -> None:
    assert [modules.upload_payload(part).hex() for part in PARTS] == [one["payload"] for one in VECTORS["uploads"]]
    upgrade = DeployContract("tokens", MODULE, bytes.fromhex(VECTORS["replaced"]))
    changes = (DeployContract("tokens", MODULE), upgrade, PauseContract("tokens"), ResumeContract("tokens", MODULE.hash))
    assert ["06" + encode_changes([change]).hex() for change in changes] == [one["payload"] for one in VECTORS["changes"]]
    assert AccessProposal.from_leaf(b"", bytes.fromhex(VECTORS["pending"]["bytes"])).changes == changes
    assert payload_of({"balance": {}}).hex() == VECTORS["input"]["payload"]
    for vector in VECTORS["refusals"]:
        assert refusal(bytes([vector["code"]])).endswith(f": {vector['text']}")


def test_leaves() -> None:
    running, paused, totals, _, _, part = ((bytes.fromhex(one["key"]), bytes.fromhex(one["value"])) for one in VECTORS["leaves"])
    for (key, leaf), is_paused in ((running, False), (paused, True)):
        assert key == application_key("tokens")
        assert ContractRecord.from_leaf("tokens", leaf) == ContractRecord("tokens", is_paused, 258, MODULE)
    assert (totals[0], modules.contract_count(totals[1])) == (modules.TOTALS_KEY, 2)
    assert part == (modules.part_key(PARTS[0]), PARTS[0])


def test_names() -> None:
    for vector in VECTORS["names"]:
        words = {None: None, 96: "begin with a letter", 97: "reserved"}[vector["refusal"]]
        with pytest.raises(InputError, match=words) if words else contextlib.nullcontext():
            PauseContract(vector["name"]).encode()


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        (lambda: payload_of(b"\0a"), "zero byte"),
        (lambda: payload_of({"to": b"key"}), "as JSON"),
        (lambda: payload_of({"amount": float("nan")}), "as JSON"),
        (lambda: modules.split(b"(module)", 1 << 18), "not binary WebAssembly"),
        (lambda: modules.split(b"\0asm" + bytes(1 << 20), 1 << 18), "at most 1048576"),
        (lambda: modules.split(b"\0asm" + bytes(64_000), 1_001), "at most 64000"),
        (lambda: DeployContract("tokens", b"\0asm").encode(), "call `deploy`"),
        (lambda: ResumeContract("tokens", MODULE.hash.hex()).encode(), "32 bytes"),
    ],
)
def test_mistakes_raise_an_input_error(mistake: Callable[[], object], words: str) -> None:
    with pytest.raises(InputError, match=words):
        mistake()
