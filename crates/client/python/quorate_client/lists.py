"""Reads lists of keys, topics, clients and roles.

The client reads each list page by page from a single gateway. To avoid stale data, it first asks a
quorum for the height of the ledger, and accepts pages only from a gateway that has reached that
height. Nothing proves such a list.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from itertools import pairwise
from typing import TYPE_CHECKING, Any, TypeVar

import grpc

from .failures import BehindError, conclusion
from .gateway import Gateway, NoAnswer
from .racing import race
from .trust import ProofError
from .wire import message

if TYPE_CHECKING:
    from .reading import Reading

_PAGE = 1_000
# How long a gateway may take to send a page.
_PAGE_TIMEOUT_S = 5.0
# The next gateway is asked too if a list stalls for this time, or is so large that it may have no end.
_PATIENCE_S, _LARGE_BYTES = 2.0, 256 << 20
# The newest version of the rules whose proposals this package can decode.
_KNOWN_RULES = 7
_Found = TypeVar("_Found")


class Pages(list[Any]):
    """The entries of a list's pages, which are from the states at the heights `lowest` to `highest`."""

    lowest = highest = 0
    # Nodes of the first release do not say when a key expires.
    has_expiries = True

    def add(self, height: int, entries: Iterable[Any], is_first: bool) -> None:
        self.lowest = height if is_first else min(self.lowest, height)
        self.highest = max(self.highest, height)
        self.extend(entries)


async def from_one(reading: Reading, ask: Callable[[Gateway], Awaitable[_Found]]) -> _Found:
    """Returns the first valid list that a gateway sends."""
    errors: list[Exception] = []
    if (found := await race(reading.honest_first(), ask, errors, _PATIENCE_S, most_bytes=_LARGE_BYTES)) is None:
        raise conclusion(reading, "no gateway sends the whole list", errors)
    return found


async def _page(reading: Reading, gateway: Gateway, height: int, **query: Any) -> Any:
    answer = await reading.ask_local(gateway, **query)
    if answer.height < height:
        raise BehindError(f"{gateway.address}: its last executed block is {answer.height}, not yet {height}")
    return answer


async def _names(reading: Reading, gateway: Gateway, height: int, query: str, asked: dict[str, Any]) -> Any:
    """Reads one page of a list of keys or topics.

    If the node is too old to know `query`, sends the older query `kv_list` or `topic_list` instead.
    """
    try:
        return await _page(reading, gateway, height, **{query: asked})
    except NoAnswer as error:
        if error.code is not grpc.StatusCode.INVALID_ARGUMENT or query == "kv_list":
            raise
    if query == "kv_keys":
        return await _page(reading, gateway, height, kv_list=asked)
    answer = await _page(reading, gateway, height, topic_list={"prefix": asked["prefix"], "limit": _PAGE})
    if len(answer.topics) >= _PAGE:
        raise NoAnswer(f"{gateway.address}: its version lists only the first {_PAGE} topics")
    answer.more = False
    return answer


async def _scan(reading: Reading, gateway: Gateway, height: int, asked: dict[str, Any]) -> Pages | None:
    """Lists keys with a cursor. Returns `None` if the node is too old to know the query."""
    found = Pages()
    while True:
        try:
            answer = await _page(reading, gateway, height, kv_scan=asked)
        except NoAnswer as error:
            if error.code is grpc.StatusCode.INVALID_ARGUMENT:
                return None
            raise
        if any(one.key >= other.key for one, other in pairwise([*found[-1:], *answer.entries])):
            raise ProofError("its list is not in order")
        if not all(one.key.startswith(asked["prefix"]) for one in answer.entries):
            raise ProofError("it sends other names than requested")
        found.add(answer.height, answer.entries, "after" not in asked)
        if not answer.more:
            return found
        if "after" in asked and answer.next <= asked["after"]:
            raise ProofError("it sends the same names again")
        asked = {**asked, "after": answer.next}


async def read_all(reading: Reading, query: str, prefix: bytes, height: int) -> Pages:
    """Lists everything whose name starts with `prefix`, from a state at `height` or later.

    `query` selects what to list: keys with values (`kv_list`), keys only (`kv_keys`), or topics
    (`topic_page`).
    """
    topics = query == "topic_page"

    async def ask(gateway: Gateway) -> Pages:
        scan = {"prefix": prefix, "limit": _PAGE, "without_values": query == "kv_keys"}
        if not topics and (keys := await _scan(reading, gateway, height, scan)) is not None:
            return keys
        found, last = Pages(), b""
        while True:
            asked = {"prefix": prefix, "after": last, "limit": _PAGE}
            answer = await _names(reading, gateway, height, query, asked)
            page = list(answer.topics if topics else answer.entries)
            names = [one.topic if topics else one.key for one in page]
            if found and names and names[0] <= last:
                raise ProofError("it sends the same names again")
            if any(one >= other for one, other in pairwise(names)):
                raise ProofError("its list is not in order")
            if not all(one.startswith(prefix) for one in names):
                raise ProofError("it sends other names than requested")
            found.add(answer.height, page, not last)
            found.has_expiries = answer.HasField("more")
            # Special case: the last name on the page is the empty string. That string sorts first,
            # so the page holds just this one name. A page that is not full is the last page, so
            # stop.
            if not names or not names[-1] or (answer.HasField("more") and not answer.more):
                return found
            last = names[-1]

    return await from_one(reading, ask)


async def read_expiring(reading: Reading, height: int, prefix: bytes = b"") -> tuple[list[Any], int]:
    """Lists the keys with `prefix` that have an expiry time, from a gateway that has executed block `height`.

    Returns the keys, and the gateway's ledger time at its last answer.

    The list may include expired keys that the ledger has not removed yet.
    """

    async def ask(gateway: Gateway) -> tuple[list[Any], int]:
        found: list[Any] = []
        after = b""
        while True:
            try:
                answer = await _page(reading, gateway, height, kv_expiring={"prefix": prefix, "after": after, "limit": _PAGE})
            except NoAnswer as error:
                if error.code is grpc.StatusCode.INVALID_ARGUMENT:
                    return [], 0  # This version of the node does not know the request.
                raise
            found += answer.entries
            if not answer.next:
                return found, answer.block_time_ms
            if answer.next <= after:
                raise ProofError("it sends the same keys again")
            after = answer.next

    return await from_one(reading, ask)


async def access_pages(gateway: Gateway, kind: str | None, name: str, height: int) -> list[Any]:
    """Reads all pages of a list of clients, operators, proposals or roles from one gateway. The pages
    come from a state at `height` or later.

    `kind` selects the list. With `None`, this function reads no list, and returns a single page
    that holds the ledger's settings.
    """
    pages: list[Any] = []
    after = b""
    while True:
        query = {} if kind is None else {kind: {"after": after, "name": name}}
        try:
            page = await gateway.call("GetAccess", message("GetAccessRequest")(**query, rules=_KNOWN_RULES), _PAGE_TIMEOUT_S)
        except NoAnswer as error:
            if error.code is grpc.StatusCode.UNIMPLEMENTED:
                raise NoAnswer(f"{gateway.address}: its version has no such lists") from error
            raise
        if page.height < height:
            raise BehindError(f"{gateway.address}: its last executed block is {page.height}, not yet {height}")
        pages.append(page)
        if not page.next:
            return pages
        if page.next <= after:
            raise ProofError("it sends the same entries again")
        after = page.next


async def read_access(reading: Reading, kind: str | None, name: str, height: int, check: Callable[[Any], object]) -> list[Any]:
    """Like `access_pages`, from the first gateway whose pages all pass `check`."""

    async def ask(gateway: Gateway) -> list[Any]:
        pages = await access_pages(gateway, kind, name, height)
        for page in pages:
            check(page)
        return pages

    return await from_one(reading, ask)
