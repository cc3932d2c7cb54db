"""Tests the client against gateways that use TLS."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import HOST, Net, running_net

from quorate_client import Client, ClientError, Committed, Genesis

_NEW = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"


def certificate(directory: Path, name: str) -> None:
    """Writes a self-signed certificate NAME.pem and its key NAME-key.pem."""
    names = ["-subj", f"/CN={name}", "-addext", f"subjectAltName=IP:{HOST}", "-addext", "basicConstraints=critical,CA:FALSE"]
    files = ["-keyout", f"{name}-key.pem", "-out", f"{name}.pem"]
    subprocess.run([*_NEW.split(), *names, *files], cwd=directory, check=True, capture_output=True)


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Net]:
    """A testnet in which two nodes have TLS, and the second demands a client certificate."""

    def prepare(directory: Path) -> None:
        for name in ("node", "client", "stranger"):
            certificate(directory, name)
        both = (directory / "client.pem").read_text() + (directory / "client-key.pem").read_text()
        (directory / "identity.pem").write_text(both)
        own = f'[api]\ntls-cert = "{directory}/node.pem"\ntls-key = "{directory}/node-key.pem"\n'
        for node, api in (("node0", own), ("node1", f'{own}tls-clients = "{directory}/client.pem"\n')):
            config = directory / node / "quorate.toml"
            config.write_text(config.read_text().replace("[api]\n", api))

    with running_net(tmp_path_factory.mktemp("tls"), "--open", prepare) as net:
        yield net


def connect(net: Net, node: int, scheme: str = "https", **files: str) -> Client:
    genesis = Genesis.read(net.directory / "genesis.toml")
    address = genesis.members[node].api.replace("http", scheme)
    given: dict[str, Any] = {name: net.directory / file for name, file in files.items()}
    return Client(genesis, key=net.directory / "keys" / "client.pem", endpoints=[address], **given)


def test_trusted_certificates_are_accepted(net: Net) -> None:
    with connect(net, 0, tls_trust="node.pem") as client:
        assert isinstance(client.put("sealed", "1"), Committed)
        assert all(address.startswith("https://") for address in client.status())
    with connect(net, 1, tls_trust="node.pem", tls_identity="identity.pem") as client:
        assert isinstance(client.put("sealed", "2"), Committed)


@pytest.mark.parametrize(
    ("node", "scheme", "files", "why"),
    [
        (0, "https", {}, "no certificates are trusted"),
        (0, "https", {"tls_trust": "stranger.pem"}, "CERTIFICATE_VERIFY_FAILED"),
        (0, "https", {"tls_trust": "genesis.toml"}, "genesis.toml cannot be used for TLS"),
        (0, "https", {"tls_trust": "node.pem", "tls_identity": "client.pem"}, "client.pem cannot be used for TLS"),
        (0, "ftp", {}, "is not of the form"),
        (0, "http", {}, "no gateway of ledger"),
        (1, "https", {"tls_trust": "node.pem"}, "no gateway of ledger"),
    ],
)
def test_wrong_files_and_schemes_are_refused(net: Net, node: int, scheme: str, files: dict[str, str], why: str) -> None:
    with pytest.raises(ClientError, match=why):
        connect(net, node, scheme, **files)
