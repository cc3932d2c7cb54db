"""Runs the Python examples of the README and of the manual, and compares their output with the pages."""

from __future__ import annotations

import contextlib
import io
import re
import shutil
import time
from pathlib import Path
from typing import Any

import pytest
from conftest import HOST, ROOT, Net, counter_module, running_net

from quorate_client import Client, ClientError

_EXAMPLE = re.compile(r"```python\n(.*?)```\n(?:\n```text\n(.*?)```)?", re.DOTALL)
_HEIGHT = re.compile(r"(?<=block )\d+|^\d+", re.MULTILINE)


def examples(page: Path) -> list[tuple[str, str]]:
    """The code of each example on a page, with the output that the page shows."""
    return _EXAMPLE.findall(page.read_text(encoding="utf-8"))


def run(some: list[tuple[str, str]], **given: object) -> dict[str, Any]:
    """Runs examples one after another, and returns their variables. Only the heights of blocks may differ from the page."""
    variables: dict[str, Any] = dict(given)
    for code, shown in some:
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            exec(compile(code, "example", "exec"), variables)
        assert _HEIGHT.sub("N", printed.getvalue()) == _HEIGHT.sub("N", shown), code
    return variables


def test_the_readme(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_GENESIS", str(net.directory / "genesis.toml"))
    monkeypatch.setenv("QUORATE_KEY", str(net.directory / "keys/client.pem"))
    (example,) = examples(Path(__file__).parents[1] / "README.md")
    run([example])


def test_the_guide(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plain = [example for example in examples(ROOT / "docs/develop/python.md") if "tls_trust" not in example[0]]
    assert len(plain) == 22
    monkeypatch.chdir(tmp_path)
    # Building the token needs Rust, so a counter stands in for it. After one call, it too answers a query with 100.
    Path("tokens.wasm").write_bytes(counter_module(step=50))
    # The guide takes rights away, so it gets a ledger of its own.
    with running_net(tmp_path, "--registry=closed") as net:
        (tmp_path / "mynet").symlink_to(net.directory)
        run(plain)["ledger"].close()


def test_the_guide_with_tls(net: Net, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (example,) = [example for example in examples(ROOT / "docs/develop/python.md") if "tls_trust" in example[0]]
    monkeypatch.chdir(tmp_path)
    secured = Net(tmp_path, net.program)
    secured.run("testnet", "new", "net", "--address", HOST, "--base-port", "0")
    # Each node has its own authority, as in a consortium.
    for node in (f"net/node{index}" for index in range(4)):
        secured.run("tls", "new", "--host", HOST, "--out", node, "--ca", node)
        config = Path(node, "quorate.toml")
        config.write_text(config.read_text().replace("[api]", '[api]\ntls-cert = "tls.pem"\ntls-key = "tls-key.pem"'))
    Path("trust.pem").write_text("".join(path.read_text() for path in tmp_path.glob("net/node*/ca.pem")))
    Path("genesis.toml").write_text(Path("net/genesis.toml").read_text().replace("http://", "https://"))
    shutil.copy("net/keys/client.pem", "client.pem")
    # Without `--only`, the command would wait for a commit over plain HTTP.
    secured.run("testnet", "up", "net", "--detach", "--only", "0,1,2,3")
    try:
        end = time.monotonic() + 60
        while not answers_over_tls():
            assert time.monotonic() < end, "no quorum answers"
            time.sleep(0.1)
        run([example], Client=Client)
    finally:
        secured.run("testnet", "down", "net")


def answers_over_tls() -> bool:
    with contextlib.suppress(ClientError), Client("genesis.toml", key="client.pem", tls_trust="trust.pem") as client:
        return bool(client.get("hello"))
    return False


def test_the_outbox_pays_once(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(net.directory)
    variables = run(examples(ROOT / "docs/develop/retries.md"))
    pay = variables["pay"]

    def crash(*_: object) -> None:
        raise SystemExit

    # This run stores a transaction and crashes before it sends it. The transaction then expires.
    with Client("genesis.toml", key="keys/client.pem", valid_for=0.001) as ledger, pytest.raises(SystemExit):
        monkeypatch.setattr(ledger, "submit", crash)
        pay(ledger, 19, "5 EUR")
    stored = "SELECT signature FROM outbox WHERE invoice = 19"
    expired = variables["db"].execute(stored).fetchall()
    deadline_ms = time.time() * 1_000 + 1
    with Client("genesis.toml", key="keys/client.pem") as ledger:
        while ledger.put("time", "passes").verified.time_ms <= deadline_ms:
            pass
        assert pay(ledger, 19, "5 EUR").txid == pay(ledger, 19, "5 EUR").txid
        assert variables["db"].execute(stored).fetchall() != expired
        assert [one.entry for one in ledger.entries("payments")] == [b"invoice 18: 25 EUR", b"invoice 19: 5 EUR"]
    variables["db"].close()
