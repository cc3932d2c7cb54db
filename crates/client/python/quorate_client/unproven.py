"""Lets a result say which of its parts are only the word of a gateway."""

from __future__ import annotations

from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

# Beside the names of fields, `unproven` can say that nothing is proven, or that items may be missing.
ALL, COMPLETENESS = "*", "completeness"


@dataclass(frozen=True)
class Reported:
    """The base of the results that nothing proves."""

    unproven: list[str] = field(default_factory=lambda: [ALL], compare=False, kw_only=True)


@dataclass(frozen=True)
class Confirmed:
    """The base of the entries of the ledger's own lists. Members sign them, unless the list is `local`."""

    unproven: list[str] = field(default_factory=list, compare=False, kw_only=True)


class Report(SimpleNamespace):
    """A message of the API, with its fields as attributes. A field that is not set has its default."""

    __slots__ = ("_present",)

    def __init__(self, fields: dict[str, Any] | None = None, present: list[str] | None = None) -> None:
        super().__init__(**fields or {})
        self._present = present or []

    def HasField(self, name: str) -> bool:
        """Whether the gateway has set this field."""
        return name in self._present


class Statuses(dict[str, Any]):
    """What each gateway says about itself, by its address."""

    @property
    def unproven(self) -> list[str]:
        return [ALL]
