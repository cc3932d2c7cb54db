"""Checks that `ledger.binpb`, the compiled form of `proto/quorate/v1/ledger.proto`, is current."""

from __future__ import annotations

import gc
import weakref
from pathlib import Path

from grpc_tools import protoc

from quorate_client.wire import message

ROOT = Path(__file__).parents[4]
COMPILED = Path(__file__).parents[1] / "quorate_client" / "ledger.binpb"


def test_the_compiled_messages_are_up_to_date(tmp_path: Path) -> None:
    out = tmp_path / "ledger.binpb"
    protos = ROOT / "proto" / "quorate" / "v1"
    assert protoc.main(["", f"-I{protos}", f"--descriptor_set_out={out}", "ledger.proto"]) == 0
    again = f"python -m grpc_tools.protoc -I {protos} --descriptor_set_out={COMPILED} ledger.proto"
    assert out.read_bytes() == COMPILED.read_bytes(), f"write it again: {again}"


def test_the_classes_of_messages_are_never_collected() -> None:
    classes = [weakref.ref(message(name)) for name in ("Side", "ReadLocalRequest.SessionQuery")]
    gc.collect()
    assert all(one() for one in classes)
