"""Sealed values without a ledger: the vectors, key files and the cache. tests/behaviour has the rest."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from conftest import ROOT

from quorate_client import (
    AsyncClient,
    Genesis,
    InputError,
    Key,
    KeyFileError,
    Opened,
    Reader,
    ReaderKey,
    SealedError,
    Session,
    Trust,
    is_sealed,
    readers,
)

FOLDER = ROOT / "docs/reference/vectors"
VECTORS = json.loads((FOLDER / "sealed.json").read_text())
KEYS = [ReaderKey(bytes.fromhex(one["secret"])) for one in VECTORS["reader_keys"]]
NO_KEY_OPENS = ("not a reader", "another author, who has signed", "a wrap whose X25519 share")


@pytest.fixture
def client(tmp_path: Path) -> AsyncClient:
    """It has no gateways."""
    (tmp_path / "genesis.toml").write_text(json.loads((FOLDER / "genesis.json").read_text())["file"])
    return AsyncClient([], Trust.of(Genesis.read(tmp_path / "genesis.toml")), Key.generate(), Session())


def unseal(client: AsyncClient, case: dict[str, Any], stored: bytes) -> Opened:
    box, place = case["box"] and bytes.fromhex(case["box"]), {case["kind"]: bytes.fromhex(case["name"])}
    return client.unseal(stored, [KEYS[one] for one in case["keys"]], box=box, sealed_on=[case["ledger"]], **place)


@pytest.mark.parametrize("case", VECTORS["cases"], ids=lambda case: case["why"])
def test_vectors(client: AsyncClient, case: dict[str, Any]) -> None:
    stored = bytes.fromhex(case["stored"])
    assert is_sealed(stored) == (case["why"] != "a plain value")
    if case["opens"]:
        assert {name: one.hex() for name, one in vars(unseal(client, case, stored)).items()} == case["opens"]
        return
    with pytest.raises(SealedError) as caught:
        unseal(client, case, stored)
    assert caught.value.code == ("Q0301" if case["why"].startswith(NO_KEY_OPENS) else "Q0106")
    assert "price" not in str(caught.value)


def test_each_flipped_byte_and_each_cut_is_refused(client: AsyncClient) -> None:
    case = VECTORS["cases"][0]
    stored = bytes.fromhex(case["stored"])
    flips = [stored[:at] + bytes([byte ^ 1 << at % 8]) + stored[at + 1 :] for at, byte in enumerate(stored)]
    for wrong in [*flips, *(stored[:at] for at in range(len(stored))), stored + b"\0"]:
        with pytest.raises(SealedError) as caught:
            unseal(client, case, wrong)
        assert caught.value.code == "Q0106"


def test_the_bytes_that_a_publication_signs() -> None:
    one = {name: bytes.fromhex(x) if isinstance(x, str) else x for name, x in VECTORS["reader_signature"].items()}
    assert readers.signed_bytes(one["ledger"], one["first"], one["height"], one["public"]) == one["signed_bytes"]


def test_weak_readers_are_refused() -> None:
    for weak in VECTORS["weak_readers"]:
        with pytest.raises(KeyFileError, match=r"weak|malformed"):
            Reader(bytes.fromhex(weak["public"]))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_key_files(tmp_path: Path, encoding: str) -> None:
    for key, one in zip(KEYS, VECTORS["reader_keys"], strict=True):
        assert (key.to_pem(), key.public.to_pem(), key.public.key.hex()) == (one["secret_pem"], one["public_pem"], one["public"])
        for name in ("secret_pem", "public_pem"):
            (tmp_path / name).write_text(one[name], encoding, newline="\r\n")
        assert ReaderKey.read(tmp_path / "secret_pem").public == Reader.read(tmp_path / "public_pem") == key.public


def test_a_wrong_file_is_named_for_what_it_is(tmp_path: Path) -> None:
    secret, public = KEYS[0].to_pem(), KEYS[0].public.to_pem()
    signing = f"-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEI{'A' * 43}\n-----END PRIVATE KEY-----\n"
    for read, text, why in [
        (ReaderKey.read, signing, "has a signing key"),
        (Reader.read, signing, "has a signing key"),
        (ReaderKey.read, public, "needs the secret"),
        (Reader.read, secret, "name the .pub file"),
        (ReaderKey.read, secret.replace("PRIVATE", "ENCRYPTED PRIVATE"), "no passphrase"),
        (ReaderKey.read, secret[:60] + secret[64:], "damaged"),
        (ReaderKey.read, "", "not the PEM file"),
        (Key.read, secret, "not an Ed25519 key"),
    ]:
        (tmp_path / "file").write_text(text)
        with pytest.raises(KeyFileError, match=why) as caught:
            read(tmp_path / "file")
        assert secret[64:80] not in str(caught.value)


def test_limits_and_wrong_arguments(client: AsyncClient) -> None:
    def seal(value: bytes, named: Any) -> bytes:
        return asyncio.run(client.seal(value, key="k", readers=named))

    many, largest = [ReaderKey.generate() for _ in range(33)], bytes(16 << 20)
    assert len(seal(bytes(128), [KEYS[0].public] * 40)) == 1_622
    assert client.unseal(seal(largest, [key.public for key in many[1:]]), many[:2], key="k").value == largest
    for value, named in [(b"", []), (b"", [key.public for key in many]), (largest + b"x", [KEYS[0].public])]:
        with pytest.raises(SealedError):
            seal(value, named)
    stored = seal(b"", [KEYS[0].public])
    for wrong in [
        lambda: seal(b"", KEYS),
        lambda: seal(b"", KEYS[0].public),
        lambda: client.unseal(stored, KEYS),
        lambda: client.unseal(stored, KEYS, key="k", topic="k"),
        lambda: client.unseal(stored, KEYS[0], key="k"),
        lambda: client.unseal(stored, [KEYS[0].public], key="k"),
        lambda: client.unseal(stored, KEYS, key="k", sealed_on=bytes(32)),
        lambda: asyncio.run(client.publish_reader(KEYS[0])),
    ]:
        with pytest.raises(InputError):
            wrong()


def test_no_repr_has_a_secret(client: AsyncClient) -> None:
    case = VECTORS["cases"][0]
    opened = unseal(client, case, bytes.fromhex(case["stored"]))
    assert repr(opened) == repr(replace(opened, value=b""))
    assert repr(KEYS[0]) == f"ReaderKey({KEYS[0].public!r})"


def test_the_cache_is_bounded_and_counts_from_the_start_of_a_read(monkeypatch: pytest.MonkeyPatch) -> None:
    clocks, reads, cache = {"steady": 0, "wall": 0}, [], readers.ReaderCache()
    monkeypatch.setattr(readers, "time", SimpleNamespace(monotonic=lambda: clocks["steady"], time=lambda: clocks["wall"]))
    monkeypatch.setattr(readers, "_MAX_CACHED", 2)

    async def slow_read(read: Any) -> Reader:
        reads.append(read)
        clocks["steady"] += 10
        return KEYS[0].public

    def is_cached(key: bytes, **now: int) -> bool:
        clocks.update(now)
        reads.clear()
        asyncio.run(cache.reader(SimpleNamespace(_at_read_index=slow_read), key))
        return not reads

    assert [is_cached(b"a", steady=at) for at in (0, 59, 60)] == [False, True, False]
    assert not is_cached(b"a", wall=60)
    assert [is_cached(key) for key in (b"b", b"a", b"c", b"a")] == [False, True, False, False]


def test_only_sealing_and_opening_need_the_extra() -> None:
    program = (
        "import sys; sys.modules['cryptography'] = None; import quorate_client as q; "
        f"print(q.Reader(bytes.fromhex({KEYS[0].public.key.hex()!r}))); q.ReaderKey.generate()"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout.strip() == repr(KEYS[0].public)
    assert "ClientError" in done.stderr and "quorate-client[sealed]" in done.stderr
