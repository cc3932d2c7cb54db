"""Streams the entries of a topic in order, each with the best proof that the gateways can give."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from .authors import Authors, NoProofError
from .blocks import Entry
from .failures import conclusion, is_agreed, says_removed
from .layout import Reader
from .topic_hashes import HashedPages
from .topic_pages import TopicPages, topic_key

if TYPE_CHECKING:
    from .reading import Reading

_AUTHOR = ("txid", "height", "sender")


class _Topic:
    """A topic as of the state that has its `leaf`. The running hash helps only a read that `is_whole`."""

    def __init__(self, pages: TopicPages, leaf: bytes, is_whole: bool, authors: bool) -> None:
        reader = Reader(leaf)
        self.length, self._pages, self._authors = reader.number(8), pages, Authors(pages)
        self._hashed = HashedPages(pages, self.length, reader.fixed(32)) if is_whole else None
        # The entries below this index come without a proof of their authors.
        self._authors_from = 0 if authors else self.length

    async def read(self, start: int) -> list[Entry]:
        """Some entries from `start` on: at least one."""
        topic, errors = self._pages.topic, list[Exception]()
        if start >= self._authors_from:
            if proven := await self._authors.read(start, self.length, errors):
                return [Entry(topic, place, entry, by.txid, by.header.height, by.sender) for place, entry, by in proven]
            ends = [error.until for error in errors if isinstance(error, NoProofError)]
            may_have = sum(isinstance(error, NoProofError) or not says_removed(error) for error in errors)
            if not is_agreed(len(ends), may_have, self._pages.reading.trust.members.faults):
                raise conclusion(self._pages.reading, f"no gateway proves entry {start} of the topic", errors)
            self._authors_from, errors = min(ends), []
        if self._hashed is not None:
            page, unproven = (await self._hashed.read(start))[: self._authors_from - start], [*_AUTHOR]
        elif page := await self._pages.step(lambda gateway: self._pages.page(gateway, start, self._authors_from), errors):
            unproven = ["entry", *_AUTHOR]
        else:
            raise conclusion(self._pages.reading, f"no gateway sends entry {start} of the topic", errors)
        return [Entry(topic, one.index, one.entry, one.txid, one.height, one.sender, unproven=[*unproven]) for one in page]


class Entries:
    """The entries that a topic has when the iteration begins. Use `async for`.

    After an error or a cancelled wait, it is safe to continue the iteration.
    """

    def __init__(self, reading: Reading, topic: bytes, start: int, authors: bool) -> None:
        self._reading, self._name, self._next, self._authors = reading, topic, start, authors
        self._topic: _Topic | None = None
        self._found: deque[Entry] = deque()
        self._is_over = False

    def __aiter__(self) -> Entries:
        return self

    async def __anext__(self) -> Entry:
        if self._topic is None and not self._is_over:
            height, leaf = await self._reading._current_leaf(topic_key(self._name))
            if leaf is None:
                self.close()
            else:
                self._topic = _Topic(TopicPages(self._reading, self._name, height), leaf, self._next == 0, self._authors)
        if not self._found:
            if self._is_over or self._topic is None or self._next >= self._topic.length:
                raise StopAsyncIteration
            page = await self._topic.read(self._next)
            self._next += len(page)
            self._found.extend(page)
        return self._found.popleft()

    def close(self) -> None:
        """Ends the iteration."""
        self._is_over, self._topic = True, None
        self._found.clear()
