"""Lets a result say which of its parts are only the word of a gateway."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

# Beside the names of fields, `unproven` can say that nothing is proven, or that items may be missing.
ALL, COMPLETENESS = "*", "completeness"


@dataclass(frozen=True)
class Reported:
    """The base of the results that nothing proves."""

    unproven: list[str] = field(default_factory=lambda: [ALL], compare=False, kw_only=True)


class Statuses(dict[str, Any]):
    """What each gateway says about itself, by its address."""

    @property
    def unproven(self) -> list[str]:
        return [ALL]
