"""Puts the mutants of table.toml into a copy of the sources.

python3 tests/mutants/mutate.py          checks that the table fits the sources, and that each mutant has a test
python3 tests/mutants/mutate.py FOLDER   also makes the copy, or brings it up to date. FOLDER/target stays.
"""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

TABLE = "tests/mutants/table.toml"
NAMES = "crates/simulator/src/mutants/list.rs"
SIMULATOR_TESTS = ("crates/simulator/tests/mutants.rs", "crates/simulator/tests/mutants/caught.rs")
PROXY_TESTS = "tests/compat/faults/mutants"
# Lists the files of a copy. The next run removes only those, and so nothing that another program has put there.
COPIED = ".copied"

Table = dict[str, dict[str, Any]]


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def edited(root: Path, table: Table) -> tuple[dict[str, str], list[str]]:
    """The new text of each file that the table edits, and the problems of the edits that do not fit."""
    texts: dict[str, str] = {}
    problems = []
    for mutant, entry in table.items():
        switch = f'(quorate_types::switch::MUTANT.get() == "{mutant}")'
        for edit in entry.get("edits", []):
            file, old = edit["file"], edit["old"]
            source = read(root / file) if (root / file).is_file() else ""
            text = texts.get(file, source)
            if old not in source:
                problem = "does not have this text. Find the code's new form, and mend `file`, `old` and `new`"
            elif source.count(old) > 1:
                problem = f"has this text {source.count(old)} times. Lengthen `old` and `new` until one place is left"
            elif text.count(old) != 1:
                problem = "has this text, but an earlier edit changes or repeats it. Let that `new` have it once"
            else:
                texts[file] = text.replace(old, re.sub(r"\bON\b", switch, edit["new"]))
                continue
            problems.append(f"[{mutant}] {file} {problem}:\n    {old}")
    return texts, problems


def gaps(root: Path, table: Table) -> Iterator[str]:
    """The problems of mutants that lack an entry, a switch or a test."""
    names = {mutant: name for name, mutant in re.findall(r'(?m)^ +(\w+) "(m\d+)"$', read(root / NAMES))}
    tested = re.findall(r"\bMutant::(\w+)", "".join(read(root / file) for file in SIMULATOR_TESTS))
    of_proxy = re.findall(r"(?m)^caught (\S+)", read(root / PROXY_TESTS))
    for mutant in [*names, *of_proxy]:
        if mutant not in table:
            yield f"[{mutant}] is missing. Add it, or remove it from {NAMES if mutant in names else PROXY_TESTS}"
    for mutant, entry in table.items():
        if mutant == "switch":
            continue
        if not any(re.search(r"\bON\b", edit["new"]) for edit in entry.get("edits", [])):
            yield f"[{mutant}] changes nothing. Let the `new` of an edit depend on ON"
        if entry.get("name") != names.get(mutant):
            yield f"[{mutant}] must have the same name here and in {NAMES}"
        elif entry.get("name") not in tested and mutant not in of_proxy:
            yield f"[{mutant}] has no test. Add one to {SIMULATOR_TESTS[0]}, or for the proxy to {PROXY_TESTS}"


def copy(root: Path, folder: Path, texts: dict[str, str]) -> None:
    """Writes only the files that differ, since cargo judges files by their dates."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.check_output(listing, cwd=root, text=True).split("\0")
    files = {file for file in listed if (root / file).is_symlink() or (root / file).is_file()}
    if not (folder / COPIED).exists() and folder.exists() and any(folder.iterdir()):
        sys.exit(f"{folder} has files, but is no copy of this script: name a new folder")
    folder.mkdir(parents=True, exist_ok=True)
    (folder / COPIED).touch()
    for gone in set(read(folder / COPIED).splitlines()) - files:
        (folder / gone).unlink(missing_ok=True)
    (folder / COPIED).write_text("\n".join(sorted(files)), encoding="utf-8")
    for file in files:
        source, target = root / file, folder / file
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.is_symlink():
            target.unlink(missing_ok=True)
            target.symlink_to(os.readlink(source))
            continue
        content = texts[file].encode() if file in texts else source.read_bytes()
        if not target.exists() or target.read_bytes() != content:
            target.write_bytes(content)
        shutil.copymode(source, target)


def main(root: Path, folder: Path | None = None) -> None:
    table = tomllib.loads(read(root / TABLE))
    texts, problems = edited(root, table)
    if problems := problems + list(gaps(root, table)):
        sys.exit("\n".join([f"Mend these entries of {TABLE}, then run `.ci/full mutants`:", *problems]))
    if folder:
        copy(root, folder, texts)


if __name__ == "__main__":
    if len(sys.argv) > 2 or any(argument.startswith("-") for argument in sys.argv[1:]):
        sys.exit(__doc__)
    main(Path(__file__).resolve().parents[2], *map(Path, sys.argv[1:]))
