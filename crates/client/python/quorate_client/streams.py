"""What all streams share: they take pages from the Rust client, and keep their place."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar

from . import _native
from .errors import QuorateError
from .link import LOCK, Link
from .waiting import run

if TYPE_CHECKING:
    from .history import Predecessor

_Item = TypeVar("_Item")


class Stream(ABC, Generic[_Item]):
    def __init__(self, link: Link) -> None:
        self._link, self._is_over = link, False
        self._found: deque[_Item] = deque()
        self._source: tuple[_native.Connection, _native.Stream] | None = None
        # The call for the next page. It outlasts a cancelled wait, so that no page is lost.
        self._call: _native.Call[Any] | None = None

    @abstractmethod
    def _open(self, connection: _native.Connection) -> _native.Stream:
        """Opens the stream after the last page that `_accept` has seen."""

    @abstractmethod
    def _accept(self, page: Any) -> None:
        """Puts the items of a page into `_found`, and notes the place."""

    async def _prepare(self) -> None:
        """Runs before each page."""
        return

    async def _outlasts(self, error: Exception) -> bool:
        """Whether to ask for the page again, in place of raising `error`."""
        return False

    async def _ask(self) -> _native.Call[Any]:
        await self._prepare()
        connection = await self._link.connected()
        # Here and in `_take`, `_source` is unset while a page could get lost. So if the handler of a signal raises,
        # the stream opens again at its last place.
        with LOCK:
            source, self._source = self._source, None
            if source is None or source[0] is not connection:
                source, self._call = (connection, self._open(connection)), None
            call = self._call = self._call or source[1].page()
            self._source = source
        return call

    def _take(self, call: _native.Call[Any]) -> None:
        """Accepts the page of a call that has ended, unless another thread or task has done so."""
        with LOCK:
            if self._call is not call:
                return
            self._call, source, self._source = None, self._source, None
            try:
                self._accept(call.result())
            except QuorateError:
                self._source = source
                raise
            self._source = source

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> _Item:
        """Waits for the next item. It is safe to ask again after an error or a cancelled wait."""
        while True:
            try:
                return self._found.popleft()
            except IndexError:
                pass
            if self._is_over:
                raise StopAsyncIteration
            await self._link.wait(call := await self._ask())
            try:
                self._take(call)
            except QuorateError as error:
                if not await self._outlasts(error):
                    raise

    def _release(self) -> None:
        call, self._call, self._source = self._call, None, None
        if call is not None:
            call.cancel()

    def __del__(self) -> None:
        if hasattr(self, "_call"):
            self._release()

    def close(self) -> None:
        """Ends the stream."""
        self._is_over = True
        self._found.clear()
        self._release()


class StreamIterator(Iterator[_Item]):
    """A stream of blocks, changes, calls or entries, in order. A `for` loop waits for the next item.

    After a `BlocksError`, calling `next` or starting a new `for` loop resumes the stream where it
    stopped.
    """

    def __init__(self, stream: Stream[_Item]) -> None:
        self._stream, self._found = stream, stream._found

    @property
    def unproven(self) -> list[str]:
        """`["completeness"]` if items may be missing. Items have an `unproven` of their own."""
        return getattr(self._stream, "unproven", [])

    @property
    def is_cut_short(self) -> bool:
        """For a history: whether it has ended because the gateways lack older blocks."""
        return bool(getattr(self._stream, "is_cut_short", False))

    @property
    def predecessor(self) -> Predecessor | None:
        """For a history that has ended at the opening of a reopened ledger: the ledger that has the older blocks."""
        return getattr(self._stream, "predecessor", None)

    @property
    def complete_from(self) -> int | None:
        """For a history: the lowest block, or index of a topic's entry, that it has read."""
        return getattr(self._stream, "complete_from", None)

    def __next__(self) -> _Item:
        try:
            return self._found.popleft()
        except IndexError:
            pass
        try:
            return run(self._stream.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None

    def close(self) -> None:
        """Ends the stream."""
        Stream.close(self._stream)
