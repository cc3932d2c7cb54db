"""Proves the entries of a topic together with their authors.

A gateway's page only says which transactions to ask for. All that the caller gets comes from their
receipts, or from a proven block.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Iterator
from itertools import groupby, islice
from typing import Any, NamedTuple

from .block_proofs import proven_block
from .breaks import Breaks
from .failures import says_denied, says_removed
from .gateway import REQUEST_TIMEOUT_S, Gateway, NoAnswer
from .layout import LayoutError
from .racing import cancel
from .topic_pages import PAGE, TopicPages
from .transaction import Result, SignedTransaction, appends
from .trust import Header, ProofError
from .wire import message, receipt_from

# Receipts can be large, and on a slow link each must still get enough of the bandwidth.
_RECEIPTS_AT_ONCE = 8
# With this many wanted transactions, a block is cheaper than their receipts.
_WHOLE_BLOCK = 16
# A step ends after this many bytes of entries, or after this time plus a multiple of what its page took.
_STEP_BYTES, _STEP_S, _STEP_FACTOR = 8 << 20, 5.0, 4
# About how much memory an entry takes beside its bytes.
_ENTRY_BYTES = 200


class Origin(NamedTuple):
    """A committed transaction, which is at `position` in the block with `header`."""

    header: Header
    position: int
    txid: bytes
    sender: bytes


# An entry's index, its bytes, and the transaction that appended it.
Authored = tuple[int, bytes, Origin]


class NoProofError(NoAnswer):
    """A gateway has the entries below the index `until`, but says that it cannot prove their authors."""

    def __init__(self, refusal: NoAnswer, until: int) -> None:
        super().__init__(str(refusal), refusal.code, refusal.cause)
        self.until = until


class Authors:
    """Reads entries with proofs, a step at a time."""

    def __init__(self, pages: TopicPages) -> None:
        self._pages, self._reading, self._breaks = pages, pages.reading, Breaks()
        # The header of the last receipt, whose certificate need not be verified again.
        self._proven: Header | None = None
        # Each gateway's last refusal of a block.
        self._refusals: dict[str, NoAnswer] = {}
        # While each transaction fills a page, one entry names it as well as a page would.
        self._fills_pages = False

    async def read(self, start: int, end: int, errors: list[Exception]) -> list[Authored]:
        """The first of the entries from `start` to `end - 1`. If there are none, `errors` says why."""

        def is_hopeless() -> bool:
            return sum(isinstance(error, NoProofError) for error in errors) > self._reading.trust.members.faults

        return await self._pages.step(lambda gateway: self._ask(gateway, start, end), errors, is_hopeless)

    async def _ask(self, gateway: Gateway, start: int, end: int) -> list[Authored]:
        begun, found = time.monotonic(), list[Authored]()
        page = await self._pages.page(gateway, start, start + 1 if self._fills_pages else end)
        self._fills_pages = False
        if not all(len(one.txid) == 32 and 0 < one.height <= self._pages.height for one in page):
            raise ProofError("it names a transaction or a block that cannot have the entry")
        deadline = begun + _STEP_S + _STEP_FACTOR * (time.monotonic() - begun)
        try:
            await self._prove(gateway, page, found, deadline)
        except (ProofError, LayoutError) as error:
            if not found:
                raise
            gateway.caught(error)
        except NoAnswer as error:
            if not found and says_denied(error):
                raise NoProofError(error, end) from None
            if not found and says_removed(error):
                kept = error.cause.first_kept or page[0].height + 1
                raise NoProofError(
                    error, next((one.index for one in page[1:] if one.height >= kept), start + len(page))
                ) from None
            if not found:
                raise
        self._fills_pages = len(found) >= PAGE and found[-PAGE][2] is found[-1][2]
        return found[: end - start]

    async def _prove(self, gateway: Gateway, page: list[Any], found: list[Authored], deadline: float) -> None:
        """Adds the page's entries to `found`, and those that follow them in the same proofs."""
        start, size = page[0].index, 0
        refusal = self._refusals.get(gateway.address)
        if refusal is not None and page[0].height < (refusal.cause.first_kept or 0):
            raise refusal.with_traceback(None)
        wanted, asked = self._wanted(gateway, page), deque[tuple[Any, asyncio.Future[Any]]]()
        try:
            while size < _STEP_BYTES and (not found or time.monotonic() < deadline):
                for hint, is_block in islice(wanted, _RECEIPTS_AT_ONCE - len(asked)):
                    asked.append((hint, asyncio.ensure_future(_receipt(gateway, None if is_block else hint.txid))))
                if not asked:
                    return
                hint, task = asked.popleft()
                receipt, place = await task, start + len(found)
                if hint.index > place:
                    return
                if hint.index == place:
                    proven = await (self._in_block(gateway, hint) if receipt is None else self._in_receipt(gateway, receipt))
                    # The entries of one transaction or block are consecutive.
                    if not proven or not proven[0][0] <= place <= proven[-1][0]:
                        raise ProofError(f"the transaction or block that it names did not append entry {place}")
                    found += proven[place - proven[0][0] :]
                    size += sum(len(entry) + _ENTRY_BYTES for _, entry, _ in proven)
        finally:
            await cancel(task for _, task in asked)

    def _wanted(self, gateway: Gateway, page: list[Any]) -> Iterator[tuple[Any, bool]]:
        """The first entry of each proof to ask for, and whether that proof is a block."""
        refusal = self._refusals.get(gateway.address)
        may_read_blocks = refusal is None or not says_denied(refusal)
        for _, of_block in groupby(page, lambda one: one.height):
            firsts = [next(same) for _, same in groupby(of_block, lambda one: one.txid)]
            if len(firsts) >= _WHOLE_BLOCK and may_read_blocks:
                yield firsts[0], True
            else:
                yield from ((one, False) for one in firsts)

    async def _in_receipt(self, gateway: Gateway, wire: Any) -> list[Authored]:
        await self._breaks.take()
        receipt = receipt_from(wire)
        if receipt.header != self._proven:
            await self._reading._learn(gateway, receipt.certificate.epoch)
            self._reading.trust.signers_of(receipt.header, receipt.links, receipt.certificate)
            self._proven = receipt.header
        txid = receipt._check_contents()
        return self._appended(receipt.header, receipt.transaction_path.index, txid, receipt.transaction, receipt.result)

    async def _in_block(self, gateway: Gateway, hint: Any) -> list[Authored]:
        try:
            block = await proven_block(self._reading, gateway, hint.height)
        except NoAnswer as error:
            self._refusals[gateway.address] = NoAnswer(str(error), error.code, error.cause)
            # A key that may not read blocks still gets the receipts of its own transactions.
            if says_denied(error) and (receipt := await _receipt(gateway, hint.txid)) is not None:
                return await self._in_receipt(gateway, receipt)
            raise
        found = []
        for position, included in enumerate(block.transactions):
            await self._breaks.take()
            found += self._appended(block.header, position, *included)
        return found

    def _appended(self, header: Header, position: int, txid: bytes, signed: SignedTransaction, result: Result) -> list[Authored]:
        inner, topic = signed.transaction, self._pages.topic
        if result.kind != "committed" or inner.app != "kv" or topic not in inner.payload:
            return []
        origin = Origin(header, position, txid, inner.sender)
        return [(place, entry, origin) for place, entry in appends(inner.payload, result.output, topic)]


async def _receipt(gateway: Gateway, txid: bytes | None) -> Any:
    """The unverified receipt of `txid`. `None` if none is wanted, or the gateway has none."""
    if txid is None:
        return None
    answer = await gateway.call("GetOutcome", message("GetOutcomeRequest")(txid=txid), REQUEST_TIMEOUT_S)
    return answer.receipt if answer.WhichOneof("result") == "receipt" else None
