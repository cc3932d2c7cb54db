"""The handles that call, query, read and deploy one contract."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from . import _native
from .blocks import Change, Changes
from .calls import Call, Calls
from .changes import LedgerChange, checked
from .checks import as_bytes, check_contract, counted, is_local, is_proven, key_bytes, time_limit
from .errors import InputError
from .helptext import documented_like
from .history import KeyHistory, PastWrite
from .listing import Items, items_of
from .modules import ContractRecord
from .outcome import Committed, Outcome
from .payloads import payload_of
from .proofs import StateProof
from .queries import QueryAnswer
from .registry import Registry
from .streams import StreamIterator
from .values import ListGuarantee, WatchGuarantee
from .waiting import run


class AsyncContract:
    """A handle for the contract `name`. Create it with `AsyncClient.contract`."""

    def __init__(self, client: Registry, name: str) -> None:
        check_contract(name)
        if name == client.trust.genesis.app:
            raise InputError(f"{name!r} is the application of the genesis, not a contract: use `execute_payload`")
        self._client, self._link, self.name = client, client._link, name

    async def call(self, request: object, timeout: float | None = None) -> Committed:
        """Sends `request` in a transaction: bytes as they are, a `str` as UTF-8, and anything else as JSON.

        The outcome's `output` or `json()` is the contract's proven answer. While a receipt proves that
        the call was `busy`, the client signs it again after a pause, until the timeout. So the call
        takes effect at most once. Raises `NotCommittedError` unless it took effect.
        """
        return (await self.attempt(request, timeout)).committed()

    async def attempt(self, request: object, timeout: float | None = None) -> Outcome:
        """Like `call`, but returns any outcome."""
        return await self._client._outcome(
            _native.call_contract(self._link.connection, self.name, payload_of(request), time_limit(timeout))
        )

    async def query(self, request: object, *, at_least: int | None = None, guarantee: ListGuarantee = "current") -> QueryAnswer:
        """Runs `request` like `call`, but discards the writes.

        The answer includes every call that was acknowledged before, and f + 1 members sign it. Without a quorum,
        this raises `TooOldError`. The sender is the client's key, or 32 zeros if it has none. On a private ledger,
        the key needs the right to call the contract, or to read all its keys.

        at_least: Accept any state from the block at this height on. This needs only f + 1 members.
        guarantee: `local` takes one gateway's word, which may be old or false. Only such an answer tells the `fuel`.
        """
        asked = payload_of(request), counted(at_least, "at_least"), is_local(guarantee)
        return await self._link.result(_native.query(self._link.connection, self.name, *asked))

    async def get(self, key: str | bytes, *, at_least: int | None = None) -> bytes | None:
        """The proven value of one of the contract's keys; `None` if the key is absent.

        The read includes every call that was acknowledged before, and works while the contract is paused.

        at_least: Accept any state from the block at this height on. This needs no quorum of gateways.
        """
        return await self._link.result(
            _native.contract_get(self._link.connection, self.name, key_bytes(key), counted(at_least, "at_least"))
        )

    async def prove(self, key: str | bytes) -> StateProof:
        """Like `get`, but returns the proof of the key's value or absence, which you can save."""
        return await self._link.result(_native.prove(self._link.connection, self.name, key_bytes(key), False))

    async def keys(
        self, prefix: str | bytes = b"", *, at_least: int | None = None, guarantee: ListGuarantee = "current"
    ) -> Items:
        """The contract's keys with this prefix and their values, in the order of the keys.

        The list guarantees the same as the client's `items`, and works while the contract is paused.
        See `query` for `at_least` and `guarantee`.
        """
        asked = as_bytes(prefix, "the prefix"), counted(at_least, "at_least"), is_local(guarantee)
        return items_of(await self._link.result(_native.contract_keys(self._link.connection, self.name, *asked)))

    def watch(self, start: int | None = None, *, failed: bool = False, guarantee: WatchGuarantee = "current") -> Calls:
        """Streams the contract's committed calls from the block at `start` on; by default, from the next new block.

        It shows only the transactions that name this contract, and no messages from other contracts.
        On a private ledger, the key needs the right to read all keys of the contract. The right to call is not enough.

        failed: Also yield the calls that have failed, and so changed nothing. That needs the right to read everything.
        guarantee: See the client's `watch`.
        """
        return Calls(self._link, self.name, counted(start, "the first height"), bool(failed), is_proven(guarantee))

    def watch_keys(self, prefix: str | bytes = b"", start: int | None = None) -> Changes:
        """Streams the writes to the contract's keys with this prefix, like the client's `watch`.

        That includes the writes for messages from other contracts.
        """
        return Changes(self._link, self.name, as_bytes(prefix, "the prefix"), counted(start, "the first height"), False)

    def history(self, key: str | bytes, *, before: tuple[int, int | None] | None = None, down_to: int = 1) -> KeyHistory:
        """Returns the writes to one of the contract's keys, like the client's `history`.

        Members know those since their upgrade to release 0.5.
        """
        return KeyHistory(self._link, self.name, key_bytes(key), before, down_to)

    async def record(self) -> ContractRecord | None:
        """The contract's record, with a proof. `None` if the ledger has no such contract."""
        return await self._link.result(_native.contract(self._link.connection, self.name))

    async def deploy(self, module: bytes | str | Path, changes: Sequence[LedgerChange] = ()) -> Committed:
        """Uploads a module or its file, and proposes it as this contract, or as its upgrade.

        The client must sign with an operator's key. `changes` follow in the same proposal, so that no
        call comes before the first roles. The outcome is that of `propose`.

        Raises `NotCommittedError` if the upload of a part does not commit. It is safe to deploy again
        then: the client skips the parts that the ledger has.
        """
        wasm = Path(module).read_bytes() if isinstance(module, (str, Path)) else as_bytes(module, "the module")
        if not wasm.startswith(b"\0asm"):
            raise InputError("the module is not binary WebAssembly, such as the file that `quorate contract build` writes")
        call = _native.deploy(self._link.connection, self.name, wasm, checked(changes))
        return (await self._client._outcome(call)).committed()


@documented_like(AsyncContract)
class Contract:
    """A handle for the contract `name`. Create it with `Client.contract`."""

    def __init__(self, contract: AsyncContract) -> None:
        self._contract, self.name = contract, contract.name

    def call(self, request: object, timeout: float | None = None) -> Committed:
        """See `AsyncContract.call`."""
        return run(self._contract.call(request, timeout))

    def attempt(self, request: object, timeout: float | None = None) -> Outcome:
        """See `AsyncContract.attempt`."""
        return run(self._contract.attempt(request, timeout))

    def query(self, request: object, *, at_least: int | None = None, guarantee: ListGuarantee = "current") -> QueryAnswer:
        """See `AsyncContract.query`."""
        return run(self._contract.query(request, at_least=at_least, guarantee=guarantee))

    def get(self, key: str | bytes, *, at_least: int | None = None) -> bytes | None:
        """See `AsyncContract.get`."""
        return run(self._contract.get(key, at_least=at_least))

    def prove(self, key: str | bytes) -> StateProof:
        """See `AsyncContract.prove`."""
        return run(self._contract.prove(key))

    def keys(self, prefix: str | bytes = b"", *, at_least: int | None = None, guarantee: ListGuarantee = "current") -> Items:
        """See `AsyncContract.keys`."""
        return run(self._contract.keys(prefix, at_least=at_least, guarantee=guarantee))

    def watch(
        self, start: int | None = None, *, failed: bool = False, guarantee: WatchGuarantee = "current"
    ) -> StreamIterator[Call]:
        """See `AsyncContract.watch`."""
        return StreamIterator(run(self._contract.watch(start, failed=failed, guarantee=guarantee).begin()))

    def watch_keys(self, prefix: str | bytes = b"", start: int | None = None) -> StreamIterator[tuple[int, Change]]:
        """See `AsyncContract.watch_keys`."""
        return StreamIterator(run(self._contract.watch_keys(prefix, start).begin()))

    def history(
        self, key: str | bytes, *, before: tuple[int, int | None] | None = None, down_to: int = 1
    ) -> StreamIterator[PastWrite]:
        """See `AsyncContract.history`."""
        return StreamIterator(self._contract.history(key, before=before, down_to=down_to))

    def record(self) -> ContractRecord | None:
        """See `AsyncContract.record`."""
        return run(self._contract.record())

    def deploy(self, module: bytes | str | Path, changes: Sequence[LedgerChange] = ()) -> Committed:
        """See `AsyncContract.deploy`."""
        return run(self._contract.deploy(module, changes))
