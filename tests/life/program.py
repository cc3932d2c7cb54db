"""Runs the program under test in a life's folder, and keeps a journal of its commands."""

import json
import os
import shlex
import subprocess
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from .promises import Broken, Check

# The program's own code for a bug, that of a panic, SIGABRT and SIGSEGV.
CRASHES = (70, 101, -6, -11)
INTERRUPTED = threading.Event()


class Refused(Exception):
    """A command or a step did not succeed. That alone breaks no promise."""


@dataclass(frozen=True)
class Answer:
    exit: int
    out: str
    err: str

    @property
    def document(self) -> Any:
        return json.loads(self.out or "{}")

    def accepted(self) -> Any:
        if self.exit:
            raise Refused(self.err.strip().rpartition("\n")[2] or self.out)
        return self.document


def attempts(seconds: float) -> Iterator[float]:
    """Yields the time that has passed, with growing pauses. The last attempt begins after `seconds`."""
    begun, pause = time.monotonic(), 0.1
    while True:
        passed = time.monotonic() - begun
        yield passed
        if passed >= seconds:
            return
        time.sleep(pause)
        pause = min(pause * 1.5, 2)


class Program:
    def __init__(self, path: Path, folder: Path, patience: float) -> None:
        self.path, self.folder, self.patience = path, folder, patience
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "TMPDIR": str(folder)}
        # Clearing huge pages takes much of a short command's time.
        self.environment["MIMALLOC_ALLOW_THP"] = "0"
        self.started: list[subprocess.Popen[bytes]] = []

    def note(self, text: str) -> None:
        with (self.folder / "journal.log").open("a", encoding="utf-8") as journal:
            journal.write(f"{datetime.now(UTC).time()} {text.rstrip()}\n")

    def run(self, *arguments: object, given: str = "") -> Answer:
        if INTERRUPTED.is_set():
            raise KeyboardInterrupt
        words = [str(argument) for argument in arguments]
        try:
            done = subprocess.run(
                [self.path, "-o", "jsonl", *words],
                input=given,
                capture_output=True,
                text=True,
                cwd=self.folder,
                env=self.environment,
                timeout=60 + self.patience,
            )
        except subprocess.TimeoutExpired as error:
            raise Broken(Check.PROGRAM, str(error)) from None
        said = f"quorate {shlex.join(words)} -> {done.returncode}\n{done.stdout}{done.stderr}"
        self.note(said)
        if done.returncode in CRASHES:
            raise Broken(Check.PROGRAM, said)
        return Answer(done.returncode, done.stdout, done.stderr)

    def start(self, log: Path, *words: str) -> subprocess.Popen[bytes]:
        self.note(f"quorate {shlex.join(words)} &")
        with log.open("ab") as out:
            process = subprocess.Popen(
                [self.path, *words],
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                cwd=self.folder,
                env=self.environment,
            )
        self.started.append(process)
        return process

    def kill(self, process: subprocess.Popen[bytes] | None) -> None:
        if process and process.poll() is None:
            process.kill()
            process.wait()
            self.note(f"killed {process.args!r}")

    def check_crashes(self) -> None:
        for process in self.started:
            if process.poll() in CRASHES:
                raise Broken(Check.PROGRAM, f"{process.args!r} ended with {process.returncode}")

    def kill_all(self, but: subprocess.Popen[bytes] | None = None) -> None:
        for process in self.started:
            if process is not but:
                self.kill(process)
