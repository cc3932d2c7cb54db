"""Tests which signed answers count in a pair. tests/behaviour runs a pair of real replicas."""

from __future__ import annotations

from pathlib import Path

import pytest
from conftest import new_net

from quorate_client import Genesis, Key, ProofError, Trust
from quorate_client.agreed import Agreement, signed_bytes
from quorate_client.wire import message


def test_only_the_primary_counts_for_an_agreed_answer(tmp_path: Path) -> None:
    net = new_net(tmp_path, "--standby")
    trust, agreement = Trust.of(Genesis.read(net.directory / "genesis.toml")), Agreement(b"question", 7)

    def signed(member: int, epoch: int = 0, height: int = 7) -> object:
        answer = message("SignedAnswer")(answer=b"answer", member=member, epoch=epoch, height=height)
        key = Key.read(net.directory / f"node{member}/transport.pem")
        answer.signature = key.sign(signed_bytes(trust.ledger, b"question", answer))
        return answer

    for invalid in (signed(1), signed(0, epoch=1), signed(0, height=6)):
        with pytest.raises(ProofError):
            agreement.add(trust, invalid)
    assert [agreement.add(trust, signed(0, height=height)) for height in (8, 7, 9)] == [[False], [True], [True]]
