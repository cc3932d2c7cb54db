"""Tests parsing a genesis that lists many clients. These tests need no running ledger."""

from __future__ import annotations

import hashlib
import tomllib
from typing import Any

import pytest
from test_files import vectors

from quorate_client import Genesis, GenesisError
from quorate_client.keys import KeyFileError, public_key_from_text, public_key_to_text, public_keys_from_texts


def clients(count: int) -> str:
    """Returns `count` `[[client]]` tables for a genesis file, in the layout that `quorate` writes."""
    keys = (public_key_to_text(hashlib.sha256(b"%d" % number).digest()) for number in range(count))
    return "".join(f'\n[[client]]\nname = "client {number}"\nkey = "{key}"\n' for number, key in enumerate(keys))


def test_clients_are_read_alike_in_every_form(monkeypatch: pytest.MonkeyPatch) -> None:
    text = vectors("genesis.json")["file"].rstrip() + "\n" + clients(300)
    slow = Genesis.parse(text.replace("\nkey = ", "  # a comment\nkey = "))
    sizes, loads = [], tomllib.loads

    def recorded(text: str) -> dict[str, Any]:
        sizes.append(len(text))
        return loads(text)

    monkeypatch.setattr(tomllib, "loads", recorded)
    assert Genesis.parse(text) == slow
    assert len(sizes) == 1 and sizes[0] < 4_000, "the slow parser reads no clients"
    mixed = text.replace('name = "client 7"\n', "name = 'client 7'\n")
    assert Genesis.parse(mixed) == slow, "the order of the clients counts"


@pytest.mark.parametrize(
    ("change", "why"),
    [
        (("[[client]]\nname", "[[client]]\npeer = ''\nname"), "client.peer is unknown"),
        (('"client 7"\nkey', '"client 7"\npeer = ""\nkey'), "client.peer is unknown"),
        (('name = "client 7"', 'name = "client 7'), "cannot be read"),
        (('\n[[client]]\nname = "client 7"', "\npeer = ''\n[[client]]\nname = \"client 7\""), "client.peer is unknown"),
    ],
)
def test_mistakes_among_clients_are_found(change: tuple[str, str], why: str) -> None:
    text = vectors("genesis.json")["file"].rstrip() + "\n" + clients(9)
    with pytest.raises(GenesisError, match=why):
        Genesis.parse(text.replace(*change))


@pytest.mark.parametrize("count", [0, 1, 2, 9])
def test_many_keys_are_read_like_one(count: int) -> None:
    texts = [public_key_to_text(hashlib.sha256(b"%d" % number).digest()) for number in range(count)]
    assert public_keys_from_texts(texts) == list(map(public_key_from_text, texts))
    for place, text in enumerate(texts):
        wrong = text[:9] + ("q" if text[9] != "q" else "p") + text[10:]
        with pytest.raises(KeyFileError, match="typing error"):
            public_keys_from_texts([*texts[:place], wrong, *texts[place + 1 :]])
