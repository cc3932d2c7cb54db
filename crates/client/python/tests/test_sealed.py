"""Sealed values: the vectors, key files, and the check of the author. tests/behaviour has the rest."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from conftest import ROOT, Net
from offline import offline_client
from test_roles import connect

from quorate_client import (
    AddClient,
    Append,
    Client,
    InputError,
    Key,
    KeyFileError,
    Opened,
    ProofError,
    Put,
    Reader,
    ReaderKey,
    RemoveClient,
    SealedError,
    is_sealed,
)

FOLDER = ROOT / "docs/reference/vectors"
VECTORS = json.loads((FOLDER / "sealed.json").read_text())
KEYS = [ReaderKey(bytes.fromhex(one["secret"])) for one in VECTORS["reader_keys"]]
NO_KEY_OPENS = ("not a reader", "another author, who has signed", "a wrap whose X25519 share")


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    """Its gateway answers no read."""
    with offline_client(key=Key.generate()) as client:
        yield client


def unseal(client: Client, case: dict[str, Any], stored: bytes) -> Opened:
    box, place = case["box"] and bytes.fromhex(case["box"]), {case["kind"]: bytes.fromhex(case["name"])}
    return client.unseal_unchecked(stored, [KEYS[one] for one in case["keys"]], box=box, sealed_on=[case["ledger"]], **place)


@pytest.mark.parametrize("case", VECTORS["cases"], ids=lambda case: case["why"])
def test_vectors(client: Client, case: dict[str, Any]) -> None:
    stored = bytes.fromhex(case["stored"])
    assert is_sealed(stored) == (case["why"] != "a plain value")
    if case["opens"]:
        assert {name: one.hex() for name, one in vars(unseal(client, case, stored)).items()} == case["opens"]
        return
    with pytest.raises(SealedError) as caught:
        unseal(client, case, stored)
    assert caught.value.code == ("Q0301" if case["why"].startswith(NO_KEY_OPENS) else "Q0106")
    assert "price" not in str(caught.value)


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
        (ReaderKey.read, signing, "signing key"),
        (Reader.read, signing, "signing key"),
        (ReaderKey.read, public, "has no secret reader key"),
        (Reader.read, secret, "has no public reader key, but a secret"),
        (ReaderKey.read, secret.replace("PRIVATE", "ENCRYPTED PRIVATE"), "is encrypted"),
        (ReaderKey.read, secret[:60] + secret[64:], "damaged"),
        (ReaderKey.read, "", "has no secret reader key"),
        (Key.read, secret, "not an Ed25519 key"),
    ]:
        (tmp_path / "file").write_text(text)
        with pytest.raises(KeyFileError, match=why) as caught:
            read(tmp_path / "file")
        assert secret[64:80] not in str(caught.value)


def test_limits_and_wrong_arguments(client: Client) -> None:
    def seal(value: bytes, named: Any) -> bytes:
        return client.seal(value, key="k", readers=named)

    many, largest = [ReaderKey.generate() for _ in range(33)], bytes(16 << 20)
    assert len(seal(bytes(128), [KEYS[0].public] * 40)) == 1_622
    assert client.unseal_unchecked(seal(largest, [key.public for key in many[1:]]), many[:2], key="k").value == largest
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
        lambda: client.publish_reader(KEYS[0]),
    ]:
        with pytest.raises(InputError):
            wrong()


def test_no_repr_has_a_secret(client: Client) -> None:
    case = VECTORS["cases"][0]
    opened = unseal(client, case, bytes.fromhex(case["stored"]))
    assert repr(opened) == repr(replace(opened, value=b""))
    assert repr(KEYS[0]) == f"ReaderKey({KEYS[0].public!r})"


def test_opening_and_disclosing_check_the_author(net: Net) -> None:
    key, keys, readers = Key.generate(), KEYS[:1], [KEYS[0].public]
    with connect(net, "operator") as operator, connect(net, key) as author:
        operator.propose([AddClient("author", key.public)])
        author.publish_reader(KEYS[0].public)
        assert operator.reader(key.public) == KEYS[0].public
        stored, late = (author.seal("price", key=name, readers=[key]) for name in ("early", "late"))
        entry = author.seal_detached("entry", topic="log", readers=readers)
        both = author.execute([Put("early", stored), Append("log", entry.stored)])
        operator.propose([RemoveClient(key.public)])
        copied = operator.put("late", late)

        opened = operator.open("early", keys)
        assert (opened.value, opened.author) == (b"price", key.public) and operator.open("absent", keys) is None
        assert operator.unseal(stored, keys, key="early") == opened
        assert operator.unseal(entry.stored, keys, topic="log", index=0, box=entry.box).value == b"entry"
        assert operator.unseal_unchecked(late, keys, key="late").author == key.public
        for refused in (
            lambda: operator.open("late", keys),
            lambda: operator.unseal(late, keys, key="late"),
            lambda: operator.disclose(copied.receipt, keys),
        ):
            with pytest.raises(SealedError, match="author"):
                refused()
        with pytest.raises(ProofError, match="whole_transaction"):
            operator.disclose(both.receipt, keys, 0)
        assert operator.disclose(both.receipt, keys, 0, whole_transaction=True).verify(operator.trust).value == b"price"


def test_an_encrypted_reader_key_opens_with_its_passphrase(net: Net, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path, phrase = tmp_path / "reader.pem", tmp_path / "phrase"
    phrase.write_text("open sesame\n")
    phrase.chmod(0o600)
    net.run("reader", "new", "--out", str(path), "--passphrase-file", str(phrase))
    with pytest.raises(KeyFileError, match="passphrase="):
        ReaderKey.read(path)
    monkeypatch.setenv("QUORATE_PASSPHRASE_FILE", str(phrase))
    assert ReaderKey.read(path).public == Reader.read(f"{path}.pub")
