"""Lists that say which moment they show."""

from __future__ import annotations

import warnings
from typing import Self, TypeVar

from .errors import IncompleteWarning
from .unproven import ALL

_Item = TypeVar("_Item")


class _Moment:
    height = 0
    is_snapshot = True
    _unproven: tuple[str, ...] = (ALL,)

    @property
    def unproven(self) -> list[str]:
        """`["*"]` if the list is one gateway's word, and `["completeness"]` if it only could have left items out."""
        return list(self._unproven)

    def _at(self, height: int, is_snapshot: bool, unproven: tuple[str, ...] = (ALL,)) -> Self:
        self.height, self.is_snapshot, self._unproven = height, is_snapshot, unproven
        return self

    def _between(self, lowest: int, highest: int, unproven: tuple[str, ...] = (ALL,)) -> Self:
        if lowest != highest:
            warnings.warn(f"the list mixes the states of blocks {lowest} to {highest}", IncompleteWarning, stacklevel=1)
        return self._at(highest, lowest == highest, unproven)

    def _agreed(self, height: int, is_snapshot: bool) -> Self:
        if not is_snapshot:
            warnings.warn(f"the list may mix the states of several blocks from {height} on", IncompleteWarning, stacklevel=1)
        return self._at(height, is_snapshot, ())


class Listing(_Moment, list[_Item]):
    """A list that says which moment it shows.

    If `is_snapshot` is true, it is the state after the block at `height`. Otherwise it mixes the states
    of several blocks up to that one. For an agreed list, `height` is only the lowest possible block.
    """


class Items(_Moment, dict[bytes, bytes]):
    """Keys with their values. `height` and `is_snapshot` are as in `Listing`."""
