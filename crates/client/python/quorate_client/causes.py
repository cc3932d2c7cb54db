"""Reads why a node has refused a call. No other module interprets the text of a node's error."""

from __future__ import annotations

import contextlib
import re
from dataclasses import dataclass

import grpc
from google.protobuf import empty_pb2, unknown_fields
from google.protobuf.message import DecodeError

BLOCK_PRUNED, ENTRY_PRUNED = "BLOCK_PRUNED", "ENTRY_PRUNED"
_TRAILER, _ERROR_INFO, _DOMAIN = "grpc-status-details-bin", b"/google.rpc.ErrorInfo", b"quorate"
# How much of a gateway's text is kept.
_MAX_TEXT_CHARS = 400


@dataclass(frozen=True)
class Cause:
    """A reason of docs/reference/formats.md, with the first block that the node has, or the right that it misses."""

    reason: str = ""
    first_kept: int | None = None
    right: str | None = None


def cause_of(method: str, error: grpc.aio.AioRpcError) -> Cause:
    """The cause in the details of `error`. Nodes of earlier versions send none, so then the text decides."""
    with contextlib.suppress(DecodeError, ValueError):
        (status,) = (value for key, value in error.trailing_metadata() or () if key == _TRAILER)
        (info,) = (_field(one, 2) for one in _fields(status, 3) if _field(one, 1).endswith(_ERROR_INFO))
        figures = {_field(one, 1): _field(one, 2).decode() for one in _fields(info, 3)}
        if _field(info, 2) == _DOMAIN and (reason := _field(info, 1).decode()):
            return _cause(reason, figures.get(b"first_kept", ""), figures.get(b"right", ""))
    text, is_missing = error.details() or "", error.code() is grpc.StatusCode.NOT_FOUND
    if error.code() is grpc.StatusCode.OUT_OF_RANGE or (is_missing and re.search("has removed block [1-9]", text)):
        return _cause(BLOCK_PRUNED, text.partition("it has the blocks from ")[2].partition(" ")[0], "")
    return Cause(ENTRY_PRUNED if is_missing and method == "ReadLocal" else "")


def printable(text: str) -> str:
    """A gateway's text, shortened and safe for a terminal."""
    return "".join(one if one.isprintable() else repr(one)[1:-1] for one in text[:_MAX_TEXT_CHARS])


def _cause(reason: str, first_kept: str, right: str) -> Cause:
    return Cause(reason, int(first_kept) if re.fullmatch("[0-9]{1,19}", first_kept) else None, printable(right) or None)


def _fields(data: bytes, number: int) -> list[bytes]:
    """The values of a field of a protobuf message, if they are texts, bytes or messages."""
    found = unknown_fields.UnknownFieldSet(empty_pb2.Empty.FromString(data))
    return [one.data for one in found if one.field_number == number and isinstance(one.data, bytes)]


def _field(data: bytes, number: int) -> bytes:
    return (_fields(data, number) or [b""])[-1]
