"""Tests the HTTP interface with random requests, generated from its OpenAPI description."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from pathlib import Path
from shutil import which

from conftest import Net


def test_every_response_matches_the_description(net: Net, tmp_path: Path) -> None:
    node = tomllib.loads((net.directory / "testnet.toml").read_text(encoding="utf-8"))["node"][0]
    net.run("kv", "put", "a", "1")
    # schemathesis is installed beside this interpreter, in a directory that may not be on the PATH.
    program = which("schemathesis", path=Path(sys.executable).parent) or which("schemathesis")
    assert program, "pip install './crates/client/python[test]'"
    # Some generated requests ask for the outcome of a transaction that does not exist. Set
    # `wait_ms` to 0, so that the node does not wait for such an outcome.
    (tmp_path / "schemathesis.toml").write_text("[parameters]\nwait_ms = 0\n", encoding="utf-8")
    # Skip /v1/events, because that stream never ends; tests/cluster/ledger/http.rs tests it. Also, do not
    # fail when a node refuses a request that conforms to the schema. The node may be right, because
    # the schema cannot say which bytes form a valid transaction.
    options = [
        "--exclude-path",
        "/v1/events",
        "--exclude-checks",
        "positive_data_acceptance",
        "--max-examples",
        "100" if os.environ.get("QUORATE_LARGE") == "1" else "15",
        "--seed",
        "1",
        "--no-color",
    ]
    asked = subprocess.run(
        [program, "run", f"http://{node['api']}/v1/openapi.json", *options], cwd=tmp_path, capture_output=True, text=True
    )
    assert asked.returncode == 0, asked.stdout
