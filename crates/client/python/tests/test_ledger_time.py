"""Tests how the client builds transactions when the ledger's time is ahead of all clocks.

These tests need no running ledger.
"""

from __future__ import annotations

import json
import time

from conftest import ROOT

from quorate_client import AsyncClient, Genesis, Key, Put, Trust
from quorate_client.reading import reported_ledger_time
from quorate_client.session import Session

_TWO_HOURS_MS = 7_200_000


def client() -> AsyncClient:
    file = json.loads((ROOT / "docs/reference/vectors/genesis.json").read_text(encoding="utf-8"))
    return AsyncClient([], Trust.of(Genesis.parse(file["file"])), Key.generate(), Session())


def test_validity_counts_from_the_ledgers_time_if_that_is_later() -> None:
    ahead, now_ms = client(), int(time.time() * 1_000)
    ahead.observe_ledger_time(now_ms + _TWO_HOURS_MS)
    ahead.observe_ledger_time(1)
    assert ahead.sign([Put(b"a", b"1")]).transaction.valid_until_ms == now_ms + _TWO_HOURS_MS + 60_000


def test_validity_counts_from_the_clock_if_the_ledger_is_idle() -> None:
    idle, now_ms = client(), int(time.time() * 1_000)
    idle.observe_ledger_time(now_ms - _TWO_HOURS_MS)
    assert idle.sign([Put(b"a", b"1")]).transaction.valid_until_ms >= now_ms + 60_000


def test_a_lying_gateway_cannot_move_the_ledgers_time() -> None:
    assert reported_ledger_time([10, 2**63, 12, 3], faults=1) == 12
    assert reported_ledger_time([10], faults=1) == 10


def test_no_transaction_is_valid_for_longer_than_the_ledger_allows() -> None:
    patient, now_ms = client(), int(time.time() * 1_000)
    patient.valid_for = 86_400
    valid_for_ms = patient.sign([]).transaction.valid_until_ms - now_ms
    assert 3_000_000 < valid_for_ms < patient.trust.genesis.max_validity_ms == 3_600_000


def test_transactions_that_are_signed_first_and_sent_later_fit_into_their_sessions() -> None:
    signing = client()
    sessions = [signing.sign([]).transaction.session for _ in range(2_050)]
    assert [sessions.count(session) for session in dict.fromkeys(sessions)] == [1_024, 1_024, 2]
