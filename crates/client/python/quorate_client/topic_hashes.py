"""Proves the bytes of a topic's entries by the running hash in the certified state.

That hash covers the whole topic, so it proves nothing before the last entry has arrived. A first pass
therefore notes only the hash at the end of each stretch. In a second pass, those prove the stretches.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Any, NamedTuple

from .failures import conclusion
from .gateway import Gateway
from .layout import digest, tag, u64
from .racing import race
from .topic_pages import PAGE, PATIENCE_S, TopicPages
from .trust import ProofError

_TAG = tag("quorate/topic/v1")
# A stretch ends with the page that brings it to `PAGE` entries, or to this many bytes.
_STRETCH_BYTES = 1 << 20
_MISMATCH = "its entries do not match the certified state"


class _Sum(NamedTuple):
    """The number, the running hash and the bytes of a topic's first entries."""

    length: int = 0
    hash: bytes = bytes(32)
    size: int = 0

    def after(self, page: list[Any]) -> _Sum:
        length, found, size = self
        for entry in (one.entry for one in page):
            length, found, size = length + 1, digest(_TAG + found + u64(length) + digest(entry)), size + len(entry)
        return _Sum(length, found, size)


class HashedPages:
    """The pages of a topic whose `length` entries have the running hash `proven`."""

    def __init__(self, pages: TopicPages, length: int, proven: bytes) -> None:
        self._pages, self._length, self._proven = pages, length, proven
        self._sums: list[_Sum] = []
        # The proven entries that were read last. They spare a short topic its second pass.
        self._last: list[Any] = []

    async def read(self, start: int) -> list[Any]:
        """Some entries from `start` on. Only their indexes and bytes are proven."""
        reading, errors = self._pages.reading, list[Exception]()
        if not self._sums:
            if (outline := await race(reading.honest_first(), self._outline, errors, PATIENCE_S)) is None:
                raise conclusion(reading, "no gateway sends the whole topic", errors)
            (self._sums, self._last), errors = outline, []
        if not self._last[0].index <= start <= self._last[-1].index:
            at = bisect_right(self._sums, start, key=lambda one: one.length)
            if not (found := await self._pages.step(lambda gateway: self._stretch(gateway, at), errors)):
                raise conclusion(reading, f"no gateway sends entry {start} of the topic", errors)
            self._last = found
        return self._last[start - self._last[0].index :]

    async def _outline(self, gateway: Gateway) -> tuple[list[_Sum], list[Any]]:
        sums, page = [read := _Sum()], list[Any]()
        while read.length < self._length:
            read = read.after(page := await self._pages.page(gateway, read.length, self._length))
            if read.length >= min(sums[-1].length + PAGE, self._length) or read.size >= sums[-1].size + _STRETCH_BYTES:
                sums.append(read)
        if read.hash != self._proven:
            raise ProofError(_MISMATCH)
        return sums, page

    async def _stretch(self, gateway: Gateway, at: int) -> list[Any]:
        found, read, end = list[Any](), self._sums[at - 1], self._sums[at]
        while read.length < end.length and read.size <= end.size:
            read = read.after(page := await self._pages.page(gateway, read.length, end.length))
            found += page
        if read != end:
            raise ProofError(_MISMATCH)
        return found
