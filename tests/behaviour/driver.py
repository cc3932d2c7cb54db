"""Starts the driver of a client, and exchanges calls and answers with it."""

import itertools
import json
import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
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
    traits: Sequence[str] = ()
    warnings: Sequence[str] = ()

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
        kept: int | None = None,
        follows: bool = False,
    ) -> Future[Answer]:
        """Begins a call by the client `kept` or a new one, which knows only the gateways `via`, unless it `follows`."""
        number, answer = next(self._ids), Future[Answer]()
        self._waiting[number] = answer
        request = {"id": number, "call": call, "args": args, "key": ledger.key(key), "timeout_ms": int(timeout * 1000)}
        request |= {"genesis": genesis or ledger.folder / "genesis.toml", "endpoints": ",".join(via or ledger.nodes)}
        request |= {"kept": kept, "follows": follows}
        with self._writing:
            print(json.dumps(request, default=str), file=self._process.stdin, flush=True)
        return answer

    def __call__(self, ledger: Ledger, call: str, *args: Any, **options: Any) -> Answer:
        try:
            return self.start(ledger, call, *args, **options).result(PATIENCE_S + options.get("timeout", PATIENCE_S))
        except TimeoutError:
            return Answer(crash="the call does not end")

    @contextmanager
    def client(self, ledger: Ledger, **options: Any) -> Iterator[Callable[..., Answer]]:
        """Connects one client of an SDK for several calls."""
        call: Callable[..., Answer] = partial(self, ledger, kept=next(self._ids), **options)
        assert call("connect").value is None
        try:
            yield call
        finally:
            call("close")

    def fails(self, answer: Answer, code: str, text: str = "", *traits: str) -> None:
        """Checks an error. A trait such as `python: BlocksError` holds for one SDK. Rust has no classes of errors."""
        wanted = {trait for sdk, _, trait in (one.rpartition(": ") for one in traits) if sdk in ("", self.name)}
        wanted = {trait for trait in wanted if self.name != "rust" or not trait.endswith("Error")}
        assert answer.error == code and re.search(text, answer.text or ""), (self.name, answer)
        assert wanted <= {*answer.traits}, (self.name, wanted, answer)

    def peak_mib(self) -> float:
        return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{self._process.pid}/status").read_text())[0]) / 1024

    def close(self) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()


def in_parallel(attempt: Callable[[Any], Any], cases: Collection[Any]) -> dict[Any, Any]:
    # All mocks share one interpreter. On a busy machine, more clients would outlast the 2 s that a start allows.
    with ThreadPoolExecutor(4) as pool:
        return dict(zip(cases, pool.map(attempt, cases), strict=True))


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
