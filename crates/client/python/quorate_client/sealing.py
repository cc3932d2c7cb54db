"""A client's calls for sealed values, which only named readers can open."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import NamedTuple

from . import boxes, disclosure
from .checks import as_bytes, check_number, key_bytes, topic_bytes
from .disclosure import Disclosure
from .errors import BAD_INPUT, InputError
from .gateway import Gateway
from .keys import Signer, public_key_from_text
from .layout import digest
from .outcome import Outcome
from .reader_keys import Reader, ReaderKey
from .readers import ReaderCache, publish
from .receipt import Receipt
from .registry import Registry, _public
from .sealed import Context, Kind, Opened, SealedError, Stored, ledger_ids
from .trust import Trust


class Detached(NamedTuple):
    """A sealed value in two parts: `stored` for the ledger, and `box` for the readers, who need both."""

    stored: bytes
    box: bytes


def _place(key: str | bytes | None, topic: str | bytes | None) -> tuple[Kind, bytes]:
    if key is not None and topic is None:
        return "key", key_bytes(key)
    if topic is not None and key is None:
        return "topic", topic_bytes(topic)
    raise InputError("name the place of a sealed value by either key= or topic=")._coded(BAD_INPUT)


def _client_key(key: Signer | bytes | str) -> bytes:
    if isinstance(key, ReaderKey):
        raise InputError("a ReaderKey is a secret: name the reader by its `public`")._coded(BAD_INPUT)
    return public_key_from_text(key) if isinstance(key, str) else _public(key)


class Sealing(Registry):
    """The methods of `AsyncClient` that seal, open and disclose values."""

    def __init__(self, gateways: list[Gateway], trust: Trust) -> None:
        super().__init__(gateways, trust)
        self._readers = ReaderCache()

    async def publish_reader(self, reader: Reader) -> None:
        """Publishes a `ReaderKey`'s `public`, so that writers can name this client as a reader.

        It replaces any earlier one. This takes two transactions, and raises `NotCommittedError` if one
        does not commit. Then publish again, because nobody can seal for half a publication.
        """
        if not isinstance(reader, Reader):
            raise InputError(f"publish the `public` of a ReaderKey, not {type(reader).__name__}")._coded(BAD_INPUT)
        try:
            await publish(self, reader)
        finally:
            # A lookup that is under way fills the old cache.
            self._readers = ReaderCache()

    async def reader(self, client_key: Signer | bytes | str) -> Reader:
        """The reader key that a client has published, given any of the client's public keys.

        The read is proven and linearizable, so it needs a quorum. Its result is kept for at most a minute.
        Raises `SealedError` if the client has no valid reader key, or may not send transactions.
        """
        return await self._readers.reader(self, _client_key(client_key))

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
        self, value: str | bytes, place: tuple[Kind, bytes], readers: Iterable[Reader | Signer | bytes | str], is_detached: bool
    ) -> Detached:
        own, plain = self._own_key(), as_bytes(value, "the value")
        context = Context(self._trust.ledger, *place, own.public)
        commitment, box = boxes.make(context, plain, await self._distinct(readers))
        box_hash = digest(box)
        signature = await own.sign_async(context.signed_bytes(commitment, box_hash, is_detached), self.timeout)
        return Detached(Stored(own.public, commitment, box_hash, signature, b"" if is_detached else box).encode(), box)

    async def _distinct(self, readers: Iterable[Reader | Signer | bytes | str]) -> set[Reader]:
        if isinstance(readers, (str, bytes)) or not isinstance(readers, Iterable):
            raise InputError(f"the readers must be a list, not {type(readers).__name__}")._coded(BAD_INPUT)
        named = dict.fromkeys(one if isinstance(one, Reader) else _client_key(one) for one in readers)
        distinct = {one for one in named if isinstance(one, Reader)}
        for found in await asyncio.gather(*(self.reader(one) for one in named if isinstance(one, bytes)), return_exceptions=True):
            if isinstance(found, BaseException):
                raise found
            distinct.add(found)
        return distinct

    def unseal(
        self,
        stored: bytes | None,
        keys: Iterable[ReaderKey],
        *,
        key: str | bytes | None = None,
        topic: str | bytes | None = None,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Opened:
        """Opens what you have read from `key` or `topic`, with any of `keys`. This asks no gateway.

        Raises `SealedError` if the value is absent, plain, damaged, or sealed for another place or other readers.

        box: The box of a detached value. Other values ignore it.
        sealed_on: The ids of further ledgers on which the value may have been sealed, as before a reopening.
        """
        place, ledgers = _place(key, topic), ledger_ids(self._trust.ledger, sealed_on)
        if stored is None:
            raise SealedError("there is no value to open")
        found = Stored.decode(as_bytes(stored, "the stored value"))
        _, value = boxes.contents(found, found.verify(ledgers, *place), keys, box)
        return Opened(value, found.author, found.commitment)

    def disclose(
        self,
        receipt: Receipt,
        keys: Iterable[ReaderKey],
        operation: int | None = None,
        *,
        box: bytes | None = None,
        sealed_on: Iterable[bytes | str] = (),
    ) -> Disclosure:
        """Makes a proof of the sealed value that a transaction wrote, or read by a get. This asks no gateway.

        Raises `ProofError` if the receipt proves no such value, and otherwise the errors of `unseal`.

        operation: The index of the operation, if several have sealed values.
        """
        if not isinstance(receipt, Receipt):
            raise InputError(f"disclose needs the `receipt` of an outcome, not {type(receipt).__name__}")._coded(BAD_INPUT)
        if operation is not None:
            check_number(operation, "the index of the operation")
        return disclosure.disclose(self._trust, receipt, keys, operation, box, ledger_ids(self._trust.ledger, sealed_on))

    # A stub, which the subclass `AsyncClient` overrides.

    async def put(self, key: str | bytes, value: str | bytes) -> Outcome:
        raise NotImplementedError
