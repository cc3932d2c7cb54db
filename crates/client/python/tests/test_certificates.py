"""Tests renewed certificates, and what the client says about mistakes with TLS."""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import HOST, Net, running_net
from relay import Relay

from quorate_client import BlocksError, Client, ClientError, Genesis, LeaseLostError, LeaseRefusedError, Unknown
from quorate_client.certificates import TlsFiles
from quorate_client.endpoint import connect as channel_to

_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
_ISSUER = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\npolicy=any\n"
# Relays listen on 127.0.0.1.
_NAMES = f"IP:{HOST},IP:127.0.0.1"
_EXTENSIONS = f"unique_subject=no\nx509_extensions=leaf\n[any]\ncommonName=supplied\n[leaf]\nsubjectAltName={_NAMES}\n"


def issue(directory: Path, authority: str, name: str, dates: str = "-days 2") -> None:
    """Writes NAME.pem with a certificate and its key, and AUTHORITY.pem if it is missing."""

    def openssl(line: str) -> None:
        subprocess.run(["openssl", *line.split()], cwd=directory, check=True, capture_output=True)

    (directory / "index").touch()
    (directory / "issuer.cnf").write_text(_ISSUER + _EXTENSIONS)
    if not (directory / f"{authority}.pem").exists():
        openssl(f"req -x509 {_KEY} -days 2 -subj /CN={authority} -keyout {authority}.key -out {authority}.pem")
    openssl(f"req -new {_KEY} -subj /CN={name} -keyout {name}.key -out {name}.csr")
    signer = f"-cert {authority}.pem -keyfile {authority}.key"
    openssl(f"ca -batch -notext -config issuer.cnf {signer} {dates} -in {name}.csr -out {name}.crt")
    (directory / f"{name}.pem").write_text((directory / f"{name}.crt").read_text() + (directory / f"{name}.key").read_text())


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    """Node 1 has and demands certificates from the authority `old`, and node 2 from `new`. The others have no TLS."""

    def prepare(directory: Path) -> None:
        for node, authority in ((1, "old"), (2, "new")):
            issue(directory, authority, f"{authority}-node")
            issue(directory, authority, f"{authority}-client")
            files = {"cert": f"{authority}-node.crt", "key": f"{authority}-node.key", "clients": f"{authority}.pem"}
            api = "".join(f'tls-{name} = "{directory / file}"\n' for name, file in files.items())
            config = directory / f"node{node}/quorate.toml"
            config.write_text(config.read_text().replace("[api]\n", f"[api]\n{api}"))
        issue(directory, "old", "expired", "-startdate 20200101000000Z -enddate 20200102000000Z")

    with running_net(tmp_path_factory.mktemp("certificates"), "--open", prepare) as net:
        yield net


def address(net: Net, node: int) -> str:
    return Genesis.read(net.directory / "genesis.toml").members[node].api.removeprefix("http://")


def connect(net: Net, endpoints: list[str], **options: Any) -> Client:
    given = {name: net.directory / value if name.startswith("tls_") else value for name, value in options.items()}
    return Client(net.directory / "genesis.toml", key=net.directory / "keys/client.pem", endpoints=endpoints, **given)


@pytest.mark.parametrize(
    ("endpoint", "files", "why"),
    [
        ("https://{1}", {"tls_trust": "new.pem"}, "no authority in .*new.pem has issued .* set tls_trust"),
        ("{1}", {}, "the gateway uses TLS: write https://{host}"),
        ("https://{0}", {"tls_trust": "old.pem"}, "the gateway does not use TLS: write http://{host}"),
        ("https://{1}", {"tls_trust": "old.pem"}, "demands a client certificate: set tls_identity"),
        ("https://{1}", {"tls_trust": "old.pem", "tls_identity": "expired.pem"}, "expired.pem expired at 2020-01-02 .* renew"),
        ("https://{1}", {"tls_trust": "old.pem", "tls_identity": "new-client.pem"}, "refuses the client certificate in"),
        ("https://localhost:{port}", {"tls_trust": "old.pem", "tls_identity": "old-client.pem"}, "is for another host"),
    ],
)
def test_a_mistake_is_named_with_its_remedy(net: Net, endpoint: str, files: dict[str, str], why: str) -> None:
    with contextlib.closing(Relay(address(net, 1))) as local, pytest.raises(ClientError, match=why.format(host=HOST)):
        endpoint = endpoint.format(address(net, 0), address(net, 1), port=local.address.rpartition(":")[2])
        connect(net, [endpoint], **files)


def test_a_mistake_is_named_on_a_connection_that_is_slow_to_open(net: Net) -> None:
    with contextlib.closing(Relay(address(net, 1))) as slow, pytest.raises(ClientError, match="demands a client certificate"):
        slow.opens_in = 2.2
        connect(net, [f"https://{slow.address}"], tls_trust="old.pem", timeout=60)


@pytest.mark.parametrize("name", ["127.0.0.1", "other.test"])
def test_a_connection_to_known_addresses_checks_the_certificate_against_the_name(net: Net, name: str) -> None:
    async def ask(port: str) -> str:
        _, opens = channel_to(f"https://{name}:{port}", TlsFiles(net.directory / "old.pem", net.directory / "old-client.pem"))
        async with opens(["::1", HOST]) as channel:
            return await channel.unary_unary("/quorate.v1.Ledger/GetStatus")(b"", timeout=30).details()

    why = asyncio.run(ask(address(net, 1).rpartition(":")[2]))
    assert bool(why) == (name == "other.test"), why


def test_a_read_names_the_gateways_that_tls_keeps_away_and_stderr_stays_empty(net: Net) -> None:
    program = """
import sys
from quorate_client import Client, ClientError
from quorate_client.reading import Reading
# The other two gateways must not relay the missing marks.
ask = Reading._mark
Reading._mark = lambda self, gateway, nonce, member=None: ask(self, gateway, nonce)
with Client("genesis.toml", endpoints=sys.argv[1:], tls_trust="old.pem", timeout=3) as ledger:
    try:
        ledger.value("a")
    except ClientError as error:
        print(error)
"""
    endpoints = [("https://" if node in (1, 2) else "") + address(net, node) for node in range(4)]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run(
        [sys.executable, "-c", program, *endpoints], cwd=net.directory, env=environment, capture_output=True, text=True
    )
    assert done.stderr == ""
    for words in ("fewer than 3 members answered", "set tls_identity", "set tls_trust"):
        assert words in done.stdout


@contextlib.contextmanager
def renewable(net: Net, directory: Path, **options: Any) -> Iterator[tuple[Client, Relay]]:
    """A client whose files are in `directory`, and which reaches node 1 through a relay."""
    copy(net, directory, trust="old.pem", identity="old-client.pem")
    files = {"tls_trust": directory / "trust", "tls_identity": directory / "identity"}
    with (
        contextlib.closing(Relay(address(net, 1))) as relay,
        connect(net, [f"https://{relay.address}"], **files, **options) as client,
    ):
        client.execute([], timeout=30).committed()
        yield client, relay


def copy(net: Net, directory: Path, **files: str) -> None:
    for name, source in files.items():
        (directory / name).write_bytes((net.directory / source).read_bytes())


def test_the_next_connection_uses_renewed_files(net: Net, tmp_path: Path) -> None:
    with renewable(net, tmp_path) as (client, relay):
        changes = client.watch("renewed")
        client.put("renewed", "1").committed()
        assert next(changes)[1].value == b"1"
        copy(net, tmp_path, trust="new.pem", identity="new-client.pem")
        relay.target = address(net, 2)
        relay.reset()
        client.put("renewed", "2").committed()
        assert next(changes)[1].value == b"2"


@pytest.mark.parametrize("ending", ["reset", "drop"])
def test_a_watch_that_is_refused_says_why_and_goes_on_after_a_renewal(net: Net, tmp_path: Path, ending: str) -> None:
    with renewable(net, tmp_path, timeout=3) as (client, relay):
        changes = client.watch(ending)
        client.execute([], timeout=30).committed()
        client.put(ending, "1")
        assert next(changes)[1].value == b"1"
        copy(net, tmp_path, trust="new.pem")
        relay.target = address(net, 2)
        getattr(relay, ending)()
        with pytest.raises(BlocksError, match="refuses the client certificate"):
            next(changes)
        copy(net, tmp_path, identity="new-client.pem")
        while not client.put(ending, "2"):
            pass
        assert next(changes)[1].value == b"2"


def test_a_lock_and_a_write_that_are_refused_say_why(net: Net, tmp_path: Path) -> None:
    with renewable(net, tmp_path, timeout=3) as (client, relay):
        with pytest.raises(LeaseLostError, match="set tls_trust"), client.lock("refused", lasts=7) as held:
            relay.target = address(net, 2)
            relay.reset()
            outcome = client.put("a", "1")
            assert isinstance(outcome, Unknown) and "set tls_trust" in outcome.why
            while held.holds():
                time.sleep(0.05)
        with pytest.raises(LeaseRefusedError, match="set tls_trust"), client.lock("refused", wait=30):
            pass


def test_an_unusable_file_does_not_replace_a_good_one(net: Net, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def read(name: str) -> bytes:
        return (net.directory / name).read_bytes()

    copy(net, tmp_path, trust="old.pem", identity="old-client.pem")
    monkeypatch.chdir(tmp_path)
    files = TlsFiles("trust", "identity")
    monkeypatch.chdir("/")
    good, authority, identity = files.current(), read("new.pem"), read("new-client.pem")
    halves = [(authority + read("old.pem"))[: len(authority) + more] for more in (3, 15, 200)]
    for trusted in (b"", authority[:200], *halves):
        (tmp_path / "trust").write_bytes(trusted)
        assert files.current() == good
    other_key = read("new-client.crt") + read("old-client.key")
    for own in (b"", read("new-client.crt"), identity[:-40], identity + authority[:200], other_key, read("expired.pem")):
        (tmp_path / "identity").write_bytes(own)
        assert files.current() == good
    assert "expired" in files.ignored[tmp_path / "identity"]
    (tmp_path / "identity").unlink()
    assert files.current() == good
    copy(net, tmp_path, trust="new.pem", identity="new-client.pem")
    assert (files.current().trusted, files.current().identity, files.ignored) == (authority, identity, {})
