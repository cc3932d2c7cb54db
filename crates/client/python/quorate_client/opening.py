"""Takes the steps that open a connection one by one. gRPC does not tell at which it waits, and gives up slow lookups."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import socket
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any
from urllib.parse import urlsplit


async def open_tcp(host: str, on_step: Callable[[str], None] = lambda step: None) -> socket.socket:
    """Connects to HOST:PORT. `on_step` gets the name of each step as it begins."""
    parts, failure = urlsplit(f"//{host}"), OSError(f"{host} has no address")
    on_step("the name lookup (DNS)")
    addresses = await _look_up(parts.hostname, parts.port or 443)
    on_step("the TCP handshake")
    for family, kind, protocol, _, address in addresses:
        try:
            with contextlib.ExitStack() as unless_open:
                opened = unless_open.enter_context(socket.socket(family, kind, protocol))
                opened.setblocking(False)
                await asyncio.get_running_loop().sock_connect(opened, address)
                unless_open.pop_all()
                return opened
        except OSError as error:
            failure = error
    raise failure


async def look_up(address: str) -> list[str]:
    """The IP addresses that the system's resolver finds for a gateway's name. Empty if that fails, or it has no name."""
    with contextlib.suppress(OSError, ValueError):
        name = urlsplit(f"//{address.removeprefix('https://')}").hostname
        with contextlib.suppress(ValueError):
            ipaddress.ip_address(name or "")
            return []
        return [place[0] for *_, place in await _look_up(name, 0)]
    return []


async def trace(address: str, on_step: Callable[[str], None]) -> None:
    """Names the steps of a connection to `address` until one does not finish. If a step fails, the last name is empty."""
    host = address.removeprefix("https://")
    try:
        (await open_tcp(host, on_step)).close()
    except (OSError, ValueError):
        on_step("")
    else:
        on_step("the HTTP/2 handshake" if host == address else "the TLS handshake")


async def _look_up(name: str | None, port: int) -> list[Any]:
    """Nothing can interrupt a lookup. `asyncio.run` and the interpreter's exit would wait for a thread of asyncio's."""
    found = Future[list[Any]]()

    def ask() -> None:
        if found.set_running_or_notify_cancel():
            try:
                found.set_result(socket.getaddrinfo(name, port, type=socket.SOCK_STREAM))
            except (OSError, ValueError) as error:
                found.set_exception(error)

    threading.Thread(target=ask, name="quorate-lookup", daemon=True).start()
    return await asyncio.wrap_future(found)
