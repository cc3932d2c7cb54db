"""The questions, rows and signatures of `ReadPages`, as docs/reference/formats.md has them."""

import struct
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Self

from quorate_client import Key

from gateway import Passing, request_of
from layouts import digest, long, tag, u32, u64
from ledger import Ledger

# The first byte of each kind of question.
LEAVES, CALL, ENTRIES, CHANGES = 1, 2, 3, 4
Row = tuple[bytes, bytes]


def fields_of(data: bytes) -> Iterator[bytes]:
    while data:
        end = 4 + int.from_bytes(data[:4])
        yield data[4:end]
        data = data[end:]


def rows_of(page: Any) -> list[Row]:
    fields = list(fields_of(page.rows))
    return list(zip(fields[::2], fields[1::2], strict=True))


def change_rows(answer: Any, change: Callable[[list[Row]], list[Row]]) -> None:
    """Changes each page of a list that has rows."""
    for page in answer.pages:
        if rows := rows_of(page):
            page.rows = b"".join(long(key) + long(leaf) for key, leaf in change(rows))


@dataclass(frozen=True)
class Leaves:
    without_values: bool
    limit: int
    prefix: bytes
    start: bytes

    @classmethod
    def of(cls, question: bytes) -> Self:
        return cls(bool(question[1]), int.from_bytes(question[2:6]), *fields_of(question[6:]))

    def __bytes__(self) -> bytes:
        return bytes([LEAVES, self.without_values]) + u32(self.limit) + long(self.prefix) + long(self.start)


@dataclass(frozen=True)
class Call:
    nonce: bytes
    sender: bytes
    contract: bytes
    payload: bytes

    @classmethod
    def of(cls, question: bytes) -> Self:
        return cls(question[1:33], question[33:65], *fields_of(question[65:]))

    def __bytes__(self) -> bytes:
        return bytes([CALL]) + self.nonce + self.sender + long(self.contract) + long(self.payload)


@dataclass(frozen=True)
class Changes:
    """A question with one selector."""

    first: int
    skip: int
    last: int
    kinds: int
    is_exact: bool
    key: bytes

    @classmethod
    def of(cls, question: bytes) -> Self:
        first, skip, last, count, kinds, is_exact = struct.unpack_from(">QIQIB?", question, 1)
        assert count == 1
        return cls(first, skip, last, kinds, is_exact, *fields_of(question[27:]))

    def __bytes__(self) -> bytes:
        fields = CHANGES, self.first, self.skip, self.last, 1, self.kinds, self.is_exact
        return struct.pack(">BQIQIB?", *fields) + long(self.key)


def changed(question: bytes, **fields: Any) -> bytes:
    kinds: dict[int, Any] = {LEAVES: Leaves, CALL: Call, CHANGES: Changes}
    return bytes(replace(kinds[question[0]].of(question), **fields))


def of_pages(lie: Callable[[Passing], object]) -> Callable[[Passing], object]:
    """An `alter` for `Gateways` that leaves all other answers as they are."""
    return lambda passing: passing.method == "ReadPages" and lie(passing)


class Signers:
    """Signs pages with the real transport keys of a ledger's nodes."""

    def __init__(self, ledger: Ledger) -> None:
        self.id = bytes.fromhex(ledger.run("genesis", "hash", "genesis.toml"))
        self._keys = [Key.read(ledger.folder / f"node{node}/transport.pem") for node in range(len(ledger.nodes))]

    def sign(self, passing: Passing, nodes: Sequence[int], members: Sequence[int] = (), **fields: Any) -> None:
        """Sets `fields` of the answer, and replaces its votes by those of `nodes`, which claim to be `members`."""
        answer, questions = passing.answer, list(request_of(passing).questions)
        for name, value in fields.items():
            setattr(answer, name, value)
        anchor = u64(answer.epoch) + u64(answer.height) + u64(answer.block_time_ms) + answer.header_hash
        for page in answer.pages:
            question = questions.pop(0)
            parts = b"".join(map(digest, (question, page.rows, page.next)))
            del page.votes[:]
            for node, member in zip(nodes, members or nodes, strict=True):
                signature = self._keys[node].sign(tag("quorate/page/v1") + self.id + anchor + parts)
                page.votes.add(member=member, signature=signature)
            if page.next and question[0] == LEAVES:
                limit, count = Leaves.of(question).limit, len(rows_of(page))
                if not limit or count < limit:
                    questions.insert(0, changed(question, start=page.next, limit=limit and limit - count))
