"""Tests what a running client says once the ledger stops accepting its key."""

from __future__ import annotations

import pytest
from conftest import Net, until

from quorate_client import AddClient, BlocksError, Client, FreezeClient, Key, LeaseLostError, LeaseRefusedError, Put, Refused


def registered(net: Net, name: str) -> Key:
    key = Key.generate()
    with Client(net.directory / "genesis.toml", key=net.directory / "keys/operator.pem") as operator:
        operator.propose([AddClient(name, key.public)]).committed()
    return key


def writing(net: Net, key: Key, **options: object) -> Client:
    client = Client(net.directory / "genesis.toml", key=key, **options)
    until(lambda: client.attempt([Put("in", "")]))
    return client


def test_a_frozen_client_learns_that_it_is_frozen(net: Net) -> None:
    key = registered(net, "shop")
    with writing(net, key) as client, Client(net.directory / "genesis.toml", key=net.directory / "keys/operator.pem") as operator:
        operator.propose([FreezeClient(key.public)]).committed()
        outcome = client.attempt([Put("a", "1")])
        assert isinstance(outcome, Refused) and "the client 'shop' is frozen" in str(outcome)


def test_a_lock_names_the_replaced_key(net: Net) -> None:
    with writing(net, registered(net, "till")) as client:
        with pytest.raises(LeaseLostError, match="has replaced this key"), client.lock("job", lasts=8) as held:
            client.rotate(Key.generate(), at_once=True).committed()
            until(lambda: not held.holds())
        with pytest.raises(LeaseRefusedError, match="has replaced this key"), client.lock("job"):
            pass


def test_a_watch_names_the_refusal_although_a_gateway_is_down(private_net: Net) -> None:
    with writing(private_net, key := registered(private_net, "till")) as client:
        endpoints = [*client.status(), "127.0.0.1:1"]
        with Client(private_net.directory / "genesis.toml", key=key, endpoints=endpoints, timeout=3) as watcher:
            changes = watcher.watch("nothing")
            client.rotate(Key.generate(), at_once=True).committed()
            with pytest.raises(BlocksError, match="only registered clients may read"):
                next(changes)
