"""Lists that say which moment they show."""

from __future__ import annotations

from typing import Self, TypeVar

_Item = TypeVar("_Item")


class _Moment:
    height = 0
    _unproven: tuple[str, ...] = ()

    @property
    def unproven(self) -> list[str]:
        """Empty, or `["*"]` for a `local` list, which is one gateway's word."""
        return list(self._unproven)

    def _at(self, height: int, unproven: tuple[str, ...]) -> Self:
        self.height, self._unproven = height, unproven
        return self


class Listing(_Moment, list[_Item]):
    """A list that shows the state after the block at `height`."""


class Items(_Moment, dict[bytes, bytes]):
    """Keys with their values, in the state after the block at `height`."""


def listing_of(listed: tuple[tuple[_Item, ...], int, tuple[str, ...]]) -> Listing[_Item]:
    entries, height, unproven = listed
    return Listing(entries)._at(height, unproven)


def items_of(listed: tuple[tuple[tuple[bytes, bytes], ...], int, tuple[str, ...]]) -> Items:
    entries, height, unproven = listed
    return Items(entries)._at(height, unproven)
