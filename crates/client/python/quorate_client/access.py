"""Access to private ledgers: a signed token in the header of each request that needs one."""

from __future__ import annotations

import time
from typing import Any

from .keys import Key
from .layout import tag, u64
from .wire import message

# How long a token is valid. The client signs a new token halfway through this lifetime. The
# lifetime is short because any gateway that receives the token can reuse it to read from other
# gateways until the token expires. Even a gateway that is no longer a member can do so.
_TOKEN_LIFETIME_S = 180.0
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

    def __init__(self, key: Key, ledger: bytes, is_needed: bool) -> None:
        self._key, self._ledger = key, ledger
        # Whether the ledger is private. The value can change, because operators can make a running
        # ledger private or public.
        self.is_needed = is_needed
        self._until, self._header = 0.0, ""
        # How far the gateways' clocks are ahead of the local clock, in seconds. The offset matters
        # because gateways check tokens against their own clocks.
        self.clock_ahead = 0.0

    def header(self) -> str:
        """The value of an `authorization` header.

        Anyone who sees this value can read the ledger until the token expires.
        """
        now = time.time() + self.clock_ahead
        # Sign a new token when half of the lifetime has passed. Also sign a new token when the
        # local clock was set back. The old token then expires too far in the future, so gateways
        # might refuse it.
        if not now + _TOKEN_LIFETIME_S / 2 <= self._until <= now + _TOKEN_LIFETIME_S:
            self._until = now + _TOKEN_LIFETIME_S
            until = int(self._until * 1_000)
            signature = self._key.sign(tag("quorate/access/v1") + self._ledger + u64(until))
            self._header = f"Quorate {self._key.public.hex()}.{until}.{signature.hex()}"
        return self._header
