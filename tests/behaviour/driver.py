"""Starts the driver of a client, and exchanges calls and answers with it."""

import itertools
import json
import os
import re
import signal
import subprocess
import sys
import threading
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ledger import PATIENCE_S, PROGRAM, ROOT, Ledger

COMMANDS: dict[str, list[str | Path]] = {
    "rust": [PROGRAM.with_name("quorate-driver")],
    "python": [sys.executable, ROOT / "tests/behaviour/drivers/python.py"],
    "javascript": ["node", ROOT / "crates/client/js/test/support/driver.js"],
    "command": [sys.executable, ROOT / "tests/behaviour/drivers/command.py", PROGRAM],
}
# The proxy offers only a few of the calls.
DRIVERS = COMMANDS.copy()
DRIVERS["proxy"] = [sys.executable, ROOT / "tests/behaviour/drivers/proxy.py", PROGRAM]
SDKS = ["rust", "python", "javascript"]


@dataclass(frozen=True)
class Answer:
    gist: Any = None
    whole: Any = None
    error: str | None = None
    text: str | None = None
    first_kept: int | None = None
    crash: str | None = None

    @property
    def value(self) -> Any:
        assert not self.crash, self.crash
        assert not self.error, f"{self.error}: {self.text}"
        return self.gist


class Driver:
    def __init__(self, name: str, home: Path) -> None:
        self.name, self._ids, self._writing = name, itertools.count(), threading.Lock()
        self._waiting: dict[int, Future[Answer]] = {}
        env, pipe = {**os.environ, "HOME": str(home)}, subprocess.PIPE
        self._process = subprocess.Popen(DRIVERS[name], stdin=pipe, stdout=pipe, env=env, text=True, process_group=0)
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        for line in self._process.stdout or ():
            answer = json.loads(line, object_hook=_expanded)
            self._waiting.pop(answer.pop("id")).set_result(Answer(**answer))
        for waiting in self._waiting.values():
            waiting.set_result(Answer(crash="the driver has ended"))

    def start(
        self,
        ledger: Ledger,
        call: str,
        *args: Any,
        via: list[str] | None = None,
        key: str = "client",
        timeout: float = PATIENCE_S,
        genesis: str | None = None,
    ) -> Future[Answer]:
        """Begins a call by a new client, which knows only the gateways `via`."""
        number, answer = next(self._ids), Future[Answer]()
        self._waiting[number] = answer
        request = {"id": number, "call": call, "args": args, "key": ledger.key(key), "timeout_ms": int(timeout * 1000)}
        request |= {"genesis": genesis or ledger.folder / "genesis.toml", "endpoints": ",".join(via or ledger.nodes)}
        with self._writing:
            print(json.dumps(request, default=str), file=self._process.stdin, flush=True)
        return answer

    def __call__(self, ledger: Ledger, call: str, *args: Any, **options: Any) -> Answer:
        try:
            return self.start(ledger, call, *args, **options).result(PATIENCE_S + options.get("timeout", PATIENCE_S))
        except TimeoutError:
            return Answer(crash="the call does not end")

    def peak_mib(self) -> float:
        return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{self._process.pid}/status").read_text())[0]) / 1024

    def close(self) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()


def _expanded(fields: dict[str, Any]) -> Any:
    """Turns what Rust's `Debug` prints into lists and dictionaries, like the results of the other clients."""
    if "debug" not in fields:
        return fields
    tokens = iter(re.findall(r'"(?:\\.|[^"\\])*"|\w+: |\w* ?[({\[]|[)}\]]|[^\s,(){}\[\]]+', fields.pop("debug")))

    def value(token: str) -> Any:
        if token[-1] not in "({[":
            return token
        inner = itertools.takewhile(lambda one: one not in ")}]", tokens)
        items = [(one[:-2], value(next(tokens))) if one.endswith(": ") else ("", value(one)) for one in inner]
        if token[-1] == "{":
            return {"type": token[:-2], **{name or str(at): item for at, (name, item) in enumerate(items)}}
        return [*filter(None, [token[:-1].strip()]), *(item for _, item in items)]

    whole = value(next(tokens))
    return fields | (whole if isinstance(whole, dict) else {"items": whole})
