"""Streams the calls of one contract."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from . import _native
from .blocks import Following
from .link import Link
from .payloads import json_of


@dataclass(frozen=True)
class Call:
    """A call of a contract that the ledger has executed. All fields are proven.

    `index` is the call's zero-based position in the block at `height`, and `sender` the key that signed
    it. `reason` is `None` if it committed. Otherwise it is one of `FAIL_REASONS`, and `output` is the
    text of the failure.
    """

    height: int
    index: int
    time_ms: int
    txid: bytes
    sender: bytes
    payload: bytes
    reason: str | None
    output: bytes

    def json(self) -> Any:
        """`output`, decoded as JSON; `None` if it is empty."""
        return json_of(self.output)


class Calls(Following[Call]):
    """A stream of a contract's calls, without gaps or repetitions. Use `async for`.

    After a `BlocksError`, the caller can keep reading from it.
    """

    def __init__(self, link: Link, name: str, start: int | None, failed: bool, is_proven: bool) -> None:
        super().__init__(link, start)
        self._name, self._failed, self._is_proven, self._last = name, failed, is_proven, (0, 0)

    def _open(self, connection: _native.Connection) -> _native.Stream:
        return _native.Stream.calls(connection, self._name, max(self._start or 1, self._last[0]), self._failed, self._is_proven)

    def _accept(self, page: tuple[Call, ...]) -> None:
        # A stream that opens again repeats the beginning of its last block.
        new = [call for call in page if (call.height, call.index) > self._last]
        self._last = max(self._last, (page[-1].height, page[-1].index))
        self._found.extend(new)
