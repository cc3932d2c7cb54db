"""No error quotes a secret key, and an agent gets the client's timeout. These tests need no ledger."""

from __future__ import annotations

import asyncio
import base64
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from quorate_client import AgentKey, Genesis, Key, QuorateError, Reader, ReaderKey, Receipt, SignerError, read_key
from quorate_client.access import Access
from quorate_client.certificates import TlsFiles
from quorate_client.checks import check_contract, transaction_id
from quorate_client.keys import public_key_from_text, public_key_to_text
from quorate_client.signing import Signing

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
    Signing,
]


def shown(call: Callable[[Any], object], given: object) -> str:
    with pytest.raises((QuorateError, OSError)) as raised:
        call(given)
    return "".join(traceback.format_exception(raised.value)) + repr(raised.value)


@pytest.mark.parametrize("secret", MARKED + BARE)
def test_no_error_quotes_a_secret_key(secret: str) -> None:
    calls: list[Callable[[Any], object]] = [*TAKE_KEYS, lambda given: TlsFiles(None, given)]
    if secret in MARKED:
        calls += [transaction_id, check_contract, Genesis.parse, Receipt.from_json]
    digits = secret.partition("-----END")[0].rstrip("=\n\\n")
    for call in calls:
        found = shown(call, secret)
        assert digits[-6:] not in found and digits[-24:-16] not in found, call


def test_the_bytes_of_a_seed_are_no_path() -> None:
    assert "x9e" not in shown(Signing, SEED)


def test_a_name_a_typing_error_and_a_path_are_still_quoted(tmp_path: Path) -> None:
    for given in ("bob", public_key_to_text(Key(SEED).public)[:-1]):
        assert given in shown(public_key_from_text, given)
    assert str(tmp_path / SEED.hex()) in shown(read_key, tmp_path / SEED.hex())


@pytest.mark.parametrize(("own", "limits"), [(None, [40, 50, 40]), (7, [7, 7, 7])])
def test_an_agent_gets_the_clients_timeout_unless_it_has_its_own(
    own: float | None, limits: list[float], monkeypatch: pytest.MonkeyPatch
) -> None:
    given: list[float] = []

    def exchange(_key: AgentKey, _request: bytes, timeout: float) -> bytes:
        given.append(timeout)
        raise TimeoutError

    monkeypatch.setattr(AgentKey, "_exchange", exchange)
    key = Signing(AgentKey(Path("agent.sock"), Key(SEED).public, timeout=own), 40)
    with pytest.raises(SignerError, match=f"within {limits[0]} s"):
        key.sign(b"")
    with pytest.raises(SignerError):
        asyncio.run(key.sign_async(b"", 50))
    with pytest.raises(SignerError):
        asyncio.run(Access(key, bytes(32), True).header_async(None))
    assert given == limits
