"""Verifies a list that the command line has saved as a statement of the members."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from conftest import Net

from quorate_client import Client, ProofError, Put, Statement, read_proof


def test_a_saved_list_verifies_only_with_all_its_rows(net: Net, client: Client, tmp_path: Path) -> None:
    put, path = client.execute([Put("saved/a", "1"), Put("saved/b", "2")]), tmp_path / "list.json"
    net.run("kv", "list", "saved/", "--receipt", str(path))
    statement = Statement.read(path)
    stated = statement.verify(client.trust)
    assert (stated.kind, stated.app, stated.name, stated.start, stated.rest) == ("keys", "kv", b"saved/", None, None)
    assert [(row.name, row.value, row.height) for row in stated.rows] == [
        (b"saved/a", b"1", put.height),
        (b"saved/b", b"2", put.height),
    ]
    assert stated.height >= put.height and len(stated.signed_by) >= 3

    # A statement may be larger than other files.
    path.write_text(statement.to_json() + " " * (17 << 20))
    assert read_proof(path).verify(client.trust) == stated

    file = json.loads(statement.to_json())
    page = file["answers"][0]["pages"][0]
    # Both rows have the same length.
    page["rows"] = page["rows"][: len(page["rows"]) // 2]
    with pytest.raises(ProofError, match="no quorum of members has signed page 1"):
        Statement.from_json(json.dumps(file)).verify(client.trust)
