"""No error quotes a secret key. These tests need no ledger."""

from __future__ import annotations

import base64
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from offline import offline_client

from quorate_client import (
    Genesis,
    Key,
    PauseContract,
    QuorateError,
    Reader,
    ReaderKey,
    Receipt,
    Session,
    public_key_from_text,
    public_key_to_text,
    read_key,
    read_proof,
)

SEED = bytes(range(128, 160))
DOCUMENTS = [
    bytes.fromhex(start) + SEED for start in ("302e020100300506032b657004220420", "3034020100300d060b2b0601040183e62d81c87a0420")
]


def text(data: bytes) -> str:
    return base64.b64encode(data).decode()


PEMS = [f"-----BEGIN PRIVATE KEY-----\n{text(one)[:64]}\n{text(one)[64:]}\n-----END PRIVATE KEY-----\n" for one in DOCUMENTS]
MARKED = [*PEMS, PEMS[0].replace("\n", "\\n"), text(PEMS[0].encode()), *map(text, DOCUMENTS), *map(bytes.hex, DOCUMENTS)]
BARE = [SEED.hex(), text(SEED)]
TAKE_KEYS: list[Callable[[Any], object]] = [
    public_key_from_text,
    read_key,
    Key.read,
    Reader.read,
    ReaderKey.read,
    Genesis.read,
    Receipt.read,
    read_proof,
]


def connect(**options: Any) -> None:
    with offline_client(**options):
        pass


def shown(call: Callable[[Any], object], given: object) -> str:
    with pytest.raises((QuorateError, OSError)) as raised:
        call(given)
    return "".join(traceback.format_exception(raised.value)) + repr(raised.value)


@pytest.mark.parametrize("secret", MARKED + BARE)
def test_no_error_quotes_a_secret_key(secret: str) -> None:
    calls: list[Callable[[Any], object]] = [
        *TAKE_KEYS,
        lambda given: connect(key=given),
        lambda given: connect(tls_identity=given),
    ]
    if secret in MARKED:
        calls += [Session().forget, lambda given: PauseContract(given).encode(), Genesis.parse, Receipt.from_json]
    digits = secret.partition("-----END")[0].rstrip("=\n\\n")
    for call in calls:
        found = shown(call, secret)
        assert digits[-6:] not in found and digits[-24:-16] not in found, call


def test_the_bytes_of_a_seed_are_no_path() -> None:
    found = shown(lambda given: connect(key=given), SEED)
    assert "x9e" not in found and "udc9e" not in found


def test_a_name_a_typing_error_and_a_path_are_still_quoted(tmp_path: Path) -> None:
    for given in ("bob", public_key_to_text(Key(SEED).public)[:-1]):
        assert given in shown(public_key_from_text, given)
    assert str(tmp_path / SEED.hex()) in shown(read_key, tmp_path / SEED.hex())
