"""Gives the blocking classes the docstrings of those for asyncio."""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable
from typing import TypeVar

_REFERENCE = re.compile(r"See `Async\w+\.(\w+)`\.")
_Class = TypeVar("_Class", bound=type)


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
