"""Runs the Python code of the repository's README."""

from __future__ import annotations

import re
from typing import Any

import pytest
from conftest import ROOT, Net


def test_example(net: Net, monkeypatch: pytest.MonkeyPatch) -> None:
    [example] = re.findall(r"```python\n(.*?)```", (ROOT / "README.md").read_text(encoding="utf-8"), re.DOTALL)
    monkeypatch.chdir(net.directory.parent)
    (net.directory.parent / "mynet").symlink_to(net.directory)
    names: dict[str, Any] = {}
    exec(compile(example, "README.md", "exec"), names)
    assert names["value"] == b"world"
    (net.directory / "receipt.json").write_text(names["receipt"], encoding="utf-8")
    assert net.run("receipt", "verify", "receipt.json").startswith("valid")
