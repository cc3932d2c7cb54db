"""Converts between Python's values and the bytes that a contract reads and returns."""

from __future__ import annotations

import json
from typing import Any

from .checks import as_bytes
from .errors import InputError, LayoutError


def payload_of(request: object) -> bytes:
    """Leaves bytes as they are, encodes a `str` as UTF-8, and anything else as JSON."""
    if not isinstance(request, (str, bytes, bytearray, memoryview)):
        try:
            request = json.dumps(request, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
        except (TypeError, ValueError, RecursionError) as error:
            raise InputError(f"the request cannot be written as JSON: {error}") from error
    return as_bytes(request, "the request") if isinstance(request, str) else bytes(request)


def json_of(output: bytes) -> Any:
    """Decodes an output as JSON. An empty output is `None`."""
    try:
        return json.loads(output.decode()) if output else None
    except (ValueError, RecursionError) as error:
        raise LayoutError(f"the output is not JSON, so take its bytes from `output`: {error}") from error
