"""Transactions, the operations of the application `kv`, and their results."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Literal, Union

from .errors import InputError
from .keys import Signer
from .layout import LayoutError, Reader, digest, long, short, tag, u8, u32, u64

_TAG = tag("quorate/tx/v1")
_MAX_OPERATIONS = 1_024
FAIL_REASONS = {
    1: "malformed",
    2: "cas-mismatch",
    3: "key-exists",
    4: "limit-exceeded",
    5: "refused-by-the-application",
    6: "lease-held",
    7: "lease-lost",
}


class _TakesText:
    """Lets an operation take `str` for its keys, names and values, and stores them as UTF-8."""

    def _set(self, **given: object) -> None:
        for name, value in given.items():
            if isinstance(value, str):
                try:
                    value = value.encode()
                except UnicodeEncodeError as error:
                    raise InputError(f"{type(self).__name__}.{name} is not valid text: {error.reason}") from error
            object.__setattr__(self, name, value)


@dataclass(frozen=True, init=False)
class Put(_TakesText):
    """Sets a key."""

    key: bytes
    value: bytes

    def __init__(self, key: str | bytes, value: str | bytes) -> None:
        self._set(key=key, value=value)

    def encode(self) -> bytes:
        return u8(1) + short(self.key) + long(self.value)


@dataclass(frozen=True, init=False)
class Delete(_TakesText):
    """Deletes a key. The operation succeeds even if the key is absent."""

    key: bytes

    def __init__(self, key: str | bytes) -> None:
        self._set(key=key)

    def encode(self) -> bytes:
        return u8(2) + short(self.key)


@dataclass(frozen=True, init=False)
class Get(_TakesText):
    """Reads a key as part of the transaction."""

    key: bytes

    def __init__(self, key: str | bytes) -> None:
        self._set(key=key)

    def encode(self) -> bytes:
        return u8(3) + short(self.key)


@dataclass(frozen=True, init=False)
class Cas(_TakesText):
    """Sets `key` if its current value equals `expected`.

    If the value differs, the transaction fails. An `expected` of `None` requires the key to be
    absent.
    """

    key: bytes
    expected: bytes | None
    value: bytes

    def __init__(self, key: str | bytes, expected: str | bytes | None, value: str | bytes) -> None:
        self._set(key=key, expected=expected, value=value)

    def encode(self) -> bytes:
        expected = u8(0) if self.expected is None else u8(1) + long(self.expected)
        return u8(4) + short(self.key) + expected + long(self.value)


@dataclass(frozen=True, init=False)
class PutIfAbsent(_TakesText):
    """Sets a key that does not exist yet. If the key exists, the transaction fails."""

    key: bytes
    value: bytes

    def __init__(self, key: str | bytes, value: str | bytes) -> None:
        self._set(key=key, value=value)

    def encode(self) -> bytes:
        return u8(5) + short(self.key) + long(self.value)


@dataclass(frozen=True, init=False)
class Append(_TakesText):
    """Appends an entry to a topic. The output is the index of the entry."""

    topic: bytes
    entry: bytes

    def __init__(self, topic: str | bytes, entry: str | bytes) -> None:
        self._set(topic=topic, entry=entry)

    def encode(self) -> bytes:
        return u8(6) + short(self.topic) + long(self.entry)


def _holder(holder: bytes) -> bytes:
    if len(holder) != 16:
        raise LayoutError("a holder is 16 random bytes")
    return holder


@dataclass(frozen=True, init=False)
class Acquire(_TakesText):
    """Takes or renews a lease for `lasts_ms` of ledger time. Fails if someone else holds it."""

    name: bytes
    holder: bytes
    lasts_ms: int
    about: bytes = b""

    def __init__(self, name: str | bytes, holder: bytes, lasts_ms: int, about: str | bytes = b"") -> None:
        self._set(name=name, holder=holder, lasts_ms=lasts_ms, about=about)

    def encode(self) -> bytes:
        return u8(7) + short(self.name) + _holder(self.holder) + u64(self.lasts_ms) + short(self.about)


@dataclass(frozen=True, init=False)
class Release(_TakesText):
    """Releases a lease."""

    name: bytes
    holder: bytes

    def __init__(self, name: str | bytes, holder: bytes) -> None:
        self._set(name=name, holder=holder)

    def encode(self) -> bytes:
        return u8(8) + short(self.name) + _holder(self.holder)


@dataclass(frozen=True, init=False)
class Guard(_TakesText):
    """Fails if the lease with this fencing token has ended.

    Put it first in a transaction: the other operations then take effect only while the lease is
    held.
    """

    name: bytes
    fence: int

    def __init__(self, name: str | bytes, fence: int) -> None:
        self._set(name=name, fence=fence)

    def encode(self) -> bytes:
        return u8(9) + short(self.name) + u64(self.fence)


@dataclass(frozen=True, init=False)
class Holds(_TakesText):
    """Reads the lease `name`. The output is a `Lease` if a client holds it, and `Free` otherwise."""

    name: bytes

    def __init__(self, name: str | bytes) -> None:
        self._set(name=name)

    def encode(self) -> bytes:
        return u8(10) + short(self.name)


@dataclass(frozen=True, init=False)
class Expire(_TakesText):
    """Makes a key expire after `lasts_ms` of ledger time. Setting the key again before then cancels the expiry."""

    key: bytes
    lasts_ms: int

    def __init__(self, key: str | bytes, lasts_ms: int) -> None:
        self._set(key=key, lasts_ms=lasts_ms)

    def encode(self) -> bytes:
        return u8(11) + short(self.key) + u64(self.lasts_ms)


Operation = Union[Put, Delete, Get, Cas, PutIfAbsent, Append, Acquire, Release, Guard, Holds, Expire]


def payload(operations: Sequence[Operation]) -> bytes:
    """Encodes operations as the payload of a transaction of the application `kv`."""
    return u32(len(operations)) + b"".join(operation.encode() for operation in operations)


def operations(data: bytes) -> list[Operation]:
    """Decodes the payload of a `kv` transaction into its operations."""
    reader = Reader(data)
    found = [_operation(reader) for _ in range(reader.count(_MAX_OPERATIONS))]
    reader.end()
    return found


def _operation(reader: Reader) -> Operation:
    kind, first = reader.number(1), reader.short()
    if kind == 1:
        return Put(first, reader.long())
    if kind == 2:
        return Delete(first)
    if kind == 3:
        return Get(first)
    if kind == 4:
        return Cas(first, reader.long() if reader.flag() else None, reader.long())
    if kind == 5:
        return PutIfAbsent(first, reader.long())
    if kind == 6:
        return Append(first, reader.long())
    if kind == 7:
        return Acquire(first, reader.fixed(16), reader.number(8), reader.short())
    if kind == 8:
        return Release(first, reader.fixed(16))
    if kind == 9:
        return Guard(first, reader.number(8))
    if kind == 10:
        return Holds(first)
    if kind == 11:
        return Expire(first, reader.number(8))
    raise LayoutError("unknown kind of operation")


@dataclass(frozen=True)
class Done:
    """The output of setting or deleting a key. `existed` tells whether the key existed before."""

    existed: bool


@dataclass(frozen=True)
class Value:
    """The value of a key, with the height and index of the transaction that wrote it."""

    value: bytes
    height: int
    index: int


@dataclass(frozen=True)
class Absent:
    """The output of reading a key that does not exist. It counts as false in a condition."""

    def __bool__(self) -> Literal[False]:
        return False


@dataclass(frozen=True)
class Appended:
    """The output of an append operation: the zero-based index of the new entry."""

    index: int


@dataclass(frozen=True)
class Lease:
    """A lease on a name.

    The lease ends when ledger time reaches `expires_ms`. `fence` is a fencing token: a number that
    grows each time the lease gets a new holder.
    """

    fence: int
    sender: bytes
    holder: bytes
    expires_ms: int
    about: bytes

    @classmethod
    def decode(cls, reader: Reader) -> Lease:
        return cls(reader.number(8), reader.fixed(32), reader.fixed(16), reader.number(8), reader.short())


@dataclass(frozen=True)
class Free:
    """No client holds the lease. `Holds` and a failed `Guard` can return this output.

    `Free` counts as false in a condition.
    """

    def __bool__(self) -> Literal[False]:
        return False


Output = Union[Done, Value, Absent, Appended, Lease, Free]


def outputs(data: bytes) -> list[Output]:
    """Decodes the output bytes of a `kv` transaction into `Output`s.

    A committed transaction has one for each operation. A failed transaction has at most one.
    """
    reader = Reader(data)
    found = [_output(reader) for _ in range(reader.count(_MAX_OPERATIONS))]
    reader.end()
    return found


def _output(reader: Reader) -> Output:
    kind = reader.number(1)
    if kind == 0:
        return Done(reader.flag())
    if kind == 1:
        return Absent()
    if kind == 2:
        height, index = reader.number(8), reader.number(4)
        return Value(reader.long(), height, index)
    if kind == 3:
        return Appended(reader.number(8))
    if kind == 4:
        return Free()
    if kind == 5:
        return Lease.decode(reader)
    raise LayoutError("unknown kind of output")


def appends(data: bytes, output: bytes, topic: bytes) -> Iterator[tuple[int, bytes]]:
    """The index and the bytes of each entry that a committed `kv` transaction appended to `topic`.

    This is several times as quick as `operations` and `outputs`, which build two objects for each entry.
    """
    reader, mark, entries, before = Reader(data), u8(6) + short(topic), list[bytes](), 0
    for _ in range(reader.count(_MAX_OPERATIONS)):
        if reader.skips(mark):
            entries.append(reader.long())
        else:
            _operation(reader)
            before += not entries
    if entries:
        # The indexes are consecutive, so the first is enough.
        reader = Reader(output[4:])
        *_, first = (_output(reader) for _ in range(before + 1))
        if not isinstance(first, Appended):
            raise LayoutError("an append has no index")
        yield from enumerate(entries, first.index)


@dataclass(frozen=True)
class Transaction:
    """A transaction, as its sender signs it."""

    ledger: bytes
    sender: bytes
    session: int
    number: int
    valid_until_ms: int
    app: str
    payload: bytes

    def signed_bytes(self) -> bytes:
        head = _TAG + self.ledger + self.sender + u64(self.session) + u64(self.number)
        return head + u64(self.valid_until_ms) + short(self.app.encode()) + long(self.payload)

    @property
    def id(self) -> bytes:
        """The transaction id: the hash of the signed bytes, without the signature."""
        return digest(self.signed_bytes())

    def sign(self, key: Signer) -> SignedTransaction:
        return SignedTransaction(self, key.sign(self.signed_bytes()))

    @classmethod
    def from_signed_bytes(cls, data: bytes) -> Transaction:
        """Decodes the output of `signed_bytes`."""
        reader = Reader(data)
        if reader.fixed(len(_TAG)) != _TAG:
            raise LayoutError("these are not the bytes of a transaction")
        found = cls(
            reader.fixed(32),
            reader.fixed(32),
            reader.number(8),
            reader.number(8),
            reader.number(8),
            reader.text(),
            reader.long(),
        )
        reader.end()
        return found


@dataclass(frozen=True)
class SignedTransaction:
    """A transaction with its signature. Anyone may submit it; it is executed at most once."""

    transaction: Transaction
    signature: bytes


@dataclass(frozen=True)
class Result:
    """The result of a transaction in a block: `committed`, `failed` or `void`.

    `void` means that the block includes the transaction but did not execute it. Such a transaction
    has no outcome yet.
    """

    kind: str
    output: bytes = b""
    reason: int = 0
    operation: int = 0

    def leaf(self, txid: bytes) -> bytes:
        """Encodes this result of transaction `txid` as a leaf of the block's result tree."""
        if self.kind == "committed":
            return txid + u8(0) + long(self.output)
        if self.kind == "failed":
            return txid + u8(1) + u8(self.reason) + u32(self.operation) + long(self.output)
        return txid + u8(2) + u8(self.reason)

    @classmethod
    def from_leaf(cls, data: bytes) -> tuple[bytes, Result]:
        """Reads a leaf of the result tree: the transaction id and the result."""
        reader = Reader(data)
        txid, kind = reader.fixed(32), reader.number(1)
        if kind == 0:
            found = cls("committed", reader.long())
        elif kind == 1:
            reason, operation = reader.number(1), reader.number(4)
            if reason not in FAIL_REASONS:
                raise LayoutError("unknown reason of a failure")
            found = cls("failed", reader.long(), reason, operation)
        elif kind == 2:
            reason = reader.number(1)
            if not 1 <= reason <= 7:
                raise LayoutError("unknown reason of a void inclusion")
            found = cls("void", reason=reason)
        else:
            raise LayoutError("unknown kind of result")
        reader.end()
        return txid, found


__all__ = [
    "Absent",
    "Acquire",
    "Append",
    "Appended",
    "Cas",
    "Delete",
    "Done",
    "Expire",
    "Free",
    "Get",
    "Guard",
    "Holds",
    "Lease",
    "Operation",
    "Output",
    "Put",
    "PutIfAbsent",
    "Release",
    "Result",
    "SignedTransaction",
    "Transaction",
    "Value",
    "outputs",
    "payload",
]
