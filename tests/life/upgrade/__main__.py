"""Runs the story in a new folder, which stays if a check fails."""

import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from ..machines import own_addresses
from ..program import Program
from .installation import PATIENCE_S, Installation
from .story import upgrade


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    folder = Path(tempfile.mkdtemp(prefix="quorate-upgrade-"))
    paths = os.environ["QUORATE_OLD"], os.environ.get("QUORATE", Path(__file__).parents[3] / "target/debug/quorate")
    old, new = (Program(Path(path).resolve(), folder, PATIENCE_S) for path in paths)
    print(f"the logs are in {folder}", flush=True)
    with own_addresses() as addresses:
        try:
            upgrade(Installation(old, new, next(addresses), next(addresses)))
        finally:
            old.kill_all()
            new.kill_all()
    shutil.rmtree(folder)
    print("passed")


main()
