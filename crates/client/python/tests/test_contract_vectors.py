"""Checks the layouts of contracts against their vectors. These tests need no ledger."""

from __future__ import annotations

import contextlib
import json

import pytest
from conftest import ROOT
from test_vectors import proven

from quorate_client import (
    AccessProposal,
    ContractRecord,
    DeployContract,
    Failed,
    InputError,
    Module,
    PauseContract,
    Result,
    ResumeContract,
)

VECTORS = json.loads((ROOT / "docs/reference/vectors/contracts.json").read_text(encoding="utf-8"))
MODULE = Module.of([bytes.fromhex(one["part"]) for one in VECTORS["uploads"]])


def test_payloads_and_refusals() -> None:
    upgrade = DeployContract("tokens", MODULE, bytes.fromhex(VECTORS["replaced"]))
    changes = (DeployContract("tokens", MODULE), upgrade, PauseContract("tokens"), ResumeContract("tokens", MODULE.hash))
    assert ["0600000001" + change.encode().hex() for change in changes] == [one["payload"] for one in VECTORS["changes"]]
    assert AccessProposal.from_leaf(b"", bytes.fromhex(VECTORS["pending"]["bytes"])).changes == changes
    for vector in VECTORS["refusals"]:
        assert proven(Failed, Result("failed", bytes([vector["code"]]), 5), app="members").refusal.endswith(f": {vector['text']}")


def test_leaves() -> None:
    for vector, is_paused in zip(VECTORS["leaves"], (False, True), strict=False):
        leaf = bytes.fromhex(vector["value"])
        assert ContractRecord.from_leaf("tokens", leaf) == ContractRecord("tokens", is_paused, 258, MODULE)
        assert leaf.endswith(MODULE.encode())


def test_names() -> None:
    for vector in VECTORS["names"]:
        words = {None: None, 96: "begin with a letter", 97: "reserved"}[vector["refusal"]]
        with pytest.raises(InputError, match=words) if words else contextlib.nullcontext():
            PauseContract(vector["name"]).encode()
