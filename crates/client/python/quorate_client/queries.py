"""Lets one gateway, or f + 1 members that must agree, run a call of a contract and discard its writes."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import grpc

from .agreed import agree, lowest_height
from .errors import NOT_FOUND, ClientError, QuorateError
from .failures import BehindError
from .gateway import Gateway, NoAnswer
from .outcome import _FAIL_CODES, _quoted
from .payloads import json_of
from .reading import Reading
from .transaction import FAIL_REASONS
from .trust import ProofError
from .unproven import Reported
from .wire import message

# How long a gateway waits for the block that a query must see.
_BLOCK_WAIT_S = 2.0
# How long it may take to begin its answer. Other queries may be ahead of this one.
_TIMEOUT_S = 8.0
# The reason of a call that its contract refuses.
_REFUSED = 5


@dataclass(frozen=True)
class QueryAnswer(Reported):
    """What the gateway `node` says that a call would do after the block at `height`.

    The answer is true in a condition if the call would commit. Otherwise `reason` is one of
    `FAIL_REASONS`, and `output` is the text of the failure.

    An agreed answer has an empty `unproven`, and comes from that block or a later one. Members sign no
    `fuel`, so it is 0.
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
    """A gateway says that a call would fail. `answer` holds its answer."""

    def __init__(self, answer: QueryAnswer) -> None:
        super().__init__(answer)
        self.answer = answer
        self.code = next((_FAIL_CODES[number] for number, name in FAIL_REASONS.items() if name == answer.reason), self.code)

    def __str__(self) -> str:
        return f"the query failed at {self.answer.node} ({self.answer.reason}): {_quoted(self.answer.output)}"


async def query(reading: Reading, name: str, payload: bytes, at_least: int) -> QueryAnswer:
    request = message("QueryContractRequest")(name=name, payload=payload, at_least=at_least)

    async def ask(gateway: Gateway) -> QueryAnswer:
        try:
            answer = await gateway.call("QueryContract", request, min(_TIMEOUT_S, reading.timeout))
        except NoAnswer as error:
            if error.code is grpc.StatusCode.FAILED_PRECONDITION:
                raise BehindError(str(error)) from error
            if error.code is grpc.StatusCode.UNIMPLEMENTED:
                raise NoAnswer(f"{gateway.address}: its version has no contracts") from error
            raise
        if answer.reason and answer.reason not in FAIL_REASONS:
            raise ProofError("its reason of failure is unknown")
        if answer.height < at_least:
            raise ProofError("its block is older than asked for")
        return QueryAnswer(gateway.address, answer.height, FAIL_REASONS.get(answer.reason), answer.output, answer.fuel)

    return await reading._first_valid(ask, _BLOCK_WAIT_S)


async def agreed_query(reading: Reading, name: str, payload: bytes, sender: bytes, at_least: int | None) -> QueryAnswer:
    height = await lowest_height(reading, at_least)
    found = await agree(reading, height, call={"contract": name, "payload": payload, "sender": sender})
    if found.answer.no_contract:
        raise ClientError(f"the ledger has no contract {name!r}")._coded(NOT_FOUND)
    # A correct member has given the reason, so an unknown one comes from newer rules.
    reason = FAIL_REASONS.get(found.answer.reason, FAIL_REASONS[_REFUSED]) if found.answer.reason else None
    return QueryAnswer(found.node, height, reason, found.answer.output, 0, unproven=[])
