"""Lists and queries that f + 1 members have signed alike (X8). One of them is correct, so the answer is true."""

from __future__ import annotations

import asyncio
import secrets
import time
import warnings
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import grpc
from google.protobuf.message import DecodeError

from .errors import ClientError, IncompleteWarning, InputError, ReadDeniedError, TooOldError
from .failures import conclusion, summary
from .gateway import Gateway, NoAnswer
from .keys import verify_strict
from .layout import digest, tag, u64
from .racing import cancel
from .snapshots import Items, Listing
from .trust import ProofError, Trust
from .wire import message

if TYPE_CHECKING:
    from .reading import Reading

# The first and the longest pause before members that have answered are asked again.
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 0.025, 0.4
# A gateway that refuses with one of these is not asked again.
_LASTING = (
    grpc.StatusCode.UNIMPLEMENTED,
    grpc.StatusCode.UNAUTHENTICATED,
    grpc.StatusCode.NOT_FOUND,
    grpc.StatusCode.INVALID_ARGUMENT,
)


def wants_agreement(guarantee: str, default: str) -> bool:
    """Checks the guarantee of a list or a query."""
    if guarantee not in (default, "agreed"):
        raise InputError(f"the guarantee must be {default!r} or 'agreed', not {guarantee!r}")
    return guarantee == "agreed"


def signed_bytes(ledger: bytes, question: bytes, signed: Any) -> bytes:
    """What the member of a `SignedAnswer` signs."""
    return tag("quorate/answer/v1") + ledger + u64(signed.epoch) + u64(signed.height) + digest(question) + digest(signed.answer)


class Agreement:
    """Collects the answers to one question from the block `least` or a later one. A member may give several."""

    def __init__(self, question: bytes, least: int) -> None:
        self._question, self._least = question, least
        # Who has signed each answer, and whether at the height `least`. Epochs do not add up: each can have f liars.
        self._signers: dict[tuple[int, bytes], dict[int, bool]] = {}

    def add(self, trust: Trust, signed: Any) -> list[bool]:
        """Returns for each signer of this answer whether it has signed at `least`. Raises `ProofError` unless `signed` counts."""
        counts = signed.epoch == trust.epoch and trust.members.counts(signed.member) and signed.height >= self._least
        statement = signed_bytes(trust.ledger, self._question, signed)
        if not counts or not verify_strict(trust.members.members[signed.member].transport, statement, signed.signature):
            raise ProofError("no member has signed its answer for this question and a recent block")
        signers = self._signers.setdefault((signed.epoch, digest(signed.answer)), {})
        signers[signed.member] = signers.get(signed.member, False) or signed.height == self._least
        return list(signers.values())

    @property
    def members(self) -> int:
        """How many members have signed any answer."""
        return len({member for signers in self._signers.values() for member in signers})


@dataclass(frozen=True)
class Agreed:
    """An `Answer`, a gateway that has sent it, and whether it is known to come from exactly the lowest block."""

    answer: Any
    node: str
    is_exact: bool


async def lowest_height(reading: Reading, at_least: int | None = None) -> int:
    """The proven height of a block that includes every acknowledged write; 0 if there is no block yet."""

    async def proven(height: int) -> int:
        return (await reading._proven_header(height)).height if height else 0

    return max(await reading._at_read_index(proven), at_least or 0)


async def agree(reading: Reading, height: int, **what: Any) -> Agreed:
    """Asks all members, again and again, until f + 1 have signed the same answer from the block `height` or a later one."""
    question = message("Question")(nonce=secrets.token_bytes(32), **what).SerializeToString()
    request, agreement = message("ReadSignedRequest")(question=question, at_least=height), Agreement(question, height)
    asked, problems = dict[asyncio.Future[Any], Gateway](), dict[str, Exception]()
    deadline, pause = time.monotonic() + reading.timeout, _FIRST_PAUSE_S

    def usable() -> list[Gateway]:
        return [gateway for gateway in reading._signers() if not _is_lasting(problems.get(gateway.address))]

    try:
        while time.monotonic() < deadline and len(usable()) > reading.trust.members.faults:
            # A slow answer is never given up, and delays no other member.
            busy, end = {gateway.address for gateway in asked.values()}, deadline
            asked |= {asyncio.ensure_future(_ask(reading, one, request)): one for one in usable() if one.address not in busy}
            while time.monotonic() < end and len(usable()) > (faults := reading.trust.members.faults):
                if len(usable()) - len(asked) > faults:
                    end = min(end, time.monotonic() + pause)
                if not asked:
                    await asyncio.sleep(end - time.monotonic())
                    break
                done, _ = await asyncio.wait(asked, timeout=end - time.monotonic(), return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    gateway, trust = asked.pop(task), reading.trust
                    try:
                        if (signed := task.result()).epoch != trust.epoch:
                            raise NoAnswer(f"{gateway.address}: it is in epoch {signed.epoch}, not {trust.epoch}")
                        signers, needed = agreement.add(trust, signed), trust.members.faults + 1
                        if len(signers) >= needed:
                            return Agreed(message("Answer").FromString(signed.answer), gateway.address, sum(signers) >= needed)
                        problems.pop(gateway.address, None)
                    except NoAnswer as error:
                        problems[gateway.address] = error
                    except (ProofError, DecodeError) as error:
                        problems[gateway.address] = gateway.caught(error)
            pause = min(2 * pause, _LONGEST_PAUSE_S)
        late = {one.address: NoAnswer(f"{one.address}: {one.stall or 'it has not answered yet'}") for one in asked.values()}
        raise _failure(reading, agreement.members, list((late | problems).values()))
    finally:
        await cancel(asked)


async def _ask(reading: Reading, gateway: Gateway, request: Any) -> Any:
    try:
        signed = await gateway.call("ReadSigned", request, reading.timeout)
    except NoAnswer as error:
        if error.code is grpc.StatusCode.UNIMPLEMENTED:
            raise NoAnswer(f"{gateway.address}: its version cannot sign answers: upgrade the node", error.code) from error
        raise
    await reading._learn(gateway, signed.epoch)
    return signed


def _is_lasting(problem: Exception | None) -> bool:
    return isinstance(problem, ProofError) or (isinstance(problem, NoAnswer) and problem.code in _LASTING)


def _failure(reading: Reading, members: int, problems: list[Exception]) -> Exception:
    """The error to raise after `members` have signed answers."""
    needed = reading.trust.members.faults + 1
    if members >= needed:
        why = "the answers differ, because the data changes quickly or the answer depends on the time"
    elif isinstance(found := conclusion(reading, "", problems), (ProofError, ReadDeniedError)):
        return found
    else:
        why = "too few members have signed an answer"
    text = f"no {needed} members have signed the same answer: {why}; {summary(problems)}"
    return ClientError(text.removesuffix("; "))._coded(TooOldError.code)


async def _pages(reading: Reading, at_least: int | None, kind: str, **scan: Any) -> tuple[list[Any], int, bool]:
    """All pages of a list, their lowest height, and whether they are known to come from one block."""
    height = await lowest_height(reading, at_least)
    pages = [await agree(reading, height, **{kind: scan})]
    while pages[-1].answer.more:
        pages.append(await agree(reading, height, **{kind: {**scan, "after": pages[-1].answer.next}}))
    if not (is_snapshot := len(pages) == 1 or all(page.is_exact for page in pages)):
        warnings.warn(f"the list may mix the states of block {height} and later ones", IncompleteWarning, stacklevel=1)
    return [page.answer for page in pages], height, is_snapshot


async def items(reading: Reading, kind: str, at_least: int | None = None, **scan: Any) -> Items:
    """The keys of `kv` if `kind` is `keys`, or those of a contract if it is `app`."""
    pages, height, is_snapshot = await _pages(reading, at_least, kind, **scan)
    return Items((one.key, one.value) for page in pages for one in page.entries)._at(height, is_snapshot, ())


async def keys(reading: Reading, prefix: bytes) -> Listing[bytes]:
    found = await items(reading, "keys", prefix=prefix, without_values=True)
    return Listing(found)._at(found.height, found.is_snapshot, ())


async def topics(reading: Reading, prefix: bytes) -> Listing[bytes]:
    pages, height, is_snapshot = await _pages(reading, None, "topics", prefix=prefix)
    return Listing(one.topic for page in pages for one in page.topics)._at(height, is_snapshot, ())
