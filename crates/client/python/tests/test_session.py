"""Tests sessions in a directory."""

from __future__ import annotations

import base64
import shutil
from concurrent import futures
from pathlib import Path

import pytest
from conftest import Net, new_net
from relay import Relay

from quorate_client import Append, Client, Committed, Key, Put, SessionError, Unknown

# Release 0.4.0 wrote `sessions` on the ledger of `genesis.toml`. The seeds of the vote key, the transport key and the
# sender repeat the bytes 1, 2 and 3.
_SAMPLE = Path(__file__).with_name("session-0.4.0")
_PKCS8 = bytes.fromhex("302e020100300506032b657004220420")


def test_a_folder_of_0_4_0_opens_with_its_pending_transactions(tmp_path: Path) -> None:
    net = new_net(tmp_path, "-n", "1", "--allow-crash-only")
    genesis = (_SAMPLE / "genesis.toml").read_text().replace("127.0.0.1:7238", net.address(0))
    (net.directory / "genesis.toml").write_text(genesis)
    for name, seed in (("vote", b"\1"), ("transport", b"\2")):
        key = base64.b64encode(_PKCS8 + seed * 32).decode()
        (net.directory / f"node0/{name}.pem").write_text(f"-----BEGIN PRIVATE KEY-----\n{key}\n-----END PRIVATE KEY-----\n")
    shutil.rmtree(net.directory / "node0/data")
    net.run("node", "init", "--dir", "node0")
    sessions = shutil.copytree(_SAMPLE / "sessions", tmp_path / "sessions")
    net.run("testnet", "up", "--detach")
    try:
        with Client(**net.options(key=Key(b"\3" * 32), sessions=sessions)) as client:
            pending = sorted(client.session.pending(), key=lambda signed: signed.transaction.number)
            assert [signed.transaction.payload[-5:] for signed in pending] == [b"first", b"econd"]
            assert {signed.transaction.id.hex() for signed in pending} == {path.stem for path in sessions.glob("pending/*")}
            later = client.put("later", "").receipt.transaction.transaction
            assert (later.session, later.number) == (15_075_528_892_507_700_842, 2)
            # The transactions have long expired. Their numbers are still free.
            for signed in pending:
                assert not isinstance(client.submit(signed), Committed)
                assert isinstance(client.cancel(later.session, signed.transaction.number), Committed)
            assert client.value("pending") is None
    finally:
        net.run("testnet", "down")


def test_a_later_client_finishes_a_pending_transaction(net: Net, relay: Relay, tmp_path: Path) -> None:
    with Client(**net.options(endpoints=[relay.address], sessions=tmp_path, valid_for=600)) as client:
        relay.cut()
        unknown = client.attempt([Append(b"pending", b"once")], timeout=1)
        assert isinstance(unknown, Unknown)
    with Client(**net.options(sessions=tmp_path)) as client:
        [signed] = client.session.pending()
        assert signed.transaction.id == unknown.txid
        assert client.submit(signed).committed().outputs[0].index == 0
        assert client.session.pending() == []


def test_clients_share_a_session(net: Net, tmp_path: Path) -> None:
    options = net.options(sessions=tmp_path)
    with Client(**options) as one, Client(**options) as other, futures.ThreadPoolExecutor(4) as pool:
        signed = list(pool.map(lambda client: client.sign([Put(b"k", b"v")]).transaction, [one, other] * 10))
        session = signed[0].session
        assert sorted((each.session, each.number) for each in signed) == [(session, number) for number in range(20)]
        assert one.session.take() == (session, 20)
        other.session.renew(session)
        assert one.session.take()[0] != session


def test_a_damaged_session_file_is_named(net: Net, tmp_path: Path) -> None:
    with Client(**net.options(sessions=tmp_path)) as client:
        client.put("k", "v")
    [file] = tmp_path.glob("*.json")
    file.write_text("damaged")
    with pytest.raises(SessionError, match=file.name):
        Client(**net.options(sessions=tmp_path))
