"""Keeps the gateways of a client current, also while the client is idle.

Each gateway is asked who the members are. That call is public and cheap, and its answer is only a hint:
if it differs from what the client knows, the gateway must prove it from the state. The addresses in a
handover would not do, since no signature covers them.
"""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from .addresses import Addresses, Seat
from .endpoint import as_url
from .errors import QuorateError
from .gateway import Gateway
from .genesis import Member
from .layout import u64
from .trust import MemberSet
from .wire import message, state_from

if TYPE_CHECKING:
    from .reading import Reading

# The pause between two questions to one gateway. With many gateways it grows.
_INTERVAL_S, _INTERVAL_PER_GATEWAY_S = 2.0, 0.5
# How long a gateway may take for one answer, and for all that are needed to prove a change.
_CALL_LIMIT_S, _VISIT_LIMIT_S = 2.0, 15.0
# How long a new client looks for members that have joined. After that it goes on in the background.
_FIRST_WAIT_S = 0.5


def _seats(members: Iterable[Member]) -> list[Seat]:
    return [(member.name, as_url(member.api)) for member in members]


def _seats_in(leaf: bytes | None) -> list[Seat]:
    return _seats(MemberSet.from_leaf(leaf).members) if leaf else []


class Follower:
    """Replaces `client.gateways` when the members change. `opens` makes the gateway for an address."""

    def __init__(self, client: Reading, urls: list[str], opens: Callable[[str], Gateway], is_forced: bool) -> None:
        # A client that nobody closes must not be kept alive, and ask for ever.
        self._client, self._opens, self._patience = weakref.ref(client), opens, client._patience
        self._open = dict(zip(map(as_url, urls), client.gateways, strict=True))
        # Gateways that have left. Calls may still use them.
        self._left = weakref.WeakValueDictionary[int, Gateway]()
        self._addresses = Addresses(list(self._open), _seats(client.trust.genesis.members), is_forced)
        self._urls = list(self._open)
        # The gateways to ask for marks, beside those of the client.
        self.others: list[Gateway] = []
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._changed = asyncio.Event()
        self._is_running = self.is_closed = False

    @property
    def may_grow(self) -> bool:
        return not self.is_closed and self._addresses.may_grow()

    def start(self) -> None:
        """Starts on the running event loop, if there is one and this has not happened yet."""
        if not self._is_running and not self.is_closed:
            with contextlib.suppress(RuntimeError):
                asyncio.get_running_loop()
                self._is_running, self._changed = True, asyncio.Event()
                self._apply()

    async def stop(self) -> None:
        """Closes all connections, and leaves nothing on the event loop."""
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)
        self._tasks.clear()
        self._changed.set()
        gateways = [*self._open.values(), *self._left.values()]
        await asyncio.gather(*(one.close() if self.is_closed else one.disconnect() for one in gateways))
        self._is_running = False

    async def changed(self) -> None:
        """Waits until a gateway has answered or failed."""
        self._changed.clear()
        await self._changed.wait()

    async def find(self, members: MemberSet) -> None:
        """Waits briefly until all `members` have an address."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_FIRST_WAIT_S):
                while not (self._addresses.is_settled() or all(one.name in self._addresses.used for one in members.members)):
                    await self.changed()

    def _apply(self) -> None:
        if (client := self._client()) is None:
            return
        contacts = self._addresses.contacts()
        for url in contacts:
            if url not in self._tasks:
                self._tasks[url] = asyncio.create_task(self._follow(url))
        if (urls := self._addresses.gateways()) and urls != self._urls:
            self._urls, client.gateways = urls, [self._gateway(url) for url in urls]
        self.others = [self._gateway(url) for url in self._addresses.signers() if url not in self._urls]
        for url in self._open.keys() - {*contacts, *self._urls}:
            gateway = self._open.pop(url)
            self._left[id(gateway)] = gateway
            gateway.retire()
        self._changed.set()

    def _gateway(self, url: str) -> Gateway:
        if url not in self._open:
            self._open[url] = self._opens(url)
            self._open[url].patience = self._patience
        return self._open[url]

    async def _follow(self, url: str) -> None:
        """Each address has its own task, so that a slow one delays no other."""
        while self._client() is not None and url in self._addresses.contacts():
            has_answered = False
            with contextlib.suppress(QuorateError, ValueError, TimeoutError):
                async with asyncio.timeout(_VISIT_LIMIT_S):
                    has_answered = await self._visit(url)
            self._addresses.hear(url, has_answered)
            self._apply()
            await asyncio.sleep(max(_INTERVAL_S, _INTERVAL_PER_GATEWAY_S * len(self._tasks)))
        del self._tasks[url]

    async def _visit(self, url: str) -> bool:
        """Learns what the gateway can prove. Returns whether it serves this ledger."""
        if (client := self._client()) is None:
            return False
        gateway = self._gateway(url)
        if self._addresses.is_stranger(url):
            # A read that lacks signers fails once all addresses have been tried.
            limit = min(max(client.timeout, _CALL_LIMIT_S), _VISIT_LIMIT_S) if client._is_short() else _CALL_LIMIT_S
            status = await gateway.call("GetStatus", message("GetStatusRequest")(), limit)
            if status.ledger_id != client.trust.ledger:
                return False
        hint = await gateway.call("GetMembers", message("GetMembersRequest")(), _CALL_LIMIT_S)
        claimed = _seats_in(hint.members), _seats_in(hint.next_members)
        lacks_key = client.trust.genesis.private and gateway.access is None
        if lacks_key or not self._addresses.is_news((hint.epoch, hint.height), claimed):
            return True
        await client._learn(gateway, hint.epoch)
        epoch = client.trust.epoch
        keys = [b"\0\6" + u64(one) for one in (epoch, epoch + 1)]
        state = state_from(await gateway.call("ProveState", message("ProveStateRequest")(keys=keys), _CALL_LIMIT_S))
        state.verify(client.trust, keys)
        present, following = (_seats_in(leaf) for leaf, _ in state.leaves)
        if present:
            self._addresses.prove((epoch, state.header.height), (present, following))
        return bool(present)
