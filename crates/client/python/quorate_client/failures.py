"""Draws conclusions from the failures of several gateways, of which some may be down or lie."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import TYPE_CHECKING

import grpc

from .causes import BLOCK_PRUNED, ENTRY_PRUNED
from .errors import NOT_FOUND, BlocksError, ClientError, QuorateError, ReadDeniedError, RemovedError, TooOldError
from .gateway import Gateway, NoAnswer
from .trust import ProofError

if TYPE_CHECKING:
    from .reading import Reading

_GRANT_BLOCKS = "a watch reads whole blocks, so an operator must run: quorate role allow ROLE read --all-apps"


class BehindError(NoAnswer):
    """The gateway has not yet executed or certified the block that the read requires."""


class BadAnswerError(ProofError, ClientError):
    """A false answer to a call whose failures programs catch as `ClientError`."""


class _BadOrOldError(ProofError, TooOldError):
    """One gateway has lied, and another has no block that is new enough. The lie must not hide that from callers."""


class _BadBlocksError(ProofError, BlocksError):
    """A false block, for which no gateway sends the true one."""


def conclusion(reading: Reading, what: str, errors: Sequence[Exception], lie: type[ProofError] = BadAnswerError) -> QuorateError:
    """The error of a read that has failed at each gateway. A caught lie outweighs whatever the others say."""

    def agree(says: Callable[[Exception], bool]) -> bool:
        return (count := sum(map(says, errors))) > 0 and is_agreed(count, len(errors), reading.trust.members.faults)

    why, is_old = summary(errors), any(isinstance(error, (BehindError, TooOldError)) for error in errors)
    causes = [error.cause for error in errors if isinstance(error, NoAnswer)]
    if any(isinstance(error, ProofError) for error in errors):
        return (_BadOrOldError if is_old else lie)(why)
    if agree(says_removed):
        removed = RemovedError(f"no gateway has the block ({RemovedError.code}): {why}")
        removed.first_kept = first_kept(errors, 0)
        return removed
    if agree(says_denied):
        denied = ReadDeniedError(why)
        denied.missing_right = next((cause.right for cause in causes if cause.right), None)
        return denied
    if agree(lambda error: isinstance(error, NoAnswer) and error.code is grpc.StatusCode.NOT_FOUND):
        return ClientError(f"no gateway has it: {why}")._coded(NOT_FOUND)
    return TooOldError(f"no gateway has a block that is new enough: {why}") if is_old else ClientError(f"{what}: {why}")


def blocks_error(reading: Reading, height: int, errors: Sequence[Exception]) -> BlocksError:
    """The `conclusion` for a stream that does not get the block at `height`."""
    found = conclusion(reading, "", errors)
    is_removed, kind = isinstance(found, RemovedError), _BadBlocksError if isinstance(found, ProofError) else BlocksError
    why = summary(errors)
    if isinstance(found, ReadDeniedError):
        why = f"{found}; {_GRANT_BLOCKS}" if found.missing_right else str(found)
    error = kind(f"no gateway sends block {height}{f' ({found.code})' if is_removed else ''}: {why}")._coded(found.code)
    error.is_removed, error.removed_by, error.first_kept = is_removed, sum(map(says_removed, errors)), first_kept(errors, height)
    return error


def is_agreed(count: int, gateways: int, faults: int) -> bool:
    """Whether the word of `count` gateways counts: they include an honest one, or are all that the client knows."""
    return count > faults or count == gateways > 0


def is_silence(error: Exception) -> bool:
    """Whether `error` says no more than that a gateway cannot be reached."""
    return isinstance(error, NoAnswer) and error.code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


def says_removed(error: Exception) -> bool:
    """Whether a gateway has refused a block or an entry because it has pruned it, or joined after it."""
    return isinstance(error, NoAnswer) and error.cause.reason in (BLOCK_PRUNED, ENTRY_PRUNED)


def says_denied(error: Exception) -> bool:
    """Whether a gateway has refused a read because of the client's key or roles."""
    return isinstance(error, NoAnswer) and error.code is grpc.StatusCode.UNAUTHENTICATED


def first_kept(errors: Iterable[Exception], removed: int) -> int | None:
    """The lowest height after `removed` at which a gateway says that its blocks begin."""
    said = (error.cause.first_kept for error in errors if isinstance(error, NoAnswer) and says_removed(error))
    return min((one for one in said if one is not None and one > removed), default=None)


def summary(errors: Iterable[Exception]) -> str:
    """The gateways' errors in one line, with the lies first and the silences last."""
    return _grouped(map(str, sorted(errors, key=lambda error: (not isinstance(error, ProofError), is_silence(error)))))


def mistakes(gateways: Iterable[Gateway]) -> str:
    """The mistakes with TLS that keep the client from gateways, in one line. Empty if there are none."""
    return _grouped(f"{gateway.address}: {gateway.mistake}" for gateway in gateways if gateway.mistake and gateway.silent)


def stalls(gateways: Iterable[Gateway]) -> str:
    """The steps of opening a connection that have not finished, in one line. Empty if there are none."""
    return _grouped(f"{gateway.address}: {gateway.stall}" for gateway in gateways if gateway.stall and not gateway.mistake)


def lockout(gateways: Collection[Gateway], faults: int) -> str:
    """Like `mistakes`, but empty unless no gateway answers, and waiting is unlikely to help."""
    refusing = sum(gateway.mistake is not None for gateway in gateways)
    return mistakes(gateways) if all(one.silent for one in gateways) and is_agreed(refusing, len(gateways), faults) else ""


def _grouped(texts: Iterable[str]) -> str:
    """Joins texts of the form `ADDRESS: REASON`, and gives each reason once."""
    addresses: dict[str, list[str]] = {}
    for text in dict.fromkeys(texts):
        address, _, reason = text.partition(": ")
        addresses.setdefault(reason, []).append(address)
    return "; ".join(f"{', '.join(some)}: {reason}".removesuffix(": ") for reason, some in addresses.items())
