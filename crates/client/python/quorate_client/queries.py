"""The answer of a contract to a call whose writes are discarded."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from . import _native
from .errors import QuorateError
from .outcome import _quoted
from .payloads import json_of
from .transaction import FAIL_REASONS
from .unproven import Reported


@dataclass(frozen=True)
class QueryAnswer(Reported):
    """What a call would do after the block at `height`. The gateway `node` has sent the answer.

    The answer is true in a condition if the call would commit. Otherwise `reason` is one of
    `FAIL_REASONS`, and `output` is the text of the failure.

    Members sign no `fuel`, so it is 0 unless the query was `local`. Only then is `unproven` not empty.
    """

    node: str
    height: int
    reason: str | None
    output: bytes
    fuel: int

    def __bool__(self) -> bool:
        return self.reason is None

    def json(self) -> Any:
        """`output`, decoded as JSON; `None` if it is empty. Raises `QueryFailedError` if the call would fail."""
        if not self:
            raise QueryFailedError(self)
        return json_of(self.output)


class QueryFailedError(QuorateError):
    """A query says that a call would fail. `answer` holds its answer."""

    def __init__(self, answer: QueryAnswer) -> None:
        super().__init__(answer)
        self.answer = answer
        self.code = next((_native.fail_code(number) for number, name in FAIL_REASONS.items() if name == answer.reason), self.code)

    def __str__(self) -> str:
        return f"the query failed at {self.answer.node} ({self.answer.reason}): {_quoted(self.answer.output)}"
