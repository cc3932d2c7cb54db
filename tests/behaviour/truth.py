"""Compares the result of a call under a lie with the true result."""

import re
from collections.abc import Iterator
from typing import Any

from ledger import ROOT

# One truth has several proofs, and can come from any gateway. `current` says whether a quorum was heard in time.
EVIDENCE = {"current", "certificate", "links", "handovers", "endpoint", "node", "gateway"}


def unproven_fields() -> set[str]:
    """The fields in the table of the security model."""
    page = (ROOT / "docs/concepts/security-model.md").read_text(encoding="utf-8")
    rows = re.findall(r"(?m)^\| `(\w+)` \| ([^|]+) \|", page.split("## Unproven fields")[1].split("\n## ")[0])
    return {f"{message}.{field}" for message, fields in rows for field in fields.split(", ")}


def differences(true: Any, found: Any, place: str = "", mark: str = "") -> Iterator[tuple[str, str]]:
    """Each place where `found` differs, with the mark by which `found` calls it unproven.

    A mark is "usual" if the true result has it too, and "new" if the client says that it has lost a proof.
    """
    if true == found:
        return
    if place.endswith(".signers") and isinstance(found, list) and sorted(found) == sorted({*found} & {*true}):
        return
    # Any two of the four members may sign a page.
    if place.endswith(".signers") and isinstance(found, list) and len({*found} & {0, 1, 2, 3}) == len(true) == 2:
        return
    if isinstance(true, dict) and isinstance(found, dict):
        marks = {name: "usual" if name in true.get("unproven", ()) else "new" for name in found.get("unproven", ())}
        mark = marks.get("*", mark)
        # A contract's recent calls are a gateway's report, which may lack some.
        if "completeness" in marks and len(found.get("calls", ())) < len(true.get("calls", ())):
            true = {**true, "calls": [call for call in true["calls"] if call in found["calls"]]}
        for name in sorted((true.keys() | found.keys()) - EVIDENCE - {"unproven"}):
            yield from differences(true.get(name), found.get(name), f"{place}.{name}", marks.get(name, mark))
    elif isinstance(true, list) and isinstance(found, list) and len(true) == len(found):
        for index, pair in enumerate(zip(true, found, strict=True)):
            yield from differences(*pair, f"{place}[{index}]", mark)
    else:
        yield f"{place} is {found!r:.150}, not {true!r:.150}", mark
