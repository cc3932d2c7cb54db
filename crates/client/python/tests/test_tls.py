"""Tests that the options for gateways and TLS reach the Rust client, and that its errors name them."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import HOST, Net, running_net, until
from relay import Relay

from quorate_client import BlocksError, Client, ClientError, LeaseRefusedError, Put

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

    with running_net(tmp_path_factory.mktemp("tls"), "--open", prepare) as net:
        yield net


def connect(net: Net, endpoints: list[str], **options: Any) -> Client:
    given = {name: net.directory / value if name.startswith("tls_") else value for name, value in options.items()}
    return Client(net.directory / "genesis.toml", key=net.directory / "keys/client.pem", endpoints=endpoints, **given)


@pytest.mark.parametrize(
    ("endpoint", "files", "why"),
    [
        ("https://{1}", {"tls_trust": "new.pem"}, "UnknownIssuer; set tls_trust"),
        ("{1}", {}, "use TLS: write https://"),
        ("https://{0}", {"tls_trust": "old.pem"}, "the gateway does not use TLS: write http://"),
        ("https://{1}", {"tls_trust": "old.pem"}, "demands a client certificate.* set tls_identity"),
        ("https://{1}", {"tls_trust": "old.pem", "tls_identity": "expired.pem"}, "has expired"),
        ("https://{1}", {"tls_trust": "old.pem", "tls_identity": "new-client.pem"}, "refuses the client certificate"),
        ("https://{1}", {}, "no certificate is trusted"),
        ("https://{1}", {"tls_trust": "genesis.toml"}, "genesis.toml is not a usable"),
        ("https://{1}", {"tls_trust": "old.pem", "tls_identity": "old-client.crt"}, "old-client.crt is not a usable"),
    ],
)
def test_a_mistake_is_named_with_its_remedy(net: Net, endpoint: str, files: dict[str, str], why: str) -> None:
    with pytest.raises(ClientError, match=why):
        connect(net, [endpoint.format(net.address(0), net.address(1))], **files)


def test_a_client_that_is_refused_says_why_and_goes_on_after_a_renewal(net: Net, tmp_path: Path) -> None:
    def copy(**files: str) -> None:
        for name, source in files.items():
            (tmp_path / name).write_bytes((net.directory / source).read_bytes())

    copy(trust="old.pem", identity="old-client.pem")
    files = {"tls_trust": tmp_path / "trust", "tls_identity": tmp_path / "identity"}
    with (
        contextlib.closing(Relay(net.address(1))) as relay,
        connect(net, [f"https://{relay.address}"], timeout=3, **files) as client,
    ):
        changes = client.watch("renewed", client.execute([Put(b"renewed", b"1")], timeout=60).height)
        assert next(changes)[1].value == b"1"
        assert list(client.status()) == [f"https://{relay.address}"]
        copy(trust="new.pem")
        relay.cut()
        relay.target = net.address(2)
        relay.restore()
        with pytest.raises(BlocksError, match="refuses the client certificate"):
            next(changes)
        with pytest.raises(LeaseRefusedError, match="refuses the client certificate"), client.lock("refused", wait=30):
            pass
        copy(identity="new-client.pem")
        until(lambda: client.attempt([Put(b"renewed", b"2")]))
        assert next(changes)[1].value == b"2"


def test_a_client_follows_the_members_if_it_is_told_to(net: Net, relay: Relay) -> None:
    with (
        connect(net, [relay.address], follow_members=True) as following,
        connect(net, [net.address(0)], follow_members=False) as fixed,
    ):
        until(lambda: net.address(3) in following.endpoints)
        assert following.suspend()
        assert following.get_local("a").value is None and net.address(3) in following.endpoints
        assert fixed.endpoints == [net.address(0)]
