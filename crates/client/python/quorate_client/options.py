"""The options of a client. Those that a program leaves out come from the variables of the command line."""

from __future__ import annotations

import math
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from . import _native
from .checks import milliseconds
from .errors import BAD_INPUT, IO_FAILED, ClientError, InputError
from .files import checked_path
from .genesis import Genesis

_FOLLOWING = {"auto": None, "always": True, "never": False}


def variable(name: str) -> str | None:
    return os.environ.get(f"QUORATE_{name}") or None


@dataclass(frozen=True)
class Options:
    # What is known of the ledger, or only its id.
    genesis: _native.Root | bytes
    endpoints: list[str]
    sessions: str | Path | None
    timeout: float
    valid_for: float
    tls_trust: str | None
    tls_identity: str | None
    follow_members: bool | None

    def __post_init__(self) -> None:
        if self.timeout != math.inf:
            milliseconds(self.timeout, "the timeout")
        if milliseconds(self.valid_for, "valid_for") <= 0:
            raise InputError(f"valid_for must be more than 0 s, not {self.valid_for} s")


def genesis_in(given: Genesis | str | Path | None) -> _native.Root | bytes:
    if isinstance(given, Genesis):
        return given._known()
    if (name := variable("GENESIS") if given is None else given) is None:
        raise InputError("there is no genesis to check answers against: pass its file, or set QUORATE_GENESIS")._coded(BAD_INPUT)
    if isinstance(name, str) and re.fullmatch("[0-9a-fA-F]{64}", name):
        return bytes.fromhex(name)
    return Genesis.read(name)._known()


def endpoints_in(given: Sequence[str]) -> list[str]:
    lists = given if given or isinstance(given, str) else variable("ENDPOINTS") or variable("ENDPOINT") or ()
    addresses = lists.split(",") if isinstance(lists, str) else list(lists)
    if not all(isinstance(address, str) for address in addresses):
        raise InputError("each endpoint must be a str such as 'HOST:PORT'")._coded(BAD_INPUT)
    return list(filter(None, map(str.strip, addresses)))


def file_in(given: str | Path | None, name: str) -> str | None:
    path = variable(name) if given is None else given
    try:
        return checked_path(path) if path else None
    except FileNotFoundError as error:
        raise ClientError(f"{name.lower()} cannot be used for TLS: {error.strerror}")._coded(IO_FAILED) from None


def following_in(given: bool | None) -> bool | None:
    if given is not None:
        if not isinstance(given, bool):
            raise InputError(f"follow_members must be True, False or None, not {given!r}")
        return given
    if (word := variable("FOLLOW_MEMBERS") or "auto") not in _FOLLOWING:
        raise InputError(f"QUORATE_FOLLOW_MEMBERS must be auto, always or never, not {word!r}")._coded(BAD_INPUT)
    return _FOLLOWING[word]
