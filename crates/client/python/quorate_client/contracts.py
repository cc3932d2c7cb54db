"""The handles that call, query, read and deploy one contract."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from . import agreed
from .calls import Call, Calls
from .changes import DeployContract, LedgerChange, encode_changes
from .checks import as_bytes, check_contract, check_length, check_number, key_bytes
from .contract_keys import read_keys
from .errors import InputError
from .helptext import documented_like
from .modules import ContractRecord, Module, part_key, split, upload_payload
from .outcome import Failed, Outcome
from .payloads import payload_of
from .queries import QueryAnswer, agreed_query, query
from .reading import _BLOCK_WAIT_S, _OnlyStandbyError
from .role_proofs import many_leaves
from .roles import application_key
from .snapshots import Items
from .state import app_key
from .values import KeysGuarantee, ListGuarantee

if TYPE_CHECKING:
    from .aio import AsyncClient
    from .client import StreamIterator, _Loop

_MEMBERS = "members"
# The first and the longest pause before a busy call is signed again. No debt lasts longer than a second.
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 0.1, 1.0
# How many parts of a module one proof covers.
_PARTS_AT_ONCE = 16


class AsyncContract:
    """A handle for the contract `name`. Create it with `AsyncClient.contract`."""

    def __init__(self, client: AsyncClient, name: str) -> None:
        check_contract(name)
        if name == client.trust.genesis.app:
            raise InputError(f"{name!r} is the application of the genesis, not a contract: use `execute_payload`")
        self._client, self.name = client, name

    async def call(self, request: object, timeout: float | None = None) -> Outcome:
        """Sends `request` in a transaction: bytes as they are, a `str` as UTF-8, and anything else as JSON.

        The outcome's `output` or `json()` is the contract's proven answer. While a receipt proves that
        the call was `busy`, the client signs it again after a pause, until the timeout. So the call
        takes effect at most once.
        """
        payload, pause = self._payload(request), _FIRST_PAUSE_S
        end = time.monotonic() + (self._client.timeout if timeout is None else timeout)
        while True:
            begun = time.monotonic()
            outcome = await self._client.execute_payload(self.name, payload, end - begun)
            now = time.monotonic()
            # A known failure is more useful than a last attempt whose outcome stays unknown.
            has_time = now + 2 * (pause + now - begun) < end
            if not (has_time and isinstance(outcome, Failed) and outcome.busy):
                return outcome
            await asyncio.sleep(pause)
            pause = min(2 * pause, _LONGEST_PAUSE_S)

    async def query(self, request: object, *, at_least: int | None = None, guarantee: ListGuarantee = "local") -> QueryAnswer:
        """Lets one gateway run `request` like `call`, but discard the writes. That gateway can lie.

        The sender is the client's key, so it must have one. An honest answer includes this client's
        acknowledged calls, and those of all others if it has the addresses of a quorum of gateways.

        at_least: Accept any state from the block at this height on. This saves a round of requests.
        guarantee: With `agreed`, f + 1 members must sign the same answer, so it is true and includes every
        acknowledged call. Each member uses its own clock, so an answer that holds the time may never agree.
        """
        client, payload = self._client, self._payload(request)
        if at_least is not None:
            check_number(at_least, "at_least")
        if agreed.wants_agreement(guarantee, "local"):
            return await agreed_query(client, self.name, payload, client._own_key().public, at_least)
        if at_least is None and len(client.gateways) >= client.trust.members.quorum:
            with contextlib.suppress(_OnlyStandbyError):
                return await client._at_read_index(lambda height: query(client, self.name, payload, height))
        return await query(client, self.name, payload, client._own_height if at_least is None else at_least)

    async def get(self, key: str | bytes, *, at_least: int | None = None) -> bytes | None:
        """The proven value of one of the contract's keys; `None` if the key is absent.

        The read includes every call that was acknowledged before, and works while the contract is paused.

        at_least: Accept any state from the block at this height on. This needs no quorum of gateways.
        """
        client, wanted = self._client, app_key(self.name, key_bytes(key))
        if at_least is None:
            return (await client._current_leaf(wanted))[1]
        check_number(at_least, "at_least")
        return (await client._read([wanted], at_least, 0, _BLOCK_WAIT_S)).state.leaves[0][0]

    async def keys(
        self, prefix: str | bytes = b"", *, at_least: int | None = None, guarantee: KeysGuarantee = "current"
    ) -> Items:
        """The contract's keys with this prefix and their values, in the order of the keys.

        Each entry is proven and as recent as a `get`, but a gateway can leave one out. The list is the
        state after the block at its `height`. If the gateway cannot hold that state until the list ends,
        its `is_snapshot` is false, and the client issues an `IncompleteWarning`.

        guarantee: With `agreed`, f + 1 members must sign each page alike, so no key is missing.
        """
        wanted = as_bytes(prefix, "the prefix")
        if at_least is not None:
            check_number(at_least, "at_least")
        if agreed.wants_agreement(guarantee, "current"):
            return await agreed.items(self._client, "app", at_least, app=self.name, prefix=wanted)
        height = await self._client._current_height() if at_least is None else at_least
        return await read_keys(self._client, self.name, wanted, height)

    def watch(self, start: int | None = None, *, failed: bool = False) -> Calls:
        """Streams the contract's committed calls from the block at `start` on; by default, from the next new block.

        It shows only the transactions that name this contract, and no messages from other contracts.
        A watch reads whole blocks. So on a private ledger, the key needs the right to read all
        applications. The right to call is not enough.

        failed: Also yield the calls that have failed, and so changed nothing.
        """
        if start is not None:
            check_number(start, "the first height")
        return Calls(self._client, self.name, start, failed)

    async def record(self) -> ContractRecord | None:
        """The contract's record, with a proof, and as recent as a `query`. `None` if the ledger has no such contract."""
        (leaf,) = await self._leaves([application_key(self.name)])
        return ContractRecord.from_leaf(self.name, leaf)

    async def deploy(self, module: bytes | str | Path, changes: Sequence[LedgerChange] = ()) -> Outcome:
        """Uploads a module or its file, and proposes it as this contract, or as its upgrade.

        The client must sign with an operator's key. `changes` follow in the same proposal, so that no
        call comes before the first roles. The outcome is that of `propose`.

        Raises `NotCommittedError` if the upload of a part does not commit. It is safe to deploy again
        then: the client skips the parts that the ledger has.
        """
        wasm = Path(module).read_bytes() if isinstance(module, (str, Path)) else as_bytes(module, "the module")
        parts = split(wasm, self._client._room(_MEMBERS))
        encode_changes(changes)  # A mistake in them must not cost an upload.
        old, different = await self.record(), list(dict.fromkeys(parts))
        for part, stored in zip(different, await self._leaves(list(map(part_key, different))), strict=True):
            if stored is None:
                (await self._client.execute_payload(_MEMBERS, upload_payload(part))).committed()
        deployment = DeployContract(self.name, Module.of(parts), None if old is None else old.module.hash)
        return await self._client.propose([deployment, *changes])

    def _payload(self, request: object) -> bytes:
        payload = payload_of(request)
        check_length(payload, "the request", self._client._room(self.name))
        return payload

    async def _leaves(self, keys: list[bytes]) -> list[bytes | None]:
        height = max(await self._client._known_height(), self._client._own_height)
        return await many_leaves(self._client, keys, height, _PARTS_AT_ONCE)


@documented_like(AsyncContract)
class Contract:
    """A handle for the contract `name`. Create it with `Client.contract`."""

    def __init__(self, contract: AsyncContract, loop: _Loop) -> None:
        self._contract, self._loop, self.name = contract, loop, contract.name

    def call(self, request: object, timeout: float | None = None) -> Outcome:
        """See `AsyncContract.call`."""
        return self._loop.run(self._contract.call(request, timeout))

    def query(self, request: object, *, at_least: int | None = None, guarantee: ListGuarantee = "local") -> QueryAnswer:
        """See `AsyncContract.query`."""
        return self._loop.run(self._contract.query(request, at_least=at_least, guarantee=guarantee))

    def get(self, key: str | bytes, *, at_least: int | None = None) -> bytes | None:
        """See `AsyncContract.get`."""
        return self._loop.run(self._contract.get(key, at_least=at_least))

    def keys(self, prefix: str | bytes = b"", *, at_least: int | None = None, guarantee: KeysGuarantee = "current") -> Items:
        """See `AsyncContract.keys`."""
        return self._loop.run(self._contract.keys(prefix, at_least=at_least, guarantee=guarantee))

    def watch(self, start: int | None = None, *, failed: bool = False) -> StreamIterator[Call]:
        """See `AsyncContract.watch`."""
        calls = self._contract.watch(start, failed=failed)
        self._loop.run(calls.begin())
        return self._loop.iterate(calls, calls._found)

    def record(self) -> ContractRecord | None:
        """See `AsyncContract.record`."""
        return self._loop.run(self._contract.record())

    def deploy(self, module: bytes | str | Path, changes: Sequence[LedgerChange] = ()) -> Outcome:
        """See `AsyncContract.deploy`."""
        return self._loop.run(self._contract.deploy(module, changes))
