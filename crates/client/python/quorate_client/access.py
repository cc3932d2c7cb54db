"""Access to private ledgers: a signed token in the header of each request that needs one."""

from __future__ import annotations

import asyncio
import time
from typing import Any

from .errors import SignerError
from .keys import Signer
from .layout import tag, u64
from .signing import Signing
from .wire import message

# How long a token is valid. The client signs a new token halfway through this lifetime. The
# lifetime is short because any gateway that receives the token can reuse it to read from other
# gateways until the token expires. Even a gateway that is no longer a member can do so.
_TOKEN_LIFETIME_S = 180.0
# While a signer works on the next token, the old one serves until this long before its end.
_MARGIN_S = 30.0
# How long a request waits for a token. This is less than a read may take, so that the error names the signer.
_TOKEN_WAIT_S = 3.0
# The API methods that need no access token, even on a private ledger.
PUBLIC_METHODS = ("GetStatus", "GetHandovers", "GetMark", "GetMembers", "SubmitAndWait")
# The methods that need a token on every ledger, because they act as its key.
PERSONAL_METHODS = ("QueryContract",)


def is_personal(method: str, request: Any) -> bool:
    """Whether a request needs a token on every ledger, because it acts as the token's key."""
    if method == "ReadSigned":
        return bool(message("Question").FromString(request.question).HasField("call"))
    return method in PERSONAL_METHODS


class Access:
    """Creates access tokens, all signed with the same client key."""

    def __init__(self, key: Signer, ledger: bytes, is_needed: bool) -> None:
        self._key, self._ledger = key if isinstance(key, Signing) else Signing(key), ledger
        # Whether the ledger is private. The value can change, because operators can make a running
        # ledger private or public.
        self.is_needed = is_needed
        self._until, self._header = 0, ""
        self._renewal: asyncio.Task[None] | None = None
        # How far the gateways' clocks are ahead of the local clock, in seconds. The offset matters
        # because gateways check tokens against their own clocks.
        self.clock_ahead = 0.0

    def header(self) -> str:
        """The value of an `authorization` header. This blocks while a signer outside the process works.

        Anyone who sees this value can read the ledger until the token expires.
        """
        if self._left() < _TOKEN_LIFETIME_S / 2:
            until = self._next_end()
            self._keep(until, self._key.sign(self._statement(until)))
        return self._header

    async def header_async(self, wait: float | None = _TOKEN_WAIT_S) -> str:
        """Like `header`, but waits for the signer only if the last token is about to expire.

        After `wait` seconds, the signer goes on for later requests.
        """
        if (left := self._left()) < _TOKEN_LIFETIME_S / 2:
            renewal = self._renewal
            if renewal is None or renewal.done() or renewal.get_loop() is not asyncio.get_running_loop():
                renewal = self._renewal = asyncio.ensure_future(self._renew(self._next_end()))
                renewal.add_done_callback(lambda task: task.cancelled() or task.exception())  # Or asyncio would log it.
            if left < _MARGIN_S:
                await asyncio.wait([renewal], timeout=wait)
                if not renewal.done():
                    raise SignerError(f"{self._key.name} has not answered within {wait:g} s")
                renewal.result()
        return self._header

    def _left(self) -> float:
        left = self._until / 1_000 - time.time() - self.clock_ahead
        # If the local clock was set back, the token lasts too long, and gateways might refuse it.
        return left if left <= _TOKEN_LIFETIME_S else 0.0

    def _next_end(self) -> int:
        return int((time.time() + self.clock_ahead + _TOKEN_LIFETIME_S) * 1_000)

    def _statement(self, until: int) -> bytes:
        return tag("quorate/access/v1") + self._ledger + u64(until)

    def _keep(self, until: int, signature: bytes) -> None:
        self._until, self._header = until, f"Quorate {self._key.public.hex()}.{until}.{signature.hex()}"

    async def _renew(self, until: int) -> None:
        timeout = min(max(self._key.timeout, _TOKEN_WAIT_S), _TOKEN_LIFETIME_S - _MARGIN_S)
        self._keep(until, await self._key.sign_async(self._statement(until), timeout))
