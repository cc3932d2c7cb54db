"""A client's calls for sealed values, which only named readers can open."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from . import _native
from .checks import as_bytes, counted, key_bytes, position, topic_bytes
from .errors import BAD_INPUT, InputError
from .keys import Signer, public_key_from_text
from .proofs import Disclosure, Receipt
from .reader_keys import Reader, ReaderKey
from .registry import Registry, _public
from .sealed import Opened, SealedError, ledger_ids


class Detached(NamedTuple):
    """A sealed value in two parts: `stored` for the ledger, and `box` for the readers, who need both."""

    stored: bytes
    box: bytes


def _place(key: str | bytes | None, topic: str | bytes | None) -> tuple[bool, bytes]:
    """Whether the place of a value is a topic, and its name."""
    if key is not None and topic is None:
        return False, key_bytes(key)
    if topic is not None and key is None:
        return True, topic_bytes(topic)
    raise InputError("name the place of a sealed value by either key= or topic=")._coded(BAD_INPUT)


def _client_key(key: Signer | bytes | str) -> bytes:
    if isinstance(key, ReaderKey):
        raise InputError("a ReaderKey is a secret: name the reader by its `public`")._coded(BAD_INPUT)
    return public_key_from_text(key) if isinstance(key, str) else _public(key)


def _stored(stored: bytes | None) -> bytes:
    if stored is None:
        raise SealedError("there is no value to open")
    return as_bytes(stored, "the stored value")


class Sealing(Registry):
    """The methods of `AsyncClient` that seal, open and disclose values."""

    async def publish_reader(self, reader: Reader) -> None:
        """Publishes a `ReaderKey`'s `public`, so that writers can name this client as a reader.

        It replaces any earlier one. This takes two transactions, and raises `NotCommittedError` if one
        does not commit. Then publish again, because nobody can seal for half a publication.
        """
        if not isinstance(reader, Reader):
            raise InputError(f"publish the `public` of a ReaderKey, not {type(reader).__name__}")._coded(BAD_INPUT)
        await self._link.result(_native.publish_reader(self._link.connection, reader.key))

    async def reader(self, client_key: Signer | bytes | str) -> Reader:
        """The reader key that a client has published, given any of the client's public keys.

        The read is proven and linearizable, so it needs a quorum. Its result is kept for at most a minute.
        Raises `SealedError` if the client has no valid reader key, or may not send transactions.
        """
        return await self._link.result(_native.reader(self._link.connection, _client_key(client_key)))

    async def seal(
        self,
        value: str | bytes,
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        readers: Iterable[Reader | Signer | bytes | str],
    ) -> bytes:
        """Encrypts and signs a value for one `key`, or an entry for one `topic`. Returns the bytes to write there.

        readers: Who can open it: 1 to 32, each a `Reader` or a client's public key. The author is not added.
        """
        return (await self._seal(value, _place(key, topic), readers, is_detached=False)).stored

    async def seal_detached(
        self,
        value: str | bytes,
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        readers: Iterable[Reader | Signer | bytes | str],
    ) -> Detached:
        """Like `seal`, but the ledger gets only the 178 bytes of `stored`. Save `box` before you write them."""
        return await self._seal(value, _place(key, topic), readers, is_detached=True)

    async def _seal(
        self, value: str | bytes, place: tuple[bool, bytes], readers: Iterable[Reader | Signer | bytes | str], is_detached: bool
    ) -> Detached:
        if isinstance(readers, (str, bytes)) or not isinstance(readers, Iterable):
            raise InputError(f"the readers must be a list, not {type(readers).__name__}")._coded(BAD_INPUT)
        named = [one if isinstance(one, Reader) else _client_key(one) for one in readers]
        return Detached(
            *await self._link.result(_native.seal(self._link.connection, as_bytes(value, "the value"), place, named, is_detached))
        )

    def _opening(self, keys: Iterable[ReaderKey], box: bytes | None, sealed_on: Iterable[bytes | str]) -> _native.Opening:
        given = list(keys) if isinstance(keys, Iterable) else [None]
        if not all(isinstance(one, ReaderKey) for one in given):
            raise InputError("the keys must be a list, and each a ReaderKey")._coded(BAD_INPUT)
        boxed = None if box is None else as_bytes(box, "the box")
        return [one._key for one in given if one], boxed, ledger_ids(sealed_on), self.trust.ledger

    async def open(
        self, key: str | bytes, keys: Iterable[ReaderKey], *, box: bytes | None = None, sealed_on: Iterable[bytes | str] = ()
    ) -> Opened | None:
        """Reads a key like `get_current`, checks the author of its sealed value, and opens it with any of `keys`.

        Returns `None` if the key is absent. Raises `SealedError` if the value is plain, damaged, or sealed for
        another place or other readers, and if its author could not send transactions when it was written.

        box: The box of a detached value. Other values ignore it.
        sealed_on: The ids of further ledgers on which the value may have been sealed, as before a reopening.
        """
        return await self._link.result(_native.open(self._link.connection, key_bytes(key), self._opening(keys, box, sealed_on)))

    def unseal(
        self,
        stored: bytes | None,
        keys: Iterable[ReaderKey],
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        index: int | None = None,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Opened:
        """Like `open`, for what you have read from `key` or `topic`. Raises `SealedError` for `None` too.

        This blocks while the gateways prove the author's rights, also in an `AsyncClient`.

        index: The `place` of an entry. It saves a search if the author has lost its rights since.
        """
        place, opening = _place(key, topic), self._opening(keys, box, sealed_on)
        return self._link.block(
            _native.unseal(self._link.connection, _stored(stored), place, counted(index, "the index"), opening)
        )

    def unseal_unchecked(
        self,
        stored: bytes | None,
        keys: Iterable[ReaderKey],
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Opened:
        """Like `unseal`, but asks no gateway. So it also opens what a revoked key has sealed."""
        return _native.unseal_unchecked(_stored(stored), _place(key, topic), self._opening(keys, box, sealed_on))

    def disclose(
        self,
        receipt: Receipt,
        keys: Iterable[ReaderKey],
        operation: int | None = None,
        *,
        whole_transaction: bool = False,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Disclosure:
        """Makes a proof of the sealed value that a transaction wrote, or read by a get.

        Raises `ProofError` if the receipt proves no such value, and otherwise the errors of `unseal`.
        Like `unseal`, it checks the author.

        operation: The index of the operation, if several have sealed values.
        whole_transaction: Allows a transaction with further operations. The proof shows their names and values.
        """
        if not isinstance(receipt, Receipt):
            raise InputError(f"disclose needs the `receipt` of an outcome, not {type(receipt).__name__}")._coded(BAD_INPUT)
        index, opening = position(operation, "the index of the operation"), self._opening(keys, box, sealed_on)
        return self._link.block(_native.disclose(self._link.connection, receipt, index, bool(whole_transaction), opening))

    # A stub, which the subclass `AsyncClient` overrides.
