"""Tests older nodes, which support fewer queries, and whose errors have no details. Needs no ledger."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from quorate_client import ClientError
from quorate_client.causes import BLOCK_PRUNED, Cause, cause_of
from quorate_client.gateway import NoAnswer
from quorate_client.lists import read_all
from quorate_client.wire import message


class EarlierNode:
    """A fake client whose only gateway acts like a node of an earlier version.

    The gateway returns `names` whether it is asked for keys or for topics.
    """

    def __init__(self, count: int) -> None:
        self.names = [f"{number:04}".encode() for number in range(count)]

    def honest_first(self) -> list[Any]:
        return [SimpleNamespace(address="test", invalid_answers=0)]

    async def ask_local(self, _: Any, **query: Any) -> Any:
        request = message("ReadLocalRequest")(**query)
        answer = message("ReadLocalResponse")(height=7)
        if request.HasField("kv_list"):
            rest = [name for name in self.names if name > request.kv_list.after]
            for name in rest[: request.kv_list.limit]:
                answer.entries.add(key=name, value=b"value")
        elif request.HasField("topic_list"):
            for name in self.names[: request.topic_list.limit]:
                answer.topics.add(topic=name)
        else:
            error = NoAnswer("test: no query")
            error.code = grpc.StatusCode.INVALID_ARGUMENT
            raise error
        return answer


class NodeWithExpiredKeys(EarlierNode):
    """A fake client whose gateway examines one key for each page. Every second key has expired."""

    async def ask_local(self, _: Any, **query: Any) -> Any:
        scan = message("ReadLocalRequest")(**query).kv_scan
        at = self.names.index(scan.after) + 1 if scan.HasField("after") else 0
        answer = message("ReadLocalResponse")(height=7, more=at + 1 < len(self.names), next=self.names[at])
        if at % 2 == 0:
            answer.entries.add(key=self.names[at])
        return answer


def read(query: str, node: Any) -> list[Any]:
    return asyncio.run(read_all(node, query, b"", 7))


def test_earlier_nodes_list_keys_and_topics() -> None:
    many, few = EarlierNode(2_100), EarlierNode(30)
    for query in ("kv_list", "kv_keys"):
        assert [one.key for one in read(query, many)] == many.names
    assert [one.topic for one in read("topic_page", few)] == few.names
    with pytest.raises(ClientError, match="its version lists only the first 1000 topics"):
        read("topic_page", many)


def test_a_list_follows_the_cursor_past_empty_pages_and_the_empty_key() -> None:
    node = NodeWithExpiredKeys(4)
    node.names.insert(0, b"")
    assert [one.key for one in read("kv_keys", node)] == node.names[::2]


@pytest.mark.parametrize("details", [None, b"", b"\xff", b"\x18\x01", b"\x1a\x02\x0a\x7f"])
def test_without_usable_details_the_text_tells_of_pruning(details: bytes | None) -> None:
    def cause(text: str) -> Cause:
        trailers = grpc.aio.Metadata(*([] if details is None else [("grpc-status-details-bin", details)]))
        return cause_of("GetBlock", grpc.aio.AioRpcError(grpc.StatusCode.NOT_FOUND, grpc.aio.Metadata(), trailers, text))

    assert cause("this node has removed block 3; it has the blocks from 17 on") == Cause(BLOCK_PRUNED, 17)
    assert cause("this node has no block 3") == Cause()
