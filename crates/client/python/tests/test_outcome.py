"""Tests `bool()`, `str()` and the exceptions of transaction outcomes. No ledger is needed."""

from __future__ import annotations

import copy
import pickle
from collections.abc import Callable
from typing import Any

import pytest
from test_vectors import payload, proven

import quorate_client
from quorate_client import (
    BlocksError,
    Cas,
    ClientError,
    Committed,
    Failed,
    InputError,
    NotCommittedError,
    Outcome,
    OverBudgetError,
    ProofError,
    QueryAnswer,
    QueryFailedError,
    QuorateError,
    Refused,
    Rejected,
    RemovedError,
    Result,
    Superseded,
    Unknown,
)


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


def test_all_exceptions_have_a_common_base() -> None:
    exported = [getattr(quorate_client, name) for name in quorate_client.__all__]
    exceptions = [one for one in exported if isinstance(one, type) and issubclass(one, Exception)]
    assert len(exceptions) > 10
    for one in exceptions:
        assert issubclass(one, (QuorateError, Warning)), one


def test_a_caught_lie_is_no_error_that_a_program_retries() -> None:
    assert not issubclass(ProofError, (ClientError, BlocksError))
    assert not issubclass(NotCommittedError, ClientError)


def test_a_zero_budget_has_no_advice_to_wait() -> None:
    with pytest.raises(OverBudgetError, match="its budget is zero") as raised:
        Refused(bytes(32), "Q0415", ("a:1",), over_budget=True).committed()
    assert "wait" not in str(raised.value)


@pytest.mark.parametrize("clone", [copy.copy, copy.deepcopy, lambda one: pickle.loads(pickle.dumps(one))])
def test_outcomes_and_exceptions_can_be_copied(clone: Any) -> None:
    outcomes = [proven(Committed, Result("committed")), *(other() for other in OTHERS)]
    assert [clone(outcome) for outcome in outcomes] == outcomes
    removed = RemovedError("pruned")
    removed.first_kept = 7
    failed_query = QueryFailedError(QueryAnswer("a:1", 1, "malformed", b"no", 0))
    for error in (*map(NotCommittedError, outcomes[1:]), removed, failed_query, InputError("wrong"), ProofError("false")):
        assert (type(clone(error)), str(clone(error)), vars(clone(error))) == (type(error), str(error), vars(error))
