"""Tests `bool()`, `str()` and the exceptions of transaction outcomes. No ledger is needed."""

from __future__ import annotations

import json
import re
import warnings
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from conftest import ROOT

import quorate_client
from quorate_client import (
    Cas,
    Committed,
    Failed,
    Genesis,
    IgnoredOutcomeWarning,
    NotCommittedError,
    Outcome,
    QuorateError,
    Receipt,
    Refused,
    Rejected,
    Result,
    Superseded,
    Trust,
    Unknown,
)
from quorate_client.errors import _CODES
from quorate_client.transaction import payload


def proven(kind: type[Any], result: Result, **transaction: Any) -> Any:
    """Builds an outcome of class `kind` from a valid receipt in the test vectors.

    `result` replaces the receipt's result. The keyword arguments replace fields of its transaction.
    """
    file = json.loads((ROOT / "docs/reference/vectors/receipts.json").read_text(encoding="utf-8"))
    receipt = Receipt.from_json(next(vector["text"] for vector in file["receipts"] if vector["valid"]))
    verified = replace(receipt.verify(Trust.of(Genesis.parse(file["genesis"]))), result=result)
    signed = replace(receipt.transaction, transaction=replace(receipt.transaction.transaction, **transaction))
    return kind(replace(receipt, transaction=signed), verified)


def lost() -> Outcome:
    failed: Failed = proven(Failed, Result("failed", reason=2), payload=payload([Cas(b"owner", None, b"bob")]))
    return failed


OTHERS: list[Callable[[], Outcome]] = [
    lost,
    lambda: proven(Superseded, Result("committed")),
    lambda: Rejected(bytes(32), "Q0401"),
    lambda: Refused(bytes(32), "Q0410", ("a:1", "b:1")),
    lambda: Unknown(bytes(32), "no gateway has answered"),
]


def test_only_a_committed_outcome_is_true() -> None:
    committed: Committed = proven(Committed, Result("committed"))
    assert committed
    assert committed.committed() is committed
    for other in OTHERS:
        assert not other()
        with pytest.raises(NotCommittedError) as raised:
            other().committed()
        assert raised.value.outcome == other()
        assert raised.value.code == other().code  # type: ignore[union-attr]


def test_an_exception_says_why_and_what_to_do() -> None:
    texts = []
    for other in OTHERS:
        with pytest.raises(NotCommittedError) as raised:
            other().committed()
        texts.append(str(raised.value))
        assert raised.value.may_still_commit == isinstance(raised.value.outcome, (Refused, Unknown))
    failed, superseded, rejected, refused, unknown = texts
    assert "the key 'owner' has another value than expected (Q0412); read the new value" in failed
    assert "has used its session number (Q0416)" in superseded
    assert rejected.startswith("the transaction can never be executed: the signature is not valid (Q0401); ")
    assert "too many sessions (Q0410), according to a:1, b:1; connect with `sessions=DIRECTORY`" in refused
    assert (
        f"no gateway has answered (Q0504); it may still commit: ask for its outcome before you repeat it (id {'0' * 64})"
        in unknown
    )


def test_text_of_others_cannot_change_a_terminal() -> None:
    operation = Cas(b"a\x1b[2K\nb\xff" + bytes(100), None, b"")
    failed = proven(Failed, Result("failed", reason=2), payload=payload([operation]))
    assert str(failed).isprintable()


def ignored(statement: str) -> bool:
    """Runs the Python code in `statement`. Returns whether it issues an `IgnoredOutcomeWarning`."""
    code = f"import asyncio\nasync def later():\n    return lost()\nasync def run():\n    {statement}\nasyncio.run(run())"
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        exec(compile(code, "program.py", "exec"), {"lost": lost, "Failed": Failed})
    for one in caught:
        assert one.category is IgnoredOutcomeWarning
        assert one.filename == "program.py"
        assert "has another value than expected" in str(one.message)
    return bool(caught)


def test_an_ignored_outcome_gives_a_warning() -> None:
    assert ignored("lost()")
    assert ignored("await later()")
    for looks in (
        "outcome = lost()",
        "if lost(): pass",
        "assert not lost()",
        "isinstance(lost(), Failed)",
        "str(lost())",
        "lost().reason",
        "print(lost().code, end='')",
        "[lost(), await later()].sort(key=str)",
        "outcome = await later()",
    ):
        assert not ignored(looks), looks
    assert not ignored("match lost():\n        case Failed(): pass\n        case _: pass")


def test_codes_have_the_words_of_the_documentation() -> None:
    page = (ROOT / "docs/reference/errors.md").read_text(encoding="utf-8")
    titles = dict(re.findall(r"\*\*(Q\d{4}): (.*?)\*\*", page))
    for code, (what, advice) in _CODES.items():
        assert titles[code] == what
        assert advice


def test_all_exceptions_have_a_common_base() -> None:
    exported = [getattr(quorate_client, name) for name in quorate_client.__all__]
    exceptions = [one for one in exported if isinstance(one, type) and issubclass(one, Exception)]
    assert len(exceptions) > 10
    for one in exceptions:
        assert issubclass(one, (QuorateError, Warning)), one
