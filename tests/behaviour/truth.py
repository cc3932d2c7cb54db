"""Compares the result of a call under a lie with the true result."""

import re
from collections.abc import Iterator
from typing import Any

from ledger import ROOT

# One truth has several proofs, and can come from any gateway.
EVIDENCE = {"certificate", "links", "handovers", "endpoint", "node", "gateway"}


def unproven_fields() -> set[str]:
    """The fields in the table of the security model."""
    page = (ROOT / "docs/concepts/security-model.md").read_text(encoding="utf-8")
    rows = re.findall(r"(?m)^\| `(\w+)` \| ([^|]+) \|", page.split("## Unproven fields")[1].split("\n## ")[0])
    return {f"{message}.{field}" for message, fields in rows for field in fields.split(", ")}


def differences(true: Any, found: Any, place: str = "", marks: tuple[str, ...] = ()) -> Iterator[tuple[str, bool]]:
    """Each place where `found` differs, and whether `found` itself calls that place unproven."""
    if true == found:
        return
    if place.endswith(".signers") and isinstance(found, list) and sorted(found) == sorted({*found} & {*true}):
        return
    if isinstance(true, dict) and isinstance(found, dict):
        own = tuple(found.get("unproven") or ())
        for name in sorted((true.keys() | found.keys()) - EVIDENCE - {"unproven"}):
            inner = ("*",) if name in own or "*" in marks else own
            yield from differences(true.get(name), found.get(name), f"{place}.{name}", inner)
    elif isinstance(true, list) and isinstance(found, list) and len(true) == len(found):
        for index, pair in enumerate(zip(true, found, strict=True)):
            yield from differences(*pair, f"{place}[{index}]", marks)
    else:
        is_part = isinstance(true, list) and isinstance(found, list) and found == [one for one in true if one in found]
        yield f"{place} is {found!r:.150}, not {true!r:.150}", "*" in marks or (is_part and "completeness" in marks)
