"""Transactions, the operations of the application `kv`, and their results."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal, Union

from . import _native
from .errors import InputError
from .keys import Signer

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

    def encode(self) -> bytes:
        return _native.encode_operation(self)


@dataclass(frozen=True, init=False)
class Put(_TakesText):
    """Sets a key."""

    key: bytes
    value: bytes

    def __init__(self, key: str | bytes, value: str | bytes) -> None:
        self._set(key=key, value=value)


@dataclass(frozen=True, init=False)
class Delete(_TakesText):
    """Deletes a key. The operation succeeds even if the key is absent."""

    key: bytes

    def __init__(self, key: str | bytes) -> None:
        self._set(key=key)


@dataclass(frozen=True, init=False)
class Get(_TakesText):
    """Reads a key as part of the transaction."""

    key: bytes

    def __init__(self, key: str | bytes) -> None:
        self._set(key=key)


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


@dataclass(frozen=True, init=False)
class PutIfAbsent(_TakesText):
    """Sets a key that does not exist yet. If the key exists, the transaction fails."""

    key: bytes
    value: bytes

    def __init__(self, key: str | bytes, value: str | bytes) -> None:
        self._set(key=key, value=value)


@dataclass(frozen=True, init=False)
class Append(_TakesText):
    """Appends an entry to a topic. The output is the index of the entry."""

    topic: bytes
    entry: bytes

    def __init__(self, topic: str | bytes, entry: str | bytes) -> None:
        self._set(topic=topic, entry=entry)


@dataclass(frozen=True, init=False)
class Acquire(_TakesText):
    """Takes or renews a lease for `lasts_ms` of ledger time. Fails if someone else holds it."""

    name: bytes
    holder: bytes
    lasts_ms: int
    about: bytes = b""

    def __init__(self, name: str | bytes, holder: bytes, lasts_ms: int, about: str | bytes = b"") -> None:
        self._set(name=name, holder=holder, lasts_ms=lasts_ms, about=about)


@dataclass(frozen=True, init=False)
class Release(_TakesText):
    """Releases a lease."""

    name: bytes
    holder: bytes

    def __init__(self, name: str | bytes, holder: bytes) -> None:
        self._set(name=name, holder=holder)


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


@dataclass(frozen=True, init=False)
class Holds(_TakesText):
    """Reads the lease `name`. The output is a `Lease` if a client holds it, and `Free` otherwise."""

    name: bytes

    def __init__(self, name: str | bytes) -> None:
        self._set(name=name)


@dataclass(frozen=True, init=False)
class Expire(_TakesText):
    """Makes a key expire after `lasts_ms` of ledger time. Setting the key again before then cancels the expiry."""

    key: bytes
    lasts_ms: int

    def __init__(self, key: str | bytes, lasts_ms: int) -> None:
        self._set(key=key, lasts_ms=lasts_ms)


Operation = Union[Put, Delete, Get, Cas, PutIfAbsent, Append, Acquire, Release, Guard, Holds, Expire]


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


@dataclass(frozen=True)
class Free:
    """No client holds the lease. `Holds` and a failed `Guard` can return this output.

    `Free` counts as false in a condition.
    """

    def __bool__(self) -> Literal[False]:
        return False


Output = Union[Done, Value, Absent, Appended, Lease, Free]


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
        return _native.signed_bytes(self)

    @property
    def id(self) -> bytes:
        """The transaction id: the hash of the signed bytes, without the signature."""
        return _native.transaction_id(self)

    def sign(self, key: Signer) -> SignedTransaction:
        return SignedTransaction(self, key.sign(self.signed_bytes()))

    @classmethod
    def from_signed_bytes(cls, data: bytes) -> Transaction:
        """Decodes the output of `signed_bytes`."""
        return _native.transaction(data)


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
        return _native.result_leaf(self, txid)

    @classmethod
    def from_leaf(cls, data: bytes) -> tuple[bytes, Result]:
        """Reads a leaf of the result tree: the transaction id and the result."""
        return _native.result(data)
