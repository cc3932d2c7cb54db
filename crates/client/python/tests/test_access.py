"""Tests that only registered keys can read a private ledger."""

from __future__ import annotations

import pytest
from conftest import Net

from quorate_client import Client, ClientError, Committed, Key


def test_a_private_ledger_answers_only_registered_keys(private_net: Net) -> None:
    genesis = private_net.directory / "genesis.toml"
    with Client(genesis, key=private_net.directory / "keys" / "client.pem") as ledger:
        put = ledger.put("a", "1")
        assert isinstance(put, Committed)
        assert ledger.get_proven("a", at_least=put.height).value == b"1"
        assert ledger.get_current("a").value == b"1"
        assert ledger.block(put.height).header.height == put.height
        assert next(ledger.blocks(put.height)).header.height == put.height
    for key in (None, Key.generate()):
        with Client(genesis, key=key, timeout=2.0) as stranger:
            for ask in (stranger.get_local, stranger.get_proven, stranger.get_current):
                with pytest.raises(ClientError):
                    ask("a")
