"""Signs with a key that may be outside the process, without blocking the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import threading
from dataclasses import replace
from pathlib import Path
from weakref import WeakKeyDictionary

from .agent import AgentKey, read_key
from .errors import BAD_KEY, TOO_LARGE, InputError, SignerError
from .keys import Key, Signer, verify_strict

# How many threads may wait for one signer. Most signers work on one message at a time.
_AT_ONCE = 4


class Signing:
    """Guards a signer: keeps to its limit, verifies its signatures, and names it in errors."""

    def __init__(self, key: Signer | str | Path, timeout: float = 10.0) -> None:
        """`timeout` is that of the client."""
        self.timeout = timeout
        self._signer = signer = read_key(key) if isinstance(key, (str, bytes, os.PathLike)) else key
        if not isinstance(signer, Signer) or not isinstance(signer.public, bytes) or len(signer.public) != 32:
            why = "the key must be a path, or have `public` (32 bytes) and `sign`, like a `Key`"
            raise InputError(f"{why}; {type(key).__name__} does not")._coded(BAD_KEY)
        self.public = signer.public
        self.max_bytes: int = getattr(signer, "max_bytes", None) or sys.maxsize
        self.name = str(getattr(signer, "name", "the signer"))
        self._is_in_memory = getattr(type(signer), "sign", None) is Key.sign
        self._turns: WeakKeyDictionary[asyncio.AbstractEventLoop, asyncio.Semaphore] = WeakKeyDictionary()

    def check_size(self, size: int) -> None:
        if size > self.max_bytes:
            raise InputError(f"{self.name} signs at most {self.max_bytes} bytes, but this message has {size}")._coded(TOO_LARGE)

    def sign(self, message: bytes, timeout: float | None = None) -> bytes:
        """Blocks while the signer works."""
        if self._is_in_memory:
            return self._signer.sign(message)
        self.check_size(len(message))
        signer = self._signer
        if type(signer) is AgentKey and signer.timeout is None:
            signer = replace(signer, timeout=self.timeout if timeout is None else timeout)
        try:
            signature = signer.sign(message)
        except SignerError:
            raise
        except Exception as error:
            raise SignerError(f"{self.name} has failed: {error or type(error).__name__}") from error
        if not isinstance(signature, (bytes, bytearray)) or not verify_strict(self.public, message, bytes(signature)):
            raise SignerError(f"{self.name} has made an invalid signature, perhaps with another key")
        return bytes(signature)

    async def sign_async(self, message: bytes, timeout: float) -> bytes:
        if self._is_in_memory:
            return self._signer.sign(message)
        loop = asyncio.get_running_loop()
        turns = self._turns.setdefault(loop, asyncio.Semaphore(_AT_ONCE))
        done: asyncio.Future[bytes | Exception] = loop.create_future()

        def finish(result: bytes | Exception) -> None:
            turns.release()
            if not done.done():
                done.set_result(result)

        def work() -> None:
            result: bytes | Exception
            try:
                result = self.sign(message, timeout)
            except Exception as error:
                result = error
            with contextlib.suppress(RuntimeError):  # The loop may have been closed.
                loop.call_soon_threadsafe(finish, result)

        try:
            async with asyncio.timeout(timeout):
                await turns.acquire()
                # A thread of the loop's executor would keep the process alive for as long as the signer hangs.
                threading.Thread(target=work, name="quorate-signer", daemon=True).start()
                result = await done
        except TimeoutError:
            raise SignerError(f"{self.name} has not answered within {max(timeout, 0):.3g} s") from None
        if isinstance(result, Exception):
            raise result
        return result
