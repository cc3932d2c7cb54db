"""Turns the pages of a list, each from the state of its own moment, into a list of one moment."""

from __future__ import annotations

import asyncio
import warnings
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Self, TypeVar

from .blocks import Block, Blocks
from .errors import BlocksError, ClientError, IncompleteWarning
from .lists import Pages, read_access, read_all
from .state import REGISTRY_LEAF
from .transaction import Cas, Delete, Done, Expire, Put, PutIfAbsent
from .trust import ProofError
from .unproven import ALL

if TYPE_CHECKING:
    from .reading import Reading

# How often a list of clients, operators or proposals is read, at most.
_ACCESS_READS = 4
# How long the block of a list's last page may wait for its certificate.
_CERTIFICATE_WAIT_S = 10.0
_Item = TypeVar("_Item")


class _Moment:
    height = 0
    is_snapshot = True
    _unproven: tuple[str, ...] = (ALL,)

    @property
    def unproven(self) -> list[str]:
        """`["*"]` if the list is one gateway's word, and `["completeness"]` if it only could have left items out."""
        return list(self._unproven)

    def _at(self, height: int, is_snapshot: bool, unproven: tuple[str, ...] = (ALL,)) -> Self:
        self.height, self.is_snapshot, self._unproven = height, is_snapshot, unproven
        return self


class Listing(_Moment, list[_Item]):
    """A list that says which moment it shows.

    If `is_snapshot` is true, it is the state after the block at `height`. Otherwise it mixes the states
    of several blocks up to that one. For an agreed list, `height` is only the lowest possible block.
    """


class Items(_Moment, dict[bytes, bytes]):
    """Keys with their values. `height` and `is_snapshot` are as in `Listing`."""


async def items(reading: Reading, query: str, prefix: bytes, height: int) -> Items:
    """The keys with `prefix` at `height` or later. With the query `kv_keys`, the values mean nothing."""
    pages = await read_all(reading, query, prefix, height)
    values = {one.key: one.value for one in pages}
    if pages.lowest == pages.highest:
        return Items(values)._at(pages.highest, True)
    if not pages.has_expiries:
        _warn(pages.lowest, pages.highest, "the gateway's version does not say when keys expire")
        return Items(values)._at(pages.highest, False)
    expiries = {one.key: one.expires_ms for one in pages if one.HasField("expires_ms")}
    time_ms = 0

    # Repeating a change that a page already shows does no harm, since the later changes follow.
    def apply(block: Block) -> None:
        nonlocal time_ms
        time_ms = block.header.time_ms
        for _, _, operation, output in block.committed():
            if isinstance(operation, (Put, PutIfAbsent, Cas)) and operation.key.startswith(prefix):
                values[operation.key] = operation.value if query == "kv_list" else b""
                expiries.pop(operation.key, None)
            elif isinstance(operation, Delete):
                values.pop(operation.key, None)
            elif isinstance(operation, Expire) and output == Done(True) and operation.key in values:
                expiries[operation.key] = time_ms + operation.lasts_ms

    if not await _replay(reading, pages, apply):
        return Items((one.key, one.value) for one in pages)._at(pages.highest, False)
    alive = (key for key in sorted(values) if key not in expiries or expiries[key] > time_ms)
    return Items((key, values[key]) for key in alive)._at(pages.highest, True)


async def keys(reading: Reading, prefix: bytes, height: int) -> Listing[bytes]:
    found = await items(reading, "kv_keys", prefix, height)
    return Listing(found)._at(found.height, found.is_snapshot)


async def topics(reading: Reading, prefix: bytes, height: int) -> Listing[bytes]:
    pages = await read_all(reading, "topic_page", prefix, height)
    names = {one.topic for one in pages}

    def apply(block: Block) -> None:
        names.update(one.topic for one in block.appended() if one.topic.startswith(prefix))

    is_snapshot = pages.lowest == pages.highest or await _replay(reading, pages, apply)
    return Listing(sorted(names))._at(pages.highest, is_snapshot)


async def access(reading: Reading, kind: str, name: str, height: int, decode: Callable[[Any], Iterable[_Item]]) -> Listing[_Item]:
    """A list of clients, operators or proposals. `decode` returns the entries of a page.

    An entry never returns to an earlier state. So if two reads in a row agree, nothing changed between them.
    """
    before = None
    for _ in range(_ACCESS_READS):
        pages = await read_access(reading, kind, name, height, lambda page: list(decode(page)))
        found = Listing(one for page in pages for one in decode(page))
        if found == before or pages[0].height == pages[-1].height:
            return found._at(pages[0].height, True)
        before, height = found, pages[-1].height
    _warn(pages[0].height, height, "it keeps changing")
    return found._at(height, False)


async def _replay(reading: Reading, pages: Pages, apply: Callable[[Block], None]) -> bool:
    """Passes the verified blocks between the first and the last page to `apply`. Returns whether all arrived in time."""
    blocks = Blocks(reading, pages.lowest + 1, follows_expiries=False)
    try:
        # Without this proof, a gateway could make the client follow the ledger up to any height.
        await reading._read([REGISTRY_LEAF], pages.highest, 0, min(reading.timeout, _CERTIFICATE_WAIT_S))
        for _ in range(pages.lowest, pages.highest):
            async with asyncio.timeout(reading.timeout):
                apply(await anext(blocks))
    except ProofError:
        raise
    except (BlocksError, ClientError, TimeoutError) as error:
        _warn(pages.lowest, pages.highest, str(error) or "a block between them did not arrive within the client's timeout")
        return False
    finally:
        blocks.close()
    return True


def _warn(lowest: int, highest: int, why: str) -> None:
    warnings.warn(f"the list mixes the states of blocks {lowest} to {highest}: {why}", IncompleteWarning, stacklevel=1)
