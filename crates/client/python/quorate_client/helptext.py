"""Shapes what `help` shows of the two clients."""

from __future__ import annotations

import inspect
import re
from abc import ABCMeta
from collections.abc import Callable
from typing import TypeVar

# The methods that serve other modules of this package. Programs may call them, so they keep their names.
_INTERNAL = frozenset(("ask_local", "checked_block", "expiring", "honest_first", "newest", "observe_ledger_time", "others_have"))
_REFERENCE = re.compile(r"See `Async\w+\.(\w+)`\.")
_Class = TypeVar("_Class", bound=type)


class HidesInternals(ABCMeta):
    """Leaves a client's internal methods out of `help`."""

    def __dir__(cls) -> list[str]:
        return [name for name in super().__dir__() if name not in _INTERNAL]


def documented_like(source: type) -> Callable[[_Class], _Class]:
    """Replaces each reference to a method of `source` in a class's docstrings with that method's text."""

    def text(reference: re.Match[str]) -> str:
        return inspect.getdoc(getattr(source, reference[1])) or reference[0]

    def document(target: _Class) -> _Class:
        for member in vars(target).values():
            if (inspect.isfunction(member) or isinstance(member, property)) and member.__doc__:
                member.__doc__ = _REFERENCE.sub(text, inspect.cleandoc(member.__doc__))
        return target

    return document
