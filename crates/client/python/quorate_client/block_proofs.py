"""Verifies the blocks and headers that one gateway sends.

A block need not have a certificate of its own. The headers up to a later certificate then prove it (M8).
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import grpc

from .blocks import Block
from .breaks import Breaks
from .failures import BehindError, says_removed
from .gateway import REQUEST_TIMEOUT_S, Gateway, NoAnswer
from .merkle import root
from .transaction import Result
from .trust import MAX_LINKED_WINDOWS, Header, ProofError
from .wire import certificate_from, header_from, message, transaction_from

if TYPE_CHECKING:
    from .reading import Reading

# How long a new block may wait for a certificate, and the pause before the gateway is asked again.
_CERTIFICATE_WAIT_S, _RETRY_DELAY_S = 2.0, 0.1
_HEADERS_AT_ONCE = 32


async def proven_block(reading: Reading, gateway: Gateway, height: int) -> Block:
    """The block at `height`. Height 0 lets the gateway choose."""
    answer = await gateway.call("GetBlock", message("GetBlockRequest")(height=height), REQUEST_TIMEOUT_S)
    block = await checked_block(reading, gateway, answer, height)
    return block if block.signers else replace(block, signers=await _later_signers(reading, gateway, block.header))


async def proven_header(reading: Reading, gateway: Gateway, height: int) -> Header:
    if not (answers := await _headers(gateway, height, 1)):
        raise NoAnswer(f"{gateway.address}: it has no certified block {height}", grpc.StatusCode.NOT_FOUND)
    header = _header_at(reading, answers[0], height)
    if not await _signers(reading, gateway, [header], answers[0]):
        await _later_signers(reading, gateway, header)
    return header


async def checked_block(reading: Reading, gateway: Gateway, answer: Any, height: int) -> Block:
    """Checks a block against its header and its certificate. Without `signers`, the caller must still prove the header."""
    header = _header_at(reading, answer, height)
    signers = await _signers(reading, gateway, [header], answer)
    found, breaks = [], Breaks()
    for included in answer.txs:
        await breaks.take()
        signed = transaction_from(included.tx)
        found.append((signed.transaction.id, signed, Result.from_leaf(included.result)[1]))
    roots = root([txid + signed.signature for txid, signed, _ in found]), root([one.result for one in answer.txs])
    if roots != (header.transactions_root, header.results_root):
        raise ProofError("the block's transactions are not those of its header")
    return Block(header, tuple(found), signers)


def _header_at(reading: Reading, answer: Any, height: int) -> Header:
    header = header_from(answer.header)
    if header.ledger != reading.trust.ledger or height not in (0, header.height):
        raise ProofError("it is another block than the requested one")
    return header


async def _signers(reading: Reading, gateway: Gateway, chain: list[Header], answer: Any) -> tuple[int, ...]:
    """Verifies that the certificate in `answer` proves all of `chain`. Returns no signers if there is none."""
    if not answer.HasField("certificate"):
        return ()
    await reading._learn(gateway, chain[-1].epoch)
    return tuple(reading.trust.signers_of(chain[0], chain[1:], certificate_from(answer.certificate)))


async def _later_signers(reading: Reading, gateway: Gateway, header: Header) -> tuple[int, ...]:
    """Proves a header that came without a certificate."""
    end = time.monotonic() + _CERTIFICATE_WAIT_S
    while time.monotonic() < end:
        # Begin at the header itself, whose certificate may have arrived meanwhile.
        chain: list[Header] = []
        while answers := await _headers(gateway, (header.height + len(chain)) % (1 << 64), _HEADERS_AT_ONCE):
            for answer in answers:
                link = _header_at(reading, answer, header.height + len(chain))
                if not (link.parent == chain[-1].hash if chain else link == header):
                    raise ProofError(f"its block {header.height} is not in the chain of its own headers")
                chain.append(link)
                if signers := await _signers(reading, gateway, chain, answer):
                    return signers
                if len(chain) > MAX_LINKED_WINDOWS * reading.trust.genesis.window:
                    raise ProofError("it sends blocks without certificates")
        await asyncio.sleep(_RETRY_DELAY_S)
    raise BehindError(f"{gateway.address}: it has no certificate that proves block {header.height}")


async def _headers(gateway: Gateway, first: int, limit: int) -> list[Any]:
    """Some headers from `first` on, with the certificates that they have. Empty if the gateway has none yet."""
    try:
        request = message("GetHeadersRequest")(from_height=first, limit=limit)
        return list((await gateway.call("GetHeaders", request, REQUEST_TIMEOUT_S)).headers[:limit])
    except NoAnswer as error:
        if error.code is not grpc.StatusCode.UNIMPLEMENTED:
            raise
    try:
        return [await gateway.call("GetBlock", message("GetBlockRequest")(height=first, without_outputs=True), REQUEST_TIMEOUT_S)]
    except NoAnswer as error:
        if error.code is not grpc.StatusCode.NOT_FOUND or says_removed(error):
            raise
    return []
