"""Draws conclusions from the failures of several gateways, of which some may be down or lie."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

import grpc

from .gateway import Gateway, NoAnswer

# How a node says which blocks it still has.
_FIRST_KEPT = re.compile(r"it has the blocks from (\d{1,20}) on")
_REMOVED = re.compile(r"has removed block [1-9]")


def is_agreed(count: int, gateways: int, faults: int) -> bool:
    """Whether the word of `count` gateways counts: they include an honest one, or are all that the client knows."""
    return count > faults or count == gateways > 0


def is_silence(error: Exception) -> bool:
    """Whether `error` says no more than that a gateway cannot be reached."""
    return isinstance(error, NoAnswer) and error.code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


def says_removed(error: Exception) -> bool:
    """Whether a gateway has refused a block because it has pruned it, or joined after it."""
    if not isinstance(error, NoAnswer):
        return False
    is_missing = error.code is grpc.StatusCode.NOT_FOUND
    return error.code is grpc.StatusCode.OUT_OF_RANGE or (is_missing and _REMOVED.search(str(error)) is not None)


def says_denied(error: Exception) -> bool:
    """Whether a gateway has refused a read because the client's roles lack a right."""
    return (
        isinstance(error, NoAnswer) and error.code is grpc.StatusCode.UNAUTHENTICATED and "roles lack the right to" in str(error)
    )


def first_kept(errors: Iterable[Exception], removed: int) -> int | None:
    """The lowest height after `removed` at which a gateway says that its blocks begin."""
    said = (_FIRST_KEPT.search(str(error)) for error in errors if says_removed(error))
    return min((int(one[1]) for one in said if one and int(one[1]) > removed), default=None)


def summary(errors: Iterable[Exception]) -> str:
    """The gateways' errors in one line, with the answers before the silences."""
    return _grouped(map(str, sorted(errors, key=is_silence)))


def mistakes(gateways: Iterable[Gateway]) -> str:
    """The mistakes with TLS that keep the client from gateways, in one line. Empty if there are none."""
    return _grouped(f"{gateway.address}: {gateway.mistake}" for gateway in gateways if gateway.mistake and gateway.silent)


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
