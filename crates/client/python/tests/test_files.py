"""Tests how the client reads files after their text encoding or layout has changed.

Editors, shells and mail programs make such changes. These tests need no ledger.
"""

from __future__ import annotations

import base64
import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from test_vectors import vectors

from quorate_client import Genesis, GenesisError, Key, KeyFileError, ProofError, Receipt, read_key

SAVED: dict[str, Callable[[str], bytes]] = {
    "one line end more": lambda text: f"{text}\n".encode(),
    "no line end": lambda text: text.rstrip().encode(),
    "spaces at line ends": lambda text: text.replace("\n", "  \n").encode(),
    "Windows": lambda text: ("\ufeff" + text.replace("\n", "\r\n")).encode(),
    "PowerShell": lambda text: ("\ufeff" + text.replace("\n", "\r\n")).encode("utf-16-le"),
    "big-endian UTF-16": lambda text: ("\ufeff" + text).encode("utf-16-be"),
}


def receipt() -> str:
    text: str = next(vector["text"] for vector in vectors("receipts.json")["receipts"] if vector["valid"])
    return text


@pytest.mark.parametrize("how", SAVED)
def test_files_read_however_they_were_saved(how: str, tmp_path: Path) -> None:
    path, save = tmp_path / "file", SAVED[how]
    path.write_bytes(save(receipt()))
    assert Receipt.read(path) == Receipt.from_json(receipt()) == Receipt.from_json(path.read_bytes())
    text = vectors("genesis.json")["file"]
    path.write_bytes(save(text))
    assert Genesis.read(path) == Genesis.parse(text)
    document = bytes.fromhex("302e020100300506032b657004220420") + bytes(range(32))
    path.write_bytes(save(f"-----BEGIN PRIVATE KEY-----\n{base64.b64encode(document).decode()}\n-----END PRIVATE KEY-----\n"))
    assert Key.read(path).public == Key(bytes(range(32))).public


def test_a_receipt_reads_however_json_tools_write_it() -> None:
    text = receipt()
    file = json.loads(text)
    for saved in (json.dumps(file), json.dumps(file, indent=4, sort_keys=True), json.dumps(dict(reversed(file.items())))):
        assert Receipt.from_json(saved) == Receipt.from_json(text)


@pytest.mark.parametrize(
    ("change", "why"),
    [
        (
            lambda text: json.dumps(text),
            "the proof is inside a JSON string; save only the text of the string, for example with jq -r",
        ),
        (lambda text: text.replace("{", '{"note": 1,', 1), "unknown fields, or values in another spelling"),
        (lambda text: text.replace("{", '{"index": 0,', 1), "duplicate field `index`"),
        (lambda text: text.replace('"signature"', '"signatur"', 1), "missing field `signature`"),
        (lambda text: json.dumps({**json.loads(text), "signature": json.loads(text)["signature"].upper()}), "another spelling"),
        (lambda text: text[:500], "does not have the form of a proof"),
    ],
)
def test_a_receipt_with_another_content_is_refused(change: Callable[[str], str], why: str) -> None:
    with pytest.raises(ProofError, match=why):
        Receipt.from_json(change(receipt()))


def test_a_file_that_is_no_text_is_refused_for_its_cause(tmp_path: Path) -> None:
    path = tmp_path / "genesis.toml"
    path.write_bytes('format = 1\r\nname = "Jürgen"'.encode("cp1252"))
    with pytest.raises(GenesisError, match=r"genesis\.toml: line 2 is not UTF-8 \(byte 0xfc\)"):
        Genesis.read(path)
    with pytest.raises(KeyFileError, match="line 2 is not UTF-8"):
        Key.read(path)
    for data, why in (
        (bytes(64), "not a text file"),
        (b"\x7fELF\2\1\1\0\0", "not a text file"),
        (b"\xff\xfea", "damaged UTF-16"),
    ):
        with pytest.raises(GenesisError, match=why):
            Genesis.parse(data)
    with path.open("wb") as file:
        file.truncate(17 << 20)
    with pytest.raises(GenesisError, match="more than 16 MiB"):
        Genesis.read(path)


def openssl(*arguments: str) -> str:
    return subprocess.run(["openssl", *arguments], check=True, capture_output=True, text=True).stdout


def test_a_file_without_a_usable_key_is_refused_for_its_cause(tmp_path: Path) -> None:
    good = openssl("genpkey", "-algorithm", "ed25519")
    path = tmp_path / "my key.pem"
    path.write_text(good)
    Key.read(path)
    lines = good.splitlines()
    for text, why in (
        (
            openssl("genpkey", "-algorithm", "ed25519", "-aes-256-cbc", "-pass", "pass:x"),
            r"my key\.pem is encrypted.*passphrase=",
        ),
        (openssl("genpkey", "-algorithm", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"), "is not an Ed25519 key"),
        (openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout"), 'has the format "EC PRIVATE KEY", not PKCS#8'),
        (good.replace(lines[1][:8], ""), "is damaged"),
        ("\n".join(lines[:2]), "is damaged"),
        ('name = "alice"', "is not a PKCS#8 PEM file"),
    ):
        path.write_text(text)
        with pytest.raises(KeyFileError, match=why):
            Key.read(path)


@pytest.mark.parametrize(
    ("good", "bad", "why"),
    [
        ("13:20.123Z", "13:20.123", "ledger.created: .* offset"),
        ("window = 256", 'window = "256"', '(?s)window = "256".*expected u64'),
        ('"256KiB"', "262144", "(?s)max-tx-bytes = 262144.*expected a string"),
        ('mode = "', 'mode = "C', 'registry.mode: "C.*" is not "closed", "open" or "private"'),
    ],
)
def test_a_wrong_value_in_a_genesis_is_named(good: str, bad: str, why: str) -> None:
    text = vectors("genesis.json")["file"]
    assert good in text
    with pytest.raises(GenesisError, match=why):
        Genesis.parse(text.replace(good, bad, 1))


def test_an_encrypted_key_opens_with_its_passphrase(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plain, path, phrase = tmp_path / "plain.pem", tmp_path / "key.pem", tmp_path / "phrase"
    plain.write_text(openssl("genpkey", "-algorithm", "ed25519"))
    path.write_text(openssl("pkey", "-in", str(plain), "-aes-256-cbc", "-passout", "pass:open sesame"))
    public = Key.read(plain).public
    assert Key.read(path, "open sesame").public == read_key(path, passphrase="open sesame").public == public
    phrase.write_bytes(b"open sesame\r\nanother line")
    monkeypatch.setenv("QUORATE_PASSPHRASE_FILE", str(phrase))
    assert Key.read(path).public == read_key(path).public == public
    with pytest.raises(KeyFileError, match="passphrase") as raised:
        Key.read(path, "open barley")
    assert "barley" not in str(raised.value)
    monkeypatch.setenv("QUORATE_PASSPHRASE_FILE", "open sesame")
    with pytest.raises(KeyFileError, match="QUORATE_PASSPHRASE_FILE must name a file") as raised:
        Key.read(path)
    assert "sesame" not in str(raised.value)
