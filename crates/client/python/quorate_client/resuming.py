"""Decides which earlier blocks a stream must read to report every expiry.

No block records an expiry. The stream works it out from the key's expiry time, which the state shows
only until the key is gone. If the gateways cannot rule out that a key has gone since the stream's first
block, only the earlier blocks can tell which keys were alive then, and any of them may have set a key.
"""

from __future__ import annotations

import warnings
from dataclasses import dataclass
from typing import NamedTuple

from .errors import IncompleteWarning

# How many blocks a stream reads before its first, unless the caller chooses.
LOOK_BACK = 1_024
# If those blocks take too long or are gone, the stream skips all but this fraction of the rest.
_SHRINKAGE = 16


class Claim(NamedTuple):
    """A key, the height of the block that set it, and the ledger time at which it expires."""

    key: bytes
    written: int
    expires_ms: int


@dataclass(frozen=True)
class ExpiryTimes:
    """The keys that have an expiry time, according to the gateways.

    A stream that adds the blocks after `base` misses no key. `base` is `None` if keys may be missing.
    Keys that expired by `time_ms` are no news for the stream's first block. `is_hearsay` says that the
    client knows at most f gateways, so that all of them may lie.
    """

    claims: list[Claim]
    base: int | None
    time_ms: int
    is_hearsay: bool


class LookBack:
    """The blocks before `start` that a stream reads: those from `first` on.

    Blocks that the caller did not ask for with `blocks` may take about `limit_s` seconds.
    """

    def __init__(self, start: int, blocks: int | None, times: ExpiryTimes, limit_s: float) -> None:
        self._start, self._times, self._is_quiet = start, times, blocks == 0
        self._limit_s, self._spent_s = limit_s if blocks is None else float("inf"), 0.0
        # The stream knows every expiry time if it begins at this height or lower.
        self._needed = 1
        if times.base is not None:
            self.first = self._needed = times.base + 1
            self._limit_s = float("inf")
        else:
            # The time of the block before `start` tells which keys had already expired.
            self.first = max(start - max(LOOK_BACK if blocks is None else blocks, 1), 1)

    @property
    def may_miss(self) -> bool:
        return self.first > self._needed

    @property
    def is_hearsay(self) -> bool:
        return self._times.is_hearsay and self.first > 1

    def known(self) -> list[tuple[bytes, int]]:
        """The keys that were set before block `first` and are known to expire, with their expiry times."""
        after_ms = self._times.time_ms if self.first == self._start else 0
        return [(key, due_ms) for key, written, due_ms in self._times.claims if written < self.first and due_ms > after_ms]

    def is_late(self, took_s: float) -> bool:
        """Counts the time that an earlier block took. Returns whether the stream should skip some."""
        self._spent_s += took_s
        return self._spent_s > self._limit_s

    def skip(self, height: int, first_kept: int | None) -> None:
        """Moves `first` beyond `height`: to `first_kept` if that is known, or else most of the way to the start."""
        self.first = min(first_kept or self._start - (self._start - height) // _SHRINKAGE, self._start)
        self._spent_s = 0.0

    def warn(self) -> None:
        if self.may_miss and not self._is_quiet:
            warnings.warn(
                f"the stream from block {self._start} may miss the expiry of a key that was set before block {self.first}: "
                "read the keys afresh, or pass a larger look_back",
                IncompleteWarning,
                stacklevel=1,
            )
